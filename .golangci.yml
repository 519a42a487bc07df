version: "2"
run:
  build-tags: [e2e, haproxy, browser, alerts, krew, bench, endurance, journey]
linters:
  default: standard
  enable:
    - depguard
    - errorlint
    - forbidigo
    - gochecknoinits
    - gochecknoglobals
    - gocritic
    - revive
    - unparam
    - usestdlibvars
  settings:
    errcheck:
      # Errors that don't matter: writing progress output, and closing something that's no longer needed.
      exclude-functions:
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (io.Closer).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (io.ReadCloser).Close
        - (io.WriteCloser).Close
        - (*os.File).Close
        - (*debug/elf.File).Close
        - (golang.org/x/crypto/ssh.Conn).Close
        - (golang.org/x/crypto/ssh.Channel).Close
        - (*golang.org/x/crypto/ssh.Session).Close
        - (*io.PipeReader).Close
        - (*io.PipeWriter).Close
        - io.Copy
    forbidigo:
      forbid:
        - pattern: ^shell\.Trusted$
          msg: only for embedded scripts and the user's own commands; say which in a nolint comment
        # The remaining ways in which pkg/plan could do I/O, or read the clock. See the exclusions below.
        - pattern: ^(time\.(Now|Since|Until|Sleep|After.*|Tick|New.*|LoadLocation)|fmt\.(Print|Scan).*|print(ln)?|.*\.Renew|etcd\.SaveSnapshot|kube\.(Connect|ConnectTo|FindAdmins|WriteKubeconfig))$
          msg: plans only depend on the state and the goal
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: context-as-argument
        - name: error-strings
        - name: unexported-return
    depguard:
      # Imports go one way: cmd → plugins or syncer → pkg. Each large library is imported by only one package.
      rules:
        pkg:
          files: ["**/pkg/**"]
          deny:
            - {pkg: github.com/spf13/cobra, desc: only commands use cobra}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins, desc: plugins import pkg}
            - {pkg: github.com/kubectl-ha/kubectl-ha/syncer, desc: the syncer imports pkg}
            - {pkg: github.com/kubectl-ha/kubectl-ha/cmd, desc: cmd imports pkg}
            - {pkg: github.com/kubectl-ha/kubectl-ha/pkg/etcdclient, desc: the syncer would link gRPC}
        plan:
          # Plans are made without I/O. Most functions of these packages need a context for I/O. forbidigo covers the others.
          files: ["**/pkg/plan/*.go", "!$test"]
          list-mode: strict
          allow:
            - bytes$
            - cmp$
            - errors$
            - fmt$
            - maps$
            - net/netip$
            - slices$
            - strconv$
            - strings$
            - time$
            - github.com/kubectl-ha/kubectl-ha/pkg/etcd$
            - github.com/kubectl-ha/kubectl-ha/pkg/health$
            - github.com/kubectl-ha/kubectl-ha/pkg/ipaddr$
            - github.com/kubectl-ha/kubectl-ha/pkg/k0s$
            - github.com/kubectl-ha/kubectl-ha/pkg/kube$
            - github.com/kubectl-ha/kubectl-ha/pkg/shell$
        no-host:
          files: ["**/pkg/k0s/**", "**/pkg/etcd/**", "**/pkg/etcdclient/**", "**/pkg/haproxy/**", "**/pkg/kube/**", "**/pkg/node/**"]
          deny:
            - {pkg: github.com/kubectl-ha/kubectl-ha/pkg/host, desc: declare the interface you need}
        lb-helper:
          # It runs as root on the load balancers, so it only imports what it needs.
          files: ["**/pkg/lbhelper/**", "**/cmd/ha-lb-helper/**"]
          list-mode: strict
          allow:
            - $gostd
            - github.com/kubectl-ha/kubectl-ha/pkg/haproxy
            - github.com/kubectl-ha/kubectl-ha/pkg/lbhelper
            - github.com/kubectl-ha/kubectl-ha/pkg/shell
            - github.com/kubectl-ha/kubectl-ha/pkg/version
        syncer:
          files: ["**/syncer/**", "**/cmd/ha-syncer/**"]
          deny:
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins, desc: the syncer and the plugins only share pkg}
            - {pkg: github.com/kubectl-ha/kubectl-ha/pkg/host, desc: the syncer only connects to ha-lb-helper}
            - {pkg: github.com/kubectl-ha/kubectl-ha/pkg/etcdclient, desc: the syncer never connects to etcd}
        plugins:
          files: ["**/plugins/**"]
          deny:
            - {pkg: github.com/kubectl-ha/kubectl-ha/syncer, desc: the syncer and the plugins only share pkg}
        journey:
          # It knows no more about the product than a user.
          files: ["**/test/journey/**"]
          list-mode: strict
          allow: [$gostd, go.yaml.in/yaml, github.com/kubectl-ha/kubectl-ha/test/krew, github.com/kubectl-ha/kubectl-ha/test/lab]
        standard-library:
          files: ["**/pkg/shell/**", "**/pkg/step/**", "**/pkg/version/**"]
          list-mode: strict
          allow: [$gostd, github.com/kubectl-ha/kubectl-ha/pkg/step]
        yaml:
          files: ["!**/pkg/config/**", "!**/test/**"]
          deny:
            - {pkg: go.yaml.in/yaml, desc: use pkg/config}
            - {pkg: gopkg.in/yaml, desc: use pkg/config}
            - {pkg: sigs.k8s.io/yaml, desc: use pkg/config}
        rig:
          files: ["!**/pkg/host/**"]
          deny:
            - {pkg: github.com/k0sproject/rig, desc: use pkg/host}
        terminal:
          files: ["!**/pkg/report/**"]
          deny:
            - {pkg: golang.org/x/term, desc: use pkg/report}
        etcd:
          files: ["!**/pkg/etcdclient/**", "!**/pkg/etcd/*_test.go", "!**/test/**"]
          deny:
            - {pkg: go.etcd.io/etcd, desc: use pkg/etcdclient}
        drain:
          files: ["!**/pkg/node/**"]
          deny:
            - {pkg: k8s.io/kubectl/pkg/drain, desc: use pkg/node}
        # Each command has its own package. Shared code is in plugins/internal, which never imports the commands.
        commands:
          files: ["**/plugins/*/*.go"]
          deny:
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/hainit, desc: commands don't import each other}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/hajoin, desc: commands don't import each other}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/haeject, desc: commands don't import each other}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/haapply, desc: commands don't import each other}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/hakubeconfig, desc: commands don't import each other}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/hareboot, desc: commands don't import each other}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/harestart, desc: commands don't import each other}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/harotate, desc: commands don't import each other}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/hamaintenance, desc: commands don't import each other}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/hastatus, desc: commands don't import each other}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/habackup, desc: commands don't import each other}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/harecover, desc: commands don't import each other}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/hareset, desc: commands don't import each other}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/etcdmembers, desc: commands don't import each other}
        plugins-internal:
          files: ["**/plugins/internal/**"]
          deny:
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/ha, desc: commands import plugins/internal}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/etcdmembers, desc: commands import plugins/internal}
        # Code that observes or checks never imports the packages that act.
        reading:
          files: ["**/plugins/internal/observe/**", "**/plugins/internal/preflight/**", "**/plugins/internal/drift/**"]
          deny:
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/internal/backup, desc: it changes hosts}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/internal/execute, desc: it changes hosts}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/internal/join, desc: it changes hosts}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout, desc: it changes hosts}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/internal/rotate, desc: it changes hosts}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall, desc: it changes hosts}
            - {pkg: github.com/kubectl-ha/kubectl-ha/plugins/internal/update, desc: it changes hosts}
  exclusions:
    rules:
      - path-except: pkg/plan/
        text: plans only depend on the state and the goal
      - path: _test\.go
        linters: [errcheck, errorlint, forbidigo, gochecknoglobals, gocritic, ineffassign, unparam]
      # k0s still uses the deprecated Endpoints for the Service kubernetes.
      - path: (pkg/kube/endpoints|plugins/internal/execute/convert_test)
        text: SA1019
      # One comment can describe several constants.
      - linters: [revive]
        path: pkg/haproxy/action\.go
        text: "exported"
      # This message ends with a list of characters, not with a period.
      - linters: [revive]
        path: pkg/haproxy/plan\.go
        text: "error-strings"
      - linters: [unparam]
        text: parseServersState
      # De Morgan's law doesn't make every condition easier to read.
      - linters: [staticcheck]
        text: QF1001
      # Compiled patterns, embedded files and sentinel errors never change, but Go has no constants for them.
      - linters: [gochecknoglobals]
        text: "(Algorithms|aptFlags|Image|pinned|release) is a global"
      - linters: [gochecknoglobals]
        source: "regexp.MustCompile|go:embed|errors.New"
formatters:
  enable: [gofmt]
