package fsm

import (
	"cmp"
	"maps"
	"strings"
	"time"
)

// SnapshotPolicy schedules snapshots of a project's volumes. The zero value selects the project's default; see
// Project.DefaultSnapshots. A zero field in any other value selects that field's default.
type SnapshotPolicy struct {
	Every    Millis `json:"every,omitempty"`
	MaxPause Millis `json:"max_pause,omitempty"` // a snapshot fails if it needs a longer pause
	// KeepHourly, KeepDaily and KeepWeekly are the numbers of hourly, daily and weekly snapshots to keep. The newest
	// scheduled snapshot of each period is kept; periods without a snapshot do not count.
	KeepHourly int `json:"keep_hourly,omitempty"`
	KeepDaily  int `json:"keep_daily,omitempty"`
	KeepWeekly int `json:"keep_weekly,omitempty"`
	// Hook, if set, replaces the pause of one service.
	Hook *SnapshotHook `json:"hook,omitempty"`
	// Off turns off the default schedule. It is ignored if Every is set.
	Off bool `json:"off,omitempty" level:"9,optional"`
}

const (
	hour = Millis(time.Hour / time.Millisecond)

	defaultSnapshotInterval = hour
	minSnapshotInterval     = Millis(60_000)
	maxKeepPeriods          = 200
)

// MaxSnapshotPause is the highest limit for the pause of a snapshot.
const MaxSnapshotPause = Millis(300_000)

// Enabled reports whether snapshots are scheduled.
func (p SnapshotPolicy) Enabled() bool { return p.Every > 0 }

func (p SnapshotPolicy) withDefaults() SnapshotPolicy {
	return SnapshotPolicy{p.Every, cmp.Or(p.MaxPause, 10_000), cmp.Or(p.KeepHourly, 24), cmp.Or(p.KeepDaily, 7), cmp.Or(p.KeepWeekly, 4), p.Hook, p.Off}
}

func (p SnapshotPolicy) validate() error {
	switch {
	case p == SnapshotPolicy{Hook: p.Hook, Off: p.Off}: // a hook also applies to manual snapshots
	case p.Every < minSnapshotInterval || p.Every > Longest:
		return invalid("snapshots.every", "invalid snapshot interval %s", p.Every.Std()).WithHint("use a duration from 1m to 30d")
	case min(p.KeepHourly, p.KeepDaily, p.KeepWeekly) < 0 || max(p.KeepHourly, p.KeepDaily, p.KeepWeekly) > maxKeepPeriods:
		return invalid("snapshots", "invalid number of snapshots to keep").WithHint("use a number from 1 to %d", maxKeepPeriods)
	}
	return cmp.Or(checkMaxPause("snapshots.max_pause", p.MaxPause), p.Hook.validate())
}

func checkMaxPause(field string, pause Millis) error {
	if pause < 0 || pause > MaxSnapshotPause {
		return invalid(field, "invalid maximum pause %s", pause.Std()).WithHint("use a duration of up to 5m")
	}
	return nil
}

// SnapshotPolicy returns the policy of the project's live deployment, with defaults.
func (s *State) SnapshotPolicy(p *Project) SnapshotPolicy {
	var policy SnapshotPolicy
	if d := s.ActiveOf(p); d != nil {
		if policy = d.Spec.Snapshots; p.SnapshotsByDefault(d.Spec) {
			policy.Every = defaultSnapshotInterval
		}
	}
	return policy.withDefaults()
}

// MetadataSnapshot is the key in Deployment.PhaseMetadata that names the snapshots that were created before a deployment.
const MetadataSnapshot = "snapshot"

// MetadataSnapshotWarning is the key in Deployment.PhaseMetadata that says why a deployment continued without a snapshot.
const MetadataSnapshotWarning = "snapshot_warning"

// SnapshotsByDefault reports whether the default policy applies to a deployment of the project with the given spec. Unlike a
// configured schedule, it snapshots a deployment only before migrations, and never fails it.
func (p *Project) SnapshotsByDefault(spec Spec) bool {
	return p.DefaultSnapshots && !spec.Snapshots.Enabled() && !spec.Snapshots.Off
}

// protectsLike reports whether a preview has a snapshot schedule, and automatic failover if the live deployment has.
func (d *Deployment) protectsLike(live *Deployment) bool {
	return d.Spec.Snapshots.Enabled() && (d.Spec.Failover.Enabled() || !live.Spec.Failover.Enabled())
}

// keepProtection makes a rollback, or the promotion of a preview with less protection, keep the live deployment's snapshot schedule
// and failover policy, which protect the data and do not depend on the code. The hook does depend on it, so it stays that of d
// unless failover excludes it.
func (d *Deployment) keepProtection(p *Project, live *Deployment) {
	hook := d.Spec.Snapshots.Hook
	switch {
	case live.Spec.Snapshots.Enabled():
	case p.SnapshotsByDefault(live.Spec) && !d.Spec.Snapshots.Enabled():
	default: // d keeps a schedule that live lacks, but a failover can lose data
		d.Spec.Failover = live.Spec.Failover
		return
	}
	if live.Spec.Failover.Enabled() {
		hook = nil
	}
	d.Spec.Snapshots, d.Spec.Failover = live.Spec.Snapshots, live.Spec.Failover
	d.Spec.Snapshots.Hook = hook

	// The origins decide whether the next project file can remove these settings.
	d.SetBy = d.SetBy.WithProtection(live.SetBy)
}

// WithProtection returns a copy of m in which the snapshot schedule and the failover policy have the origins in from.
func (m SetBy) WithProtection(from SetBy) SetBy {
	kept := func(key string) bool {
		return key != "snapshots.hook" && (strings.HasPrefix(key, "snapshots.") || strings.HasPrefix(key, "failover."))
	}
	m = maps.Clone(m)
	maps.DeleteFunc(m, func(key string, _ Setter) bool { return kept(key) })
	for _, key := range sortedKeys(from) {
		if !kept(key) {
			continue
		}
		if m == nil {
			m = SetBy{}
		}
		m[key] = from[key]
	}
	return m
}

// AppliesVariables reports whether d has replaced a deployment with the same artifact and settings, but the current variables.
func (d *Deployment) AppliesVariables() bool {
	return d.Operation == "" && d.RollbackOf != "" && d.RollbackOf == d.Replaced
}

// RollsBack reports whether d returns to an earlier deployment, as opposed to promoting a preview or redeploying the live one.
func (s *State) RollsBack(d *Deployment) bool {
	p := s.Project(d.Project)
	return d.Reverts != "" || p != nil && d.RollbackOf != "" && d.RollbackOf != p.Active && !s.Promotes(d)
}
