package krew

import (
	"archive/tar"
	"archive/zip"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"text/template"
	"time"

	"go.yaml.in/yaml/v3"
)

// Goreleaser is the part of .goreleaser.yaml that this package uses to build the same archives as a release.
type Goreleaser struct {
	Before   struct{ Hooks []string }
	Builds   []Build
	Archives []Archive
	Release  struct {
		ExtraFiles []struct{ Glob string } `yaml:"extra_files"`
	}
}

// Build is a program and its platforms.
type Build struct {
	ID, Main, Binary string
	Env              []string
	GOOS, GOARCH     []string
	Flags, LDFlags   []string
}

// Archive describes how a build is packed.
type Archive struct {
	ID           string
	IDs          []string // of builds; exactly one
	NameTemplate string   `yaml:"name_template"`
	Files        []any    // path patterns, or maps with src
}

// ReadGoreleaser reads .goreleaser.yaml from the repository's root.
func ReadGoreleaser(root string) (Goreleaser, error) {
	var g Goreleaser
	data, err := os.ReadFile(filepath.Join(root, ".goreleaser.yaml"))
	if err != nil {
		return g, err
	}
	if err := yaml.Unmarshal(data, &g); err != nil {
		return g, fmt.Errorf("reading .goreleaser.yaml: %w", err)
	}
	if len(g.Builds) == 0 || len(g.Builds) != len(g.Archives) {
		return g, errors.New("reading .goreleaser.yaml: it needs one archive for each build")
	}
	for _, a := range g.Archives {
		if len(a.IDs) != 1 || g.Build(a).ID == "" {
			return g, fmt.Errorf("reading .goreleaser.yaml: archive %s needs one existing build, but has %q", a.ID, a.IDs)
		}
	}
	return g, nil
}

// Build returns the build that an archive contains.
func (g Goreleaser) Build(a Archive) Build {
	i := slices.IndexFunc(g.Builds, func(b Build) bool { return slices.Contains(a.IDs, b.ID) })
	if i < 0 {
		return Build{}
	}
	return g.Builds[i]
}

// Platforms returns the program's platforms, such as linux/amd64.
func (b Build) Platforms() []string {
	var platforms []string
	for _, os := range b.GOOS {
		for _, arch := range b.GOARCH {
			platforms = append(platforms, os+"/"+arch)
		}
	}
	return platforms
}

// MakeRelease builds the files of a release for these platforms, and their checksums.
func (g Goreleaser) MakeRelease(ctx context.Context, root string, r Release, platforms []string) error {
	if err := os.MkdirAll(r.Archives, 0o755); err != nil {
		return err
	}
	if err := g.makeExtra(ctx, root, r); err != nil {
		return err
	}
	for _, platform := range platforms {
		if err := g.Make(ctx, root, r.Archives, platform); err != nil {
			return err
		}
	}
	return writeChecksums(r.Archives)
}

// Make builds all programs for one platform, and packs each into its archive.
func (g Goreleaser) Make(ctx context.Context, root, folder, platform string) error {
	programs, err := os.MkdirTemp("", "kubectl-ha-release-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(programs) }() // they're in the archives
	for _, a := range g.Archives {
		build := g.Build(a)
		if !slices.Contains(build.Platforms(), platform) {
			continue
		}
		program, err := build.run(ctx, root, programs, platform)
		if err != nil {
			return err
		}
		name, err := a.Name(platform)
		if err == nil {
			err = a.pack(root, program, filepath.Join(folder, name))
		}
		if err != nil {
			return fmt.Errorf("packing %s: %w", a.ID, err)
		}
	}
	return nil
}

// run builds the program for one platform.
func (b Build) run(ctx context.Context, root, folder, platform string) (program string, err error) {
	goos, goarch, _ := strings.Cut(platform, "/")
	program = filepath.Join(folder, b.Binary)
	if goos == "windows" {
		program += ".exe"
	}
	ldflags, err := fill(root, strings.Join(b.LDFlags, " "), nil)
	if err != nil {
		return "", err
	}
	args := append([]string{"build"}, b.Flags...)
	command := exec.CommandContext(ctx, "go", append(args, "-ldflags", ldflags, "-o", program, b.Main)...)
	command.Dir = root
	command.Env = append(append(os.Environ(), b.Env...), "GOOS="+goos, "GOARCH="+goarch)
	if out, err := command.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building %s for %s: %w\n%s", b.Main, platform, err, out)
	}
	return program, nil
}

// pack writes a program's archive.
func (a Archive) pack(root, program, to string) error {
	files := []string{program}
	for _, file := range a.Files {
		if entry, ok := file.(map[string]any); ok {
			file = entry["src"]
		}
		found, err := filepath.Glob(filepath.Join(root, fmt.Sprint(file)))
		if err != nil || len(found) == 0 {
			return errors.Join(err, fmt.Errorf("no file matches %v", file))
		}
		files = append(files, found...)
	}
	at, err := committed(program)
	if err != nil {
		return err
	}
	if filepath.Ext(to) == ".zip" {
		return writeZip(to, files, at)
	}
	return writeTarGz(to, files, at)
}

// committed returns the time of the commit that a program was built from, or zero without a repository. The go command stores it
// in the program. All files in the archives have this time, so that archives of the same commit are identical.
func committed(program string) (time.Time, error) {
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		return time.Time{}, err
	}
	for _, setting := range info.Settings {
		if setting.Key == "vcs.time" {
			return time.Parse(time.RFC3339, setting.Value)
		}
	}
	return time.Time{}, nil
}

// Name returns the file name of the archive for a platform.
func (a Archive) Name(platform string) (string, error) {
	goos, goarch, _ := strings.Cut(platform, "/")
	name, err := fill("", a.NameTemplate, map[string]string{"Os": goos, "Arch": goarch})
	switch {
	case err != nil:
		return "", err
	case goos == "windows":
		return name + ".zip", nil
	}
	return name + ".tar.gz", nil
}

// fill renders one of goreleaser's templates. Its paths are relative to root.
func fill(root, text string, values map[string]string) (string, error) {
	functions := template.FuncMap{"mustReadFile": func(name string) (string, error) {
		content, err := os.ReadFile(filepath.Join(root, name))
		return strings.TrimSpace(string(content)), err
	}}
	t, err := template.New("text").Funcs(functions).Option("missingkey=error").Parse(text)
	if err != nil {
		return "", err
	}
	var filled strings.Builder
	err = t.Execute(&filled, values)
	return filled.String(), err
}

// makeExtra runs the hooks, and copies the release's extra files to its folder.
func (g Goreleaser) makeExtra(ctx context.Context, root string, r Release) error {
	var variables []string // of the Makefile
	if r.URL != "" {
		variables = append(variables, "RELEASE_URL="+r.URL)
	}
	for _, hook := range g.Before.Hooks {
		line, err := fill(root, hook, map[string]string{"Tag": r.Tag})
		if err != nil {
			return err
		}
		words := strings.Fields(line)
		command := exec.CommandContext(ctx, words[0], words[1:]...)
		command.Dir, command.Env = root, append(os.Environ(), variables...)
		if out, err := command.CombinedOutput(); err != nil {
			return fmt.Errorf("running %s: %w\n%s", line, err, out)
		}
	}
	for _, extra := range g.Release.ExtraFiles {
		found, err := filepath.Glob(filepath.Join(root, extra.Glob))
		if err != nil || len(found) == 0 {
			return errors.Join(err, fmt.Errorf("no file matches %s", extra.Glob))
		}
		for _, file := range found {
			if err := copyFile(file, filepath.Join(r.Archives, filepath.Base(file))); err != nil {
				return err
			}
		}
	}
	return nil
}

// copyFile copies a file. Renaming it wouldn't work across file systems.
func copyFile(from, to string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, data, 0o644)
}

// writeTarGz packs files without their folders, all with the same time.
func writeTarGz(path string, files []string, at time.Time) error {
	out, err := os.Create(path)
	if err != nil {
		return err
	}
	compressed, _ := gzip.NewWriterLevel(out, gzip.BestCompression) // like goreleaser; the level is valid
	archive := tar.NewWriter(compressed)
	err = eachFile(files, func(info os.FileInfo, content io.Reader) error {
		header := &tar.Header{Name: info.Name(), Mode: int64(info.Mode().Perm()), Size: info.Size(), ModTime: at}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		_, err := io.Copy(archive, content)
		return err
	})
	return errors.Join(err, archive.Close(), compressed.Close(), out.Close())
}

// writeZip packs files without their folders, all with the same time.
func writeZip(path string, files []string, at time.Time) error {
	out, err := os.Create(path)
	if err != nil {
		return err
	}
	archive := zip.NewWriter(out)
	err = eachFile(files, func(info os.FileInfo, content io.Reader) error {
		header, err := zip.FileInfoHeader(info)
		if err != nil {
			return err
		}
		header.Method, header.Modified = zip.Deflate, at
		entry, err := archive.CreateHeader(header)
		if err != nil {
			return err
		}
		_, err = io.Copy(entry, content)
		return err
	})
	return errors.Join(err, archive.Close(), out.Close())
}

func eachFile(files []string, pack func(info os.FileInfo, content io.Reader) error) error {
	for _, name := range files {
		file, err := os.Open(name)
		if err != nil {
			return err
		}
		info, err := file.Stat()
		if err == nil {
			err = pack(info, file)
		}
		if err = errors.Join(err, file.Close()); err != nil {
			return err
		}
	}
	return nil
}

// writeChecksums writes the checksums of all files in a folder to checksums.txt.
func writeChecksums(folder string) error {
	const to = "checksums.txt"
	entries, err := os.ReadDir(folder)
	if err != nil {
		return err
	}
	var sums strings.Builder
	for _, entry := range entries {
		if !entry.Type().IsRegular() || entry.Name() == to {
			continue
		}
		sum, err := sumOf(filepath.Join(folder, entry.Name()))
		if err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%s  %s\n", sum, entry.Name())
	}
	return os.WriteFile(filepath.Join(folder, to), []byte(sums.String()), 0o644)
}

// sumOf returns a file's SHA-256 checksum in hexadecimal.
func sumOf(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	hash := sha256.New()
	if _, err := io.Copy(hash, file); err != nil {
		return "", fmt.Errorf("reading %s: %w", path, err)
	}
	return fmt.Sprintf("%x", hash.Sum(nil)), nil
}
