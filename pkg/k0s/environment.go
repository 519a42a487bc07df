package k0s

import (
	"context"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// EnvironmentPath is the file with the environment variables of k0s's service. The variables can contain secrets, and
// only root can read this file. Command lines would show them in ps and in sudo's log, and every user can read a
// systemd unit.
const EnvironmentPath = "/etc/k0s/kubectl-ha.env"

// The variables are in a drop-in, because `k0s install` rewrites the unit itself.
const (
	units   = "/etc/systemd/system/"
	dropIns = ".service.d"
	dropIn  = dropIns + "/kubectl-ha.conf"

	// k0sctlDropIn is where k0sctl writes them.
	k0sctlDropIn = dropIns + "/env.conf"
)

// setEnvironment sets the service's environment variables.
func (n *Instance) setEnvironment(ctx context.Context, service string, variables map[string]string) error {
	if len(variables) == 0 {
		_, err := n.Conn.Output(ctx, shell.Exec("rm", "-f", EnvironmentPath, units+service+dropIn), nil)
		return err
	}
	if _, err := n.Conn.Output(ctx, shell.Exec("mkdir", "-p", path.Dir(EnvironmentPath)), nil); err != nil {
		return err
	}
	if err := n.Conn.WriteFile(ctx, EnvironmentPath, environmentFile(variables), 0o600); err != nil {
		return err
	}
	_, err := n.Conn.Output(ctx, useEnvironment(service), nil)
	return err
}

// environmentFile returns the variables in a format that both systemd and a shell can read.
func environmentFile(variables map[string]string) []byte {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "`", "\\`", "$", `\$`)
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		fmt.Fprintf(&b, "%s=\"%s\"\n", name, escape.Replace(variables[name]))
	}
	return []byte(b.String())
}

// useEnvironment returns a command that makes systemd or OpenRC read the file when it starts the service.
func useEnvironment(service string) shell.Command {
	return shell.Format(`if [ -d /run/systemd/system ]; then
	mkdir -p %[1]s && printf '[Service]\nEnvironmentFile=-`+EnvironmentPath+`\n' >%[2]s && systemctl daemon-reload
else
	line='if [ -r `+EnvironmentPath+` ]; then set -a; . `+EnvironmentPath+`; set +a; fi'
	grep -qxF "$line" %[3]s 2>/dev/null || { mkdir -p /etc/conf.d && echo "$line" >>%[3]s; }
fi`, units+service+dropIns, units+service+dropIn, "/etc/conf.d/"+service)
}

// variable matches a variable in the format of environmentFile.
var variable = regexp.MustCompile(`(?m)^(\w+)="((?:[^"\\]|\\.)*)"$`)

// parseEnvironment is the inverse of environmentFile.
func parseEnvironment(text string) map[string]string {
	variables := map[string]string{}
	unescape := regexp.MustCompile(`(?s)\\(.)`)
	for _, match := range variable.FindAllStringSubmatch(text, -1) {
		variables[match[1]] = unescape.ReplaceAllString(match[2], "$1")
	}
	return variables
}

// parseUnitEnvironment reads the Environment lines that `k0s install --env` and k0sctl write.
func parseUnitEnvironment(text string) map[string]string {
	variables := map[string]string{}
	for line := range strings.Lines(text) {
		assignment, found := strings.CutPrefix(strings.TrimSpace(line), "Environment=")
		if !found {
			continue
		}
		if inner, quoted := strings.CutPrefix(assignment, "'"); quoted {
			assignment = strings.ReplaceAll(strings.TrimSuffix(inner, "'"), `'"'"'`, "'")
		} else if inner, err := strconv.Unquote(assignment); err == nil {
			assignment = inner
		}
		name, value, _ := strings.Cut(assignment, "=")
		variables[name] = value
	}
	return variables
}

// EnvironmentChanges returns one line for each variable that the installation would add (+), remove (-) or change. It
// leaves out the values.
func (i Install) EnvironmentChanges(current map[string]string) []string {
	wanted := map[string]string{}
	for _, variable := range parseFlags(i.Flags)["env"] {
		name, value, _ := strings.Cut(variable, "=")
		wanted[name] = value
	}
	maps.Copy(wanted, i.Environment)
	var lines []string
	for name, value := range wanted {
		if before, found := current[name]; !found {
			lines = append(lines, "+ "+name)
		} else if before != value {
			lines = append(lines, name+" gets another value")
		}
	}
	for name := range current {
		if _, found := wanted[name]; !found {
			lines = append(lines, "- "+name)
		}
	}
	slices.Sort(lines)
	return lines
}
