package httpapi

import (
	"cmp"
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

func (s *server) moveRoutes() []route {
	const path = "/api/projects/:project/volumes/move"
	return []route{
		{method: http.MethodGet, path: path, query: []string{"to", "from", "service", "volume"}, serve: (*server).planMove,
			about: "Returns the plan for moving volumes to another node: the nodes, the volumes and the services that would be stopped."},
		{method: http.MethodPost, path: path, write: true, body: jsonBody, serve: (*server).startMove,
			about: "Starts moving volumes and their services to another node. To follow the progress, list the project's volumes."},
		{method: http.MethodDelete, path: path, write: true, serve: (*server).cancelMove, about: "Cancels the project's volume move, and resumes the services on the old node."},
	}
}

func (s *server) planMove(c *call) error {
	state, p, err := s.viewProject(c)
	if err != nil {
		return err
	}
	if !state.Has(feature.VolumeTransfers) {
		return fsm.UpgradePending(fsm.Level(feature.VolumeTransfers), state.Level(), nil).WithHint("finish the upgrade first: kontiki upgrade --finish")
	}
	r, err := state.PlanMove(fsm.MoveStart{Project: p.Name, From: c.query["from"], To: c.query["to"], Service: c.query["service"], Volume: c.query["volume"]})
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, api.VolumeMove{From: r.From, To: r.Node, Volumes: r.Volumes, Services: r.Services, Total: movedBytes(state, p, &r)})
}

func (s *server) startMove(c *call) error {
	var in api.MoveVolumes
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	project := c.Param("project")
	if _, err := s.propose(c, fsm.MoveStart{ID: fsm.NewID(), Project: project, From: in.From, To: in.To, Service: in.Service, Volume: in.Volume}, c.doc); err != nil {
		return err
	}
	state := s.Replica.State()
	move := describeMove(state, state.Project(project))
	if move == nil {
		return errs.New(errs.Conflict, "the volume move has already ended").WithHint("see where the volumes are: kontiki volume list %s", project)
	}
	return c.reply(http.StatusAccepted, move)
}

func (s *server) cancelMove(c *call) error {
	if _, err := s.propose(c, fsm.MoveCancel{Project: c.Param("project")}, nil); err != nil {
		return err
	}
	return c.empty()
}

// describeMove returns the project's current or most recent move, or nil. p may be nil.
func describeMove(state *fsm.State, p *fsm.Project) *api.VolumeMove {
	if p == nil || p.Restore == nil || p.Restore.Move == nil {
		return nil
	}
	r := p.Restore
	m := &api.VolumeMove{ID: r.ID, From: r.From, To: r.Node, Volumes: r.Volumes, Services: r.Services, Phase: r.Phase, Round: r.Move.Round,
		Done: r.Move.Done, Total: movedBytes(state, p, r), Error: r.Error, CreatedAt: r.CreatedAt}
	for order := range state.PendingRepairs(r.Node) {
		w := state.Deployment(order.Deployment)
		if r.Phase == fsm.RestoreComplete && order.Kind == fsm.RepairPlace && order.Project == p.Name && w != nil && !w.Serves(r.Node) && slices.Contains(r.Services, w.Service) {
			m.Phase, m.Error = api.MoveStarting, cmp.Or(m.Error, order.Message)
		}
	}
	return m
}

// movedBytes returns the size of the newest snapshot that has exactly the volumes of a move, or 0.
func movedBytes(state *fsm.State, p *fsm.Project, r *fsm.Restore) int64 {
	if v := state.LatestSnapshot(p.Name, r.Volumes[0], r.From); v != nil && slices.Equal(v.Volumes, r.Volumes) {
		return v.Size
	}
	return 0
}
