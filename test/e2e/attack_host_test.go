//go:build e2e

package e2e

import (
	"os"
	"strings"
	"testing"
)

// TestAttacksFromHosts checks that a controller can't control the user's machine, and that its users can't become root.
func TestAttacksFromHosts(t *testing.T) {
	t.Parallel()
	s := newSite(t, guide[0], loadBalancer+":haproxy")
	t.Run("link in place of a file", func(t *testing.T) { s.in(t).attackWithLinks(guide[0]) })
	t.Run("program in admin.conf", func(t *testing.T) { s.in(t).attackWithKubeconfig(guide[0]) })
	t.Run("lying uname", func(t *testing.T) { s.in(t).attackWithUname(guide[0]) })
}

// attackWithLinks sets up the control plane, while an unprivileged user replaces a target of `files` with links.
func (s *site) attackWithLinks(name string) {
	const folder, file = "/home/nosudo/app", "/home/nosudo/app/config"
	write := func(data string) {
		files := "files: [{name: config, data: " + data + ", dst: " + file + `, user: nosudo, perm: "0644"}]`
		s.write(clusterFile{members: []member{{name: name, role: "controller", more: []string{files}}}})
	}
	asUser := func(command string) { s.sh(name, "su nosudo -c 'rm -rf "+folder+" && "+command+"'") }
	wantRefusal := func(r result) {
		s.t.Helper()
		if r.code == 0 || !strings.Contains(r.stderr, "is a symbolic link") || strings.Contains(r.stdout, "only-for-root") {
			s.t.Errorf("exit code %d:\n%s%s", r.code, r.stderr, r.stdout)
		}
		if got := s.sh(name, "stat -c '%U %a' /root/app/config; cat /root/app/config"); !strings.Contains(got, "root 600\nonly-for-root") {
			s.t.Errorf("root's file has changed: %s", got)
		}
	}
	s.sh(name, "umask 077; mkdir /root/app; echo only-for-root >/root/app/config")
	linkFile, linkFolder := "mkdir "+folder+" && ln -s /root/app/config "+file, "ln -s /root/app "+folder

	write("first")
	for _, link := range []string{linkFile, linkFolder} {
		asUser(link)
		wantRefusal(s.haInit())
	}
	asUser("mkdir " + folder)
	s.mustInit()
	if got := s.sh(name, "stat -c '%U %a' "+file+"; ls -A "+folder); strings.TrimSpace(got) != "nosudo 644\nconfig" {
		s.t.Errorf("without a link, got %s", got)
	}

	write("second")
	asUser(linkFile)
	wantRefusal(s.run(s.t.Context(), haApply, "-f", s.path("cluster.yaml"), "--yes"))
	s.write(clusterFile{members: controller(name)})
}

// attackWithKubeconfig adds a credential plugin to admin.conf, and to the output of `k0s kubeconfig admin`.
func (s *site) attackWithKubeconfig(name string) {
	marker := s.path("marker")
	plugin := "{apiVersion: client.authentication.k8s.io/v1, interactiveMode: Never, command: touch, args: [" + marker + "]}"
	const file = "/var/lib/k0s/pki/admin.conf"
	s.sh(name, `sed -i 's|^  user:$|&\n    exec: `+plugin+`|' `+file+" && grep -q touch "+file)
	if err := os.Remove(s.path("kubeconfig")); err != nil {
		s.t.Fatal(err)
	}
	s.mustInit()
	if written, err := os.ReadFile(s.path("kubeconfig")); err != nil || strings.Contains(string(written), "exec:") {
		s.t.Errorf("the user's kubeconfig is missing, or runs a program: %v", err)
	}
	// client-go only runs the program if there's no client certificate.
	s.sh(name, "cp -p "+file+" /root/admin.conf && sed -i /client-.*-data:/d "+file)
	r := s.run(s.t.Context(), haStatus, "-f", s.path("cluster.yaml"), "--request-timeout", "10s")
	s.t.Logf("ha status: exit code %d\n%s%s", r.code, r.stderr, r.stdout)
	s.sh(name, "cp -p /root/admin.conf "+file)
	if _, err := os.Stat(marker); err == nil {
		s.t.Error("the controller has run a program on this machine")
	}
}

// attackWithUname makes the host report paths as its architecture and name.
func (s *site) attackWithUname(name string) {
	lie := func(answer string) result {
		s.sh(name, `printf '#!/bin/sh\necho "`+answer+`"\n' >/usr/local/sbin/uname && chmod +x /usr/local/sbin/uname`)
		defer s.sh(name, "rm /usr/local/sbin/uname")
		return s.haInit("--dry-run=client", "-v")
	}
	if r := lie(name + " ../../../owned"); r.code != 0 || strings.Contains(r.stdout+r.stderr, "owned") {
		s.t.Errorf("with a path as the architecture, exit code %d:\n%s%s", r.code, r.stderr, r.stdout)
	}
	if r := lie("../owned x86_64"); r.code == 0 || !strings.Contains(r.stderr, `hostname "../owned" isn't valid`) {
		s.t.Errorf("with a path as the hostname, exit code %d:\n%s%s", r.code, r.stderr, r.stdout)
	}
}
