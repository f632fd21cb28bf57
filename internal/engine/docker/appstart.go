package docker

import (
	"context"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"

	"kontiki/errs"
	"kontiki/fsm"
)

// EnsureContainer ensures that the deployment's container exists, matches its spec and is running; see run. env is in
// plain text. EnsureContainer waits for the container to be ready only if the container replaces one that is serving.
// It returns errs.Invalid, with the name of the field, for an invalid spec or image, and errs.ImageMissing for a
// missing image.
func (e *Engine) EnsureContainer(ctx context.Context, d *fsm.Deployment, env map[string]string) (fsm.Instance, error) {
	if !fsm.ValidID(d.ID) {
		return fsm.Instance{}, errs.New(errs.Invalid, "%q is not a valid deployment ID", d.ID)
	}
	unlock, err := e.lock(ctx, application(d.Project, d.ID))
	if err != nil {
		return fsm.Instance{}, err
	}
	defer unlock()
	img, err := e.imageOf(ctx, d)
	if err != nil {
		return fsm.Instance{}, err
	}
	b, err := e.wantApp(d, env, img)
	if err != nil {
		return fsm.Instance{}, err
	}
	if err := e.joinNetwork(ctx, d, &b); err != nil {
		return fsm.Instance{}, err
	}
	if err := e.AdoptImageVolumes(ctx, d); err != nil {
		return fsm.Instance{}, err
	}
	c, err := e.run(ctx, desiredContainer{blueprint: b, grace: d.Spec.Container.StopGrace.Std(), exclusive: d.Spec.Exclusive(),
		limit: e.limits.ready + startupTimeout(d.Spec.Health), late: errs.Unhealthy,
		prepare: func(ctx context.Context) error { return e.prepareApp(ctx, d, env, img, b) },
		ready: func(ctx context.Context, c container.InspectResponse) error {
			http, err := e.check(ctx, d, c)
			if err == nil && http && e.cfg.Probe != nil {
				err = e.cfg.Probe(ctx, d, strings.TrimPrefix(published(c), "http://"))
			}
			return err
		}})
	if hasFiles(d) {
		if failed := e.removeFiles(ctx, b.part); err == nil {
			err = failed
		}
	}
	if err != nil {
		return fsm.Instance{}, err
	}
	return fsm.Instance{Node: e.cfg.NodeID, Endpoint: published(c), Container: c.ID}, nil
}

// prepareApp creates what a new container of the deployment needs, and adds it to the blueprint.
func (e *Engine) prepareApp(ctx context.Context, d *fsm.Deployment, env map[string]string, img image.InspectResponse, b blueprint) error {
	if err := e.keepImage(ctx, d, img); err != nil {
		return err
	}
	if err := e.ensureMounts(ctx, d, b); err != nil {
		return err
	}
	return e.ensureFiles(ctx, d, env, b, len(d.Spec.WritableFolders()) > 0)
}

// startupTimeout returns how long a new container may fail its health checks.
func startupTimeout(h fsm.Health) time.Duration {
	return h.StartPeriod.Std() + time.Duration(max(0, h.Retries-1))*h.Interval.Std()
}

// keepImage tags the image for the deployment, unless it already has that tag.
func (e *Engine) keepImage(ctx context.Context, d *fsm.Deployment, img image.InspectResponse) error {
	if slices.Contains(img.RepoTags, e.appTag(d.Project, d.ID)) {
		return nil
	}
	was, err := e.supersededBuild(ctx, d)
	if err != nil {
		return err
	}
	if err := e.Tag(ctx, d.Project, d.ID, fsm.ImageRef{ID: img.ID}); err != nil || was == "" {
		return err
	}
	return e.removeImage(ctx, was)
}

// supersededBuild returns the image that this node built for the deployment before the build was reassigned to another
// node, or "". The caller must look it up before it moves the deployment's tag to the new builder's image; afterwards
// the old image could not be found and removed.
func (e *Engine) supersededBuild(ctx context.Context, d *fsm.Deployment) (string, error) {
	if d.Source.Type == fsm.SourceImage || d.RollbackOf != "" || d.Builder == e.cfg.NodeID {
		return "", nil
	}
	tag := e.appTag(d.Project, d.ID)
	was, err := e.inspectImage(ctx, tag)
	switch {
	case cerrdefs.IsNotFound(err):
		return "", nil
	case err != nil:
		return "", err
	case slices.Equal(was.RepoTags, []string{tag}) && len(was.RepoDigests) == 0:
		return was.ID, nil
	}
	return "", nil
}
