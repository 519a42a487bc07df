package config

import (
	"regexp"
	"strings"
)

// checksums is the document of kind K0sChecksums. It isn't part of the Cluster document, because k0sctl rejects unknown
// fields there.
type checksums struct {
	version string
	sha256  map[string]string // by architecture
}

func (c *checksums) fields(m mapping) {
	documentFields(m, APIVersionLoadBalancer, KindK0sChecksums)
	nestedField(m, "spec", func(m mapping) {
		textField(m, "version", &c.version, func(v value) string {
			if _, ok := v.required("name the version of k0s that the checksums are for"); !ok {
				return ""
			}
			return v.k0sVersion()
		})
		nestedField(m, "sha256", func(m mapping) {
			for _, arch := range []string{"amd64", "arm64", "arm", "riscv64"} {
				m.field(arch, func(v value) {
					if v.str(); v.present() {
						c.sha256[arch] = v.sha256()
					}
				}, func() any { return orNil(c.sha256[arch]) })
			}
		})
	})
}

func (v value) sha256() string {
	s := strings.ToLower(v.str())
	if !regexp.MustCompile(`^[0-9a-f]{64}$`).MatchString(s) {
		v.fail("%q isn't a SHA-256 checksum: use the 64 digits that sha256sum prints", s)
	}
	return s
}

// checksums parses the K0sChecksums document. It has to name the cluster's version, so that users can't change the
// version and forget the checksums.
func (p *parser) checksums(doc value) {
	c := checksums{sha256: map[string]string{}}
	doc.read(c.fields)
	if len(c.sha256) == 0 {
		doc.find("spec", "sha256").fail("missing: add the checksum of k0s for each architecture, such as amd64")
	}
	if p.file.Cluster == nil || c.version == "" {
		return
	}
	k0s := &p.file.Cluster.K0s
	k0s.SHA256 = c.sha256
	switch version := doc.find("spec", "version"); k0s.Version {
	case c.version:
	case "":
		version.fail("the Cluster document has no version: set its spec.k0s.version to %s", c.version)
	default:
		version.fail("the checksums are for k0s %s, but spec.k0s.version is %s: replace them with those of %[2]s",
			c.version, k0s.Version)
	}
}
