// Command ha-lb-helper runs on an HAProxy host. It's the only command that the syncer's SSH key can start there.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/syslog"
	"os"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper"
	"github.com/kubectl-ha/kubectl-ha/pkg/version"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "ha-lb-helper:", err)
		os.Exit(1)
	}
}

func run() error {
	path := flag.String("policy", lbhelper.DefaultPolicyPath, "settings file")
	check := flag.Bool("check", false, "check the settings file and exit")
	showVersion := flag.Bool("version", false, "print the version and exit")
	flag.Parse()
	if *showVersion {
		fmt.Println(version.Short())
		return nil
	}
	policy, err := lbhelper.LoadPolicy(*path)
	if err != nil || *check {
		return err
	}
	if os.Geteuid() != 0 {
		return errors.New("only root can access HAProxy's file and socket: run it as root or with sudo")
	}
	caller, _, _ := strings.Cut(os.Getenv("SSH_CONNECTION"), " ")
	if user := os.Getenv("SUDO_USER"); caller == "" && user != "" {
		caller = "the user " + user // sudo removes SSH_CONNECTION
	}
	return lbhelper.New(policy, caller, systemLog()).Answer(context.Background(), os.Stdin, os.Stdout)
}

// systemLog writes to the host's system log, because standard error goes to the client. If the host has no log daemon,
// nothing is logged.
func systemLog() func(string) {
	to := io.Discard
	if log, err := syslog.New(syslog.LOG_AUTHPRIV|syslog.LOG_NOTICE, "ha-lb-helper"); err == nil {
		to = log
	}
	return func(line string) { fmt.Fprintln(to, line) }
}
