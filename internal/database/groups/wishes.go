package groups

import (
	"fmt"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/database/failover"
	"kontiki/internal/reconcile/placement"
)

// absenceLimit returns how long a member must not respond before it is replaced. A replacement copies all data and interrupts
// writes briefly, so the limit should outlast a reboot.
func absenceLimit(s *fsm.State) time.Duration { return 10 * s.Settings().NodeLost.Std() }

// Wishes returns where the cluster wants a group's primary and members. absent holds how long each member has not responded or been
// stuck, by name. hosts is called only if a node has to be chosen.
func Wishes(s *fsm.State, g *fsm.DatabaseGroup, hosts func() map[string]placement.Host, absent map[string]time.Duration) (w failover.Wishes) {
	active, next := s.GroupWorkloads(g)
	if s.ReplacesVolume(g) {
		return failover.Wishes{Stay: true}
	}
	if next != nil { // the members change only between deployments
		if order := s.UpdateOrder(next); len(order) == 1 {
			w.Reason = fmt.Sprintf("switchover to update the member on node %s for deployment #%d", g.PrimaryNode(), next.Number)
			for _, m := range g.Members {
				// A member that the update skips gets its container afterwards, without a switchover.
				if m.Node == order[0] || !slices.Contains(next.Targets, m.Node) {
					w.Leave = append(w.Leave, m.Node)
				}
			}
		}
		return w
	}
	if active == nil {
		return w
	}
	if starting, waiting := s.RevertOrder(g); len(starting) == 0 && slices.Equal(waiting, []string{g.PrimaryNode()}) {
		w.Leave = append(w.Leave, g.PrimaryNode())
		if r := s.RevertOf(g); r != nil {
			w.Reason = fmt.Sprintf("switchover to revert the member on node %s after deployment #%d", g.PrimaryNode(), r.Number)
		}
	}
	var replace []fsm.DatabaseMember
	for _, m := range g.Members {
		n := s.Node(m.Node)
		unwanted := unsuitable(active, n)
		if unwanted != "" {
			if w.Leave = append(w.Leave, m.Node); m.Name == g.Primary {
				w.CanWait, w.Reason = w.Reason == "", "switchover because node "+m.Node+" "+unwanted
			}
		}
		if absent[m.Name] >= absenceLimit(s) {
			w.Absent = append(w.Absent, m.Name)
		}
		if unwanted != "" || m.State == fsm.MemberDiscarded || slices.Contains(w.Absent, m.Name) {
			replace = append(replace, m)
		}
	}
	if len(replace) == 0 && len(g.Members) == fsm.DatabaseGroupSize {
		return w
	}
	scheduler := placement.New(s, hosts())
	spare := scheduler.SpareNodes(g, active)
	join := func(replaces string) (found bool) {
		if found = len(spare) > 0; found {
			w.Join, spare = append(w.Join, failover.Join{Replaces: replaces, Node: spare[0]}), spare[1:]
		}
		return found
	}
	for range fsm.DatabaseGroupSize - len(g.Members) {
		join("")
	}
	// Spare nodes go to the members that can be replaced now, and first to those that do not work.
	urgency := func(m fsm.DatabaseMember) int {
		if g.CheckJoin(m.Name, "") != nil {
			return -1
		}
		return int(absent[m.Name] / time.Second)
	}
	slices.SortStableFunc(replace, func(a, b fsm.DatabaseMember) int { return urgency(b) - urgency(a) })
	for _, m := range replace {
		n := s.Node(m.Node)
		rebuild := m.State == fsm.MemberDiscarded && n != nil && n.State == fsm.NodeReady && placement.Fits(active, n)
		if rebuild && scheduler.Schedulable(n) || !join(m.Name) && rebuild {
			w.Join = append(w.Join, failover.Join{Replaces: m.Name, Node: m.Node, Generation: m.Generation + 1})
		}
	}
	return w
}

// unsuitable returns why a node, which may be nil, should have no member of w, or "".
func unsuitable(w *fsm.Deployment, n *fsm.Node) string {
	switch {
	case n == nil || n.State == fsm.NodeLeaving:
		return "is being removed"
	case n.Drain != "":
		return "is being drained"
	case !placement.Fits(w, n):
		return "can no longer run the service"
	}
	return ""
}
