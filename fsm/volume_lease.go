package fsm

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// FailoverPolicy enables automatic failover of a project's services that have volumes. The zero value disables it.
type FailoverPolicy struct {
	// MaxLoss is the longest acceptable time between the snapshot that a failover uses and the expiry of the lease.
	MaxLoss Millis `json:"max_loss,omitempty"`
	// Lease is how long the services keep running after their node has lost contact with the cluster; 0 for the default.
	Lease Millis `json:"lease,omitempty"`
}

const (
	defaultLease = Millis(45_000)
	minLease     = Millis(15_000)
	maxLease     = Millis(600_000)
	// LeaseMargin is how long the leader waits after a lease has expired. It is also the time that max_loss must allow for
	// creating and copying a snapshot.
	LeaseMargin = Millis(15_000)
)

// Enabled reports whether services fail over automatically.
func (p FailoverPolicy) Enabled() bool { return p.MaxLoss > 0 }

func (p FailoverPolicy) lease() Millis { return cmp.Or(p.Lease, defaultLease) }

func (p FailoverPolicy) validate(snapshots SnapshotPolicy) error {
	switch least := snapshots.Every + p.lease() + LeaseMargin; {
	case p == FailoverPolicy{}:
	case p.MaxLoss <= 0 || p.MaxLoss > Longest:
		return invalid("failover.max_loss", "invalid max_loss %s", p.MaxLoss.Std()).WithHint("set the maximum acceptable data loss as a duration, such as 5m")
	case p.lease() < minLease || p.lease() > maxLease:
		return invalid("failover.lease", "invalid lease %s", p.Lease.Std()).WithHint("use a duration from 15s to 10m")
	case !snapshots.Enabled():
		return invalid("failover", "automatic failover requires scheduled snapshots").WithHint("add a schedule, such as snapshots: 1m")
	case snapshots.Hook != nil:
		return invalid("failover", "automatic failover cannot be used with a snapshot hook").WithHint("remove snapshots.hook or failover")
	case p.MaxLoss < least:
		return invalid("failover.max_loss", "max_loss %s is too short for a snapshot interval of %s and a lease of %s", p.MaxLoss.Std(), snapshots.Every.Std(), p.lease().Std()).
			WithHint("set max_loss to at least %s, or create snapshots more often", least.Std())
	}
	return nil
}

// FailoverPolicy returns the policy of the project's live deployment.
func (s *State) FailoverPolicy(p *Project) FailoverPolicy {
	if d := s.ActiveOf(p); d != nil {
		return d.Spec.Failover
	}
	return FailoverPolicy{}
}

// CheckFailoverNodes returns an error if the cluster is too small for automatic failover: after the loss of a node, it needs
// a quorum and another Docker engine.
func (s *State) CheckFailoverNodes() *errs.Error {
	nodes, engines := 0, 0
	for n := range s.Nodes() {
		if n.State == NodeLeaving {
			continue
		}
		if nodes++; n.HasDocker() {
			engines++
		}
	}
	if nodes >= 3 && engines >= 2 {
		return nil
	}
	return invalid("failover", "automatic failover requires at least three nodes, two of them with Docker").WithHint("add nodes, or set failover: off")
}

// checkFailoverOf refuses a deployment that enables automatic failover in a cluster that is too small. A project that already has
// it enabled can still be deployed and rolled back.
func (s *State) checkFailoverOf(d *Deployment) *errs.Error {
	if !d.Spec.Failover.Enabled() || d.RollbackOf != "" || d.Preview || s.FailoverPolicy(s.Project(d.Project)).Enabled() {
		return nil
	}
	return s.CheckFailoverNodes()
}

// Lease records for which projects a node has promised to stop all containers that use volumes, unless it renews in time.
type Lease struct {
	Node string `json:"node"`
	// Projects maps each project to the duration of its lease.
	Projects map[string]Millis `json:"projects,omitempty"`
	// Revoked lists the projects that have failed over to another node, and whose containers the node may not have stopped yet.
	Revoked    []string `json:"revoked,omitempty"`
	RenewedAt  Time     `json:"renewed_at,omitzero"`
	RenewIndex uint64   `json:"renew_index,omitempty"` // log index of the last renewal
	// Uptime is the cluster's uptime at the last renewal. It bounds the lease if a wrong clock has dated that.
	Uptime Millis `json:"-" cbor:"uptime,omitempty" level:"9,optional"`
	// LapsedAt is the time of the last renewal that may have come too late to keep the services running.
	LapsedAt Time `json:"-" cbor:"lapsed_at,omitempty" level:"9,optional"`
	Indexes
}

// Lease returns a node's lease, which is empty if the node has never had one. The caller must not modify its fields' content.
func (s *State) Lease(node string) Lease {
	if l := get[Lease](s, tableLeases, byID, node); l != nil {
		return *l
	}
	return Lease{Node: node}
}

// Expiry returns the latest log time at which the project's lease expires, or 0 if the node holds none for it.
func (l Lease) Expiry(project string) Time {
	if duration, held := l.Projects[project]; held {
		return l.RenewedAt + Time(duration)
	}
	return 0
}

// lapsed reports whether the node may have stopped the project's services. It counts the lease from before it proposes a renewal.
func (l Lease) lapsed(project string, now Time) bool {
	return l.Expiry(project) != 0 && now >= l.Expiry(project)-Time(minLease/3)
}

// LeaseLapsed reports whether an expired lease may have stopped any of the project's services between the two times.
func (s *State) LeaseLapsed(project string, since, now Time) bool {
	for n := range s.Nodes() {
		if l := s.Lease(n.ID); l.lapsed(project, now) || l.Expiry(project) != 0 && l.LapsedAt > since {
			return true
		}
	}
	return false
}

// WantedLeases returns the leases that a node should hold, with their durations.
func (s *State) WantedLeases(node string) map[string]Millis {
	wanted := map[string]Millis{}
	for p := range s.Projects("") {
		if !slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return r.Node == node }) {
			continue
		}
		if policy := s.FailoverPolicy(p); policy.Enabled() && len(s.failoverVolumes(p, node)) > 0 {
			wanted[p.Name] = policy.lease()
		}
	}
	return wanted
}

// LeaseRenew acquires or renews a node's leases for the given projects, and releases all others. It also confirms that the
// node has stopped the containers of the projects in Lease.Revoked, except for those in Unconfirmed.
type LeaseRenew struct {
	Node     string            `cbor:"node"`
	Projects map[string]Millis `cbor:"projects,omitempty"`
	// Seen must be the lease's ModifyIndex, so that a node cannot renew a lease without knowing that it was revoked.
	Seen uint64 `cbor:"seen,omitempty"`
	// Unconfirmed lists the revoked projects whose containers the node has failed to stop. They stay revoked.
	Unconfirmed []string `cbor:"unconfirmed,omitempty" level:"9"`
}

// Kind implements Body.
func (LeaseRenew) Kind() Kind { return "lease.renew" }

func init() {
	registerAt(Level8, false, applyLeaseRenew, func(b LeaseRenew) string { return b.Node })
}

func applyLeaseRenew(t *tx, _ Command, b LeaseRenew) (any, error) {
	for project, duration := range b.Projects {
		if CheckName("project", project) != nil || duration < minLease || duration > maxLease {
			return nil, errs.New(errs.BadCommand, "the lease renewal is not valid")
		}
	}
	if t.state().Node(b.Node) == nil {
		return nil, notFound("node", b.Node)
	}
	l := t.state().Lease(b.Node)
	if l.ModifyIndex != b.Seen {
		return nil, errs.New(errs.StaleReport, "outdated request: the failover lease of node %q has changed", b.Node)
	}
	if t.has(feature.Uptime) {
		l.Uptime, l.LapsedAt = t.state().Uptime(), min(l.LapsedAt, t.now) // a wrong clock may have dated it ahead
		for project := range l.Projects {
			if l.lapsed(project, t.now) {
				l.LapsedAt = t.now
			}
		}
	}
	var revoked []string
	for _, project := range l.Revoked {
		if slices.Contains(b.Unconfirmed, project) {
			revoked = append(revoked, project)
		}
	}
	l.Projects, l.Revoked, l.RenewedAt, l.RenewIndex = nil, revoked, t.now, t.index
	if len(b.Projects) > 0 {
		l.Projects = b.Projects
	}
	put(t, tableLeases, &l, &l.Indexes)
	return nil, nil
}

// revokeLease orders a node to stop the project's containers that use volumes, whether or not it held a lease.
func (t *tx) revokeLease(node, project string) {
	l := t.state().Lease(node)
	if t.state().Node(node) == nil && l.Expiry(project) == 0 {
		return
	}
	l.Projects, l.Revoked = maps.Clone(l.Projects), with(l.Revoked, project)
	if delete(l.Projects, project); len(l.Projects) == 0 {
		l.Projects = nil
	}
	put(t, tableLeases, &l, &l.Indexes)
}

// CheckRemovedLeases returns an error while a removed node that had one of the volumes may still run the project's services.
func (s *State) CheckRemovedLeases(p *Project, volumes []string, now Time) error {
	for _, r := range p.Volumes {
		if !s.Has(feature.RemovedLeases) || s.Node(r.Node) != nil || !slices.Contains(volumes, r.Name) {
			continue
		}
		lease := s.Lease(r.Node)
		duration, held := lease.Projects[p.Name]
		if wait := Millis(lease.Expiry(p.Name)-now) + LeaseMargin; held && wait > 0 && s.UptimeSince(lease.Uptime) < duration+LeaseMargin {
			return errs.New(errs.Conflict, "removed node %s may still use volume %s, because its failover lease may not have expired", r.Node, r.Name).
				WithHint("try again in %s", wait.Std().Truncate(time.Second)+time.Second)
		}
	}
	return nil
}
