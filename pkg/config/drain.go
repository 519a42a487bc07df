package config

import "time"

// Drain is spec.options.drain. Fields that the file doesn't have are nil or zero. k0sctl's defaults don't apply,
// because they delete data.
type Drain struct {
	Enabled, Force, IgnoreDaemonSets, DeleteEmptyDirData *bool

	GracePeriod, Timeout, SkipWaitForDeleteTimeout time.Duration
	PodSelector                                    string
}

func (c *Cluster) optionFields(m mapping) {
	nestedField(m, "drain", c.Drain.fields)
	for _, name := range []string{"wait", "concurrency", "evictTaint"} {
		ignoredField(m, name, onlyOtherTools)
	}
}

// fields writes nothing, because the ConfigMap kubectl-ha mustn't decide which pods are deleted.
func (d *Drain) fields(m mapping) {
	unwritten := func() any { return nil }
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
