package haproxy

import (
	"regexp"
	"strings"
)

// secrets matches everything that could be secret in a configuration, and the keyword before it: passwords of the
// statistics page and of user lists, the secret of a QUIC cluster, HTTP headers for authentication, the Redis password
// in a check, and environment variables (see HAProxy's configuration manual).
var secrets = regexp.MustCompile(`(?im)(` + strings.Join([]string{
	`^[ \t]*stats[ \t]+auth[ \t]+`,
	`\b(?:insecure-)?password[ \t:=]+`,
	`\bcluster-secret[ \t]+`,
	`(?:authorization|[a-z-]*(?:token|api-?key|secret))\b["']?(?:[:=]|\\?[ \t])+`,
	`\bsend[ \t]+["']?auth(?:\\?[ \t])+`,
	`^[ \t]*(?:pre)?setenv[ \t]+\S+[ \t]+`,
}, "|") + `)[^\r\n]+`)

// users matches credentials in URLs.
var users = regexp.MustCompile(`(://)[^/@\s]+@`)

// redact replaces everything that could be secret, up to the end of its line. The number of lines stays the same.
func redact(file []byte) []byte {
	file = secrets.ReplaceAll(file, []byte("${1}***"))
	return users.ReplaceAll(file, []byte("${1}***@"))
}
