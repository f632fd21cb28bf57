package compose

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/base/textfile"
	"kontiki/internal/engine"
)

// converter converts a loaded project.
type converter struct {
	*loader
	project  *types.Project
	settings appSettings
	services []*service        // sorted by name
	volumes  map[string]string // source of each volume name, to detect collisions
	folders  map[string]bool   // whether each mounted folder has content
	hookOf   map[string]string // for each service that runs a pre_start hook, the service that declares it

	bindsBySource map[string][]types.ServiceVolumeConfig // cache for the binds method
}

// service is one service being converted.
type service struct {
	*converter
	in       types.ServiceConfig
	settings serviceSettings
	existing Existing
	out      Service
	spec     *fsm.Spec    // points into out
	compose  *fsm.Compose // points into spec
}

func (l *loader) convert(project *types.Project) {
	c := &converter{loader: l, project: project, volumes: map[string]string{}, folders: map[string]bool{}}
	l.settings(project.Extensions, nil, "{host_paths: [/srv/media]}", &c.settings)
	c.hooksAsServices()
	for _, name := range slices.Sorted(maps.Keys(project.Services)) {
		s := &service{converter: c, in: project.Services[name], compose: &fsm.Compose{Worker: true}}
		s.out.Name, s.out.Env, s.out.Spec, s.spec = name, map[string]string{}, fsm.DefaultSpec(), &s.out.Spec
		s.spec.Container.Compose = s.compose
		if l.Existing != nil {
			s.existing = l.Existing(name)
		}
		example := "{routes: [{host: example.org, path: /api, port: 8080}], publish: [5432], links: [other], one_shot: true, preview_tasks: skip, discard_writes: [/cache], postgres: replicated}"
		if s.isJob() {
			example = "{timeout: 30m, retries: 2}"
		}
		l.settings(s.in.Extensions, keyPath{"services", name}, example, &s.settings)
		s.spec.Container.Postgres = s.settings.Postgres
		c.services = append(c.services, s)
	}
	c.zeroReplicas()
	if len(c.services) > fsm.MaxServices {
		l.fail(l.origins.find(keyPath{"services"}), "split the application into several projects", "the application has more than %d services", fsm.MaxServices)
		return
	}
	mounts := 0
	for _, s := range c.services {
		mounts += len(s.in.Volumes)
	}
	if mounts > maxEntries || len(l.app.Generated) > maxGenerated {
		l.fail(l.origins.find(keyPath{"services"}), "split the application into several projects", "the application has more than %d mounts or more than %d generated variables", maxEntries, maxGenerated)
		return
	}
	for _, step := range []func(*service){(*service).lifecycle, (*service).job, (*service).image, (*service).environment, (*service).process, (*service).health,
		(*service).resources, (*service).privileges, (*service).network, (*service).mounts, (*service).files, (*service).hideSecrets} {
		for _, s := range c.services {
			step(s)
		}
	}
	c.shareMounts()
	c.route()
	l.app.OnlyImages = !slices.ContainsFunc(c.services, (*service).usesSource)
	for _, s := range c.services {
		s.publish()
		s.warnOfUnsharedMounts()
		s.readiness()
		s.overlap()
		s.warnOfDevelopment()
		s.warnOfImage()
		s.warnOfServedFiles()
		s.warnOfTool()
		s.noteExampleEnv()
		l.app.Services = append(l.app.Services, s.out)
	}
	c.warnOfExampleValues()
	c.warnOfMissingPackages()
	c.warnOfFrontEnd()
	c.warnOfSchedule()
	if len(l.problems) == 0 {
		c.validate()
	}
}

// zeroReplicas marks the services that have 0 replicas, and removes those that could not be scaled up later.
func (c *converter) zeroReplicas() {
	anyRuns := slices.ContainsFunc(c.services, func(s *service) bool { return s.in.GetScale() > 0 })
	c.services = slices.DeleteFunc(slices.Clone(c.services), func(s *service) bool {
		if s.in.GetScale() > 0 {
			return false
		}
		// Find out on a copy whether the service is one-shot. Its notes and problems are reported later, if it is kept.
		trial, notes, problems := *s, len(c.app.Notes), len(c.problems)
		trial.spec, trial.compose = &trial.out.Spec, &fsm.Compose{}
		trial.lifecycle()
		c.app.Notes, c.problems = c.app.Notes[:notes], c.problems[:problems]
		if s.out.ZeroReplicas = anyRuns && !trial.out.OneShot && c.has(feature.ComposeSemantics) && !slices.Contains(c.omit, s.in.Name); s.out.ZeroReplicas {
			if !s.existing.Service {
				c.app.idle = append(c.app.idle, s.in.Name)
			}
			c.note(s.at(), "the service has 0 replicas; to run it, use kontiki scale")
		} else {
			c.note(s.at(), "the service is not deployed, because it has 0 replicas")
		}
		return !s.out.ZeroReplicas
	})
}

// at returns the origin of one of the service's keys.
func (s *service) at(key ...string) origin {
	return s.origins.find(keyPath{"services", s.in.Name}.with(key...))
}

func (c *converter) service(name string) *service {
	if i := slices.IndexFunc(c.services, func(s *service) bool { return s.in.Name == name }); i >= 0 {
		return c.services[i]
	}
	return nil
}

// jobName matches the names of services that usually run to completion.
var jobName = regexp.MustCompile(`(?i)(^|[-_.])(migrat(e|ions?|or)|init(db)?|setup|seed|bootstrap|prestart|configurator|create-?[a-z]+)($|[-_.])`)

// lifecycle sets the dependencies and the replicas, and decides whether the service is a one-shot service.
func (s *service) lifecycle() {
	for _, name := range slices.Sorted(maps.Keys(s.in.DependsOn)) {
		if d := s.in.DependsOn[name]; s.service(name) != nil && s.service(name).in.GetScale() > 0 {
			s.out.DependsOn = append(s.out.DependsOn, fsm.Dependency{Service: name, Condition: fsm.DependencyCondition(d.Condition), Restart: d.Restart})
		}
	}
	deploy := cmp.Or(s.in.Deploy, &types.DeployConfig{})
	if s.spec.Replicas = fsm.Replicas(max(1, s.in.GetScale())); deploy.Mode == "global" {
		s.spec.Replicas = fsm.ReplicasAll
	}
	restart, _, _ := strings.Cut(s.in.Restart, ":")
	if deploy.RestartPolicy != nil {
		restart = cmp.Or(deploy.RestartPolicy.Condition, restart)
	}
	if !slices.Contains([]string{"", "no", "none", "on-failure", "always", "unless-stopped", "any"}, restart) {
		s.fail(s.at("restart"), `use "no", always, on-failure or unless-stopped`, "unknown restart policy %q", restart)
	}
	if s.in.Extensions[excludedKey] == true {
		s.note(s.at("exclude_from_hc"), "has no effect: every long-running service must be healthy")
	}
	if s.settings.PreviewTasks != "isolated" {
		s.compose.PreviewTasks = fsm.PreviewTasks(s.settings.PreviewTasks)
	}
	never := restart == "no" || restart == "none"
	switch {
	case s.isJob():
		s.out.OneShot = true
	case s.settings.OneShot != nil:
		s.out.OneShot = *s.settings.OneShot
	case s.awaited(types.ServiceConditionCompletedSuccessfully) || strings.HasSuffix(deploy.Mode, "-job"):
		s.out.OneShot = true
	case s.serves(), s.settings.Postgres != "":
	case s.isDatastore(): // with its own command and a dependency, it may be a client such as psql
		if len(s.in.Command)+len(s.in.Entrypoint) > 0 && len(s.in.DependsOn) > 0 && !s.existing.Restarts && (never || restart == "" || restart == "on-failure") {
			s.compose.MayFinish, s.compose.AwaitExit = true, never
		}
	case never && (s.existing.OneShot || s.migrates() || s.settings.PreviewTasks != ""), (never || restart == "" || restart == "on-failure") && jobName.MatchString(s.in.Name):
		s.out.OneShot = true
		s.note(s.at(), "the service is treated as one-shot: it runs once per deployment, and must exit with code 0. If it is a long-running service, set x-kontiki.one_shot to false")
	case never || (restart == "" || restart == "on-failure") && !s.existing.Restarts:
		s.compose.MayFinish, s.compose.AwaitExit = true, never
	}
	switch {
	case s.out.OneShot && restart == "on-failure":
		s.compose.Restart = fsm.RestartOnFailure
	case s.out.OneShot:
		s.compose.Restart = fsm.RestartNo
	case s.compose.AwaitExit:
		s.note(s.at("restart"), "the deployment waits only 10 seconds for the service to exit. To wait until it has completed, set x-kontiki.one_shot to true")
	case s.compose.MayFinish:
	case never || restart == "on-failure":
		s.note(s.at("restart"), "the restart policy is ignored: the service is restarted whenever it exits. To run it only once, set x-kontiki.one_shot to true")
	}
}

// migrates reports whether the last step of the service's command is a migration.
func (s *service) migrates() bool {
	command := strings.Join(s.in.Command, " ")
	return migration.MatchString(command[strings.LastIndexAny(command, ";&")+1:])
}

var migration = regexp.MustCompile(`(?i)\b(migrat(e|ions?)|alembic|flyway|liquibase)\b`)

// readiness records the ports that a service without routes is expected to listen on. It runs once the routes are known.
func (s *service) readiness() {
	c := s.compose
	if !c.Worker || s.spec.Replicas == fsm.ReplicasAll {
		c.MayFinish, c.AwaitExit = false, false
	}
	if !c.Worker || s.out.OneShot {
		return
	}
	for _, p := range s.in.Ports {
		if p.Protocol == "tcp" {
			c.Expose = append(c.Expose, uint16(p.Target))
		}
	}
	for _, exposed := range s.in.Expose {
		if port, err := strconv.ParseUint(strings.TrimSuffix(exposed, "/tcp"), 10, 16); err == nil {
			c.Expose = append(c.Expose, uint16(port))
		}
	}
	slices.Sort(c.Expose)
	c.Expose = slices.Compact(c.Expose)
	c.Expose = c.Expose[:min(len(c.Expose), maxExposed)]
}

// awaited reports whether another service lists this service in depends_on with the given condition.
func (s *service) awaited(condition string) bool {
	return slices.ContainsFunc(s.services, func(other *service) bool { return other.in.DependsOn[s.in.Name].Condition == condition })
}

// serves reports whether the compose file indicates that the service is long-running.
func (s *service) serves() bool {
	checked := s.in.HealthCheck != nil && !s.in.HealthCheck.Disable && len(s.in.HealthCheck.Test) > 1
	for name := range s.in.Environment {
		checked = checked || s.template != nil && urlName.MatchString(name)
	}
	return checked || len(s.in.Ports)+len(s.in.Expose)+len(s.settings.Routes) > 0 || s.awaited(types.ServiceConditionHealthy)
}

// image sets the image to pull, or how to build it.
func (s *service) image() {
	builder := s
	if s.in.Build == nil { // the service may use an image that another service builds
		if i := slices.IndexFunc(s.services, func(o *service) bool { return o.in.Build != nil && o.in.Image == s.in.Image }); i >= 0 {
			builder = s.services[i]
		}
	}
	if builder.in.Build != nil && s.build(builder) {
		return
	}
	reference, err := engine.NormalizeImage(s.in.Image)
	if err != nil {
		message, hint := hintOf(err)
		s.fail(s.at("image"), hint, "%s", message)
	}
	s.out.Image = &fsm.Image{Reference: reference}
	switch cmp.Or(string(s.Pull), s.in.PullPolicy) {
	case "", types.PullPolicyMissing, types.PullPolicyBuild:
	case types.PullPolicyNever:
		s.out.Image.Pull = fsm.PullNever
	default:
		s.out.Image.Pull = fsm.PullAlways
	}
	s.warnOfLocalImage()
}

// build sets the build settings of s from the build section of the service named from, which may be s itself. It
// returns false if the image is to be pulled instead.
func (s *service) build(from *service) bool {
	b, at := from.in.Build, from.at("build")
	context := path.Clean(b.Context)
	dockerfile := path.Join(context, b.Dockerfile)
	info, err := fs.Stat(s.tree, dockerfile)
	if lower := path.Join(path.Dir(dockerfile), "dockerfile"); err != nil && path.Base(dockerfile) == "Dockerfile" {
		if info, err = fs.Stat(s.tree, lower); err == nil {
			dockerfile = lower
		}
	}
	found := err == nil && info.Mode().IsRegular() && inTree(context) && !isRemote(b.Context) && !path.IsAbs(b.Dockerfile)
	switch {
	case b.DockerfileInline != "": // checkKeys has already reported dockerfile_inline as unsupported
		return true
	case s.in.Image != "" && from.in.PullPolicy == types.PullPolicyAlways:
		s.note(s.at("image"), `the image is pulled instead of built, because pull_policy is set to "always"`)
		return false
	case s.in.Image != "" && !found && from.in.PullPolicy != types.PullPolicyBuild:
		s.note(s.at("image"), "the image is pulled instead of built, because its Dockerfile was not found")
		return false
	case isRemote(b.Context) || !inTree(context) || !inTree(dockerfile):
		s.fail(at, "deploy a folder that contains the build context and the Dockerfile, and choose the compose file with -f", "the build context or the Dockerfile is outside the deployed folder or repository")
	case !found:
		s.fail(at, "check build.context and build.dockerfile", "%s does not exist", dockerfile)
	case s.hasSymlink(context) || s.hasSymlink(dockerfile):
		s.fail(at, "use the symbolic link's target path instead", "the path to the build context or the Dockerfile contains a symbolic link")
	default:
		s.app.Inputs.Builds = append(s.app.Inputs.Builds, fsm.Build{Context: context, Dockerfile: dockerfile})
	}
	s.spec.Build = fsm.Build{Context: context, Dockerfile: dockerfile, Target: b.Target, NoCache: b.NoCache}
	seal := s.sealer(from.at("build", "args"))
	for name, value := range b.Args {
		if value != nil {
			put(&s.spec.Build.Args, name, seal(*value))
		}
	}
	for _, ref := range b.Secrets {
		s.out.Env[fsm.BuildSecretVariable(cmp.Or(ref.Target, ref.Source))] = s.content("secrets", ref.Source, types.FileObjectConfig(s.project.Secrets[ref.Source]))
	}
	if len(b.SSH) > 0 {
		s.note(from.at("build", "ssh"), "the build uses the stored SSH key given with --build-ssh")
	}
	return true
}

// hasSymlink reports whether a path of the tree, or one of its parents, is a symbolic link.
func (l *loader) hasSymlink(name string) bool {
	for ; name != "."; name = path.Dir(name) {
		if info, err := fs.Lstat(l.tree, name); err == nil && info.Mode()&fs.ModeSymlink != 0 {
			return true
		}
	}
	return false
}

func put[V any](m *map[string]V, key string, value V) {
	if *m == nil {
		*m = map[string]V{}
	}
	(*m)[key] = value
}

// environment sets the variables: those of the env files in order, then the service's own.
func (s *service) environment() {
	env := map[string]string{}
	variables := func(name string) (string, bool) {
		if value, ok := s.variables(name); ok {
			return value, true
		}
		if value := s.in.Environment[name]; value != nil {
			return *value, true
		}
		return "", false
	}
	for _, file := range s.in.EnvFiles {
		maps.Copy(env, s.serviceEnvFile(file, variables, env))
	}
	for _, name := range slices.Sorted(maps.Keys(s.in.Environment)) {
		if value := s.in.Environment[name]; value != nil {
			env[name] = *value
		} else if s.has(feature.ComposeSemantics) {
			delete(env, name)
			if fsm.IsComposeEnvName(name) {
				s.compose.UnsetEnv = append(s.compose.UnsetEnv, name)
			} else {
				s.warn(s.at("environment"), "an entry has no = and is not a variable's name, so it is ignored. Write NAME=VALUE")
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if isPrivate(name) {
			s.fail(s.at("environment"), "rename the variable", "the name %s is reserved", errs.Clip(name))
		}
	}
	maps.Copy(s.out.Env, env)
}

// serviceEnvFile returns the variables of an env_file entry. The default .env file is a special case, because it is
// usually not committed: the project's variables override its values, and if the file is absent, the service gets all
// of the project's variables.
func (s *service) serviceEnvFile(file types.EnvFile, variables lookup, earlier map[string]string) map[string]string {
	name, at := path.Clean(file.Path), s.at("env_file")
	isDefault := name == s.defaultEnvFile()
	switch {
	case isDefault && !s.hasSecret(name):
		env := maps.Clone(s.Variables)
		s.app.Referenced = nil
		maps.DeleteFunc(env, func(name, _ string) bool { return isPrivate(name) })
		if len(env) == 0 && bool(file.Required) && !s.Partial {
			s.warn(at, "%s does not exist, and the project has no variables to use instead; %s", name, s.withExample("set them with kontiki env set", name))
		} else {
			s.note(at, "%s does not exist, so the service gets all of the project's variables", name)
		}
		return env
	case !bool(file.Required) && !s.hasSecret(name):
		return nil
	case file.Format == "raw":
		content, _ := s.readSecret(at, name) // the error is already in the list of problems
		content, err := textfile.Decode(name, content)
		if err != nil {
			message, hint := hintOf(err)
			s.fail(at, hint, "%s", message)
		}
		return rawVariables(string(content))
	case file.Format != "":
		s.fail(at, "set format to raw, or remove the format key", "unknown format %q", file.Format)
		return nil
	}
	env, _ := s.envFile(at, name, variables, earlier) // the error is already in the list of problems
	for key := range env {
		if !isDefault {
			break
		}
		if value, ok := s.projectVariable(key); ok {
			env[key] = value
		}
	}
	return env
}

// rawVariables parses NAME=VALUE lines without quoting or interpolation.
func rawVariables(text string) map[string]string {
	env := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimRight(strings.TrimLeft(line, " \t"), "\r\n"), "="); ok && !strings.HasPrefix(name, "#") {
			env[name] = value
		}
	}
	return env
}

// process sets how the container's process is run.
func (s *service) process() {
	in, c := s.in, &s.spec.Container
	c.Command = s.sealAll(in.Command, s.at("command"))
	c.Runtime = fsm.Runtime{Entrypoint: s.sealAll(in.Entrypoint, s.at("entrypoint")), User: in.User, Init: in.Init != nil && *in.Init,
		ReadOnly: in.ReadOnly, ShmSize: int64(in.ShmSize)}
	if cleared := in.Entrypoint != nil && (len(in.Entrypoint) == 0 || in.Entrypoint[0] == ""); cleared {
		if c.Runtime.Entrypoint, c.Command = c.Command, nil; len(c.Runtime.Entrypoint) == 0 {
			s.fail(s.at("entrypoint"), "set the service's command", "the entrypoint is empty and there is no command")
		}
	}
	for name, u := range in.Ulimits {
		put(&c.Runtime.Ulimits, name, fsm.Ulimit{Soft: int64(cmp.Or(u.Single, u.Soft)), Hard: int64(cmp.Or(u.Single, u.Hard))})
	}
	if in.StopGracePeriod != nil {
		c.StopGrace = millis(in.StopGracePeriod)
	}
	s.compose.WorkingDir, s.compose.StopSignal, s.compose.GroupAdd = in.WorkingDir, strings.ToUpper(in.StopSignal), in.GroupAdd
	s.compose.TTY, s.compose.StdinOpen, s.compose.Sysctls = in.Tty, in.StdinOpen, in.Sysctls
	for i, hook := range in.PreStart {
		r := fsm.ReleaseCommand{Command: s.sealAll(hook.Command, s.at("pre_start")), User: hook.User, WorkingDir: hook.WorkingDir}
		for name, value := range hook.Environment {
			if key := fsm.PrivateVariable(fmt.Sprintf("hook.%d.%s", i, name)); value != nil {
				put(&r.Env, name, key)
				s.out.Env[key] = *value
			}
		}
		c.Release = append(c.Release, r)
	}
	s.labels()
}

// proxyLabel matches the labels that define HTTP routes for Traefik, including its first version, or Caddy.
var proxyLabel = regexp.MustCompile(`^(traefik\.(http|([^.]+\.)?frontend)\.|caddy)`)

func (s *service) labels() {
	labels := map[string]string{}
	for _, file := range s.in.LabelFiles {
		content, _ := s.read(s.at("label_file"), path.Clean(file), MaxSealedFile) // the error is already in the list of problems
		s.app.Inputs.Files = append(s.app.Inputs.Files, path.Clean(file))
		s.app.Inputs.Definitions = append(s.app.Inputs.Definitions, path.Clean(file))
		maps.Copy(labels, rawVariables(string(content)))
	}
	maps.Copy(labels, s.in.Labels)
	names, seal := slices.Sorted(maps.Keys(labels)), s.sealer(s.at("labels"))
	for _, name := range names {
		put(&s.compose.Labels, name, seal(labels[name]))
	}
	if s.in.Deploy != nil { // where Swarm stacks have them
		names = slices.AppendSeq(names, maps.Keys(s.in.Deploy.Labels))
	}
	if slices.ContainsFunc(names, proxyLabel.MatchString) {
		s.warn(s.at("labels"), `Traefik and Caddy labels are ignored, so their routes and authentication rules do not apply. Remove the proxy that reads them, give each public service a route in x-kontiki.routes, and restrict access with "access" in kontiki.yaml`)
	}
}

func millis(d *types.Duration) fsm.Millis { return fsm.Millis(time.Duration(*d).Milliseconds()) }

func (s *service) health() {
	in, h := s.in.HealthCheck, &s.spec.Health
	if in == nil {
		return
	}
	h.Timeout = 30_000 // Docker's default
	for _, x := range []struct {
		to   *fsm.Millis
		from *types.Duration
	}{{&h.Interval, in.Interval}, {&h.Timeout, in.Timeout}, {&h.StartPeriod, in.StartPeriod}} {
		if x.from != nil && millis(x.from) != 0 {
			*x.to = millis(x.from)
		}
	}
	if in.Retries != nil && *in.Retries != 0 {
		h.Retries = int(min(*in.Retries, 1000))
	}
	switch test := s.sealAll(in.Test, s.at("healthcheck")); {
	case in.Disable || len(test) > 0 && in.Test[0] == "NONE":
		s.compose.NoImageHealthcheck = true
	case len(test) == 0:
	case in.Test[0] == "CMD-SHELL":
		h.Type, h.Command = fsm.HealthCommand, append([]string{"/bin/sh", "-c"}, test[1:]...)
	default:
		h.Type, h.Command = fsm.HealthCommand, test[1:]
	}
}

func (s *service) resources() {
	deploy := cmp.Or(s.in.Deploy, &types.DeployConfig{})
	limits, reserved := cmp.Or(deploy.Resources.Limits, &types.Resource{}), cmp.Or(deploy.Resources.Reservations, &types.Resource{})
	s.out.Scheduling = fsm.Scheduling{Constraints: deploy.Placement.Constraints, Memory: int64(cmp.Or(s.in.MemReservation, reserved.MemoryBytes)),
		MilliCPU: milliCPU(reserved.NanoCPUs.Value())}
	s.spec.Container.Resources = fsm.Resources{Memory: int64(cmp.Or(s.in.MemLimit, limits.MemoryBytes)),
		MilliCPU: milliCPU(cmp.Or(s.in.CPUS, limits.NanoCPUs.Value())), Pids: max(0, cmp.Or(s.in.PidsLimit, limits.Pids))}
}

func milliCPU(cores float32) int64 { return int64(math.Round(1000 * float64(cores))) }

// privileges sets the capabilities and the access to the host.
func (s *service) privileges() {
	capabilities := func(names []string) (out []string) {
		for _, name := range names {
			out = append(out, strings.TrimPrefix(strings.ToUpper(name), "CAP_"))
		}
		return out
	}
	in, c := s.in, s.compose
	c.CapAdd, c.CapDrop, c.Privileged, c.HostPID, c.HostIPC = capabilities(in.CapAdd), capabilities(in.CapDrop), in.Privileged, in.Pid == "host", in.Ipc == "host"
	for _, x := range [][2]string{{"pid", in.Pid}, {"ipc", in.Ipc}} {
		if !slices.Contains([]string{"", "host", "private", "shareable"}, x[1]) {
			s.fail(s.at(x[0]), "run the processes that must share the namespace in one service", "not supported: services cannot share a namespace")
		}
	}
	for _, d := range in.Devices {
		c.Devices = append(c.Devices, fsm.Device{Source: path.Clean(d.Source), Target: path.Clean(cmp.Or(d.Target, d.Source)), Permissions: d.Permissions})
	}
	for _, option := range in.SecurityOpt {
		c.AddSecurityOption(option)
	}
}

// fieldKeys maps the fields in fsm's errors to compose keys, where they differ.
var fieldKeys = map[string]string{"env": "environment", "health": "healthcheck", "health.command": "healthcheck", "stop_grace": "stop_grace_period",
	"release": "pre_start", "routes": extension, "aliases": "networks", "resources.memory": "mem_limit", "resources.milli_cpu": "cpus",
	"resources.pids": "pids_limit", "replicas": "deploy.replicas", "overlap": "deploy.replicas", "links": extension, "preview_tasks": extension, "postgres": extension,
	"constraints": "deploy.placement.constraints", "reservations": "deploy.resources.reservations"}

// sealedLike returns a placeholder of the size that value has when it is encrypted: padded to a multiple of 32 bytes,
// plus a version, a nonce and a tag.
func sealedLike(value string) fsm.Sealed {
	return fsm.Sealed{Key: strings.Repeat("0", 32), Box: make([]byte, (len(value)/32+1)*32+29)}
}

// validate runs the cluster's validation on the services, with placeholders for the fields that the build node fills in
// later.
func (c *converter) validate() {
	var all []fsm.Service
	for _, s := range c.services {
		out, compose := s.out.Service, *s.compose
		out.Input, out.Spec.Container.Compose = strings.Repeat("0", 96), &compose
		for name, value := range s.out.Env {
			put(&out.Spec.Env, name, sealedLike(value))
		}
		if len(compose.TreePaths()) > 0 {
			compose.Files = "sha256:" + strings.Repeat("0", 64)
		}
		all = append(all, out)
	}
	report := fsm.StepReport{Services: all}
	for name, value := range c.app.Generated {
		put(&report.Generated, name, sealedLike(value))
	}
	report.SealedSource = &fsm.SealedSource{}
	for name, content := range c.app.SecretFiles {
		put(&report.SealedSource.Files, SourceFileVariable(name), sealedLike(content))
	}
	limit := maxDeclarationBefore
	if c.has(feature.ManyVariables) {
		limit = maxDeclaration
	}
	if size := len(fsm.NewCommand(report, "").Encode()); size > limit {
		c.fail(c.origins.find(keyPath{"services"}), "give each service only the variables that it needs, mount large configuration files from the deployed folder, or split the application",
			"the application is too large: its service definitions, variables, configs and secrets total %d KiB, but the limit is %d KiB", size>>10, limit>>10)
		return
	}
	e := errs.From(fsm.CheckServices(all))
	if e == nil {
		return
	}
	at, message := c.origins.find(keyPath{"services"}), e.Message
	for _, s := range c.services {
		if rest, ok := strings.CutPrefix(e.Message, "service "+s.in.Name+": "); ok {
			at, message = s.at(strings.Split(cmp.Or(fieldKeys[e.Field], e.Field), ".")...), rest
		}
	}
	c.fail(at, cmp.Or(e.Hint, referenceHint), "%s", message)
}
