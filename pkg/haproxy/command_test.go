package haproxy

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// stoppedService is an HAProxy that isn't running.
type stoppedService struct{ Service }

func (stoppedService) Running(context.Context) (bool, error) { return false, nil }

func TestHAProxyReadsSeveralFiles(t *testing.T) {
	for name, test := range map[string]struct{ unit, defaults string }{
		"Debian": {
			"ExecStart={ path=/usr/sbin/haproxy ; argv[]=/usr/sbin/haproxy -Ws -f $CONFIG -p $PIDFILE $EXTRAOPTS ; ignore_errors=no ; pid=0 }\n" +
				"Environment=CONFIG=DIR/haproxy.cfg PIDFILE=/run/haproxy.pid \"EXTRAOPTS=-S /run/haproxy-master.sock\"\n" +
				"EnvironmentFiles=DIR/default (ignore_errors=yes)\nEnvironmentFiles=/does/not/exist (ignore_errors=yes)\n",
			"# comment\nEXTRAOPTS=\"-dr -f DIR/conf.d/\"\n",
		},
		"RHEL": {
			"EnvironmentFiles=DIR/default (ignore_errors=yes)\n" +
				"Environment=CONFIG=DIR/haproxy.cfg PIDFILE=/run/haproxy.pid CFGDIR=DIR/conf.d\n" +
				"ExecStart={ path=/usr/sbin/haproxy ; argv[]=/usr/sbin/haproxy -Ws -f ${CONFIG} -f $CFGDIR -p $PIDFILE $OPTIONS ; ignore_errors=no }\n",
			"OPTIONS=-dr",
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			confD, bin := filepath.Join(dir, "conf.d"), filepath.Join(dir, "bin")
			in := func(text string) []byte { return []byte(strings.ReplaceAll(text, "DIR", dir)) }
			const web = "listen web\n  bind :80\n\n"
			if err := errors.Join(os.Mkdir(confD, 0o700), os.Mkdir(bin, 0o700),
				os.WriteFile(filepath.Join(dir, "haproxy"), []byte("#!/bin/sh\necho \"[ALERT] $*\"; exit 1\n"), 0o700),
				os.WriteFile(filepath.Join(bin, "systemctl"), in("#!/bin/sh\ncat DIR/unit"), 0o700),
				os.WriteFile(filepath.Join(dir, "unit"), in(test.unit), 0o600),
				os.WriteFile(filepath.Join(dir, "default"), in(test.defaults), 0o600),
				os.WriteFile(filepath.Join(dir, "haproxy.cfg"), nil, 0o600),
				os.WriteFile(filepath.Join(confD, "b.cfg"), nil, 0o600),
				os.WriteFile(filepath.Join(confD, "a.cfg"), []byte(web), 0o600),
				os.WriteFile(filepath.Join(confD, "a.old"), nil, 0o600)); err != nil {
				t.Fatal(err)
			}
			balancer := func(config string) *Balancer {
				spec := planSpec()
				spec.ConfigPath, spec.SocketPath = filepath.Join(dir, config), "/does/not/exist"
				return NewBalancer(&localMachine{path: bin}, stoppedService{}, spec, Options{Executable: filepath.Join(dir, "haproxy")})
			}
			b := balancer("haproxy.cfg")
			cur, err := b.Current(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if others := cur.Others.After; len(cur.Others.Before) > 0 || len(others) != 2 || string(others[0].Content) != web {
				t.Errorf("got %q", cur.Others)
			}
			want := string(in("-f DIR/haproxy.cfg -f DIR/conf.d/a.cfg -f DIR/conf.d/b.cfg -dr"))
			if err := b.Validate(t.Context(), cur.Config); err == nil || !strings.HasSuffix(err.Error(), want) {
				t.Errorf("validated with %v, want %s", err, want)
			}

			b = balancer("conf.d/c.cfg") // doesn't exist yet
			if cur, err = b.Current(t.Context()); err != nil || len(cur.Others.Before) != 3 {
				t.Errorf("before c.cfg: %q, %v", cur.Others.Before, err)
			}
			b = balancer("other.cfg")
			if _, err := b.Current(t.Context()); err == nil || !strings.Contains(err.Error(), "set configPath") {
				t.Errorf("HAProxy doesn't read the file: got %v", err)
			}
		})
	}
}
