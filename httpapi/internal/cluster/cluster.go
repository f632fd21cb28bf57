// Package cluster handles the API routes that administer the cluster: nodes, settings, upgrades, backups, keys and the
// mirror.
package cluster

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/inventory"
)

// Handlers holds the handlers' dependencies, which httpapi.Deps documents.
type Handlers struct {
	*rest.Observer
	Fencer           Fencer
	Mirror           Mirror
	JoinToken        func(secret string) string
	Volumes          func(*rest.Call, *fsm.State) []api.Volume // the volumes that the caller may view
	Elsewhere        func(s *fsm.State, node string, known map[string]api.NodeSummary) map[string][]string
	OwnedResources   func(ctx context.Context, node string) (engine string, has inventory.Belongings, err error)
	CleanupLine      func(cluster, node string) string
	Profile          func(ctx context.Context, node, kind string, d time.Duration) ([]byte, error)
	SetLogLevel      func(ctx context.Context, node string, level api.LogLevel) (api.LogLevel, error)
	Backup           func(context.Context, api.Backup) (write func(io.Writer) error, lacks string, err error)
	CheckRecipients  func(keys []string) error
	Authority        func() api.Authority
	ReplaceAuthority func(ctx context.Context, commit func(fsm.Body) error) error
	Collectable      func(*fsm.State) []fsm.DeploymentCollect
	Unneeded         func(*fsm.State) []*fsm.Blob
}

func (s *Handlers) GetLiveness(c *rest.Call) error {
	return c.Reply(http.StatusOK, api.Health{Status: "ok", Node: c.Node.ID()})
}

func (s *Handlers) GetVersion(c *rest.Call, state *fsm.State) error {
	v := api.Version{Version: c.Node.Version(), Node: c.Node.ID(), Go: runtime.Version()}
	if cl := state.Cluster(); cl != nil {
		v.Cluster = cl.ID
	}
	return c.Reply(http.StatusOK, v)
}

// clusterStatus returns the Raft status and the health of every node.
func (s *Handlers) clusterStatus(c *rest.Call) (api.ClusterStatus, error) {
	state, err := c.View()
	if err != nil {
		return api.ClusterStatus{}, err
	}
	seen, err := s.ClusterView(c.Request.Context(), state)
	seen.Group.Stale = c.Outdated()
	if l := seen.Leader; l != nil && l.Leader == seen.Group.Leader {
		seen.Group.LeaderSince = l.Since
	}
	if cl := state.Cluster(); cl != nil {
		seen.Group.FormerBases = slices.DeleteFunc(slices.Clone(cl.FormerBases), func(f fsm.FormerBase) bool { return f.Until <= state.LogTime })
	}
	return seen.Group, err
}

func (s *Handlers) GetCluster(c *rest.Call) error {
	status, err := s.clusterStatus(c)
	if err != nil {
		return err
	}
	status.Peers = c.NodesFor(status.Peers)
	return c.Reply(http.StatusOK, status)
}

func (s *Handlers) ListPeers(c *rest.Call) error {
	status, err := s.clusterStatus(c)
	if err != nil {
		return err
	}
	p := rest.Page[api.Peer]{Items: c.NodesFor(status.Peers)}
	return p.Respond(c)
}

// ConfirmRemovals lets the leader proceed with the removals that exceeded its safety limit.
func (s *Handlers) ConfirmRemovals(c *rest.Call, in api.RemovalsConfirm) error {
	if _, err := c.Propose(fsm.RemovalsConfirm{Node: c.Param("id"), Count: in.Count}, in); err != nil {
		return err
	}
	return c.Reply(http.StatusOK, in)
}

func (s *Handlers) GetHashes(c *rest.Call) error {
	if _, err := c.View(); err != nil {
		return err
	}
	h, err := s.Members.Hashes(c.Request.Context())
	if err != nil {
		return fmt.Errorf("failed to compare the nodes: %w", err)
	}
	return c.Reply(http.StatusOK, h)
}
