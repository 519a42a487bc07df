package shell

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestRemove runs each case in its own mount namespace, in a folder with data/file and volume/file.
func TestRemove(t *testing.T) {
	if err := exec.Command("unshare", "-rm", "mount", "-t", "tmpfs", "test", t.TempDir()).Run(); err != nil {
		t.Skipf("can't mount anything here: %v", err)
	}
	const prepare = `set -ex
mount -t tmpfs -o mode=0755 test "$1" && mount --make-shared "$1" && cd -P "$1"
mkdir -p data/pv volume/disk && touch data/file volume/file
`
	const gone = `; remove "$PWD/data"; [ ! -e data ]`
	cases := map[string]string{
		"no mounts":  `ln -s ../volume data/link` + gone,
		"bind mount": `mount --bind volume data/pv; mounted "$PWD/data/pv"; if mounted "$PWD/data"; then exit 1; fi` + gone,
		"escaped characters": `for name in 'a 1' 'b\040' '*' "$(printf 'c\t\n7')"; do
			mkdir "data/$name"; mount --bind volume "data/$name"; done` + gone,
		"stacked":           `mount --bind volume data/pv; mount --make-private data/pv; mount --bind volume data/pv` + gone,
		"hidden":            `mkdir data/pv/a; mount --bind volume data/pv/a; mount -t tmpfs cover data/pv` + gone,
		"busy":              `mount --bind volume data/pv; exec 7<data/pv/file` + gone,
		"shared":            `mount -t tmpfs disk volume/disk; touch volume/disk/file; mount --rbind volume data/pv` + gone + `; [ -e volume/disk/file ]`,
		"similar name":      `mkdir data2; mount --bind volume data2` + gone + `; [ -e data2/file ]`,
		"mount point":       `mount --bind volume data` + gone,
		"link in the path":  `ln -s . link; mount --bind volume data/pv; remove "$PWD/link/data"; [ ! -e data ]`,
		"link":              `ln -s data link; mount --bind volume data/pv; remove "$PWD/link"; [ ! -L link ]; [ -e data/pv/file ]`,
		"below a mount":     `mount --bind data data; ln -s data link; mount --bind volume data/pv; unmount "$PWD/link/"; mounted "$PWD/data"; [ ! -e data/pv/file ]`,
		"umount fails":      `mount --bind volume data/pv; touch other; umount() { false; }; if remove "$PWD/other" "$PWD/data"; then exit 1; fi; [ -e data/file ]; [ -e other ]`,
		"the mount returns": `mount --bind volume data/pv; umount() { :; }; if remove "$PWD/data"; then exit 1; fi; [ -e data/file ]`,
		"no path":           `mount --bind volume data/pv; if unmount ''; then exit 1; fi; [ -e data/pv/file ]`,
		"the root":          `ln -s / link; mount() { exit 0; }; if unmount "$PWD/link/"; then exit 1; fi`,
		"a user's link":     `chmod 777 data; ln -s ../volume data/link; if remove "$PWD/data/link/file"; then exit 1; fi`,
	}
	for _, sh := range [][]string{{"sh"}, {"busybox", "sh"}} {
		if _, err := exec.LookPath(sh[0]); err != nil {
			continue
		}
		for name, script := range cases {
			t.Run(sh[0]+"/"+name, func(t *testing.T) {
				script := RemoveFunctions + prepare + script + "\n[ -e volume/file ]"
				args := append(append([]string{"-rm"}, sh...), "-c", script, "-", t.TempDir())
				if out, err := exec.Command("unshare", args...).CombinedOutput(); err != nil {
					t.Errorf("%v, after:\n%s", err, out[max(0, len(out)-1000):])
				}
			})
		}
	}
}

// TestOnlyRemoveDeletesFolders looks for other ways to delete a folder in the scripts for hosts, and in our advice.
func TestOnlyRemoveDeletesFolders(t *testing.T) {
	deletes := regexp.MustCompile(`\brm(", "| +)-\w*[rR]| -delete\b|(run .|k0s stop\W+)k0s reset[^,]|k0s reset. on `)
	allowed := regexp.MustCompile(`^\s*(//|#)|^remove\(\) |on %s: rm -r %s`) // the last one is for our own copies of etcd's data
	for _, top := range []string{"../../pkg", "../../plugins"} {
		err := filepath.WalkDir(top, func(path string, _ fs.DirEntry, err error) error {
			if ext := filepath.Ext(path); err != nil || ext != ".go" && ext != ".sh" || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			for line := range strings.Lines(string(text)) {
				if deletes.MatchString(line) && !allowed.MatchString(line) {
					t.Errorf("%s must use RemoveFunctions or machine.ResetCommand: %s", path, line)
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
