package httpapi

import (
	"cmp"
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

func (s *server) drain(c *call) error   { return s.setDrain(c, false) }
func (s *server) undrain(c *call) error { return s.setDrain(c, true) }

// setDrain starts or cancels a drain and responds with the node. The drain is complete only once the node serves
// nothing.
func (s *server) setDrain(c *call, undrain bool) error {
	id := c.Param("id")
	if _, err := s.propose(c, fsm.NodeDrain{ID: id, Undrain: undrain}, nil); err != nil {
		return err
	}
	n := s.Replica.State().Node(id)
	if n == nil {
		return deletedSince("node", id)
	}
	return c.reply(http.StatusOK, n)
}

// drainPlan reports what the node serves and where a drain would move it. It changes nothing.
func (s *server) drainPlan(c *call) error {
	state, err := s.view(c)
	if err != nil {
		return err
	}
	id := c.Param("id")
	n := state.Node(id)
	if n == nil {
		return notFound("node", id)
	}
	var to map[string][]string
	if s.Elsewhere != nil {
		var known map[string]api.NodeSummary
		if leader, _ := s.leaderStatus(c.Request.Context()); leader != nil {
			known = leader.Nodes
		}
		to = s.Elsewhere(state, id, known)
	}
	plan := api.DrainPlan{Node: id, State: n.Shown(), Drain: n.Drain, Moves: []api.DrainMove{}}
	for _, live := range []func(func(*fsm.Deployment) bool){state.DeploymentsIn(fsm.StatusActive), state.OwnHostOnly()} {
		for d := range live {
			if d.Serves(id) || state.StoppedWithVolumesOn(d, id) {
				m := move(state, d, id)
				m.To = to[d.ID]
				plan.Moves = append(plan.Moves, m)
			}
		}
	}
	slices.SortFunc(plan.Moves, func(a, b api.DrainMove) int {
		return cmp.Or(cmp.Compare(a.Project, b.Project), cmp.Compare(a.Number, b.Number))
	})
	return c.reply(http.StatusOK, plan)
}

func move(state *fsm.State, d *fsm.Deployment, node string) api.DrainMove {
	m := api.DrainMove{Project: d.Project, Service: d.Service, Deployment: d.ID, Number: d.Number, Preview: d.Status == fsm.StatusPreview, Volumes: d.HasVolumes()}
	m.Folders = d.Spec.WritableFolders()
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
