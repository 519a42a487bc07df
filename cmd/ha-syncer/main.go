// Command ha-syncer keeps HAProxy's backends in line with the control plane of the cluster that it runs in.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"syscall"

	"github.com/kubectl-ha/kubectl-ha/pkg/version"
	"github.com/kubectl-ha/kubectl-ha/syncer"
)

// gcPercent makes the garbage collector run more often, to save memory on the controllers. The syncer needs little CPU
// time.
const gcPercent = 25

func main() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "ha-syncer:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	o := syncer.Options{}
	level := slog.LevelInfo
	flags := flag.NewFlagSet("ha-syncer", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Func("load-balancers", "HAProxy `hosts` as [USER@]HOST[:PORT], separated by commas",
		func(text string) (err error) {
			o.LoadBalancers, err = syncer.ParseLoadBalancers(text)
			return err
		})
	flags.Func("api-servers", "`addresses` of API servers to start with, separated by commas; it finds the others",
		func(text string) (err error) {
			o.APIServers, err = syncer.ParseAddresses(text)
			return err
		})
	flags.StringVar(&o.SSHKey, "ssh-key", filepath.Join(syncer.DefaultSSHFolder, "ssh-privatekey"),
		"private key for the HAProxy hosts")
	flags.StringVar(&o.KnownHosts, "known-hosts", filepath.Join(syncer.DefaultSSHFolder, "known_hosts"),
		"host keys of the HAProxy hosts")
	flags.StringVar(&o.ServiceAccount, "service-account", syncer.DefaultServiceAccount,
		"folder with token, ca.crt and namespace")
	flags.StringVar(&o.Namespace, "namespace", "", "namespace of the Lease and the status; the service account's by "+
		"default")
	flags.StringVar(&o.Identity, "identity", "", "name of this replica; the hostname by default")
	flags.IntVar(&o.APIPort, "api-port", syncer.DefaultAPIPort, "port of the API servers")
	flags.StringVar(&o.APIServerName, "api-server-name", syncer.DefaultAPIServerName,
		"name in every API server's certificate")
	flags.StringVar(&o.Listen, "listen", syncer.DefaultListen, "address of the web page, /healthz, /readyz and /metrics")
	flags.DurationVar(&o.Resync, "resync", syncer.DefaultResync, "how often to check every HAProxy")
	flags.DurationVar(&o.Debounce, "debounce", syncer.DefaultDebounce, "how long to collect events before acting")
	flags.TextVar(&level, "log-level", level, "minimum log level: debug, info, warn or error")
	showVersion := flags.Bool("version", false, "print the version and exit")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	if *showVersion {
		fmt.Fprintln(stdout, version.Short())
		return nil
	}
	o.Log = slog.New(slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: level}))
	if err := o.Complete(); err != nil {
		return err
	}
	if err := o.Validate(); err != nil {
		return err
	}
	return syncer.Run(ctx, o)
}
