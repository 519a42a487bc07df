package k0s

import (
	"net/url"
	"strings"
)

// DefaultDownloadURL is the location of k0s's releases. %v stands for the version and %p for the architecture.
const DefaultDownloadURL = "https://github.com/k0sproject/k0s/releases/download/%v/k0s-%v-%p"

// DownloadURL fills in the template. It supports the same placeholders as k0sctl: %v (version), %p (architecture), %x
// (file extension, empty on Linux) and %% (percent sign).
func DownloadURL(template string, version Version, arch string) string {
	if template == "" {
		template = DefaultDownloadURL
	}
	return strings.NewReplacer(
		"%%", "%",
		"%v", url.QueryEscape(version.String()),
		"%p", arch,
		"%x", "",
	).Replace(template)
}
