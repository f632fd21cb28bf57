// Package sites gives the agent access to the static sites on this node: their releases on disk and, without a
// container engine, their server.
package sites

import (
	"context"
	"fmt"
	"io"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/build"
	"kontiki/internal/source"
	"kontiki/internal/static"
	"kontiki/inventory"
)

var (
	_ agent.Sites     = Store{}
	_ agent.Inspector = Store{}
)

// Store manages static releases for the agent.
type Store struct{ *static.Sites }

// Manifest implements agent.Sites.
func (s Store) Manifest(ctx context.Context, archive agent.Blob, format, root string) (agent.Manifest, error) {
	m, err := source.Build(ctx, archive, source.Format(format), source.DefaultLimits, root)
	if err != nil {
		return agent.Manifest{}, err
	}
	return *build.ManifestOf(m), nil
}

// EnsureRelease implements agent.Sites.
func (s Store) EnsureRelease(ctx context.Context, d *fsm.Deployment, archive, manifest agent.Blob) error {
	return s.extractRelease(ctx, d, archive, manifest, s.Sites.EnsureRelease)
}

// RepairRelease implements agent.Sites.
func (s Store) RepairRelease(ctx context.Context, d *fsm.Deployment, archive, manifest agent.Blob) error {
	return s.extractRelease(ctx, d, archive, manifest, s.Sites.RepairRelease)
}

func (s Store) extractRelease(ctx context.Context, d *fsm.Deployment, archive, manifest agent.Blob,
	ensure func(ctx context.Context, project, deployment string, m source.Manifest, extract func(dst string) error) error) error {
	m, err := build.ReadManifest(manifest)
	if err != nil {
		return err
	}
	return ensure(ctx, d.Project, d.ID, m, func(dst string) error {
		return source.Extract(ctx, archive, source.Format(d.Artifact.Format), m, dst, s.Reusable(d.Project, d.ID)...)
	})
}

// Prune implements agent.Sites.
func (s Store) Prune(ctx context.Context, project string, keep func(deployment string) bool) error {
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
func (s Store) Inspect(_ context.Context, project, deployment string) (inventory.Holding, error) {
	inv, err := s.Inventory(project)
	if err != nil {
		return inventory.Holding{}, err
	}
	return inventory.Holding{Project: project, Deployment: deployment, Release: slices.Contains(inv.Releases, deployment),
		Current: inv.Current == deployment, Webroot: inv.Webroot}, nil
}

// Verify implements agent.Inspector.
func (s Store) Verify(ctx context.Context, d *fsm.Deployment, manifest agent.Blob, pace agent.Throttle) error {
	m, err := build.ReadManifest(manifest)
	if err != nil {
		return err
	}
	if pace == nil {
		return s.Sites.Verify(d.Project, d.ID, m, nil)
	}
	return s.Sites.Verify(d.Project, d.ID, m, func(r io.Reader) io.Reader { return iofunc.Throttled(ctx, r, pace) })
}

// Releases implements agent.Inspector.
func (s Store) Releases(ctx context.Context) (map[string][]string, error) {
	projects, err := s.Projects()
	if err != nil {
		return nil, err
	}
	out := map[string][]string{}
	for _, p := range projects {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("failed to list the releases: %w", ctx.Err())
		}
		inv, err := s.Inventory(p)
		if err != nil {
			return nil, err
		}
		out[p] = inv.Releases
	}
	return out, nil
}
