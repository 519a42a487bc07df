package health

// checkKubeconfigs reports the copies of k0s's admin certificate on this machine that expire. If the controllers' own
// certificates do, too, renewing those is the fix for both.
func (d *diagnosis) checkKubeconfigs() {
	if len(d.findings.With(CertificateExpired, CAExpired)) > 0 {
		return
	}
	unseen := len(d.Controllers) == 0 // their certificates may be just as old
	needsRestart := unseen || len(d.findings.With(CertificateExpiring, CAExpiring)) > 0
	renew := d.command("To renew it", "apply")
	if needsRestart {
		renew = d.command("To renew it", "restart")
	}
	for _, a := range d.Admins {
		var f Finding
		switch left := a.Expires.Sub(d.Now()); {
		case left < 0:
			f = finding(KubeconfigExpired, Problem, "", "the client certificate in %s has expired", a.File)
		case left < RenewBefore && !needsRestart:
			f = finding(KubeconfigExpiring, Warning, "", "the client certificate in %s expires soon", a.File)
		default:
			continue
		}
		d.findings.add(f.detail("The certificate of " + a.User + " " + Expiry(a.Expires.Sub(d.Now())) + ".").fix(renew))
	}
}
