package fsm

import "kontiki/errs"

// TimingSteps is the number of Raft timeout tiers. Package cluster defines their durations.
const TimingSteps = 3

// ClusterTiming selects the cluster's Raft timeout tier. Tier 0 is the fastest; higher tiers suit nodes that respond
// slowly. The leader proposes it based on measured response times.
type ClusterTiming struct {
	Step int `cbor:"step"`
}

// Kind implements Body.
func (ClusterTiming) Kind() Kind { return "cluster.timing" }

func init() {
	registerAt(Level2, false, applyClusterTiming, func(ClusterTiming) string { return "timing" })
}

func applyClusterTiming(t *tx, _ Command, b ClusterTiming) (any, error) {
	c := t.state().Cluster()
	switch {
	case c == nil:
		return nil, notFound("cluster", "")
	case b.Step < 0 || b.Step >= TimingSteps:
		return nil, errs.New(errs.BadCommand, "unknown Raft timeout tier %d", b.Step)
	case b.Step == c.Timing:
		return nil, errs.New(errs.Conflict, "the cluster already uses Raft timeout tier %d", b.Step)
	}
	next := *c
	next.Timing = b.Step
	put(t, tableCluster, &next, &next.Indexes)
	return nil, nil
}

// Timing returns the current timeout tier.
func (f *FSM) Timing() int {
	if c := f.State().Cluster(); c != nil {
		return c.Timing
	}
	return 0
}
