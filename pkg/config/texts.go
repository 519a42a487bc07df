package config

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Text is the content of one file. The documents of several texts form one cluster file.
type Text struct {
	Name string // the file's path, or StdinName; relative paths in the text start from its directory
	Data []byte
}

// Stdin is the path that stands for standard input, and StdinName is its name in messages.
const (
	Stdin     = "-"
	StdinName = "<stdin>"
)

// ErrStdin means that a command would have to edit standard input.
var ErrStdin = errors.New("can't edit a cluster file from standard input")

// Read reads the files that Expand finds. stdin is the content for the path Stdin.
func Read(paths []string, stdin []byte) ([]Text, error) {
	files, err := Expand(paths)
	if err != nil {
		return nil, err
	}
	texts := make([]Text, len(files))
	for i, file := range files {
		if file == Stdin {
			texts[i] = Text{StdinName, stdin}
			continue
		}
		data, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w: check the path", err)
		}
		if err != nil {
			return nil, fmt.Errorf("reading cluster file: %w", err)
		}
		texts[i] = Text{file, data}
	}
	return texts, nil
}

// Expand replaces each folder with the YAML files in it, and returns each file only once.
func Expand(paths []string) ([]string, error) {
	var all []string
	for _, path := range paths {
		files := []string{path}
		if info, err := os.Stat(path); path != Stdin && err == nil && info.IsDir() {
			if files, err = yamlFiles(path); err != nil {
				return nil, fmt.Errorf("reading cluster file: %s: %w", path, err)
			}
		}
		for _, file := range files {
			if !slices.ContainsFunc(all, func(other string) bool { return filepath.Clean(other) == filepath.Clean(file) }) {
				all = append(all, file)
			}
		}
	}
	return all, nil
}

// yamlFiles includes subfolders, like k0sctl. It leaves out hidden names, such as .github.
func yamlFiles(folder string) ([]string, error) {
	var files []string
	err := fs.WalkDir(os.DirFS(folder), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		switch hidden := path != "." && strings.HasPrefix(entry.Name(), "."); {
		case hidden && entry.IsDir():
			return fs.SkipDir
		case !hidden && !entry.IsDir() && slices.Contains([]string{".yaml", ".yml"}, filepath.Ext(path)):
			files = append(files, filepath.Join(folder, path))
		}
		return nil
	})
	if err == nil && len(files) == 0 {
		err = errors.New("the folder has no *.yaml or *.yml file: check the path")
	}
	return files, err
}

// DefaultFile returns the cluster file in the current directory, or "" if there's none.
func DefaultFile() string {
	for _, name := range []string{"cluster.yaml", "k0sctl.yaml"} {
		if _, err := os.Lstat(name); err == nil {
			return name
		}
	}
	return ""
}

// digest returns the SHA-256 of a single text, or that of the checksums of several. It doesn't depend on their names.
func digest(parts []part) string {
	var sums []byte
	for _, p := range parts {
		sum := sha256.Sum256(p.data)
		sums = append(sums, sum[:]...)
	}
	if len(parts) == 1 {
		return fmt.Sprintf("%x", sums)
	}
	return fmt.Sprintf("%x", sha256.Sum256(sums))
}

// part is one text of a cluster file.
type part struct {
	Source
	data []byte
}

// partsFor returns the parts for texts on this machine.
func partsFor(texts []Text) ([]part, error) {
	parts := make([]part, len(texts))
	for i, t := range texts {
		s, err := sourceOf(t.Name)
		if err != nil {
			return nil, err
		}
		parts[i] = part{s, t.Data}
	}
	return parts, nil
}

// layout says where each text starts. The parser numbers the lines of all texts consecutively, so that a line's number
// also says which file it's in.
type layout []section

// section is a text in a layout.
type section struct {
	name   string
	paths  paths
	before int // number of lines in the earlier texts
}

// at returns the section that has a line.
func (l layout) at(line int) section {
	var found section
	for i, s := range l {
		if i == 0 || s.before < line {
			found = s
		}
	}
	return found
}

// describe returns how a message refers to another line.
func (l layout) describe(line int) string {
	if s := l.at(line); len(l) > 1 {
		return fmt.Sprintf("line %d of %s", line-s.before, s.name)
	}
	return fmt.Sprintf("line %d", line)
}

// locate sorts the problems, and gives each the name of its file and its line there.
func (l layout) locate(problems Problems) Problems {
	problems = problems.sorted()
	for i, p := range problems {
		if s := l.at(p.Line); len(l) > 1 {
			problems[i].File, problems[i].Line = s.name, p.Line-s.before
		}
	}
	return problems
}
