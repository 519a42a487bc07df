package plan

import (
	"cmp"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// This file has the actions of a rotation, in their order.

// BackUpBeforeRotation takes a backup with the old keys.
type BackUpBeforeRotation struct{ noEffect }

// Describe implements Action.
func (BackUpBeforeRotation) Describe() Description { return BackUpBeforeUpgrade{}.Describe() }

// CreateKeys begins a rotation on one controller. k0s doesn't use the new keys yet.
type CreateKeys struct {
	On
	Encrypts bool   // see StartRotation
	CA       string // empty if the controller creates it
}

// Describe implements Action.
func (a CreateKeys) Describe() Description { return a.describe("create-keys", "Create the new keys") }

func (a CreateKeys) effect(p prediction) {
	cas, next := p.Identity().CAs, cmp.Or(a.CA, "the next CA")
	p.eachController(a.Hosts, func(c *controller) {
		c.Keys = k0s.Keys{Rotation: &k0s.Rotation{
			Old: k0s.KeySet{CA: c.CA}, New: k0s.KeySet{CA: next}, Encrypts: a.Encrypts, KeyUse: k0s.KeyUse{Signs: c.CA},
		}}.With(cas...).With(next)
	})
}

// CopyKeys gives controllers the files of the rotation. k0s doesn't use them yet.
type CopyKeys struct{ On }

// Describe implements Action.
func (a CopyKeys) Describe() Description {
	return a.describe("copy-keys", "Copy them to the controllers")
}

func (a CopyKeys) effect(p prediction) {
	keys := k0s.Keys{Rotation: p.Rotation()}.With(p.Identity().CAs...)
	p.eachController(a.Hosts, func(c *controller) { c.Keys = keys.Using(k0s.KeyUse{Signs: c.CA}, false) })
}

// KeyChange is part of the actions that restart controllers with another use of the keys, in this order.
type KeyChange struct {
	Restarting
	Losses
	Uses map[string]k0s.KeyUse // by Host.ID
}

func changeKeys(s *health.Snapshot, controllers []controller, use func(controller) k0s.KeyUse) KeyChange {
	change := KeyChange{restartOf(s, controllers), lossesAtRestart(s, controllers), map[string]k0s.KeyUse{}}
	for _, c := range controllers {
		change.Uses[c.ID] = use(c)
	}
	return change
}

// Change returns the part that these actions have in common.
func (a KeyChange) Change() KeyChange { return a }

func (a KeyChange) describe(id, title string) Description {
	return a.Restarting.describe(id, title, a.consequences()...)
}

func (a KeyChange) effect(p prediction) { a.apply(p, false) }

func (a KeyChange) apply(p prediction, pending bool) {
	p.eachController(a.Hosts, func(c *controller) {
		if c.CA, c.Keys = a.Uses[c.ID].Signs, c.Keys.Using(a.Uses[c.ID], pending); c.KubeletCA != "" {
			c.KubeletCA = c.CA
		}
		p.restart(c)
	})
}

// ReviveKeys starts controllers that don't work after an interrupted change of keys. It doesn't check the others, and sends
// no traffic to them. So ResumeKeys has to follow.
type ReviveKeys struct{ KeyChange }

// Describe implements Action.
func (a ReviveKeys) Describe() Description {
	return a.describe("revive-keys", "Start the stopped controllers")
}

func (a ReviveKeys) effect(p prediction) { a.apply(p, true) }

// ResumeKeys finishes an interrupted change of keys on controllers that work.
type ResumeKeys struct{ KeyChange }

// Describe implements Action.
func (a ResumeKeys) Describe() Description {
	return a.describe("resume-keys", "Finish the interrupted restart")
}

// TrustKeys makes controllers accept the certificates and tokens from both sets.
type TrustKeys struct{ KeyChange }

// Describe implements Action.
func (a TrustKeys) Describe() Description { return a.describe("trust-keys", "Trust old and new keys") }

// VerifyKubelets waits until each API server can use a kubelet, as it does for kubectl logs.
type VerifyKubelets struct{ noEffect }

// Describe implements Action.
func (VerifyKubelets) Describe() Description {
	return Description{ID: "verify-kubelets", Title: "Verify access to the kubelets"}
}

// PublishCAs waits until new pods trust exactly these CAs. With dynamic configuration, it also changes that setting.
type PublishCAs struct {
	noEffect
	CAs []string
}

// Describe implements Action.
func (PublishCAs) Describe() Description {
	return Description{ID: "publish-cas", Title: "Publish the CAs to pods"}
}

// RestartEarlyPods restarts the pods that need the new CA before the controllers sign with it. See kube.OutdatedPod.
type RestartEarlyPods struct{ noEffect }

// Describe implements Action.
func (RestartEarlyPods) Describe() Description {
	const pods = "konnectivity's agents, metrics-server and the syncer"
	const text = "The pods of %s will restart, unless they have both CAs. That briefly interrupts kubectl top."
	return Description{ID: "restart-early-pods", Title: "Restart the pods that need them", Consequences: []Consequence{
		{Restarts, text, []Host{{ID: pods, Name: pods}}},
	}}
}

// SwitchKeys makes controllers sign with the other set.
type SwitchKeys struct{ KeyChange }

// Describe implements Action.
func (a SwitchKeys) Describe() Description {
	return a.describe("switch-keys", "Switch the controllers' keys")
}

// Reconnect replaces the command's own clients, whose certificates are from the other set.
type Reconnect struct{ noEffect }

// Describe implements Action.
func (Reconnect) Describe() Description {
	return Description{ID: "reconnect", Title: "Reconnect with these keys"}
}

// SwitchKubelets is like RenewKubelets and RestartKubelets for kubelets that work. It also waits until each one has
// replaced its own key. It stops after a batch in which a kubelet no longer works. The first batch has a single host.
type SwitchKubelets struct {
	RenewKubelets
	BatchSize int
}

// Describe implements Action.
func (a SwitchKubelets) Describe() Description {
	return a.describe("switch-kubelets", "Switch the kubelets' keys", kubeletRestart(a.Hosts))
}

func (a SwitchKubelets) effect(p prediction) {
	a.RenewKubelets.effect(p)
	p.eachHost(a.Hosts, func(h *health.Host) { h.PreviousKey = false })
	p.markKubelets(nodesOf(p.Snapshot, a.On, func(health.Host) bool { return true }), false)
}

// VerifyBalancerKeys fails if HealthCheckCertificate has continued without a load balancer. With a certificate from the
// retired CA, all of its health checks would fail once it's back, and it can take the virtual address.
type VerifyBalancerKeys struct{ noEffect }

// Describe implements Action.
func (VerifyBalancerKeys) Describe() Description {
	return Description{ID: "verify-balancer-keys", Title: "Verify the load balancers' keys"}
}

// AwaitTokens waits until programs in pods have read the tokens that their restarted kubelets have renewed. An earlier
// command may have restarted those only a moment ago.
type AwaitTokens struct{ noEffect }

// Describe implements Action.
func (AwaitTokens) Describe() Description {
	return Description{ID: "await-tokens", Title: "Let pods read their new tokens"}
}

// RestartWorkloads evicts pods, and waits for their replacements.
type RestartWorkloads struct {
	noEffect
	Pods []kube.OutdatedPod
}

// Describe implements Action.
func (a RestartWorkloads) Describe() Description {
	var pods []Host
	for _, p := range a.Pods {
		pods = append(pods, Host{ID: p.String(), Name: p.String()})
	}
	return Description{ID: "restart-workloads", Title: "Restart the outdated pods", Consequences: []Consequence{
		{EvictsPods, "The command evicts %s. A workload with one replica is down until that's replaced.", pods},
	}}
}

// EncryptAgain stores all encrypted objects with the key that stays, and checks in etcd that none needs the other one.
type EncryptAgain struct{ noEffect }

// Describe implements Action.
func (EncryptAgain) Describe() Description {
	return Description{ID: "encrypt-again", Title: "Encrypt all objects again"}
}

// DropKeys makes controllers refuse the certificates and tokens from the set that they don't sign with.
type DropKeys struct{ KeyChange }

// Describe implements Action.
func (a DropKeys) Describe() Description {
	d := a.describe("drop-keys", "Stop trusting the retired keys")
	d.Consequences = append(d.Consequences, Consequence{
		NoRisk, "Kubeconfigs, certificates and tokens from the retired keys will no longer work on %s.", a.Hosts,
	})
	return d
}

// PruneExtensionCAs removes the retired CAs from those that aggregated API servers trust.
type PruneExtensionCAs struct{ noEffect }

// Describe implements Action.
func (PruneExtensionCAs) Describe() Description {
	return Description{ID: "prune-extension-cas", Title: "Update the aggregated APIs' CAs"}
}

// DeleteJoinTokens invalidates all join tokens.
type DeleteJoinTokens struct{ noEffect }

// Describe implements Action.
func (DeleteJoinTokens) Describe() Description {
	const tokens = "All join tokens"
	return Description{ID: "delete-join-tokens", Title: "Invalidate the join tokens", Consequences: []Consequence{
		{NoRisk, "%s will be invalidated.", []Host{{ID: tokens, Name: tokens}}},
	}}
}

// VerifyRevoked tries certificates and a token from the retired set against each API server, etcd member and kubelet.
type VerifyRevoked struct {
	noEffect
	Kept string // the CA of the other set
	// AllowOutdated says that it only warns about workers, and about a controller's kubelet that doesn't respond.
	AllowOutdated bool
}

// Describe implements Action.
func (VerifyRevoked) Describe() Description {
	return Description{ID: "verify-revoked", Title: "Verify that retired keys fail"}
}

// DeleteKeys deletes the files of the rotation, which include the retired keys.
type DeleteKeys struct {
	On
	Command string // see k0s.Keys.CleansUp
}

// Describe implements Action.
func (a DeleteKeys) Describe() Description {
	return a.describe("delete-keys", "Delete the retired keys")
}

func (a DeleteKeys) effect(p prediction) {
	keys := k0s.Keys{CleansUp: a.Command}.With(p.Identity().CAs...)
	p.eachController(a.Hosts, func(c *controller) { c.Keys = keys })
}

// BackUpAfterRotation takes a backup with the keys that stay. Then it records on the controllers that nothing is left to do.
type BackUpAfterRotation struct{ On }

// Describe implements Action.
func (a BackUpAfterRotation) Describe() Description {
	return a.describe("save-backup", "Take a backup")
}

func (a BackUpAfterRotation) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) { c.Keys.CleansUp = "" })
}
