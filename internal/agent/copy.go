package agent

import (
	"context"
	"fmt"
	"os"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/lock"
)

// ensureCopied makes the release complete on this node: a static site on its disk with its server running, an image with
// its container started.
func (a *Agent) ensureCopied(ctx context.Context, d *fsm.Deployment, log *stepLog) (inst fsm.Instance, held []fsm.Held, err error) {
	if d.Artifact == nil {
		return inst, nil, errs.New(errs.Internal, "deployment %s has no artifact in %s", d.ID, d.Phase)
	}
	if err := fault.Point("agent.copying_files.before"); err != nil {
		return inst, nil, err
	}
	if d.IsImage() {
		inst, held, err = a.ensureApp(ctx, d, log)
	} else {
		inst, held, err = a.ensureSite(ctx, d, log)
	}
	if err != nil {
		return inst, nil, err
	}
	inst.Node = a.cfg.Node
	return inst, held, fault.Point("agent.copying_files.after")
}

func (a *Agent) ensureSite(ctx context.Context, d *fsm.Deployment, log *stepLog) (inst fsm.Instance, held []fsm.Held, err error) {
	if err := a.ensureRelease(ctx, d, a.cfg.Sites.EnsureRelease); err != nil {
		return inst, nil, err
	}
	inst.Endpoint, err = a.cfg.SiteServers.EnsureServer(ctx, d.Project, d.Spec.Health, log.say)
	if err != nil {
		return inst, nil, fmt.Errorf("start the server of project %s: %w", d.Project, err)
	}
	me := []string{a.cfg.Node}
	return inst, []fsm.Held{{Digest: d.Artifact.Content, Nodes: me}, {Digest: d.Artifact.Manifest, Nodes: me}}, nil
}

// ensureRelease gives the artifact and its manifest to ensure.
func (a *Agent) ensureRelease(ctx context.Context, d *fsm.Deployment,
	ensure func(ctx context.Context, d *fsm.Deployment, archive, manifest *os.File) error) error {
	for _, digest := range []string{d.Artifact.Manifest, d.Artifact.Content} {
		if err := a.cfg.Blobs.Ensure(ctx, digest); err != nil {
			return fmt.Errorf("get the artifact: %w", err)
		}
	}
	manifest, err := a.cfg.Blobs.Open(d.Artifact.Manifest)
	if err != nil {
		return fmt.Errorf("open the manifest: %w", err)
	}
	defer manifest.Close()
	archive, err := a.cfg.Blobs.Open(d.Artifact.Content)
	if err != nil {
		return fmt.Errorf("open the artifact: %w", err)
	}
	defer archive.Close()
	if err := ensure(ctx, d, archive, manifest); err != nil {
		return fmt.Errorf("extract the release: %w", err)
	}
	return nil
}

// slotsFor gives those for placing a deployment here: what has to be fetched first may take long, and what only has to be started
// again must not wait for it.
func (a *Agent) slotsFor(ctx context.Context, deployment string) *lock.Room {
	d := a.cfg.Replica.State().Deployment(deployment)
	if d == nil || d.Artifact == nil || a.hasArtifact(ctx, d.Artifact) {
		return a.upkeep
	}
	return a.fetches
}

// hasArtifact reports whether this node is known to have what the release is made from.
func (a *Agent) hasArtifact(ctx context.Context, art *fsm.Artifact) bool {
	if art.Image != nil {
		here, err := a.cfg.Apps.Images.Has(ctx, *art.Image)
		return here && err == nil
	}
	for _, digest := range []string{art.Manifest, art.Content} {
		f, err := a.cfg.Blobs.Open(digest)
		if err != nil {
			return false
		}
		_ = f.Close() // nothing was read
	}
	return true
}

// ensureLinked makes the project's webroot link; a container has none.
func (a *Agent) ensureLinked(ctx context.Context, d *fsm.Deployment, _ *stepLog) error {
	if d.IsImage() {
		return nil
	}
	if err := fault.Point("agent.creating_symlinks.before"); err != nil {
		return err
	}
	if err := a.cfg.Sites.EnsureWebroot(ctx, d.Project); err != nil {
		return fmt.Errorf("link the webroot of project %s: %w", d.Project, err)
	}
	return fault.Point("agent.creating_symlinks.after")
}

// ensureRouted makes sure that this node's ingress leads the release's own host to it. The route itself is a function of
// the committed state, in force since the phase was entered.
func (a *Agent) ensureRouted(ctx context.Context, d *fsm.Deployment, _ *stepLog) error {
	if err := fault.Point("agent.updating_routes.before"); err != nil {
		return err
	}
	if err := a.cfg.Prober.Routed(ctx, d); err != nil {
		return fmt.Errorf("route the candidate: %w", err)
	}
	return fault.Point("agent.updating_routes.after")
}
