package fsm

// GroupFailover is a period in which a group had no primary, because its primary had failed. It is for display only.
type GroupFailover struct {
	From    string `json:"from"` // the node of the primary that failed
	Reason  string `json:"reason"`
	BeganAt Time   `json:"began_at"`
	// The remaining fields are set once the group has a primary again. To may equal From.
	To      string `json:"to,omitempty"`
	EndedAt Time   `json:"ended_at,omitzero"`
	// Lossless is set if the group kept its synchronous commits throughout.
	Lossless bool `json:"lossless,omitempty"`
}

// LonePromotion records the position from which a primary began an epoch, without comparing it to another member's.
type LonePromotion struct {
	Epoch    uint32      `json:"epoch"`
	Position WALPosition `json:"position"`
}

const maxLonePromotions = 16

// Overtakes reports whether a standby at a position has WAL that the primary lacked at the first lone promotion that the standby
// has missed, and whether that WAL is on the primary's timeline of that time.
func (g *DatabaseGroup) Overtakes(at WALPosition) (ahead, sameTimeline bool) {
	for _, p := range g.LonePromotions {
		if p.Epoch > at.Timeline {
			ahead = at.Compare(p.Position) > 0
			return ahead, ahead && at.Timeline == p.Position.Timeline
		}
	}
	return false, false
}

// GroupOvertaken records that a primary lacked WAL that it had sent to a standby, as it does if its disk was restored from an image.
type GroupOvertaken struct {
	Primary  string      `json:"primary"` // the nodes of the two members
	Standby  string      `json:"standby"`
	At       Time        `json:"at"`
	Position WALPosition `json:"position,omitzero"` // the end of the standby's WAL
}

// recordFailover updates the LastFailover of a group that is about to change from old to g. The epochs of switchovers, new members and
// deployments do not count.
func (t *tx) recordFailover(old, g *DatabaseGroup) {
	if old == nil || old.Phase == GroupAdopting {
		return
	}
	f := &g.LastFailover
	pending, givenUp := f.BeganAt != 0 && f.EndedAt == 0, old.Synchronous && !g.Synchronous
	switch {
	case pending && givenUp:
		f.Reason = g.Reason
	case pending && g.Routed() != nil:
		f.To, f.EndedAt, f.Lossless = g.PrimaryNode(), t.now, g.Synchronous && g.Overtaken.At < f.BeganAt
	case pending || g.Epoch == old.Epoch:
	case givenUp || old.Phase != GroupSwitching && g.Named == old.Named && t.state().isSteady(g):
		*f = GroupFailover{From: old.PrimaryNode(), Reason: g.Reason, BeganAt: t.now}
	}
}

// isSteady reports whether a group's service is live, and no deployment is restarting it.
func (s *State) isSteady(g *DatabaseGroup) bool {
	active, next := s.GroupWorkloads(g)
	return active != nil && active.Live() && next == nil
}

// StandbyVolumes returns the nodes that have a standby's copy of a volume, in any state.
func (s *State) StandbyVolumes(project, volume string) (nodes []string) {
	if g := s.GroupOfVolume(project, volume); g != nil {
		for _, m := range g.Members {
			if m.Name != g.Primary && s.Node(m.Node) != nil {
				nodes = with(nodes, m.Node)
			}
		}
	}
	return nodes
}

// StandbyNodes returns the reachable nodes whose eligible standbys replicate a volume. An acknowledged commit is on at least one of
// two such nodes.
func (s *State) StandbyNodes(project, volume string) (nodes []string) {
	g := s.GroupOfVolume(project, volume)
	if g == nil {
		return nil
	}
	for _, m := range g.Members {
		if n := s.Node(m.Node); m.Name != g.Primary && m.State == MemberEligible && n != nil && !n.State.Unreachable() {
			nodes = with(nodes, m.Node)
		}
	}
	return nodes
}
