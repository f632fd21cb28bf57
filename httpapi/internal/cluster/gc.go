package cluster

import (
	"cmp"
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/inventory"
)

// PlanGC reports the deployments, blobs and orphans that are due for removal. It changes nothing.
func (s *Handlers) PlanGC(c *rest.Call) error {
	if s.Collectable == nil || s.Unneeded == nil {
		return rest.NotConfigured("retention")
	}
	state, err := c.View()
	if err != nil {
		return err
	}
	out := collected(state, s.Collectable(state))
	for _, b := range s.Unneeded(state) {
		out.Blobs = append(out.Blobs, api.UnusedBlob{Digest: b.Digest, Size: b.Size, Nodes: b.Nodes})
	}
	leader, unknown := s.LeaderStatus(c.Request.Context())
	if out.Unknown = unknown; leader == nil {
		return c.Reply(http.StatusOK, out)
	}
	for node, n := range leader.Nodes {
		if len(n.Zombies) > 0 {
			if out.Zombies == nil {
				out.Zombies = map[string]map[inventory.ZombieKind]int{}
			}
			out.Zombies[node] = n.Zombies
		}
	}
	return c.Reply(http.StatusOK, out)
}

// RunGC runs garbage collection now instead of waiting for the leader's next pass. The state machine rechecks each
// deployment and skips those that can no longer be collected, so the request is idempotent.
func (s *Handlers) RunGC(c *rest.Call) error {
	if s.Collectable == nil {
		return rest.NotConfigured("retention")
	}
	defer c.TakeLong()()
	if err := c.CatchUp(); err != nil {
		return err
	}
	state := c.Replica.State()
	var done []fsm.DeploymentCollect
	for _, order := range s.Collectable(state) {
		_, err := c.Commit(c.Command(order))
		switch errs.CodeOf(err) {
		case "":
			done = append(done, order)
		case errs.Conflict, errs.Exists, errs.NotFound: // already collected, or in use again
		default:
			return err
		}
	}
	c.Stamp(c.Replica.State().Index)
	return c.Reply(http.StatusOK, collected(state, done))
}

func collected(state *fsm.State, orders []fsm.DeploymentCollect) api.Garbage {
	out := api.Garbage{Items: []api.Collected{}}
	for _, order := range orders {
		d := state.Deployment(order.ID)
		if d == nil {
			continue
		}
		item := api.Collected{Deployment: d.ID, Project: d.Project, Number: d.Number, Status: d.Status, Reason: order.Reason}
		if d.Artifact != nil {
			item.Kind, item.Bytes = d.Artifact.Kind, d.Artifact.Bytes
		}
		item.Nodes = append(item.Nodes, d.Targets...)
		if d.Builder != "" && !slices.Contains(item.Nodes, d.Builder) {
			item.Nodes = append(item.Nodes, d.Builder)
		}
		slices.Sort(item.Nodes)
		out.Items = append(out.Items, item)
	}
	slices.SortFunc(out.Items, func(a, b api.Collected) int {
		return cmp.Or(cmp.Compare(a.Project, b.Project), cmp.Compare(b.Number, a.Number))
	})
	return out
}
