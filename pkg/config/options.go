package config

import (
	"cmp"
	"regexp"
	"time"
)

// Drain is spec.options.drain. Fields that the file doesn't have are nil or zero. k0sctl's defaults don't apply,
// because they delete data.
type Drain struct {
	Enabled, Force, IgnoreDaemonSets, DeleteEmptyDirData *bool

	GracePeriod, Timeout, SkipWaitForDeleteTimeout time.Duration
	PodSelector                                    string
}

// Concurrency is spec.options.concurrency. Fields that the file doesn't have are zero.
type Concurrency struct {
	Limit                   int // number of hosts to work on at the same time
	Uploads                 int // number of uploads at the same time
	WorkerDisruptionPercent int // how many of the workers may be interrupted at the same time
}

// EvictTaint is spec.options.evictTaint: a taint that Nodes have from their drain until they're back in service.
type EvictTaint struct {
	Taint             string // KEY=VALUE:EFFECT; empty if it isn't enabled
	ControllerWorkers bool   // the Nodes of controllers get it, too
}

// unwritten is the write function of all options, because the ConfigMap kubectl-ha mustn't decide which pods are deleted.
func unwritten() any { return nil }

func (c *Cluster) optionFields(m mapping) {
	nestedField(m, "drain", c.Drain.fields)
	nestedField(m, "concurrency", c.Concurrency.fields)
	nestedField(m, "evictTaint", c.EvictTaint.fields)
	nestedField(m, "wait", func(m mapping) {
		m.field("enabled", func(v value) {
			if !v.boolean() && v.present() {
				v.warn("ignored: unlike k0sctl, commands always wait until a host works again")
			}
		}, unwritten)
	})
}

func (c *Concurrency) fields(m mapping) {
	const most = 100_000
	m.field("limit", func(v value) { c.Limit = v.number(0, 0, most) }, unwritten)
	m.field("uploads", func(v value) { c.Uploads = v.number(0, 0, most) }, unwritten)
	m.field("workerDisruptionPercent", func(v value) { c.WorkerDisruptionPercent = v.number(0, 0, 100) }, unwritten)
}

// taintSyntax matches a taint without its effect.
var taintSyntax = regexp.MustCompile(`^([a-z0-9][-a-z0-9.]*/)?[A-Za-z0-9][-\w.]{0,62}=([A-Za-z0-9][-\w.]{0,62})?$`)

func (e *EvictTaint) fields(m mapping) {
	var enabled bool
	var taint, effect string
	m.field("enabled", func(v value) { enabled = v.boolean() }, unwritten)
	m.field("taint", func(v value) { taint = cmp.Or(v.str(), "k0sctl.k0sproject.io/evict=true") }, unwritten)
	m.field("effect", func(v value) { effect = oneOf(v, "NoExecute", "NoSchedule", "PreferNoSchedule") }, unwritten)
	m.field("controllerWorkers", func(v value) { e.ControllerWorkers = v.boolean() }, unwritten)
	m.check(func(f fields) {
		if !enabled {
			return
		}
		if e.Taint = taint + ":" + effect; !taintSyntax.MatchString(taint) {
			f.at("taint").fail("%q isn't a taint: write it as KEY=VALUE", taint)
		}
		if e.ControllerWorkers {
			f.at("controllerWorkers").warn("unlike with k0sctl, controllers aren't drained for a new version: they " +
				"only get the taint for a reboot, maintenance or removal")
		}
	})
}

func (d *Drain) fields(m mapping) {
	boolean := func(name string, b **bool) {
		m.field(name, func(v value) {
			if set := v.boolean(); v.present() {
				*b = &set
			}
		}, unwritten)
	}
	duration := func(name string, d *time.Duration) {
		m.field(name, func(v value) {
			if !v.present() || v.node.Value != "0s" { // `k0sctl init` writes that
				*d = v.duration(0)
			}
		}, unwritten)
	}
	boolean("enabled", &d.Enabled)
	boolean("force", &d.Force)
	boolean("ignoreDaemonSets", &d.IgnoreDaemonSets)
	boolean("deleteEmptyDirData", &d.DeleteEmptyDirData)
	duration("gracePeriod", &d.GracePeriod)
	duration("timeout", &d.Timeout)
	duration("skipWaitForDeleteTimeout", &d.SkipWaitForDeleteTimeout)
	m.field("podSelector", func(v value) { d.PodSelector = v.str() }, unwritten)
}
