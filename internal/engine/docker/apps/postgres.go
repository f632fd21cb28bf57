package apps

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/go-connections/nat"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/database/failover"
	"kontiki/internal/database/supervisor"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/volumes"
)

// labelDataGeneration is the generation of the volumes that a supervised container mounts.
const labelDataGeneration = "kontiki.data-generation"

// never is the interval of a member's health check. The engine must not run it, because it would fail on a standby.
const never = 10 * 365 * 24 * time.Hour

// wantService is like wantApp for the container that serves the deployment, and not for its tasks or one-off commands.
func (rn *Runner) wantService(d *fsm.Deployment, env map[string]string, img image.InspectResponse) (daemon.Blueprint, error) {
	if !d.Supervised() || img.Config == nil {
		return rn.wantApp(d, env, img)
	}
	generation := rn.dataGeneration(d)
	b, err := rn.wantApp(d, env, img)
	if err != nil {
		return b, err
	}
	if generation != rn.dataGeneration(d) {
		return b, errVolumeReplaced
	}
	b.Config.Entrypoint, b.Config.Cmd = []string{volumes.SupervisorPath, supervisor.Command, "run"}, commandLine(d, img)
	// The supervisor's is the one port that is published on loopback, so it is the container's endpoint.
	port := nat.Port(strconv.Itoa(supervisor.Port) + "/tcp")
	b.Config.ExposedPorts, b.Host.PortBindings = nat.PortSet{port: {}}, nat.PortMap{port: {{HostIP: "127.0.0.1"}}}
	if check := b.Config.Healthcheck; d.Replicated() {
		b.Config.Healthcheck = &container.HealthConfig{Interval: never}
		if check != nil {
			b.Config.Healthcheck.Test, b.Config.Healthcheck.Timeout = check.Test, check.Timeout
		}
	}
	b.Config.Env = append(b.Config.Env, supervisor.ModeVariable+"="+string(d.Spec.Container.Postgres), supervisor.StopGraceVariable+"="+d.Spec.Container.StopGrace.Std().String())
	b.ExtraEnv = append(b.ExtraEnv, supervisor.TokenVariable+"="+rand.Text())
	b.Config.Labels[labelDataGeneration] = strconv.FormatUint(generation, 10)
	// Extend the digest instead of computing it again, because wantApp has since added what must not be part of it.
	b.Config.Labels[daemon.LabelConfig] += fmt.Sprintf("-%s-%d", d.Spec.Container.Postgres, generation)
	return b, nil
}

// commandLine returns the entrypoint and the command that the engine would run. Another entrypoint discards the image's command.
func commandLine(d *fsm.Deployment, img image.InspectResponse) []string {
	c := d.Spec.Container
	switch {
	case len(c.Runtime.Entrypoint) > 0 || img.Config == nil:
		return slices.Concat(c.Runtime.Entrypoint, c.Command)
	case len(c.Command) > 0:
		return slices.Concat(img.Config.Entrypoint, c.Command)
	}
	return slices.Concat(img.Config.Entrypoint, img.Config.Cmd)
}

var errVolumeReplaced = errs.New(errs.Unavailable, "the database's volume was replaced while its container was being created")

// dataGeneration returns the generation of a member's only volume, or 0 for other workloads.
func (rn *Runner) dataGeneration(d *fsm.Deployment) uint64 {
	if !d.Replicated() || len(d.Spec.Container.Volumes) == 0 {
		return 0
	}
	return rn.volumes.Generation(d.Project, d.Spec.Container.Volumes[0].Name)
}

// prepareSupervisor adds the supervisor to the blueprint of a new container, whose volumes have been added.
func (rn *Runner) prepareSupervisor(ctx context.Context, d *fsm.Deployment, env map[string]string, img image.InspectResponse, b daemon.Blueprint) error {
	if !d.Supervised() {
		return nil
	}
	data, _, err := dataDirectory(d, env, img)
	if err != nil {
		return err
	}
	if b.Config.Labels[labelDataGeneration] != strconv.FormatUint(rn.dataGeneration(d), 10) {
		return errVolumeReplaced
	}
	return rn.volumes.EnsureSupervisor(ctx, d, b, data, rn.volumes.Generation(d.Project, data))
}

// imageVariable returns the value that an image sets for a variable, or "".
func imageVariable(img image.InspectResponse, name string) string {
	if img.Config == nil {
		return ""
	}
	return variable(img.Config.Env, name)
}

func variable(pairs []string, name string) (value string) {
	for _, pair := range pairs {
		if v, found := strings.CutPrefix(pair, name+"="); found {
			value = v
		}
	}
	return value
}

// checkNotCovered returns an error if a VOLUME of the image would put PGDATA into an anonymous volume, inside the one that should have it.
func checkNotCovered(d *fsm.Deployment, env map[string]string, img image.InspectResponse) error {
	if d.Spec.Container.ImageVolumes != fsm.ImageVolumesFresh || img.Config == nil {
		return nil
	}
	_, dir, _ := dataDirectory(d, env, img) // the caller reports this error
	for _, declared := range slices.Sorted(maps.Keys(img.Config.Volumes)) {
		if rest, inside := strings.CutPrefix(pgdata(env, img)+"/", path.Clean(declared)+"/"); inside && len(rest) < len(dir) {
			hint := "mount the named volume at that path"
			if d.Attached != "" {
				hint = "the image's tag is taken for its PostgreSQL version, which decides the mount path; use a tag such as 17 or pg17-42"
			}
			return errs.New(errs.Invalid, "PostgreSQL's data would be lost with the container, because the image declares its own volume at %s", errs.Clip(declared)).
				WithField("image").WithHint("%s", hint)
		}
	}
	return nil
}

func pgdata(env map[string]string, img image.InspectResponse) string {
	return path.Clean(cmp.Or(env["PGDATA"], imageVariable(img, "PGDATA")))
}

// dataDirectory returns the volume that holds PGDATA, and that directory's path in it.
func dataDirectory(d *fsm.Deployment, env map[string]string, img image.InspectResponse) (volume, dir string, err error) {
	for _, v := range d.Spec.Container.Volumes { // sorted by path, so the innermost is last
		if rest, inside := strings.CutPrefix(pgdata(env, img)+"/", path.Clean(v.Path)+"/"); inside {
			volume, dir = v.Name, rest
		}
	}
	if volume == "" {
		return "", "", errs.New(errs.Invalid, "PostgreSQL's data directory (PGDATA) is not in a volume").WithField("volumes").
			WithHint("mount a named volume at %s", cmp.Or(imageVariable(img, "PGDATA"), "that directory"))
	}
	return volume, dir, nil
}

// CheckPostgresImage implements engine.Postgres.
func (rn *Runner) CheckPostgresImage(ctx context.Context, d, live *fsm.Deployment, env map[string]string) error {
	img, err := rn.images.ImageOf(ctx, d)
	if err != nil {
		return err
	}
	if err := fsm.CheckPostgresVersion(imageVariable(img, "PG_MAJOR")); err != nil {
		return err
	}
	command := commandLine(d, img)
	for i, word := range command {
		command[i] = fsm.ExpandPrivate(word, env)
	}
	if _, err := supervisor.CheckContainer(command, func(name string) string { return cmp.Or(env[name], imageVariable(img, name)) }); err != nil {
		return errs.New(errs.Invalid, "%s cannot run supervised PostgreSQL: %w", d.DisplayName(), err).WithField("postgres")
	}
	release, missing, err := rn.volumes.InspectImageFiles(ctx, d.Project, img.ID, strings.Split(imageVariable(img, "PATH"), ":"), supervisor.Programs)
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return errs.New(errs.Invalid, "the image cannot run supervised PostgreSQL, because it lacks %s", strings.Join(missing, ", ")).WithField("image").
			WithHint("use the official postgres image or one that is based on it, or remove x-kontiki.postgres")
	}
	if port := env["PGPORT"]; d.Replicated() && port != "" && port != "5432" {
		return errs.New(errs.Invalid, "replicated PostgreSQL must listen on port 5432").WithField("env").WithHint("remove PGPORT")
	}
	if err := checkNotCovered(d, env, img); err != nil {
		return err
	}
	if _, _, err := dataDirectory(d, env, img); err != nil || live == nil || !d.Replicated() && d.Attached == "" || !live.Spec.SharesVolume(d.Spec) {
		return err
	}
	old, err := rn.images.ImageOf(ctx, live)
	if errs.CodeOf(err) == errs.ImageMissing || err == nil && old.ID == img.ID {
		return nil // without the image, the supervisor compares the platforms when it starts
	}
	if was, now := imageVariable(old, "PG_MAJOR"), imageVariable(img, "PG_MAJOR"); err == nil && was != now {
		return errs.New(errs.Invalid, "the image changes from PostgreSQL %s to %s, which cannot read the data", errs.Clip(was), errs.Clip(now)).WithField("image").
			WithHint("keep the major version. To change it, use kontiki db dump, a new volume and kontiki db import")
	}
	before := ""
	if err == nil {
		before, _, err = rn.volumes.InspectImageFiles(ctx, d.Project, old.ID, nil, nil)
	}
	if was, now := cLibrary(before), cLibrary(release); err == nil && was != now {
		return errs.New(errs.Invalid, "the image changes from %s to %s, whose C library may sort text differently and so corrupt indexes", was, now).WithField("image").
			WithHint("keep the distribution in the tag, as in postgres:17-bookworm. To change it, use kontiki db dump, a new volume and kontiki db import")
	}
	return err
}

// CheckDataDirectory implements engine.Postgres.
func (rn *Runner) CheckDataDirectory(ctx context.Context, d, live *fsm.Deployment, env, liveEnv map[string]string) error {
	img, err := rn.images.ImageOf(ctx, d)
	if err != nil {
		return err
	}
	liveImage, err := rn.images.ImageOf(ctx, live)
	if errs.CodeOf(err) == errs.ImageMissing {
		liveImage = img
	} else if err != nil {
		return err
	}
	liveVolume, liveDir, _ := dataDirectory(live, liveEnv, liveImage) // without a volume, it writes to none
	volume, dir, outside := dataDirectory(d, env, img)
	declared := slices.ContainsFunc(d.Spec.Container.NamedVolumes(), func(v fsm.Volume) bool { return v.Name == volume })
	writes := slices.ContainsFunc(live.Spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == liveVolume && !v.ReadOnly })
	if !writes || volume == liveVolume && dir == liveDir || volume != liveVolume && declared { // another volume is an explicit choice
		return nil
	}
	if found, err := rn.volumes.HasDatabase(ctx, d.Project, liveVolume, liveDir); !found {
		return err
	}
	if outside == nil {
		if found, err := rn.volumes.HasDatabase(ctx, d.Project, volume, dir); found || err != nil {
			return err
		}
	}
	return errs.New(errs.Conflict, "the deployment would start without the existing data: its PGDATA, %s, has no database",
		errs.Clip(cmp.Or(env["PGDATA"], imageVariable(img, "PGDATA")))).WithField("volumes").
		WithHint("keep the mounts and the PGDATA of #%d (%s), or dump the database and import it into a volume with another name",
			live.Number, errs.Clip(cmp.Or(liveEnv["PGDATA"], imageVariable(liveImage, "PGDATA"))))
}

// cLibrary identifies the C library of a distribution by its os-release file. Alpine's has no collations, so its version does not count.
func cLibrary(osRelease string) string {
	lines := strings.Split(strings.ReplaceAll(osRelease, `"`, ""), "\n")
	id := cmp.Or(variable(lines, "ID"), "an unknown distribution")
	if id == "alpine" {
		return id
	}
	return errs.Clip(strings.TrimSpace(id + " " + variable(lines, "VERSION_ID")))
}

// ReleasePostgres implements engine.Postgres.
func (rn *Runner) ReleasePostgres(ctx context.Context, d *fsm.Deployment, env map[string]string) error {
	img, err := rn.cachedImageOf(ctx, d)
	if err != nil {
		return err
	}
	data, dir, err := dataDirectory(d, env, img)
	if err != nil {
		return nil // it is not PostgreSQL, or its data is not in a volume
	}
	if supervised, err := rn.volumes.IsSupervised(ctx, d.Project, data); err != nil {
		return err
	} else if supervised {
		return rn.volumes.ReleaseSupervised(ctx, d.Project, data, dir)
	}
	readOnly := slices.ContainsFunc(d.Spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == data && v.ReadOnly })
	if readOnly || strings.Contains(strings.Join(commandLine(d, img), " "), "primary_conninfo") { // it is a standby of the user's
		return nil
	}
	// Most volumes have never had a supervisor, so a failure must not keep the database from starting. The next start retries.
	if err := rn.volumes.ReleaseCopy(ctx, d.Project, data, dir); err != nil && ctx.Err() == nil {
		rn.Config.Logger.Warn("cannot check a PostgreSQL volume for Kontiki's replication slots", "project", d.Project, "volume", data, "error", err)
	}
	return ctx.Err()
}

// cachedSupervisor is the supervisor behind an endpoint.
type cachedSupervisor struct {
	engine.Supervisor
	endpoint string
}

// FindSupervisor implements engine.Postgres.
func (rn *Runner) FindSupervisor(ctx context.Context, d *fsm.Deployment) (engine.Supervisor, error) {
	endpoint, err := rn.containers.Endpoint(ctx, d.Project, d.ID, "")
	if err != nil {
		return engine.Supervisor{}, err
	}
	if known, found := rn.supervisors.Load(d.ID); found && known.(cachedSupervisor).endpoint == endpoint {
		return known.(cachedSupervisor).Supervisor, nil
	}
	c, err := rn.containerOf(ctx, d)
	if err != nil {
		return engine.Supervisor{}, err
	}
	if c == nil {
		return engine.Supervisor{}, errs.New(errs.Unavailable, "%s is not running on node %q", d.DisplayName(), rn.Config.NodeID)
	}
	return rn.supervisorOf(d, *c)
}

// supervisorOf returns the supervisor in a container. Its token is valid only there, so no request reaches a later container.
func (rn *Runner) supervisorOf(d *fsm.Deployment, c container.InspectResponse) (engine.Supervisor, error) {
	endpoint, token := daemon.Published(c), variable(c.Config.Env, supervisor.TokenVariable)
	generation, err := strconv.ParseUint(c.Config.Labels[labelDataGeneration], 10, 64)
	if endpoint == "" || token == "" || err != nil {
		return engine.Supervisor{}, errs.New(errs.Unavailable, "%s has no running supervisor on node %q", d.DisplayName(), rn.Config.NodeID)
	}
	if known, found := rn.supervisors.Load(d.ID); found && known.(cachedSupervisor).endpoint == endpoint {
		return known.(cachedSupervisor).Supervisor, nil
	}
	client := supervisor.NewClient(func(ctx context.Context) (net.Conn, error) {
		conn, err := rn.containers.Dial(ctx, d.Project, d.ID, strings.TrimPrefix(endpoint, "http://"))
		if err != nil {
			_, _ = rn.containers.Endpoint(ctx, d.Project, d.ID, endpoint) // the container may have restarted with another port
		}
		return conn, err
	}, token)
	found := cachedSupervisor{engine.Supervisor{Client: client, Generation: generation}, endpoint}
	rn.supervisors.Store(d.ID, found) // the idle connections of the previous client expire
	return found.Supervisor, nil
}

// checkSupervised checks a supervised container by its supervisor's report. On a primary, the service's own check must pass too.
func (rn *Runner) checkSupervised(ctx context.Context, d *fsm.Deployment, c container.InspectResponse) error {
	p := daemon.App(d.Project, d.ID)
	limited, cancel := context.WithTimeout(ctx, max(d.Spec.Health.Timeout.Std(), 5*time.Second))
	defer cancel()
	var r failover.Report
	s, err := rn.supervisorOf(d, c)
	if err == nil {
		r, err = s.Report(limited)
	}
	switch waiting := errs.New(errs.Unhealthy, "%s", r.Describe()); {
	case err != nil:
		return pendingError{errs.New(errs.Unhealthy, "%s", errs.From(err).Message)}
	case r.Refused != "":
		return refusedError{errs.New(errs.Unhealthy, "%s", r.Refused)}
	case !r.Ready && d.Replicated() && d.Status != fsm.StatusRunning: // a restart would only delay a copy or a failover
		return stillStartingError{waiting}
	case !r.Ready: // a server that cannot be started is not just slow
		return pendingIf(r.Role != failover.Stopped || r.Error == "", waiting)
	case r.Role != failover.Primary || !hasHealthcheck(c):
		return nil
	case d.Replicated():
		return rn.execute(ctx, p, c, cmp.Or(c.Config.Healthcheck.Timeout, dockerCheckTimeout))
	}
	err = rn.checkOwn(ctx, p, c, cmp.Or(c.Config.Healthcheck.Timeout, dockerCheckTimeout))
	return pendingIf(c.State.Health != nil && c.State.Health.Status == container.Starting, err)
}

// refusedError wraps an errs.Error for a container whose supervisor refuses its image, settings or data.
type refusedError struct{ error }

// Refused reports that further checks would fail too.
func (refusedError) Refused() bool { return true }

func (e refusedError) Unwrap() error { return e.error }
