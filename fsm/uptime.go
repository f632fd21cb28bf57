package fsm

import "kontiki/errs"

// UptimeStep is how often the leader advances the cluster's uptime.
const UptimeStep = Millis(10 * 60 * 1000)

// ClusterUptime advances the cluster's uptime. It never lowers it, so a repeated or late command counts no time twice.
type ClusterUptime struct {
	Uptime Millis `cbor:"uptime"`
}

// Kind implements Body.
func (ClusterUptime) Kind() Kind { return "cluster.uptime" }

func init() {
	registerAt(Level9, false, applyClusterUptime, func(ClusterUptime) string { return "uptime" })
}

func applyClusterUptime(t *tx, _ Command, b ClusterUptime) (any, error) {
	old := t.state().Cluster()
	switch {
	case old == nil:
		return nil, notFound("cluster", "")
	case b.Uptime > old.Uptime+Longest:
		return nil, errs.New(errs.BadCommand, "the cluster's uptime cannot advance by more than %s at once", Longest.Std())
	}
	c := *old
	c.Uptime = max(c.Uptime, b.Uptime)
	put(t, tableCluster, &c, new(Indexes)) // a new ModifyIndex would make a concurrent change of the settings fail
	t.expireOrphanedTrash()
	return nil, nil
}

// Uptime returns how long the cluster has had a leader at Level9 or later, as measured by the leaders' monotonic clocks.
// Data expires only once its time has passed in uptime too, because any wall clock can be wrong.
func (s *State) Uptime() Millis {
	if c := s.Cluster(); c != nil {
		return c.Uptime
	}
	return 0
}

// UptimeSince returns the time that has certainly passed since Uptime returned the given value.
func (s *State) UptimeSince(uptime Millis) Millis { return max(s.Uptime()-uptime-UptimeStep, 0) }
