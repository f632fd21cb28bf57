// Package apps translates a deployment's spec into a container's configuration, and runs it as a service, a task, a job or a
// one-off command.
package apps

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/containers"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/images"
	"kontiki/internal/engine/docker/networks"
	"kontiki/internal/engine/docker/volumes"
	"kontiki/inventory"
)

// Runner runs the containers of one node's deployments.
type Runner struct {
	*daemon.Client
	images     *images.Store
	volumes    *volumes.Manager
	containers *containers.Supervisor
	networks   *networks.Bridge

	timedOutChecks sync.Map                         // by part, the exec ID of a health check that timed out
	supervisors    sync.Map                         // by deployment ID, a cachedSupervisor
	mu             sync.Mutex                       // guards imageConfigs
	imageConfigs   map[string]image.InspectResponse // the image of each deployment, for ExpectedContainer
}

// New returns a Runner.
func New(cli *daemon.Client, st *images.Store, vm *volumes.Manager, sv *containers.Supervisor, br *networks.Bridge) *Runner {
	return &Runner{Client: cli, images: st, volumes: vm, containers: sv, networks: br, imageConfigs: map[string]image.InspectResponse{}}
}

// EnsureContainer ensures that the deployment's container exists, matches its spec and is running; see Supervisor.Run.
// env is in plain text. EnsureContainer waits for the container to be ready only if the container replaces one that is serving.
// It returns errs.Invalid, with the name of the field, for an invalid spec or image, and errs.ImageMissing for a
// missing image.
func (rn *Runner) EnsureContainer(ctx context.Context, d *fsm.Deployment, env map[string]string) (fsm.Instance, error) {
	if !fsm.ValidID(d.ID) {
		return fsm.Instance{}, errs.New(errs.Invalid, "%q is not a valid deployment ID", d.ID)
	}
	unlock, err := rn.Lock(ctx, daemon.App(d.Project, d.ID))
	if err != nil {
		return fsm.Instance{}, err
	}
	defer unlock()
	img, err := rn.images.ImageOf(ctx, d)
	if err != nil {
		return fsm.Instance{}, err
	}
	rn.cacheImage(d, img) // its ID changes with the engine's image store
	b, err := rn.wantService(d, env, img)
	if err != nil {
		return fsm.Instance{}, err
	}
	if err := rn.networks.JoinNetwork(ctx, d, &b); err != nil {
		return fsm.Instance{}, err
	}
	if err := rn.volumes.AdoptImageVolumes(ctx, d); err != nil {
		return fsm.Instance{}, err
	}
	// A new container would begin the recovery again. The repair of a database that hangs stops its container first.
	b.Recovering = d.ManagesData() && (d.HasVolumes() || d.HasUnmanagedData())
	c, err := rn.containers.Run(ctx, containers.Desired{Blueprint: b, Grace: d.Spec.Container.StopGrace.Std(), Exclusive: d.Spec.Exclusive(),
		Limit: rn.Limits.Ready + startupTimeout(d.Spec.Health), Late: errs.Unhealthy,
		Prepare:    func(ctx context.Context) error { return rn.prepareApp(ctx, d, env, img, b) },
		CheckStart: func(ctx context.Context) error { return rn.volumes.CheckForeignServers(ctx, d, img.ID) },
		StaysExited: func(ctx context.Context, c container.InspectResponse) bool {
			// The health check reports the exit of a service that a deployment waits for.
			awaited := d.Spec.Container.Options().AwaitExit && d.Status == fsm.StatusRunning && c.State.Error == "" && !rn.containers.MissedEvent(c.State.FinishedAt)
			return rn.containers.Finished(ctx, b.Part, c) || awaited && c.State.ExitCode != 0
		},
		Ready: func(ctx context.Context, c container.InspectResponse) error {
			http, err := rn.Check(ctx, d, c)
			if err == nil && http && rn.Config.Probe != nil {
				err = rn.Config.Probe(ctx, d, strings.TrimPrefix(daemon.Published(c), "http://"))
			}
			return err
		}})
	if rn.supervisors.Delete(d.ID); volumes.HasFiles(d) || d.Supervised() {
		if failed := rn.volumes.RemoveFiles(ctx, b.Part); err == nil {
			err = failed
		}
	}
	if err != nil {
		return fsm.Instance{}, err
	}
	if d.Spec.Container.Options().MayFinish {
		rn.containers.ObserveFinisher(b.Part, c)
	}
	return fsm.Instance{Node: rn.Config.NodeID, Endpoint: daemon.Published(c), Container: c.ID}, nil
}

// prepareApp creates what a new container of the deployment needs, and adds it to the blueprint.
func (rn *Runner) prepareApp(ctx context.Context, d *fsm.Deployment, env map[string]string, img image.InspectResponse, b daemon.Blueprint) error {
	if err := rn.images.KeepImage(ctx, d, img); err != nil {
		return err
	}
	letRedisDropCapabilities(d, img, b.Host)
	if err := rn.volumes.EnsureMounts(ctx, d, b); err != nil {
		return err
	}
	if err := rn.prepareSupervisor(ctx, d, env, img, b); err != nil {
		return err
	}
	return rn.volumes.EnsureFiles(ctx, d, env, b, len(d.Spec.WritableFolders()) > 0)
}

// startupTimeout returns how long a new container may fail its health checks.
func startupTimeout(h fsm.Health) time.Duration {
	return h.StartPeriod.Std() + time.Duration(max(0, h.Retries-1))*h.Interval.Std()
}

// StopContainer waits up to grace for the deployment's container to become idle, stops it with the same grace period,
// and removes it. Its volumes are kept. A missing container is not an error.
func (rn *Runner) StopContainer(ctx context.Context, project, deployment string, grace time.Duration) error {
	p := daemon.App(project, deployment)
	unlock, err := rn.Lock(ctx, p)
	if err != nil {
		return err
	}
	defer unlock()
	found, err := rn.FindContainers(ctx, p)
	if err != nil {
		return err
	}
	if err := rn.containers.Unpause(ctx, p, found); err != nil { // a paused container cannot finish its requests or receive the stop signal
		return err
	}
	running := false
	for _, c := range found {
		running = running || c.State.Running && daemon.Published(c) != ""
		if grace == engine.OwnGrace {
			grace = rn.containers.StopTimeout(c)
		}
	}
	if running && rn.Config.Drain != nil {
		drained, err := rn.Config.Drain(ctx, deployment, grace)
		if err != nil {
			return errs.New(errs.Timeout, "failed to drain in-flight requests to %s: %w", p, err)
		}
		if !drained {
			rn.Config.Logger.Warn("stopping a container with requests still in flight", p.Attrs("grace", grace)...)
		}
	}
	for _, c := range found {
		if err := rn.containers.AwaitServer(ctx, c); err != nil {
			return err
		}
		if err := rn.containers.RemoveContainer(ctx, p, c.ID, grace); err != nil {
			return err
		}
	}
	rn.containers.DropEndpoint(p)
	rn.timedOutChecks.Delete(p)
	rn.supervisors.Delete(deployment)
	return rn.volumes.RemoveFiles(ctx, p)
}

// HaltContainer implements engine.Containers.
func (rn *Runner) HaltContainer(ctx context.Context, project, deployment string, grace time.Duration) error {
	p := daemon.App(project, deployment)
	unlock, err := rn.Lock(ctx, p)
	if err != nil {
		return err
	}
	defer unlock()
	found, err := rn.FindContainers(ctx, p)
	if err != nil {
		return err
	}
	defer rn.containers.InvalidateEndpoint(p)
	rn.timedOutChecks.Delete(p)
	return rn.containers.Halt(ctx, p, found, grace)
}

// maxExpected is the size limit of Runner.imageConfigs.
const maxExpected = 8192

// ExpectedContainer returns the expected state of a deployment's container. The expected state depends on the image, so
// ExpectedContainer returns errs.ImageMissing if the image is absent. It can change during a deployment's life: a volume that moves
// away and back has a new name.
func (rn *Runner) ExpectedContainer(ctx context.Context, d *fsm.Deployment) (inventory.ContainerOrder, error) {
	img, err := rn.cachedImageOf(ctx, d)
	if err != nil {
		return inventory.ContainerOrder{}, err
	}
	names := map[string]string{} // only the variables' names are part of the digest
	for name := range d.Spec.Env {
		names[name] = ""
	}
	want, err := rn.wantService(d, names, img)
	if err != nil {
		return inventory.ContainerOrder{}, err
	}
	return inventory.ContainerOrder{Name: want.Name, Config: want.Config.Labels[daemon.LabelConfig], Image: img.ID, Listens: len(want.Config.ExposedPorts) > 0}, nil
}

// cachedImageOf is like ImageOf, but queries the engine only once per deployment.
func (rn *Runner) cachedImageOf(ctx context.Context, d *fsm.Deployment) (image.InspectResponse, error) {
	rn.mu.Lock()
	img, ok := rn.imageConfigs[d.ID]
	rn.mu.Unlock()
	if ok {
		return img, nil
	}
	img, err := rn.images.ImageOf(ctx, d)
	if err == nil {
		rn.cacheImage(d, img)
	}
	return img, err
}

func (rn *Runner) cacheImage(d *fsm.Deployment, img image.InspectResponse) {
	rn.mu.Lock()
	defer rn.mu.Unlock()
	if len(rn.imageConfigs) >= maxExpected {
		clear(rn.imageConfigs)
	}
	rn.imageConfigs[d.ID] = img
}
