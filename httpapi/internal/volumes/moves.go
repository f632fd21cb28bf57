package volumes

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
	"kontiki/internal/deploy"
	"kontiki/internal/reconcile/placement"
)

func (s *Handlers) PlanMove(c *rest.Call, state *fsm.State, p *fsm.Project) error {
	if !state.Has(feature.VolumeTransfers) {
		return fsm.UpgradePending(fsm.Level(feature.VolumeTransfers), state.Level(), nil).WithHint("finish the upgrade first: kontiki upgrade --finish")
	}
	hosts := s.Observer.Hosts(c.Request.Context())
	r, err := placement.New(state, hosts).PlanMove(fsm.MoveStart{Project: p.Name, From: c.Query["from"], To: c.Query["to"], Service: c.Query["service"], Volume: c.Query["volume"]})
	if err != nil {
		return err
	}
	warnings := deploy.Warnings(deploy.DataOutsideVolumes(state, p.Name, r.Services, map[string]placement.Host{r.From: hosts[r.From]}))
	if warning := state.ArchitectureWarning(p, r.Volumes, r.From, r.Node); warning != "" {
		warnings = append(warnings, warning)
	}
	if paths := hostPaths(state, p, &r); len(paths) > 0 {
		warnings = append(warnings, "these host paths and devices do not move, and must exist on node "+r.Node+": "+strings.Join(paths, ", "))
	}
	warnings = append(warnings, separations(state, p, &r)...)
	return c.Reply(http.StatusOK, api.VolumeMove{From: r.From, To: r.Node, Volumes: r.Volumes, Services: r.Services, Total: movedBytes(state, p, &r),
		Warning: strings.Join(warnings, "; ")})
}

// separations warns of the services that a move takes away from another's host path or driver volume.
func separations(state *fsm.State, p *fsm.Project, r *fsm.Restore) (warnings []string) {
	moving := state.RestoreWorkloads(p, r)
	for _, w := range moving {
		for _, owner := range state.ActiveWorkloads(p) {
			if w.MountsDataOf(owner) && !slices.Contains(moving, owner) && slices.Contains(state.UnmanagedDataNodes(owner), r.From) {
				warnings = append(warnings, w.Service+" mounts the data of service "+owner.Service+", which stays on node "+r.From)
			}
		}
	}
	return warnings
}

// hostPaths returns the sorted host paths and devices of the services that use the volumes of a move, except those that every node has.
func hostPaths(state *fsm.State, p *fsm.Project, r *fsm.Restore) (paths []string) {
	for _, w := range state.RestoreWorkloads(p, r) {
		options := w.Spec.Container.Options()
		for _, m := range options.Mounts {
			if m.Type == fsm.MountHost && !slices.Contains([]string{"/etc/localtime", "/var/run/docker.sock", "/run/docker.sock"}, m.Source) {
				paths = append(paths, m.Source)
			}
		}
		for _, device := range options.Devices {
			paths = append(paths, device.Source)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func (s *Handlers) StartMove(c *rest.Call, in api.MoveVolumes) error {
	project := c.Param("project")
	start := fsm.MoveStart{ID: fsm.NewID(), Project: project, From: in.From, To: in.To, Service: in.Service, Volume: in.Volume}
	if r, err := s.scheduler(c, c.Replica.State()).PlanMove(start); err == nil { // otherwise Apply reports the error, or replays an earlier result
		start.To = r.Node
	}
	if _, err := c.Propose(start, c.Doc); err != nil {
		return err
	}
	state := c.Replica.State()
	move := describeMove(state, state.Project(project))
	if move == nil {
		return errs.New(errs.Conflict, "the volume move has already ended").WithHint("see where the volumes are: kontiki volume list %s", project)
	}
	return c.Reply(http.StatusAccepted, move)
}

func (s *Handlers) CancelMove(c *rest.Call) error {
	return c.Submit(fsm.MoveCancel{Project: c.Param("project")})
}

// scheduler returns a scheduler with the leader's view of the nodes.
func (s *Handlers) scheduler(c *rest.Call, state *fsm.State) *placement.Scheduler {
	return placement.New(state, s.Observer.Hosts(c.Request.Context()))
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
