// Package syncerinstall installs the syncer in the cluster, and its helper on the load balancers.
package syncerinstall

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kubectl-ha/kubectl-ha/manifests"
	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Installation installs the syncer, if the cluster file enables it.
type Installation struct {
	cp      *controlplane.Scope
	lb      *loadbalancer.LoadBalancer
	hosts   []*machine.Machine      // that may run its pods
	helpers map[string]machine.File // ha-lb-helper, by architecture
	archive archive                 // the syncer's image, unless it's in a registry
}

const notEnabled = "the syncer isn't enabled in the cluster file"

// Check finds what the installation needs on this machine, or downloads it from the release. It returns the problems
// that would prevent the installation. The syncer's pods can run on the given hosts.
func Check(ctx context.Context, from Release, cp *controlplane.Scope, lb *loadbalancer.LoadBalancer,
	hosts []*machine.Machine) (*Installation, []error) {
	s := &Installation{cp: cp, lb: lb, hosts: hosts, helpers: map[string]machine.File{}}
	wants := lb.Config.Syncer
	if !wants.Enabled {
		return s, nil
	}
	var problems []error
	if wants.Image == "" {
		var err error
		if s.archive, err = from.archive(ctx, wants.ImageArchive); err != nil {
			problems = append(problems, err)
		}
	}
	servers, _ := cp.AllServers()
	for _, server := range outside(lb.Policy(lbhelper.Policy{}, servers).Networks, servers) {
		problems = append(problems, fmt.Errorf("spec.syncer.networks: none of them contains the controller %s (%s): "+
			"add its network, or remove the field", server.Name, server.Address))
	}
	for _, h := range lb.Hosts {
		arch := h.Facts.Arch
		if _, known := s.helpers[arch]; known {
			continue
		}
		helper, err := from.helper(ctx, wants.Helper, arch)
		if err != nil {
			problems = append(problems, h.At(err))
		}
		s.helpers[arch] = helper
	}
	hostErr := lb.Each(ctx, func(ctx context.Context, h *loadbalancer.HAProxyMachine) error {
		_, err := readAccess(ctx, h, wants.User)
		return err
	})
	return s, append(problems, machine.Problems(hostErr)...)
}

// Install installs the syncer in the cluster and allows its SSH key on every load balancer, if the cluster file enables
// the syncer.
func Install(s *Installation) step.Step {
	return step.Step{
		Skip: s.skip,
		Detail: func(ctx context.Context) ([]string, error) {
			c, err := s.changes(ctx)
			if err != nil {
				return nil, err
			}
			return append(c.lines, "wait for its pods"), nil
		},
		Run: s.install,
	}
}

func (s *Installation) skip(ctx context.Context) (string, error) {
	if !s.lb.Config.Syncer.Enabled {
		return notEnabled, nil
	}
	c, err := s.changes(ctx)
	if err != nil || len(c.lines) > 0 {
		return "", err
	}
	k, err := s.cp.API(ctx)
	if err != nil {
		return "", err
	}
	if reason, err := s.waitsFor(ctx, k); err != nil || reason != "" {
		return reason, err
	}
	if k.RolledOut(ctx, manifests.Namespace, manifests.Deployment) != nil {
		return "", nil // wait for its pods
	}
	return "already running", nil
}

// waitsFor says what the syncer's pods need before they can start, or returns "" if they can.
func (s *Installation) waitsFor(ctx context.Context, k *kube.Cluster) (string, error) {
	nodes, err := k.Nodes(ctx)
	switch {
	case err != nil:
		return "", err
	case !slices.ContainsFunc(nodes, func(n kube.Node) bool { return n.MayRunSyncer }):
		return "installed; it starts once a Node has the label " + kube.SyncerNodeLabel, nil
	case k0sconfig.NeedsNetwork(s.cp, nodes):
		return "installed; it starts once the cluster has a network plugin", nil
	}
	return "", nil
}

// changes is what has to change to install the syncer.
type changes struct {
	key       ssh.Signer
	access    map[*loadbalancer.HAProxyMachine]*access
	objects   []*unstructured.Unstructured // all objects; the Namespace and the Secret come first
	stale     []*unstructured.Unstructured // the objects to create or update
	hosts     []*machine.Machine           // those without its image
	unlabeled []*machine.Machine           // those whose Nodes need kube.SyncerNodeLabel
	lines     []string
}

// changes finds out what has to change. It changes nothing itself. Until the Secret has a key, every call generates a
// new one.
func (s *Installation) changes(ctx context.Context) (c *changes, err error) {
	c = &changes{access: map[*loadbalancer.HAProxyMachine]*access{}}
	for _, h := range s.lb.Hosts {
		if c.access[h], err = readAccess(ctx, h, s.lb.Config.Syncer.User); err != nil {
			return nil, h.At(err)
		}
	}
	k, err := s.cp.API(ctx)
	if err != nil && !errors.Is(err, controlplane.ErrNotRunning) { // in a dry run, there may be no API yet
		return nil, err
	}
	private, err := keyOf(ctx, k)
	if err != nil {
		return nil, err
	}
	if c.key, err = ssh.ParsePrivateKey(private); err != nil {
		return nil, fmt.Errorf("the Secret %s/%s doesn't contain an SSH private key: %w: delete it to get a new one",
			manifests.Namespace, manifests.Secret, err)
	}
	for _, h := range s.lb.Hosts {
		c.lines = append(c.lines, c.access[h].lines(h.Conn.Name(), c.key.PublicKey())...)
	}
	if s.lb.Config.Syncer.Image == "" {
		c.hosts, err = withoutImage(ctx, s.lb.Settings, machine.Working(s.hosts), s.archive.file.SHA256)
		if err != nil {
			return nil, err
		}
		for _, m := range c.hosts {
			c.lines = append(c.lines, fmt.Sprintf("%s: upload the image %s to %s",
				m.Name(), s.archive.image, imagePath(m)))
		}
	}
	if c.unlabeled, err = unlabeled(ctx, s.cp, s.hosts); err != nil {
		return nil, err
	}
	c.lines = append(c.lines, labelLines(c.unlabeled)...)
	if c.objects, err = s.objects(c.access, private); err != nil {
		return nil, err
	}
	c.stale = c.objects
	if k != nil {
		if c.stale, err = k.Stale(ctx, c.objects...); err != nil {
			return nil, err
		}
	}
	for _, object := range c.stale {
		name := strings.TrimPrefix(object.GetNamespace()+"/"+object.GetName(), "/")
		c.lines = append(c.lines, fmt.Sprintf("apply %s %s", object.GetKind(), name))
	}
	return c, nil
}

// keyOf returns the syncer's private key from the Secret. If there's none, it generates a key without storing it. k is
// nil if there's no API yet.
func keyOf(ctx context.Context, k *kube.Cluster) ([]byte, error) {
	if k != nil {
		data, err := k.SecretData(ctx, manifests.Namespace, manifests.Secret)
		if err != nil || len(data[manifests.SecretKey]) > 0 {
			return data[manifests.SecretKey], err
		}
	}
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("making the syncer's key: %w", err)
	}
	block, err := ssh.MarshalPrivateKey(private, "")
	if err != nil {
		return nil, fmt.Errorf("making the syncer's key: %w", err)
	}
	return pem.EncodeToMemory(block), nil
}

// objects returns all objects of the syncer, including the Secret.
func (s *Installation) objects(
	accesses map[*loadbalancer.HAProxyMachine]*access, private []byte,
) ([]*unstructured.Unstructured, error) {
	var known strings.Builder
	settings := manifests.Settings{Image: s.lb.Config.Syncer.Image, Annotations: map[string]string{}}
	if s.lb.Config.Syncer.Image == "" {
		settings.Image = s.archive.image
		// This restarts the pods if the image changes, but not its name.
		settings.Annotations["kubectl-ha.io/image"] = s.archive.digest
	}
	for _, h := range s.lb.Hosts {
		settings.LoadBalancers = append(settings.LoadBalancers, accesses[h].target())
		known.WriteString(accesses[h].knownHosts())
	}
	servers, _ := s.cp.AllServers()
	for _, server := range servers {
		settings.APIServers = append(settings.APIServers, server.Address.String())
	}
	slices.Sort(settings.APIServers)
	if port := s.lb.Config.Ports.KubeAPI; port != config.DefaultAPIPort {
		settings.Flags = []string{fmt.Sprintf("--api-port=%d", port)}
	}
	sum := sha256.Sum256([]byte(strings.Join(slices.Concat(settings.LoadBalancers, settings.APIServers), " ")))
	// This restarts the pods, which only read it when they start.
	settings.Annotations["kubectl-ha.io/config"] = hex.EncodeToString(sum[:])
	objects, err := manifests.Objects(settings)
	if err != nil {
		return nil, err
	}
	secret := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "v1", "kind": "Secret",
		"metadata": map[string]any{"name": manifests.Secret, "namespace": manifests.Namespace},
		"data": map[string]any{
			manifests.SecretKey:        base64.StdEncoding.EncodeToString(private),
			manifests.SecretKnownHosts: base64.StdEncoding.EncodeToString([]byte(known.String())),
		},
	}}
	secret.SetLabels(manifests.Labels())
	return slices.Insert(objects, 1, secret), nil
}

// install stores the key in the Secret, then allows it on the load balancers, and starts the pods last. If it's
// interrupted, the next run uses the same key.
func (s *Installation) install(ctx context.Context) error {
	k, err := s.cp.API(ctx)
	if err != nil {
		return err
	}
	c, err := s.changes(ctx)
	if err != nil {
		return err
	}
	first := func(o *unstructured.Unstructured) bool { return slices.Contains(c.objects[:2], o) }
	for _, object := range c.stale {
		if first(object) {
			if err := k.Apply(ctx, object); err != nil {
				return err
			}
		}
	}
	err = s.lb.Each(ctx, func(ctx context.Context, h *loadbalancer.HAProxyMachine) error {
		return c.access[h].handOver(ctx, h, s.cp.Seed.Conn, c.key)
	})
	if err != nil {
		return err
	}
	if err := importImage(ctx, s.lb.Settings, c.hosts, s.archive.file); err != nil {
		return err
	}
	if err := label(ctx, s.cp, c.unlabeled); err != nil {
		return err
	}
	if err := k.Apply(ctx, slices.DeleteFunc(slices.Clone(c.stale), first)...); err != nil {
		return err
	}
	return s.awaitPods(ctx, k)
}

func (s *Installation) awaitPods(ctx context.Context, k *kube.Cluster) error {
	line := s.lb.Report.Host("syncer")
	reason, err := s.waitsFor(ctx, k)
	if err != nil {
		return err
	}
	if reason != "" {
		line.Done(reason)
		return nil
	}
	line.Update("waiting for its pods")
	err = s.lb.Await(ctx, "the syncer is running", func(ctx context.Context) error {
		err := k.RolledOut(ctx, manifests.Namespace, manifests.Deployment)
		if err != nil {
			line.Update(err.Error())
		}
		return err
	})
	if err == nil {
		line.Done("running")
	}
	return err
}
