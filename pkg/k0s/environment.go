package k0s

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// EnvironmentPath is the file with the environment variables of k0s's service. The variables can contain secrets, and only root
// can read this file. Command lines would show them in ps and in sudo's log, and every user can read a systemd unit.
const EnvironmentPath = "/etc/k0s/kubectl-ha.env"

// The variables are in a drop-in, because `k0s install` rewrites the unit itself.
const (
	units   = "/etc/systemd/system/"
	dropIns = ".service.d"
	dropIn  = dropIns + "/kubectl-ha.conf"
)

// setEnvironment sets the service's environment variables.
func (n *Node) setEnvironment(ctx context.Context, service string, variables map[string]string) error {
	if len(variables) == 0 {
		_, err := n.Machine.Output(ctx, "rm -f "+EnvironmentPath+" "+units+service+dropIn, nil)
		return err
	}
	if _, err := n.Machine.Output(ctx, "mkdir -p "+path.Dir(EnvironmentPath), nil); err != nil {
		return err
	}
	if err := n.Machine.WriteFile(ctx, EnvironmentPath, environmentFile(variables), 0o600); err != nil {
		return err
	}
	_, err := n.Machine.Output(ctx, useEnvironment(service), nil)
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
func useEnvironment(service string) string {
	return fmt.Sprintf(`if [ -d /run/systemd/system ]; then
	mkdir -p %[2]s && printf '[Service]\nEnvironmentFile=-%[1]s\n' >%[3]s && systemctl daemon-reload
else
	line='if [ -r %[1]s ]; then set -a; . %[1]s; set +a; fi'
	grep -qxF "$line" /etc/conf.d/%[4]s 2>/dev/null || echo "$line" >>/etc/conf.d/%[4]s
fi`, EnvironmentPath, units+service+dropIns, units+service+dropIn, service)
}

// unitVariable matches an environment variable in a unit, in the format of `k0s install --env`.
const unitVariable = `^Environment="\([A-Za-z0-9_]*\)=\(.*\)"$`

// Environment returns the environment variables of the service. Those from `k0s install --env` are in its unit.
func (n *Node) Environment(ctx context.Context, service string) (map[string]string, error) {
	out, err := n.Machine.Output(ctx, "cat "+EnvironmentPath+" 2>/dev/null; sed -n 's/"+unitVariable+"/\\1=\"\\2\"/p' "+units+service+
		".service 2>/dev/null; true", nil)
	if err != nil {
		return nil, fmt.Errorf("reading the environment variables of k0s: %w", err)
	}
	unescape := strings.NewReplacer(`\\`, `\`, `\"`, `"`, "\\`", "`", `\$`, `$`)
	variables := map[string]string{}
	for line := range strings.Lines(out) {
		if name, value, found := strings.Cut(strings.TrimSpace(line), "="); found {
			variables[name] = unescape.Replace(strings.TrimSuffix(strings.TrimPrefix(value, `"`), `"`))
		}
	}
	return variables, nil
}
