package cluster

import (
	"cmp"
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/reconcile/impact"
	"kontiki/internal/reconcile/placement"
)

func (s *Handlers) Drain(c *rest.Call) error { return s.setDrain(c, false) }

func (s *Handlers) Undrain(c *rest.Call) error { return s.setDrain(c, true) }

// setDrain starts or cancels a drain and responds with the node. The drain is complete only once the node serves
// nothing.
func (s *Handlers) setDrain(c *rest.Call, undrain bool) error {
	id := c.Param("id")
	if _, err := c.Propose(fsm.NodeDrain{ID: id, Undrain: undrain}, nil); err != nil {
		return err
	}
	n := c.Replica.State().Node(id)
	if n == nil {
		return rest.DeletedSince("node", id)
	}
	return c.Reply(http.StatusOK, n)
}

// PlanDrain reports what the node serves and where a drain would move it. It changes nothing.
func (s *Handlers) PlanDrain(c *rest.Call, state *fsm.State) error {
	id := c.Param("id")
	n := state.Node(id)
	if n == nil {
		return fsm.NotFound("node", id)
	}
	var to map[string][]string
	var known map[string]api.NodeSummary
	if s.Elsewhere != nil {
		if leader, _ := s.AwaitLeaderStatus(c.Request.Context()); leader != nil {
			known = leader.Nodes
		}
		to = s.Elsewhere(state, id, known)
	}
	plan := api.DrainPlan{Node: id, State: n.Shown(), Drain: n.Drain, Moves: []api.DrainMove{}}
	left := state.IdleWithVolumesOn(id)
	for _, live := range []func(func(*fsm.Deployment) bool){state.DeploymentsIn(fsm.StatusActive), state.OwnHostOnly()} {
		for d := range live {
			if d.Serves(id) && !state.StoppedWithVolumesOn(d, id) {
				left = append(left, d)
			}
		}
	}
	for _, d := range left {
		_, reported := known[id]
		plan.Unchecked = plan.Unchecked || !reported && d.IsImage()
		m := move(state, d, id)
		m.To, m.Databases = to[d.ID], known[id].DatabaseFiles[d.ID]
		if g := state.GroupOf(d); g != nil {
			m.Volumes, m.Role, m.To, m.NoPrimary = false, api.RoleStandby, nil, d.Live() && g.Routed() == nil
			for _, member := range state.Copies(g) { // a stopped database has no instances
				if !d.Live() && member.Node != id && !slices.Contains(m.Stay, member.Node) && state.Node(member.Node).TakesWork() {
					m.Stay = append(m.Stay, member.Node)
				}
			}
			if d.Live() && g.PrimaryNode() == id {
				m.Role = api.RolePrimary
			}
			if spare := placement.New(state, nil).SpareNodes(g, d); d.Live() && len(spare) > 0 {
				m.To = spare[:1]
			}
		}
		plan.Moves = append(plan.Moves, m)
	}
	for j := range state.JobsOn(id) {
		plan.Jobs = append(plan.Jobs, j.Key())
	}
	slices.SortFunc(plan.Moves, func(a, b api.DrainMove) int {
		return cmp.Or(cmp.Compare(a.Project, b.Project), cmp.Compare(a.Number, b.Number))
	})
	return c.Reply(http.StatusOK, plan)
}

func move(state *fsm.State, d *fsm.Deployment, node string) api.DrainMove {
	m := api.DrainMove{Project: d.Project, Service: d.Service, Deployment: d.ID, Number: d.Number, Preview: d.Status == fsm.StatusPreview, Volumes: d.HasVolumes()}
	m.Folders = d.Spec.WritableFolders()
	if d.HasUnmanagedData() {
		m.Volumes, m.Unmanaged = true, true
	}
	if w := placement.Anchor(state, d, state.Node(node)); w != nil && !m.Volumes {
		m.StaysWith, m.Unmanaged = w.Service, w.HasUnmanagedData()
		m.Volumes = w.HasVolumes() || m.Unmanaged
	}
	if d.Artifact != nil {
		m.Kind = d.Artifact.Kind
	}
	for _, i := range d.Instances {
		if other := state.Node(i.Node); i.Node != node && other != nil && other.TakesWork() {
			m.Stay = append(m.Stay, i.Node)
		}
	}
	return m
}

// GetImpact predicts what would happen if the node failed now. It changes nothing.
func (s *Handlers) GetImpact(c *rest.Call, state *fsm.State) error {
	id := c.Param("id")
	if state.Node(id) == nil {
		return fsm.NotFound("node", id)
	}
	seen, err := s.ClusterView(c.Request.Context(), state)
	if err != nil {
		return err
	}
	out := impact.Predict(impact.Cluster{State: state, Peers: seen.Group.Peers, Hosts: rest.HostsOf(seen.Leader), Now: seen.Now}, id)
	out.Volumes = slices.DeleteFunc(s.Volumes(c, state), func(v api.Volume) bool { return v.Node != id || v.Lost() })
	for _, plan := range state.PlanFailovers(id) {
		if slices.ContainsFunc(out.Volumes, func(v api.Volume) bool { return v.Project == plan.Project }) {
			for _, warning := range plan.Warnings() {
				out.Warnings = append(out.Warnings, "project "+plan.Project+": "+warning)
			}
		}
	}
	return c.Reply(http.StatusOK, out)
}
