package haproxy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// command is the part of HAProxy's command line that decides what it reads. HAProxy runs with these arguments after its
// next start.
type command struct {
	// paths are files and folders. HAProxy reads all files in a folder that end in .cfg.
	paths   []string
	options []string
}

// locate finds the configuration file, and reads the others that HAProxy also reads. It resolves symbolic links, so
// that a change doesn't replace the user's link by a file. A Balancer does this once, because it takes as long as
// everything else in a request of the syncer.
func (b *Balancer) locate(ctx context.Context) error {
	if b.config != "" {
		return nil
	}
	// The syncer waits for this before each change, so the script starts few processes.
	script := shell.Script(`readlink -f -- "$1" || echo "$1" &
unit=$(systemctl show -p ExecStart -p Environment -p EnvironmentFiles -- "$2" 2>/dev/null) || unit=
wait
printf '%s\n' "$unit"
printf '%s\n' "$unit" | while IFS='=' read -r key value; do
case $key in EnvironmentFile*)
while IFS= read -r line || [ -n "$line" ]; do printf '%s\n' "$line"; done <"${value% (ignore_errors=*}" || true
esac
done 2>/dev/null`, b.spec.ConfigPath, b.options.Unit)
	out, err := b.machine.Query(ctx, script)
	if err != nil {
		return fmt.Errorf("resolving %s: %w", b.spec.ConfigPath, err)
	}
	config, unit, _ := strings.Cut(out, "\n")
	if !path.IsAbs(config) {
		return fmt.Errorf("resolving %s: %q isn't an absolute path", b.spec.ConfigPath, config)
	}
	others, arguments, err := b.readOthers(ctx, parseUnit(unit))
	if err == nil {
		b.config, b.others, b.arguments = config, others, arguments
	}
	return err
}

// readOthers reads the other files that HAProxy reads, and returns its other arguments.
func (b *Balancer) readOthers(ctx context.Context, c command) (others Others, arguments shell.Command, err error) {
	if len(c.paths) == 0 || slices.ContainsFunc(c.paths, func(p string) bool { return !path.IsAbs(p) }) {
		return others, shell.Script("$EXTRAOPTS $OPTIONS"), nil // without systemd, we only know the file in the spec
	}
	arguments = shell.Format("%s", c.options)
	if slices.Equal(c.paths, []string{b.spec.ConfigPath}) {
		return others, arguments, nil
	}
	out, err := b.machine.Output(ctx, readScript(b.spec.ConfigPath, c.paths), nil)
	if err != nil {
		return others, arguments, fmt.Errorf("reading HAProxy's configuration: %w", err)
	}
	others, found, err := parseFiles(out)
	if err == nil && !found {
		err = fmt.Errorf("HAProxy doesn't read %s, only %s: set configPath in the LoadBalancer document", b.spec.ConfigPath,
			strings.Join(c.paths, " and "))
	}
	return others, arguments, err
}

// parseUnit parses the output of `systemctl show`, followed by the unit's environment files.
func parseUnit(text string) command {
	var words []string
	variables := map[string]string{}
	set := func(assignment string) {
		name, value, _ := strings.Cut(strings.TrimSpace(assignment), "=")
		variables[name] = strings.Trim(value, `"'`)
	}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(line, "=")
		switch name {
		case "ExecStart":
			_, arguments, _ := strings.Cut(value, "argv[]=")
			arguments, _, _ = strings.Cut(arguments, " ; ")
			words = strings.Fields(arguments)
		case "Environment":
			assignments, _ := splitWords([]byte(value))
			for _, assignment := range assignments {
				set(assignment)
			}
		default:
			set(line)
		}
	}
	var arguments []string
	for _, word := range words {
		// systemd only splits the value if the variable is a word of its own, without braces.
		if name, ok := strings.CutPrefix(word, "$"); ok && !strings.HasPrefix(name, "{") {
			arguments = append(arguments, strings.Fields(variables[name])...)
		} else {
			arguments = append(arguments, os.Expand(word, func(name string) string { return variables[name] }))
		}
	}
	return parseCommand(arguments)
}

// parseCommand parses HAProxy's command line.
func parseCommand(arguments []string) command {
	var c command
	for i := 1; i < len(arguments); i++ {
		switch argument := arguments[i]; argument {
		case "-f":
			if i++; i < len(arguments) {
				c.paths = append(c.paths, path.Clean(arguments[i]))
			}
		case "--":
			c.paths = append(c.paths, arguments[i+1:]...)
			i = len(arguments)
		case "-p", "-x":
			i++ // the files of the running process
		case "-W", "-Ws", "-D", "-db", "-q", "-V", "-d":
		default:
			c.options = append(c.options, argument)
		}
	}
	return c
}

// readScript returns a script that prints the files that HAProxy reads, each after a line with its size and path. For
// the file with the managed block, it only prints "config".
func readScript(config string, paths []string) shell.Command {
	return shell.Script(`for path; do
	if [ -d "$path" ]; then
		for file in "$path"/*.cfg "$config"; do
			case $file in "$path"/*/*) ;; "$path"/*.cfg) printf '%s\n' "$file" ;; esac
		done | LC_ALL=C sort -u
	else
		printf '%s\n' "$path"
	fi
done | while IFS= read -r file; do
	if [ "$file" = "$config" ] || [ "$file" -ef "$config" ]; then
		echo config
	elif [ -f "$file" ]; then
		printf '%s %s\n' "$(wc -c <"$file")" "$file"
		cat -- "$file"
	fi
done
echo end`, paths...).With("config", config)
}

// parseFiles parses the output of readScript. It also returns whether HAProxy reads the file with the managed block.
func parseFiles(out string) (others Others, found bool, err error) {
	list := &others.Before
	for {
		header, rest, _ := strings.Cut(out, "\n")
		if header == "end" {
			return others, found, nil
		}
		if out = rest; header == "config" {
			list, found = &others.After, true
			continue
		}
		text, name, _ := strings.Cut(header, " ")
		size, err := strconv.Atoi(text)
		if err != nil || size > len(rest) {
			return others, found, errors.New("HAProxy's configuration has just changed: run the command again")
		}
		*list = append(*list, File{Path: name, Content: []byte(rest[:size])})
		out = rest[size:]
	}
}
