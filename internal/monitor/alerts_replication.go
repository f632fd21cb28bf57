package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/bytesize"
)

const (
	// databaseFailedOverFor is how long the failover of a replicated database is reported.
	databaseFailedOverFor = fsm.Time(10 * 60_000)
	// switchoverPhaseLimit is how long a phase of a switchover, or the catch-up after it, may last before it counts as stuck.
	switchoverPhaseLimit = fsm.Time(2 * 60_000)
	// maxReplayLag is the amount of WAL whose replay would noticeably delay a failover.
	maxReplayLag = 256 << 20
)

// overtakenHint names the exact stale volume, because the standby's node may have older ones.
func (o View) overtakenHint(g *fsm.DatabaseGroup) string {
	for _, v := range o.State.Project(g.Project).StaleVolumes {
		if v.Name == g.Volume && v.Node == g.Overtaken.Standby && v.Since >= g.Overtaken.At && !v.Deleting {
			return fmt.Sprintf("to return to the standby's data, run: kontiki volume restore %s --stale --volume %s --node %s --generation %d", g.Project, v.Name, v.Node, v.Generation)
		}
	}
	return "the standby's data is kept as a stale volume once the member has been replaced; see kontiki volume list " + g.Project
}

// replicationAlerts returns the alerts of live replicated databases.
func (o View) replicationAlerts() (out []api.Alert) {
	for g := range o.State.DatabaseGroups() {
		members := strings.TrimSpace("kontiki db members " + g.Project + " " + g.Service)
		add := func(severity, kind, hint, format string, args ...any) {
			out = append(out, api.Alert{Severity: severity, Kind: kind, Object: databaseName(g), Project: g.Project, Hint: hint,
				Message: "database " + databaseName(g) + " " + fmt.Sprintf(format, args...)})
		}
		if x := g.Overtaken; x.At != 0 && o.now() < x.At+shrinkAlertFor { // also if the user has stopped the database since
			add(api.SeverityCritical, "volume_rolled_back", o.overtakenHint(g),
				"may have lost acknowledged commits: its standby on node %s had newer WAL than its primary on node %s, whose disk may have been restored from an image", x.Standby, x.Primary)
			out[len(out)-1].OccurredAt = x.At
		}
		if !o.isLive(g) {
			continue
		}
		if f := g.LastFailover; f.EndedAt != 0 && o.now() < f.EndedAt+databaseFailedOverFor {
			add(api.SeverityWarning, api.AlertDatabaseFailedOver, "check node "+f.From+", and the database's output: kontiki logs "+g.Project+" --service "+g.Service, "%s", describeFailover(f))
			out[len(out)-1].OccurredAt = f.EndedAt
		}
		r, known := o.replication(g)
		if !known {
			continue
		}
		restore := "start the members' nodes and containers, and free space on full disks; check them with: " + members
		if copies := o.State.Copies(g); len(copies) == 1 && copies[0].Name == g.Primary && o.State.Node(g.PrimaryNode()).State == fsm.NodeLost {
			restore = fsm.LastCopyHint(g.Project, g.PrimaryNode())
		} else if g.Unverified && len(copies) > 0 {
			restore = "the cluster was recovered; continue with the remaining member: kontiki db promote " + g.Project + " " + g.Service + " --accept-loss"
		}
		switch unready := listMembers(r, notReady); {
		case o.plannedDisruption(g, !r.Writable):
		case r.Primary == "":
			add(api.SeverityCritical, api.AlertDatabaseUnavailable, restore, "has no primary: %s", cmp.Or(unready, r.Reason, string(r.Phase)))
		case !r.Writable:
			add(api.SeverityCritical, api.AlertDatabaseUnavailable, restore, "does not accept writes: %s", unready)
		case slices.ContainsFunc(g.Members, func(m fsm.DatabaseMember) bool { return o.State.Node(m.Node) == nil }):
			add(api.SeverityWarning, api.AlertDatabaseUnprotected, "unless the member is being replaced, add a node with Docker, or resume scheduling on a drained one; check with: "+members,
				"does not tolerate the loss of another node: the node of one of its members was removed")
		case len(r.Members) < fsm.DatabaseGroupSize:
			add(api.SeverityWarning, api.AlertDatabaseUnprotected, "add a node with Docker, or resume scheduling on a drained one",
				"would not survive the loss of a node: it has %d of %d members", len(r.Members), fsm.DatabaseGroupSize)
		case !r.Protected && r.Phase != fsm.GroupSwitching:
			add(api.SeverityWarning, api.AlertDatabaseUnprotected, "a member that is catching up needs no action; check them with: "+members,
				"does not tolerate the loss of another node: %s", cmp.Or(unready, "commits do not wait for a standby yet"))
		}
		if lagging := listMembers(r, replayLag); lagging != "" {
			add(api.SeverityWarning, api.AlertDatabaseLagging, "check the disk and CPU of the standby's node, or slow down bulk writes",
				"would take longer to fail over: %s", lagging)
		}
		if failing := listMembers(r, func(m api.ReplicationMember) string { return m.Problem }); failing != "" {
			add(api.SeverityWarning, api.AlertDatabaseMember, "fix the cause; a member with damaged data is rebuilt automatically. Follow it with: "+members,
				"has a failing member: %s", failing)
		}
	}
	return out
}

// plannedDisruption reports whether a switchover or a rolling update that is not stuck explains why a group is degraded or, if outage
// is set, accepts no writes. The deployment's deadline limits an update.
func (o View) plannedDisruption(g *fsm.DatabaseGroup, outage bool) bool {
	down := func(m fsm.DatabaseMember) bool {
		n := o.State.Node(m.Node)
		return n == nil || n.State.Unreachable()
	}
	if g.Attempts > 0 || !g.Synchronous || slices.ContainsFunc(g.Members, down) || outage && g.Phase == fsm.GroupServing {
		return false
	}
	if _, next := o.State.GroupWorkloads(g); next != nil && o.State.UpdatesInTurn(next) && g.Phase == fsm.GroupServing {
		return true
	}
	return g.Reason != "" && g.PhaseAt > g.LastFailover.EndedAt && o.now() < g.PhaseAt+switchoverPhaseLimit
}

func databaseName(g *fsm.DatabaseGroup) string { return strings.TrimSuffix(g.Key(), "/") }

func (o View) isLive(g *fsm.DatabaseGroup) bool {
	w, _ := o.State.GroupWorkloads(g)
	return w != nil && w.Live()
}

// replication returns what the leader has recently observed of a group.
func (o View) replication(g *fsm.DatabaseGroup) (r api.Replication, known bool) {
	if o.Leader == nil {
		return r, false
	}
	i := slices.IndexFunc(o.Leader.Replication, func(r api.Replication) bool { return r.Project == g.Project && r.Service == g.Service })
	if i < 0 {
		return r, false
	}
	return o.Leader.Replication[i], true
}

func describeFailover(f fsm.GroupFailover) string {
	text := "failed over from node " + f.From + " to node " + f.To
	if f.From == f.To {
		text = "restarted its primary on node " + f.To
	}
	text += " at " + f.EndedAt.Std().UTC().Format("2006-01-02 15:04:05 UTC")
	if f.Lossless {
		text += ", with every acknowledged commit"
	} else {
		text += ", and acknowledged commits may have been lost"
	}
	return text + ": " + f.Reason
}

// listMembers joins what describe returns for each member, unless that is "".
func listMembers(r api.Replication, describe func(api.ReplicationMember) string) string {
	var parts []string
	for _, m := range r.Members {
		if text := describe(m); text != "" {
			parts = append(parts, fmt.Sprintf("member %s on %s: %s", m.Name, m.Node, text))
		}
	}
	return strings.Join(parts, "; ")
}

func notReady(m api.ReplicationMember) string {
	switch {
	case !m.Ready:
		return m.Activity
	case m.State != fsm.MemberEligible:
		return "catching up"
	}
	return ""
}

// replayLag ignores a member that is not eligible, because no failover would wait for it.
func replayLag(m api.ReplicationMember) string {
	if m.Lag == nil || *m.Lag < maxReplayLag || m.State != fsm.MemberEligible {
		return ""
	}
	return bytesize.Format(int64(min(*m.Lag, 1<<62))) + " of WAL to replay"
}

// fromMembers requires that the database is no longer live, or that its members have shown this leader the recovery. A database that
// has stopped writing is not protected again, and a member that does not respond may still have its problem.
func fromMembers(o View, a *fsm.Alert, _ time.Duration) bool {
	project, service, _ := strings.Cut(a.Object, "/")
	g := o.State.DatabaseGroup(project, service)
	if g == nil || !o.isLive(g) {
		return true
	}
	r, known := o.replication(g)
	switch a.Kind {
	case api.AlertDatabaseUnavailable:
		return r.Writable
	case api.AlertDatabaseUnprotected:
		return r.Protected
	}
	return known && !slices.ContainsFunc(r.Members, func(m api.ReplicationMember) bool { return !m.Ready })
}
