package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/feature"
)

// declare records the image's VOLUME paths in the artifact, and explains in the step's log what happens to their data.
func (st *step) declare(ctx context.Context, art *fsm.Artifact, spec fsm.Spec) error {
	if !st.a.cfg.Replica.State().Has(feature.ImageVolumes) {
		return nil
	}
	volumes, err := st.a.cfg.Apps.Images.Volumes(ctx, *art.Image)
	if err != nil {
		return fmt.Errorf("failed to inspect image %s: %w", art.Image.ID, err)
	}
	d := *st.d
	d.Spec, d.Artifact = spec, art
	if impliesRedisData(st.a.cfg.Replica.State(), &d) {
		volumes = append(slices.Clip(volumes), redisData)
	}
	art.Image.Declares = fsm.Declared(volumes)
	for _, said := range describeVolumes(&d) {
		if strings.HasSuffix(said, dataIsLost) && !d.Preview && !d.OneShot && d.Spec.Container.ImageVolumes != fsm.ImageVolumesFresh {
			st.log.warn(fsm.MetadataVolumeWarning, said+". If that is intended, list the paths under tmpfs")
		} else {
			st.log.line("info", said)
		}
	}
	if storesDataWithoutVolume(&d) {
		st.log.warn(fsm.MetadataVolumeWarning, "the container has no volume, so any data that "+d.Source.Image.Reference+
			" stores is lost with the next deployment, restart or stop. Mount a volume at its data directory, or list that directory under tmpfs")
	}
	return nil
}

// storesDataWithoutVolume reports whether d is a data store that has no writable mount, and whose image declares no volume.
func storesDataWithoutVolume(d *fsm.Deployment) bool {
	c := d.Spec.Container
	writable := func(m fsm.Mount) bool { return !m.ReadOnly && m.Type != fsm.MountVariable }
	return d.RunsDataStore() && !d.DataIsDisposable() && len(d.Artifact.Image.Declares.Volumes)+len(c.Volumes)+len(c.Runtime.Tmpfs) == 0 &&
		!slices.ContainsFunc(c.Options().Mounts, writable)
}

const (
	redisData  = "/data"
	dataIsLost = "data written there is lost when the container is replaced"
)

// impliesRedisData reports whether redisData counts as a VOLUME, which the images of Redis 8 and Valkey no longer declare. A live
// service that has no volume there does not get one, because that would tie it to its node.
func impliesRedisData(s *fsm.State, d *fsm.Deployment) bool {
	if d.DatabaseEngine() != fsm.EngineRedis || strings.Contains(d.Source.Image.Reference, "bitnami") {
		return false
	}
	if live := s.ActiveFor(d); live != nil {
		return slices.ContainsFunc(live.Spec.Container.ImageData(), func(v fsm.Volume) bool { return v.Path == redisData })
	}
	return len(d.Spec.Container.NamedVolumes()) == 0
}

// describeVolumes returns log lines that explain what happens to the data in the image's volumes, or nil if it declares none.
func describeVolumes(d *fsm.Deployment) []string {
	declared := d.Artifact.Image.Declares.Volumes
	if len(declared) == 0 {
		return nil
	}
	var kept []string
	for _, v := range d.WithImageData(declared).Spec.Container.ImageData() {
		kept = append(kept, v.Path)
	}
	lost := slices.DeleteFunc(slices.Clone(declared), func(path string) bool {
		c := d.Spec.Container
		return slices.ContainsFunc(c.NamedVolumes(), func(v fsm.Volume) bool { return v.Path == path }) || slices.Contains(c.Runtime.Tmpfs, path) ||
			slices.ContainsFunc(c.Options().Mounts, func(m fsm.Mount) bool { return m.Target == path })
	})
	switch {
	case len(kept) == 0 && (d.KeepsImageData() || len(lost) == 0):
		return nil // the project configures these volumes itself
	case len(kept) == 0:
		return []string{fmt.Sprintf("the image declares volumes at %s: %s", strings.Join(lost, ", "), dataIsLost)}
	}
	stays := fmt.Sprintf("the image declares volumes at %s: their data is kept across deployments", strings.Join(kept, ", "))
	if !d.Spec.Container.Overlap {
		stays += fmt.Sprintf("; the old container is stopped before the new one starts, and is given %s to exit (stop_grace)", d.Spec.Container.StopGrace.Std())
	}
	discard := "to discard their data and use the image's files, set image_volumes: fresh"
	if d.Service != "" {
		discard = "they also tie the service to its node. If it stores nothing there, list the paths under tmpfs"
	}
	return []string{stays, "the volumes hide any files that newer images add at these paths; " + discard}
}

// sweepImages reports the VOLUME paths of images that were deployed below Level4, when those paths were not recorded.
// Once the paths are known, it immediately turns the containers' anonymous volumes on this node into project volumes.
// An operator who removes the node is then warned about their data.
func (a *Agent) sweepImages(ctx context.Context, s *fsm.State) {
	if !s.Has(feature.ImageVolumes) || !a.hasEngine() {
		return
	}
	for d := range s.DeploymentsSince(a.described) {
		if d.Undescribed() {
			img := *d.Artifact.Image
			a.start(ctx, jobKey{kind: jobDescribe, id: img.ID}, func(ctx context.Context) {
				a.persist(ctx, "inspect image "+img.ID, func() error { return a.describe(ctx, img) })
			})
		}
		if d.Status == fsm.StatusActive && mayHaveAnonymousVolumes(d) && d.Serves(a.cfg.Node) && len(d.Spec.Container.ImageData()) > 0 && a.kept[d.Project] != d.ID {
			a.kept[d.Project] = d.ID
			a.start(ctx, jobKey{kind: jobKeep, id: d.Project}, func(ctx context.Context) {
				a.persist(ctx, "preserve the image volumes of project "+d.Project, func() error { return a.keepActive(ctx, d.Project) })
			})
		}
		a.described = d.ModifyIndex
	}
}

// mayHaveAnonymousVolumes reports whether a workload's container may predate Level4. Named services were introduced later,
// so their image volumes are project volumes from the start.
func mayHaveAnonymousVolumes(d *fsm.Deployment) bool { return d.Service == "" }

// persist retries a background job until it succeeds or is no longer needed.
func (a *Agent) persist(ctx context.Context, job string, do func() error) {
	for try := 1; ; try++ {
		err := do()
		if err == nil || stale(err) || ctx.Err() != nil {
			return
		}
		a.cfg.Logger.Warn("background job failed", "job", job, "error", err)
		if errs.CodeOf(err) == errs.BadCommand || backoff.For(ctx, backoff.Exponential(time.Second, try, time.Minute)) != nil {
			return // retrying a rejected command cannot succeed
		}
	}
}

// describe records an image's VOLUME paths in the state. If the image is not on this node, it leaves that to another
// node. It holds a slot only during the engine call, and takes it from a.drains so that a hung engine cannot block blob
// transfers.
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

// keepActive runs keepData for the project's active deployment, if this node serves it.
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

// withImageVolumes returns the deployment with its image's volumes added to the spec. If the state does not record them yet, it
// asks the engine, because a container that was created below Level4 may have to be stopped or replaced before the
// volumes are recorded.
func (a *Agent) withImageVolumes(ctx context.Context, d *fsm.Deployment) (*fsm.Deployment, error) {
	if !a.cfg.Replica.State().Has(feature.ImageVolumes) || !d.Undescribed() {
		return d.Keeping(), nil
	}
	volumes, err := a.cfg.Apps.Images.Volumes(ctx, *d.Artifact.Image)
	if errs.CodeOf(err) == errs.ImageMissing { // a node without the image has no container for the deployment either
		return d, nil
	}
	if err != nil {
		return nil, fmt.Errorf("failed to inspect image %s: %w", d.Artifact.Image.ID, err)
	}
	c, artifact, image := *d, *d.Artifact, *d.Artifact.Image // copy the values, because they are shared with the state
	image.Declares, artifact.Image, c.Artifact = fsm.Declared(volumes), &image, &artifact
	return c.Keeping(), nil
}

// withKeptData returns the deployment to create containers from. For an active deployment, the result includes the
// volumes that its image declares, so that their data is kept.
func (a *Agent) withKeptData(ctx context.Context, d *fsm.Deployment) (*fsm.Deployment, error) {
	if d.Status != fsm.StatusActive {
		return d, nil
	}
	return a.withImageVolumes(ctx, d)
}

// keepData turns the anonymous volumes of a deployment's container into project volumes. Anonymous volumes are removed
// with the container, so keepData must run before the container is stopped. The active deployment is processed first,
// so that its data takes precedence if two deployments have such data.
func (a *Agent) keepData(ctx context.Context, d *fsm.Deployment) error {
	if d == nil || !mayHaveAnonymousVolumes(d) {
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
		return nil // the deployment does not run an image, or was never live
	}
	d, err := a.withImageVolumes(ctx, d)
	if err == nil && len(d.Spec.Container.ImageData()) > 0 {
		err = a.cfg.Apps.Containers.AdoptImageVolumes(ctx, d)
	}
	if err != nil {
		return fmt.Errorf("failed to preserve the data in the image's volumes: %w", err)
	}
	return nil
}

// stopApp stops a deployment's container and preserves the data in its image's volumes. d is nil if the deployment is
// no longer in the state.
func (a *Agent) stopApp(ctx context.Context, project, deployment string, d *fsm.Deployment, grace time.Duration) error {
	if err := a.checkHidden(ctx, d); err != nil {
		return err
	}
	if err := a.keepData(ctx, d); err != nil {
		return err
	}
	return a.cfg.Apps.Containers.StopContainer(ctx, project, deployment, grace)
}
