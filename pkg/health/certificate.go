package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// RenewBefore is the remaining validity below which there's a warning about a certificate.
const RenewBefore = 30 * 24 * time.Hour

// firstToExpire returns the certificate of a CA, or another one, that expires first.
func firstToExpire(certificates []k0s.Certificate, authority bool) (first k0s.Certificate, found bool) {
	for _, c := range certificates {
		if c.Authority == authority && (!found || c.Expires.Before(first.Expires)) {
			first, found = c, true
		}
	}
	return first, found
}

// expiring returns the findings about a controller's certificates, the CA's first. A wrong clock doesn't cause any.
func (d *diagnosis) expiring(c Controller) Findings {
	var findings Findings
	if ca, found := firstToExpire(c.Certificates, true); found && ca.Expires.Sub(d.Now()) < RenewBefore {
		f := finding(CAExpiring, Warning, c.Name, "a CA expires soon on "+theHosts)
		f = f.fix(d.command("To replace it", "rotate", k0s.RotateStart))
		if ca.Expires.Before(d.Now()) {
			f = finding(CAExpired, Problem, c.Name, "a CA has expired on "+theHosts).fix(renewByHand(ca), d.command("", "restart"))
		}
		findings.add(f.detail(d.expiryOf(ca)))
	}
	if first, found := firstToExpire(c.Certificates, false); found && first.Expires.Sub(d.Now()) < RenewBefore {
		f := finding(CertificateExpiring, Warning, c.Name, "k0s's certificates expire soon on "+theHosts)
		if first.Expires.Before(d.Now()) {
			f = finding(CertificateExpired, Problem, c.Name, "k0s's certificates have expired on "+theHosts)
		}
		findings.add(f.detail(d.expiryOf(first)).fix(d.command("To renew them", "restart")))
	}
	return findings
}

// renewByHand is the fix for a CA that has expired. A rotation needs a cluster that works.
func renewByHand(ca k0s.Certificate) Action {
	if ca.File == "ca.crt" { // every kubelet and every kubeconfig has a copy
		return byHand("k0s doesn't renew CAs. Replace it on all hosts, as its documentation says: " +
			"https://docs.k0sproject.io/stable/troubleshooting/certificate-authorities/")
	}
	return byHand("k0s doesn't renew CAs. Sign pki/%s again with the same key, and copy it to all controllers.", ca.File)
}

// missingKey finds a CA without its key. At its next start, k0s would replace that CA with a new one. That's
// harmless for the front proxy's, because each controller has its own.
func (*diagnosis) missingKey(c Controller) *Finding {
	for _, ca := range c.Certificates {
		if ca.Authority && ca.KeyMissing && ca.File != "front-proxy-ca.crt" {
			key := "pki/" + strings.TrimSuffix(ca.File, ".crt") + ".key"
			return new(finding(CAKeyMissing, Problem, c.Name, "%s is missing on "+theHosts, key).
				detail("Don't start or restart k0s there, or it creates a new CA that the others don't trust.").
				fix(byHand("Copy the file from another controller, or from a backup.")))
		}
	}
	return nil
}

func (d *diagnosis) expired(c Controller) *Finding {
	if problems := d.expiring(c).Of(Problem); len(problems) > 0 {
		return &problems[0]
	}
	return nil
}

func (d *diagnosis) expiryOf(c k0s.Certificate) string {
	return fmt.Sprintf("pki/%s %s.", c.File, Expiry(c.Expires.Sub(d.Now())))
}

// Expiry says when something expires: "expires in 341 days", "expired 17 minutes ago".
func Expiry(left time.Duration) string {
	if left < 0 {
		return "expired " + span(left) + " ago"
	}
	return "expires in " + span(left)
}
