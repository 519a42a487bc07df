package machine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// download is a file to download.
type download struct {
	url  string
	sums string // URL of its checksums; empty if there are none
	name string // its file name in the checksums

	sha256 string // from the cluster file, instead of sums; empty if it has none
}

func (d download) verified() bool { return d.sums != "" || d.sha256 != "" }

// withoutSecrets returns a URL for messages. It removes the user, the password and the query, which can contain a
// token.
func withoutSecrets(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return "a URL that can't be read"
	}
	u.User, u.RawQuery, u.Fragment = nil, "", ""
	return u.String()
}

// downloadOf returns the download of k0s for a host. If the host has no k0sDownloadURL, it's the official release,
// which has checksums. A pinned checksum takes precedence.
func (r *Release) downloadOf(m *Machine) download {
	parsed, _ := k0s.ParseVersion(r.version) // it's valid, or empty if no host downloads k0s
	d := download{url: k0s.DownloadURL(m.Entry.K0sDownloadURL, parsed, m.Facts.Arch), sha256: r.pinned[m.Facts.Arch]}
	if m.Entry.K0sDownloadURL != "" || d.sha256 != "" {
		return d
	}
	folder, name := path.Split(d.url)
	d.sums = folder + "sha256sums.txt"
	d.name = name
	if decoded, err := url.PathUnescape(name); err == nil { // the URL has %2B instead of +
		d.name = decoded
	}
	return d
}

// Cached returns the file with this name in the user's cache. Unless it has this SHA-256, Cached downloads it first.
func Cached(ctx context.Context, web *http.Client, url, sha256, name string) (File, error) {
	return cache(ctx, web, download{url: url, sha256: sha256}, name)
}

// cache downloads to a file with this name in the user's cache, and verifies its checksum. If the cache already has
// that file, it doesn't download it again. Without a checksum, it always does.
func cache(ctx context.Context, web *http.Client, d download, name string) (File, error) {
	folder, err := os.UserCacheDir()
	if err != nil {
		return File{}, fmt.Errorf("finding the cache directory: %w", err)
	}
	file, want := filepath.Join(folder, "kubectl-ha", name), d.sha256
	if d.sums != "" {
		text, err := get(ctx, web, d.sums)
		if err != nil {
			return File{}, fmt.Errorf("downloading the checksums of k0s: %w", err)
		}
		if want = checksumOf(text, d.name); want == "" {
			return File{}, fmt.Errorf("downloading k0s: %s has no checksum of %s", d.sums, d.name)
		}
	}
	if cached, err := Measure(file); err == nil && want != "" && cached.SHA256 == want {
		return cached, nil
	}
	return save(ctx, web, d.url, file, want)
}

// checksumOf returns a file's checksum from the output of sha256sum. It's empty if the file isn't listed.
func checksumOf(sums, name string) string {
	for line := range strings.Lines(sums) {
		fields := strings.Fields(line)
		if len(fields) == 2 && strings.TrimPrefix(fields[1], "*") == name {
			return fields[0]
		}
	}
	return ""
}

// save saves a URL to a file. The file only appears after the download is complete and its SHA-256 matches want. If
// want is empty, it isn't checked.
func save(ctx context.Context, web *http.Client, from, file, want string) (f File, err error) {
	defer func() {
		var failed *url.Error
		if errors.As(err, &failed) {
			err = failed.Err // the *url.Error contains the URL with its secrets
		}
		if err != nil {
			err = fmt.Errorf("downloading %s: %w", withoutSecrets(from), err)
		}
	}()
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return f, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return f, err
	}
	response, err := web.Do(request)
	if err != nil {
		return f, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return f, errors.New(response.Status)
	}
	part, err := os.CreateTemp(filepath.Dir(file), filepath.Base(file)+".part-*")
	if err != nil {
		return f, err
	}
	defer func() { _ = os.Remove(part.Name()) }() // it no longer exists after the rename
	_, err = io.Copy(part, response.Body)
	if err = errors.Join(err, part.Close()); err != nil {
		return f, err
	}
	if f, err = Measure(part.Name()); err != nil {
		return f, err
	}
	if want != "" && f.SHA256 != want {
		return File{}, fmt.Errorf("its SHA-256 is %s, not %s: check the URL and the checksum", f.SHA256, want)
	}
	f.Path = file
	return f, os.Rename(part.Name(), file)
}

// get downloads a text of at most 1 MiB within 10 s.
func get(ctx context.Context, web *http.Client, url string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	response, err := web.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", errors.New(url + ": " + response.Status)
	}
	text, err := io.ReadAll(io.LimitReader(response.Body, 1<<20))
	return string(text), err
}

// localPath returns the path in a file:// URL.
func localPath(address string) (string, bool) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "file" {
		return "", false
	}
	return u.Path, true
}

// downloadCommand returns a shell command that downloads a file, and runs setMode, which finds it in $part. The file
// only appears after its checksum was verified, if there is one. If the command fails, it leaves nothing behind.
//
// curl and wget read URLs from standard input, because URLs can contain passwords, and ps shows arguments. BusyBox's
// wget can't do that, so it only gets URLs without secrets.
func downloadCommand(d download, to string, setMode shell.Command) shell.Command {
	part, sums := shell.Script(`"$part"`), shell.Script(`"$part.sums"`)
	begin := shell.Script(shell.FileFunctions+`locate_name "$1" && begin_file && umask 077`, to)
	commands := []shell.Command{begin, fetchCommand(d.url, part)}
	want := shell.Format("want=%s", d.sha256)
	if d.sums != "" {
		want = shell.And(fetchCommand(d.sums, sums),
			shell.Format(`want=$(awk -v name=%s '$2 == name || $2 == "*" name { print $1 }' %s)`, d.name, sums))
	}
	if d.verified() {
		commands = append(commands, want, shell.Format("got=$(sha256sum <%s | cut -d' ' -f1)", part),
			shell.Script(`{ [ "$got" = "$want" ] || { echo "its SHA-256 is $got, not ${want:-listed}: `+
				`check the URL and the checksum" >&2; false; }; }`))
	}
	return shell.And(append(commands, setMode, shell.Script("end_file"))...)
}

// fetchCommand returns a command that writes the content of a URL to a file.
func fetchCommand(url string, to shell.Command) shell.Command {
	if file, found := localPath(url); found { // wget can't read it
		return shell.Format("cat %s >%s", file, to)
	}
	otherwise := shell.Format("wget -qO %s %s", to, url)
	if withoutSecrets(url) != url {
		otherwise = shell.Script("{ echo 'the URL may contain a password, which this version of wget would expose in " +
			"the process list: install curl' >&2; false; }")
	}
	setting := `url = "` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(url) + `"`
	return shell.Format(`{ if command -v curl >/dev/null; then printf '%%s\n' %[1]s | curl -fsSL -o %[2]s -K -; else `+
		`case $(wget --help 2>&1) in *--input-file*) printf '%%s\n' %[3]s | wget -qO %[2]s -i -;; *) %[4]s;; esac; fi; }`,
		setting, to, url, otherwise)
}
