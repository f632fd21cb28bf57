package node

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/build"
	"kontiki/internal/engine"
	"kontiki/internal/source"
	"kontiki/internal/static"
	"kontiki/inventory"
)

var (
	_ agent.Sites        = sites{}
	_ agent.Inspector    = sites{}
	_ engine.SiteServers = embedded{}
)

// sites is the agent's view of static releases.
type sites struct{ *static.Sites }

// Manifest implements agent.Sites.
func (s sites) Manifest(ctx context.Context, archive *os.File, format, root string) (agent.Manifest, error) {
	m, err := source.Build(ctx, archive, source.Format(format), source.DefaultLimits, root)
	if err != nil {
		return agent.Manifest{}, err
	}
	return *build.ManifestOf(m), nil
}

// EnsureRelease implements agent.Sites.
func (s sites) EnsureRelease(ctx context.Context, d *fsm.Deployment, archive, manifest *os.File) error {
	return release(ctx, d, archive, manifest, s.Sites.EnsureRelease)
}

// RepairRelease implements agent.Sites.
func (s sites) RepairRelease(ctx context.Context, d *fsm.Deployment, archive, manifest *os.File) error {
	return release(ctx, d, archive, manifest, s.Sites.RepairRelease)
}

func release(ctx context.Context, d *fsm.Deployment, archive, manifest *os.File,
	ensure func(ctx context.Context, project, deployment string, m source.Manifest, extract func(dst string) error) error) error {
	m, err := build.ReadManifest(manifest)
	if err != nil {
		return err
	}
	return ensure(ctx, d.Project, d.ID, m, func(dst string) error {
		return source.Extract(ctx, archive, source.Format(d.Artifact.Format), m, dst)
	})
}

// Prune implements agent.Sites.
func (s sites) Prune(ctx context.Context, project string, keep func(deployment string) bool) error {
	inv, err := s.Inventory(project)
	if err != nil {
		return err
	}
	kept := 0
	for _, id := range inv.Releases {
		if keep(id) {
			kept++
		}
	}
	if kept == 0 {
		return s.RemoveProject(ctx, project)
	}
	for _, id := range inv.Releases {
		if keep(id) {
			continue
		}
		if err := s.RemoveRelease(ctx, project, id); err != nil {
			return err
		}
	}
	return nil
}

// Inspect implements agent.Inspector.
func (s sites) Inspect(_ context.Context, project, deployment string) (inventory.Holding, error) {
	inv, err := s.Inventory(project)
	if err != nil {
		return inventory.Holding{}, err
	}
	return inventory.Holding{Project: project, Deployment: deployment, Release: slices.Contains(inv.Releases, deployment),
		Current: inv.Current == deployment, Webroot: inv.Webroot}, nil
}

// Verify implements agent.Inspector.
func (s sites) Verify(ctx context.Context, d *fsm.Deployment, manifest *os.File, pace agent.Pace) error {
	m, err := build.ReadManifest(manifest)
	if err != nil {
		return err
	}
	if pace == nil {
		return s.Sites.Verify(d.Project, d.ID, m, nil)
	}
	return s.Sites.Verify(d.Project, d.ID, m, func(r io.Reader) io.Reader { return slow{ctx, r, pace} })
}

// slow is a rate-limited reader.
type slow struct {
	ctx  context.Context
	r    io.Reader
	pace agent.Pace
}

func (s slow) Read(b []byte) (int, error) {
	n, err := s.r.Read(b)
	if n > 0 && err == nil {
		err = s.pace(s.ctx, n)
	}
	return n, err
}

// Releases implements agent.Inspector.
func (s sites) Releases(ctx context.Context) (map[string][]string, error) {
	projects, err := s.Projects()
	if err != nil {
		return nil, err
	}
	out := map[string][]string{}
	for _, p := range projects {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("list the releases: %w", ctx.Err())
		}
		inv, err := s.Inventory(p)
		if err != nil {
			return nil, err
		}
		out[p] = inv.Releases
	}
	return out, nil
}

// embedded is the engine without Docker, in which the node serves static sites itself.
type embedded struct{ server *static.Server }

// EnsureServer implements engine.SiteServers. The node itself is the server, so there is nothing to start.
func (embedded) EnsureServer(context.Context, string, fsm.Health, engine.ProgressFunc) (string, error) {
	return "embedded", nil
}

// RemoveServer implements engine.SiteServers.
func (embedded) RemoveServer(context.Context, string) error { return nil }

// Servers implements engine.SiteServers: the node itself is the server.
func (embedded) Servers(context.Context, ...string) ([]inventory.ContainerState, bool, error) {
	return nil, true, nil
}

// ExpectedServer implements engine.SiteServers.
func (embedded) ExpectedServer(string, fsm.Health) (inventory.ContainerOrder, error) {
	return inventory.ContainerOrder{}, nil
}

// ServeRelease implements ingress.Local.
func (e embedded) ServeRelease(w http.ResponseWriter, r *http.Request, project, deployment string) error {
	return e.server.ServeRelease(w, r, project, deployment)
}

// askedOfSite returns the request with headers that carry the site's SPA and not-found settings to the site server.
// Older servers ignore them.
func askedOfSite(r *http.Request, d *fsm.Deployment) *http.Request {
	if d == nil || !d.Spec.Edge.SPA && d.Spec.Edge.NotFound == "" {
		return r
	}
	r = r.WithContext(r.Context())
	r.Header = maps.Clone(r.Header)
	if d.Spec.Edge.SPA {
		r.Header.Set(static.SPAHeader, "true")
	}
	if d.Spec.Edge.NotFound != "" {
		r.Header.Set(static.NotFoundHeader, d.Spec.Edge.NotFound)
	}
	return r
}
