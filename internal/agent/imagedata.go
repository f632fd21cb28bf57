package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// declare adds to the artifact what its image declares of its containers' data, and says in the step's log what that means.
func (st *step) declare(ctx context.Context, art *fsm.Artifact, spec fsm.Spec) error {
	if st.a.cfg.Replica.State().Level() < fsm.Level4 {
		return nil
	}
	volumes, err := st.a.cfg.Apps.Images.Volumes(ctx, *art.Image)
	if err != nil {
		return fmt.Errorf("inspect image %s: %w", art.Image.ID, err)
	}
	art.Image.Declares = fsm.Declared(volumes)
	d := *st.d
	d.Spec, d.Artifact = spec, art
	for _, said := range aboutData(&d) {
		st.log.line("info", said)
	}
	return nil
}

// aboutData says what becomes of the data that the deployment's image declares, nothing where it declares none.
func aboutData(d *fsm.Deployment) []string {
	declared := d.Artifact.Image.Declares.Volumes
	if len(declared) == 0 {
		return nil
	}
	var kept []string
	for _, v := range d.WithImageData(declared).Spec.Container.ImageData() {
		kept = append(kept, v.Path)
	}
	switch {
	case len(kept) == 0 && d.KeepsImageData():
		return nil // the project says itself where they are
	case len(kept) == 0:
		return []string{fmt.Sprintf("the image has volumes at %s: each container starts with the files of the image", strings.Join(declared, ", "))}
	}
	stays := fmt.Sprintf("the image has volumes at %s: their data stays with the project", strings.Join(kept, ", "))
	if !d.Spec.Container.Overlap {
		stays += fmt.Sprintf("; an old container is stopped before the new one starts, within stop_grace (%s)", d.Spec.Container.StopGrace.Std())
	}
	return []string{stays, "new files that a later image has there are hidden; if containers need them, set image_volumes: fresh"}
}

// sweepImages has those images looked at of which the state does not know what they declare, because they were deployed below Level4.
// When it knows, the data that a container has here become the project's at once: who takes the node out is told of them.
func (a *Agent) sweepImages(ctx context.Context, s *fsm.State) {
	if s.Level() < fsm.Level4 || !a.hasEngine() {
		return
	}
	for d := range s.DeploymentsSince(a.described) {
		if d.Undescribed() {
			img := *d.Artifact.Image
			a.start(ctx, jobKey{kind: jobDescribe, id: img.ID}, func(ctx context.Context) {
				a.persist(ctx, "image "+img.ID, func() error { return a.describe(ctx, img) })
			})
		}
		if d.Status == fsm.StatusActive && d.Serves(a.cfg.Node) && len(d.Spec.Container.ImageData()) > 0 && a.kept[d.Project] != d.ID {
			a.kept[d.Project] = d.ID
			a.start(ctx, jobKey{kind: jobKeep, id: d.Project}, func(ctx context.Context) {
				a.persist(ctx, "project "+d.Project, func() error { return a.keepActive(ctx, d.Project) })
			})
		}
		a.described = d.ModifyIndex
	}
}

// persist does something about the data of images until it is done or not asked for any more.
func (a *Agent) persist(ctx context.Context, of string, do func() error) {
	for try := 1; ; try++ {
		err := do()
		if err == nil || stale(err) {
			return
		}
		a.cfg.Logger.Warn("the data of an image's volumes cannot be cleaned up yet", "of", of, "error", err)
		if errs.CodeOf(err) == errs.BadCommand || backoff.For(ctx, backoff.Doubled(time.Second, try, time.Minute)) != nil {
			return // the state machine would refuse it again
		}
	}
}

// describe reports what an image declares. One that is not here another node describes. Only the engine's part takes a place, where
// all others need the engine too: one that hangs must not keep blobs from being copied.
func (a *Agent) describe(ctx context.Context, img fsm.ImageRef) error {
	var volumes []string
	var err error
	a.drains.Do(ctx, func() { volumes, err = a.cfg.Apps.Images.Volumes(ctx, img) })
	switch {
	case errs.CodeOf(err) == errs.ImageMissing:
		return nil
	case err != nil || ctx.Err() != nil:
		return errors.Join(err, ctx.Err())
	}
	return a.propose(ctx, fsm.ImageDescribe{ID: img.ID, Declares: *fsm.Declared(volumes)})
}

// keepActive is keepData for what serves here of a project.
func (a *Agent) keepActive(ctx context.Context, project string) error {
	unlock, err := a.locks.Shared(ctx, project, a.drains)
	if err != nil {
		return err
	}
	defer unlock()
	s := a.cfg.Replica.State()
	if d := s.ActiveOf(s.Project(project)); d != nil && d.Serves(a.cfg.Node) {
		return a.keepDataOf(ctx, d)
	}
	return nil
}

// told gives the deployment as it is with volumes for its image's data. Where the state is still to hear what the image declares, the
// engine says it: a container from before Level4 may have to stop or to be replaced before that.
func (a *Agent) told(ctx context.Context, d *fsm.Deployment) (*fsm.Deployment, error) {
	if a.cfg.Replica.State().Level() < fsm.Level4 || !d.Undescribed() {
		return d.Keeping(), nil
	}
	volumes, err := a.cfg.Apps.Images.Volumes(ctx, *d.Artifact.Image)
	if errs.CodeOf(err) == errs.ImageMissing { // so there is no container of it either
		return d, nil
	}
	if err != nil {
		return nil, fmt.Errorf("inspect image %s: %w", d.Artifact.Image.ID, err)
	}
	c, artifact, image := *d, *d.Artifact, *d.Artifact.Image // shared with the state
	image.Declares, artifact.Image, c.Artifact = fsm.Declared(volumes), &image, &artifact
	return c.Keeping(), nil
}

// mending gives the deployment as its containers are to be made here and now: one that serves goes on with its image's data.
func (a *Agent) mending(ctx context.Context, d *fsm.Deployment) (*fsm.Deployment, error) {
	if d.Status != fsm.StatusActive {
		return d, nil
	}
	return a.told(ctx, d)
}

// keepData makes what a deployment's container has in nameless volumes the project's. Those go with the container, so it comes before
// whatever stops that. What serves comes first: of two that have such data, it is the one that the next version goes on with.
func (a *Agent) keepData(ctx context.Context, d *fsm.Deployment) error {
	if d == nil {
		return nil
	}
	s := a.cfg.Replica.State()
	if active := s.ActiveOf(s.Project(d.Project)); active != nil && active.ID != d.ID {
		if err := a.keepDataOf(ctx, active); err != nil {
			return err
		}
	}
	return a.keepDataOf(ctx, d)
}

func (a *Agent) keepDataOf(ctx context.Context, d *fsm.Deployment) error {
	if !d.IsImage() || d.Status != fsm.StatusActive && d.Status != fsm.StatusSuperseded {
		return nil // it has not served
	}
	d, err := a.told(ctx, d)
	if err == nil && len(d.Spec.Container.ImageData()) > 0 {
		err = a.cfg.Apps.Containers.KeepData(ctx, d)
	}
	if err != nil {
		return fmt.Errorf("keep the data that a container has in the volumes of its image: %w", err)
	}
	return nil
}

// stopApp stops a deployment's container. The data of its image stay with the project; d is nil when the state knows it no more.
func (a *Agent) stopApp(ctx context.Context, project, deployment string, d *fsm.Deployment, grace time.Duration) error {
	if err := a.keepData(ctx, d); err != nil {
		return err
	}
	return a.cfg.Apps.Containers.StopContainer(ctx, project, deployment, grace)
}
