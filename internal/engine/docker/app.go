package docker

import (
	"context"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/go-connections/nat"

	"kontiki/errs"
	"kontiki/fsm"
)

const (
	appMemory = 512 << 20 // bytes, unless the spec says otherwise
	appPids   = 512
)

// appCapabilities are what images made by others commonly need when they start as root: an entry point that gives its
// data directory to a user of its own (CHOWN, DAC_OVERRIDE, FOWNER), changes to that user (SETGID, SETUID), listens on a
// port below 1024 (NET_BIND_SERVICE) and passes signals on to processes of that user (KILL). None of them reaches outside
// the container's own files, network and processes. Docker's default has seven more, among them NET_RAW and MKNOD.
var appCapabilities = []string{"CHOWN", "DAC_OVERRIDE", "FOWNER", "KILL", "NET_BIND_SERVICE", "SETGID", "SETUID"}

// wantApp is the one constructor of applications' containers, for new ones and for those that are replaced.
func (e *Engine) wantApp(d *fsm.Deployment, env map[string]string, img image.InspectResponse) (blueprint, error) {
	port, err := appPort(d.Spec, img)
	if err != nil {
		return blueprint{}, err
	}
	check, err := appHealthcheck(d.Spec.Health, img, port)
	if err != nil {
		return blueprint{}, err
	}
	spec, p := d.Spec.Container, application(d.Project, d.ID)
	stop := wholeSeconds(spec.StopGrace.Std())
	b := blueprint{part: p, name: e.name(p), config: &container.Config{
		Image: img.ID, Cmd: spec.Command, Env: environment(env), Labels: e.labels(p), Healthcheck: check, StopTimeout: &stop,
	}, host: &container.HostConfig{
		Mounts:        e.mounts(d.Project, spec.Volumes),
		RestartPolicy: container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: maxRetries},
		LogConfig:     container.LogConfig{Type: "json-file", Config: map[string]string{"max-size": "10m", "max-file": "3"}},
		SecurityOpt:   []string{"no-new-privileges:true"},
		CapDrop:       []string{"ALL"},
		CapAdd:        appCapabilities,
		Resources:     resources(spec.Resources),
	}}
	if port != "" {
		b.config.ExposedPorts = nat.PortSet{port: {}}
		b.host.PortBindings = nat.PortMap{port: {{HostIP: "127.0.0.1"}}} // the engine chooses the port
	}
	b.run(spec.Runtime)
	b.config.Labels[labelConfig], err = b.digest()
	if _, own := env[portVariable]; !own && port != "" && !hasVariable(img, portVariable) {
		b.besides = append(b.besides, portVariable+"="+port.Port())
	}
	return b, err
}

// portVariable tells an application where to listen, as many look there first.
const portVariable = "PORT"

// hasVariable reports whether the image itself sets a variable.
func hasVariable(img image.InspectResponse, name string) bool {
	return img.Config != nil && slices.ContainsFunc(img.Config.Env, func(pair string) bool { return strings.HasPrefix(pair, name+"=") })
}

// run has the container's process run as the spec says.
func (b blueprint) run(r fsm.Runtime) {
	b.config.Entrypoint, b.config.User = r.Entrypoint, r.User
	b.host.ReadonlyRootfs, b.host.ShmSize = r.ReadOnly, r.ShmSize
	if r.Init {
		b.host.Init = &r.Init
	}
	for _, path := range r.Tmpfs {
		if b.host.Tmpfs == nil {
			b.host.Tmpfs = map[string]string{}
		}
		b.host.Tmpfs[path] = ""
	}
	for _, name := range slices.Sorted(maps.Keys(r.Ulimits)) {
		u := r.Ulimits[name]
		b.host.Ulimits = append(b.host.Ulimits, &container.Ulimit{Name: name, Soft: u.Soft, Hard: u.Hard})
	}
}

func resources(r fsm.Resources) container.Resources {
	pids := r.Pids
	if pids == 0 {
		pids = appPids
	}
	memory := r.Memory
	if memory == 0 {
		memory = appMemory
	}
	return container.Resources{Memory: memory, NanoCPUs: r.MilliCPU * 1_000_000, PidsLimit: &pids}
}

// environment gives the pairs by name.
func environment(env map[string]string) []string {
	var pairs []string
	for k, v := range env {
		pairs = append(pairs, k+"="+v)
	}
	slices.Sort(pairs)
	return pairs
}

// appPort is the port the application listens on, "" when it is a worker that listens on none.
func appPort(spec fsm.Spec, img image.InspectResponse) (nat.Port, error) {
	if spec.Container.Port != 0 {
		return nat.Port(strconv.Itoa(spec.Container.Port) + "/tcp"), nil
	}
	exposed := exposedTCP(img)
	switch len(exposed) {
	case 0:
		return "", nil
	case 1:
		return nat.Port(exposed[0] + "/tcp"), nil
	}
	return "", errs.New(errs.Invalid, "the image exposes several ports: %s", strings.Join(exposed, ", ")).WithField("port").
		WithHint("set the port that users reach, such as port: %s", exposed[0])
}

// exposedTCP gives the TCP ports an image exposes, as it writes them, by number.
func exposedTCP(img image.InspectResponse) []string {
	if img.Config == nil {
		return nil
	}
	var ports []int
	for p := range img.Config.ExposedPorts {
		if number := nat.Port(p); number.Proto() == "tcp" && number.Int() > 0 {
			ports = append(ports, number.Int())
		}
	}
	slices.Sort(ports)
	var out []string
	for _, p := range ports {
		out = append(out, strconv.Itoa(p))
	}
	return out
}

// appHealthcheck is what the engine is told to check: the spec's command, the image's own check with the times its author
// chose (nil), or nothing, because this node checks.
func appHealthcheck(h fsm.Health, img image.InspectResponse, port nat.Port) (*container.HealthConfig, error) {
	own := img.Config != nil && img.Config.Healthcheck != nil && hasTest(img.Config.Healthcheck.Test)
	switch {
	case h.Type == fsm.HealthCommand:
		return &container.HealthConfig{Test: append([]string{"CMD"}, h.Command...), Interval: h.Interval.Std(), Timeout: h.Timeout.Std(),
			Retries: h.Retries, StartPeriod: h.StartPeriod.Std()}, nil
	case h.Type == fsm.HealthDocker && !own:
		return nil, errs.New(errs.Invalid, "the image has no health check of its own").WithField("health.type").
			WithHint("choose http, tcp or command, or put a HEALTHCHECK into the Dockerfile")
	case (h.Type == fsm.HealthHTTP || h.Type == fsm.HealthTCP) && port == "":
		return nil, errs.New(errs.Invalid, "a health check by %s needs a port, and the image exposes none", h.Type).WithField("port").
			WithHint("set the port that the application listens on, such as port: 8080")
	case own && (h.Type == "" || h.Type == fsm.HealthDocker):
		return nil, nil
	}
	return &container.HealthConfig{Test: []string{"NONE"}}, nil
}

// hasTest reports whether a health check is one.
func hasTest(test []string) bool { return len(test) > 1 && test[0] != "NONE" }

// imageOf gives the image the deployment is to run.
func (e *Engine) imageOf(ctx context.Context, d *fsm.Deployment) (image.InspectResponse, error) {
	if d.Artifact == nil || d.Artifact.Image == nil || d.Artifact.Image.ID == "" {
		return image.InspectResponse{}, errs.New(errs.Internal, "deployment %s of project %q has no image", d.ID, d.Project)
	}
	return e.needImage(ctx, *d.Artifact.Image)
}

// volumeName names a project's volume on this node. The parts are names, which have dashes but no "_" in them: no two
// projects' volumes have the same.
func (e *Engine) volumeName(project, name string) string {
	return strings.ToLower("kontiki-" + project + "_" + name + "_" + e.cfg.NodeID + "_" + e.clusterMark())
}

// mounts are those of the volumes that the project names itself; see ensureMounts for the others.
func (e *Engine) mounts(project string, volumes []fsm.Volume) []mount.Mount {
	var out []mount.Mount
	for _, v := range volumes {
		if v.OfImage() {
			continue
		}
		out = append(out, mount.Mount{Type: mount.TypeVolume, Source: e.volumeName(project, v.Name), Target: path.Clean(v.Path), ReadOnly: v.ReadOnly})
	}
	return out
}

// refused tells what the engine does not accept in an application's spec from an engine that fails.
func refused(p part, err error) error {
	switch {
	case err == nil || errs.CodeOf(err) != errs.DockerError || p.role != roleApp:
		return err
	case cerrdefs.IsNotFound(err): // of a create: it looks for nothing but the image
		return errs.New(errs.ImageMissing, "the image of %s is gone: %w", p, err)
	case !cerrdefs.IsInvalidArgument(err):
		return err
	}
	for text, field := range map[string]string{"CPUs": "resources.cpu", "memory limit": "resources.memory", "executable file not found": "command",
		"exec:": "command", "mount": "volumes"} {
		if strings.Contains(err.Error(), text) {
			return errs.New(errs.Invalid, "the engine refuses %s: %w", p, err).WithField(field)
		}
	}
	return errs.New(errs.Invalid, "the engine refuses %s: %w", p, err)
}
