package haproxy

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
)

// checkDirective classifies a directive of a section that's going to be replaced. Either the block has an equivalent,
// or the setting is lost. If the directive decides where connections go or who can connect, the section can't be
// replaced.
func (a *adopter) checkDirective(s *section, l line) {
	words := l.directive()
	negated := len(words) < len(l.words)
	if words[0] == "tcp-request" && (l.word(1) == "inspect-delay" || l.word(2) == "accept") {
		// HAProxy accepts a connection if no rule rejects it. So without such rules, these have no effect.
		a.addLost(l, "%s", strings.Join(l.words, " "))
		return
	}
	switch words[0] {
	case "server":
		a.checkServer(s, l, 2)
	case "server-template":
		a.checkServer(s, l, 3)
	case "bind", "mode", "default_backend", "enabled", "retries", "http-check", "tcp-check", "description",
		"external-check", "load-server-state-from-file", "server-state-file-name":
	case "default-server":
		a.checkServerOptions(s, l, 1)
	case "option":
		if option := l.word(1); !negated {
			a.checkOption(s, l, option)
		}
	case "balance":
		if l.word(1) != DefaultBalance {
			a.addLost(l, "%s (the cluster file sets this)", strings.Join(l.words, " "))
		}
	case "log":
		if negated || l.word(1) != "global" {
			a.addLost(l, "%s", strings.Join(l.words, " "))
		}
	case "acl", "timeout", "maxconn", "fullconn", "backlog", "rate-limit", "id", "guid", "hash-type",
		"hash-balance-factor", "stick-table", "stick", "log-format", "log-format-sd", "error-log-format", "log-tag",
		"unique-id-format", "unique-id-header", "email-alert", "errorfile", "errorfiles", "errorloc", "errorloc302",
		"errorloc303", "http-error", "retry-on", "max-keep-alive-queue", "http-reuse", "compression", "declare",
		"clitcpka-cnt", "clitcpka-idle", "clitcpka-intvl", "srvtcpka-cnt", "srvtcpka-idle", "srvtcpka-intvl":
		a.addLost(l, "%s", strings.Join(l.words, " "))
	case "use_backend", "use-server":
		a.refuse(s, l, "use a separate section for this cluster, without conditions",
			"%s routes connections by a condition: %s", s, describe(l))
	case "disabled":
		a.refuse(s, l, "delete the section, or remove this line", "%s is disabled", s)
	default:
		a.refuse(s, l, "remove it, or move the section to another port",
			"%s has a directive that kubectl-ha doesn't support: %s", s, describe(l))
	}
}

func (a *adopter) checkOption(s *section, l line, option string) {
	switch option {
	case "tcplog", "httplog", "httpslog", "dontlognull", "redispatch", "tcp-check", "httpchk", "ssl-hello-chk",
		"external-check", "forwardfor", "originalto", "http-server-close", "http-keep-alive", "httpclose":
	case "transparent":
		a.refuse(s, l, "remove it", "%s sends connections to their original destination (option transparent)", s)
	default:
		a.addLost(l, "option %s", option)
	}
}

// checkServer checks a server line of a section that's going to be replaced. The server's address is the word with that
// index.
func (a *adopter) checkServer(s *section, l line, index int) {
	for _, port := range a.taken[s] {
		server := serverAddress(l.word(index), port)
		_, text, _ := net.SplitHostPort(server)
		if text != strconv.Itoa(port) {
			a.refuse(s, l, fmt.Sprintf("use port %d for both", port),
				"server %s receives connections for port %d on port %s", l.word(1), port, text)
		} else if !slices.Contains(a.cluster.Controllers, server) {
			a.addLost(l, "server %s, which isn't a controller of this cluster and doesn't respond", server)
		}
	}
	a.checkServerOptions(s, l, index+1)
}

// checkServerOptions classifies the options of a server or default-server line, starting at the given word.
func (a *adopter) checkServerOptions(s *section, l line, from int) {
	for i := from; i < len(l.words); i++ {
		option := l.words[i]
		switch option {
		// The block has its own health checks.
		case "check", "no-check", "check-ssl", "no-check-ssl", "no-ssl", "no-send-proxy", "no-send-proxy-v2",
			"no-check-send-proxy", "no-backup", "enabled", "no-disabled", "no-verifyhost", "no-agent-check",
			"ssl-reuse", "no-ssl-reuse", "no-tls-tickets", "force-tlsv12", "force-tlsv13", "no-sslv3", "no-tlsv10",
			"no-tlsv11", "no-tlsv12", "no-tlsv13", "no-tfo":
		case "verify", "verifyhost", "ca-file", "crl-file", "crt", "check-sni", "check-alpn", "check-proto", "sni",
			"alpn", "ciphers", "ciphersuites", "ssl-min-ver", "ssl-max-ver", "inter", "fastinter", "downinter", "rise",
			"fall", "port", "addr", "init-addr", "resolvers", "resolve-opts", "resolve-net", "resolve-prefer":
			i++
		case "disabled", "backup", "tfo", "agent-check", "ssl-check":
			a.addLost(l, "server option %s", option)
		case "weight", "maxconn", "minconn", "maxqueue", "slowstart", "cookie", "id", "guid", "on-error", "on-marked-down",
			"on-marked-up", "observe", "error-limit", "agent-inter", "agent-port", "agent-addr", "agent-send", "track",
			"pool-low-conn", "pool-max-conn", "pool-purge-delay", "max-reuse", "tcp-ut", "tcp-md5sig", "shard":
			i++
			a.addLost(l, "server option %s %s", option, l.word(i))
		case "ssl":
			a.refuse(s, l, "replace ssl with check-ssl", "%s encrypts connections to its servers, which already use TLS", s)
			return
		case "send-proxy", "send-proxy-v2", "send-proxy-v2-ssl", "send-proxy-v2-ssl-cn", "check-send-proxy":
			a.refuse(s, l, "remove it", "%s sends the PROXY protocol (%s), which k0s doesn't support", s, option)
			return
		default:
			a.refuse(s, l, "remove it, or move the section to another port", "%s has the server option %s, which kubectl-ha "+
				"doesn't support", s, option)
			return
		}
	}
}
