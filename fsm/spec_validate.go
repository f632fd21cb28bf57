package fsm

import (
	"cmp"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/rangetable"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// Limits on a spec. The limits on variables keep a log entry well below Raft's recommended size.
const (
	maxEnv         = 2048
	maxEnvBefore   = 256 // without feature.ManyVariables
	maxBuildArgs   = 256
	maxEnvBox      = 64 << 10  // size limit of one encrypted value, in bytes
	maxEnvBoxes    = 256 << 10 // size limit of all values together, in bytes
	maxCommand     = 64 << 10  // total bytes of all arguments
	maxVolumes     = 64
	maxPath        = 1024
	minMemory      = 6 << 20 // Docker's minimum
	maxMemory      = 1 << 50
	minMilliCPU    = 10 // Docker's minimum
	maxMilliCPU    = 1_000_000
	maxPids        = 1 << 22 // the Linux kernel's maximum
	maxStopGrace   = Millis(60 * 60 * 1000)
	maxDrain       = Millis(24 * 60 * 60 * 1000)
	maxRollbackFor = Millis(24 * 60 * 60 * 1000)
)

// Valid variable names: shell names and, from Level3 on, also names with dots, such as discovery.type. A Compose service
// may also have names such as spring.jpa.hibernate.ddl-auto, Logging:Level or HOSTS[0].
var (
	shellName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,254}$`)
	envName   = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.]{0,254}$`)

	// The length is checked separately: repeating a Unicode class 254 times compiles to about 10 MB in every process.
	composeEnvName = regexp.MustCompile(`^[\pL\pN_][\pL\pN_.:\[\]-]*$`)
)

// CheckEnvName validates the name of an environment variable. field is the input field to name in the error.
func CheckEnvName(field, name string) error { return LevelNewest.checkEnvName(field, name) }

func (l Level) checkEnvName(field, name string) error {
	if !l.Has(feature.DottedVariables) {
		return checkShellName(field, name)
	}
	if envName.MatchString(name) {
		return nil
	}
	return invalid(field, "invalid variable name %q", clip(name)).
		WithHint("use at most 255 letters, digits, underscores and dots, beginning with a letter or an underscore")
}

// checkEnvName validates the name of a variable of the spec's containers.
func (s Spec) checkEnvName(level Level, field, name string) error {
	if s.Container.Compose == nil {
		return level.checkEnvName(field, name)
	}
	if IsComposeEnvName(name) {
		return nil
	}
	return invalid(field, "invalid variable name %q", clip(name)).
		WithHint("use at most 255 letters, digits and the characters _ . : - [ ], beginning with a letter, a digit or an underscore")
}

// IsComposeEnvName reports whether a service of a compose file can have a variable of that name.
func IsComposeEnvName(name string) bool {
	// \pL and \pN grow with Go's Unicode tables, and Apply must accept the same names as version 0.3.0, which has those of 15.0.
	known := rangetable.Assigned("15.0.0")
	return utf8.RuneCountInString(name) <= 255 && composeEnvName.MatchString(name) &&
		!strings.ContainsFunc(name, func(r rune) bool { return !unicode.Is(known, r) })
}

// checkShellName validates the name of a build argument.
func checkShellName(field, name string) error {
	if shellName.MatchString(name) {
		return nil
	}
	return invalid(field, "invalid variable name %q", clip(name)).
		WithHint("use at most 255 letters, digits and underscores, not beginning with a digit")
}

// levelOfEnv returns the lowest level that accepts the variables' names and number, or 0 for any.
func levelOfEnv(env map[string]Sealed) Level {
	if len(env) > maxEnvBefore {
		return Level(feature.ManyVariables)
	}
	for name := range env {
		if !shellName.MatchString(name) {
			return Level3
		}
	}
	return 0
}

func invalid(field, format string, args ...any) *errs.Error {
	return errs.New(errs.Invalid, format, args...).WithField(field)
}

// Validate checks the spec. It returns an Invalid error that names the field as users write it.
func (s Spec) Validate() error { return s.validateAt(LevelNewest) }

// validateAt is like Validate, with the rules of the given level.
func (s Spec) validateAt(level Level) error {
	for _, check := range []func() error{s.validateRun, s.Health.validate, s.Container.validate, s.Build.validate, s.validateAutoBuild, s.Edge.validate, s.validateRelease, s.validateJobs, s.validateWatch, s.validateCompose, s.validatePostgres, s.Network.Validate, s.Compose.validate,
		func() error { return s.validateEnv(level) }, func() error { return checkDomains(s.Domains, level) }, func() error { return s.Container.checkMemory(level) }} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

func (s Spec) validateRun() error {
	switch {
	case s.Replicas < ReplicasAll || s.Replicas > 1000:
		return invalid("replicas", "invalid number of replicas: %d", s.Replicas).WithHint(`use a number from 1 to 1000, or "all"`)
	case s.Exclusive() && (s.Replicas == ReplicasAll || s.Replicas > 1):
		return invalid("overlap", "a container with volumes cannot have several replicas unless overlap is enabled").
			WithHint("run one replica, or set overlap: true if the application can share its volumes")
	case s.Container.ImageVolumes == ImageVolumesKeep && (s.Replicas == ReplicasAll || s.Replicas > 1):
		return invalid("image_volumes", "volumes declared by the image cannot be persisted when there is more than one replica").
			WithHint("run one replica, or remove image_volumes so that each container starts with the image's content")
	case s.Snapshots.validate() != nil:
		return s.Snapshots.validate()
	case s.Failover.validate(s.Snapshots) != nil:
		return s.Failover.validate(s.Snapshots)
	case s.RollbackWindow < 0 || s.RollbackWindow > maxRollbackFor:
		return invalid("rollback_window", "invalid rollback window %s", s.RollbackWindow.Std()).WithHint("use a duration from 0 to 24h")
	case s.RollbackOnErrors && s.RollbackWindow == 0:
		return invalid("rollback_on_errors", "rollback_on_errors requires a rollback window").WithHint("set rollback_window, such as 10m")
	}
	return nil
}

func (h Health) validate() error {
	switch {
	case h.Path != "" && (h.Path[0] != '/' || len(h.Path) > maxPath || !Printable(h.Path)):
		return invalid("health.path", "invalid health check path %q", clip(h.Path)).WithHint("start it with a slash, such as /healthz")
	case h.Host != "" && CheckDomain(h.Host) != nil:
		return invalid("health.host", "invalid health check host %q", clip(h.Host)).WithHint("use a host name such as app.example.org")
	case h.Timeout < 1 || h.Interval < 1 || h.Retries < 1 || h.StartPeriod < 0:
		return invalid("health", "health interval, timeout and retries must be above zero").WithHint("omit these settings to use the defaults (interval 30s, timeout 10s, 3 retries)")
	case max(h.Timeout, h.Interval, h.StartPeriod) > Longest || h.Retries > 1000:
		return invalid("health", "the health check's interval, timeout, start period or retries are too large").WithHint("use durations of at most 720h, and at most 1000 retries")
	}
	return h.validateType()
}

// validateType rejects unknown check types, and settings that the type would silently ignore.
func (h Health) validateType() error {
	switch h.Type {
	case "", HealthHTTP, HealthTCP, HealthCommand, HealthDocker:
	default:
		return invalid("health.type", "unknown health check type %q", clip(string(h.Type))).WithHint("use http, tcp, command or docker")
	}
	switch {
	case h.Type == HealthCommand && len(h.Command) == 0:
		return invalid("health.command", "the health check has type \"command\", but no command is set").WithHint("set health.command, or choose another health check type")
	case h.Type != HealthCommand && len(h.Command) > 0:
		return invalid("health.type", "the health check has a command, but its type is not \"command\"").WithHint("set health.type to \"command\", or remove health.command")
	case h.Path != "" && h.Type != "" && h.Type != HealthHTTP:
		return invalid("health.path", "a health check of type %s cannot have a path", h.Type).WithHint("remove the path, or set type: http")
	}
	return checkCommand("health.command", h.Command)
}

// checkCommand rejects arguments that a process cannot be started with.
func checkCommand(field string, words []string) error {
	size := 0
	for _, w := range words {
		size += len(w) + 1
		if strings.ContainsRune(w, 0) || !utf8.ValidString(w) {
			return invalid(field, "an argument of the command is not valid text").WithHint("use UTF-8 without null characters")
		}
	}
	if size > maxCommand {
		return invalid(field, "the command is too long: %d bytes", size).WithHint("the limit is %d", maxCommand)
	}
	if len(words) > 0 && words[0] == "" {
		return invalid(field, "the command's first argument is empty").WithHint("make the first argument the program to run")
	}
	return nil
}

func (c Container) validate() error {
	if c.Port < 0 || c.Port > 65535 {
		return invalid("port", "invalid port %d", c.Port).WithHint("use a port from 1 to 65535, or omit it to use the port that the image exposes")
	}
	if c.StopGrace < 0 || c.StopGrace > maxStopGrace {
		return invalid("stop_grace", "invalid stop grace period %s", c.StopGrace.Std()).WithHint("use a duration from 0 to 1h")
	}
	if c.Drain < 0 || c.Drain > maxDrain {
		return invalid("drain", "invalid drain timeout %s", c.Drain.Std()).WithHint("use a duration from 1ms to 24h")
	}
	if c.ResponseTimeout < 0 || c.ResponseTimeout > maxDrain {
		return invalid("response_timeout", "invalid response timeout %s", c.ResponseTimeout.Std()).WithHint("use a duration from 1ms to 24h")
	}
	if err := cmp.Or(c.Resources.validate(), c.DefaultLimits.validate()); err != nil {
		return err
	}
	if err := checkVolumes(c.Volumes); err != nil {
		return err
	}
	if !slices.Contains([]ImageVolumes{"", ImageVolumesKeep, ImageVolumesFresh}, c.ImageVolumes) {
		return invalid("image_volumes", "invalid image_volumes value %q", clip(string(c.ImageVolumes))).WithHint("use \"keep\" or \"fresh\"")
	}
	if err := c.Runtime.validate(); err != nil {
		return err
	}
	return checkCommand("command", c.Command)
}

// checkMemory rejects a path that is both a volume and a tmpfs. Docker would accept that silently and persist nothing.
func (c Container) checkMemory(level Level) error {
	for _, v := range c.Volumes {
		if level.Has(feature.ImageVolumes) && slices.Contains(c.Runtime.Tmpfs, v.Path) {
			return invalid("tmpfs", "%s is both a tmpfs and a volume", clip(v.Path)).WithHint("remove the path from tmpfs or from volumes")
		}
	}
	return nil
}

func (r Resources) validate() error {
	for _, x := range []struct {
		field           string
		got, least, top int64
		hint            string
	}{
		{"resources.memory", r.Memory, minMemory, maxMemory, "use a number of bytes, at least 6 MiB, or omit the limit"},
		{"resources.milli_cpu", r.MilliCPU, minMilliCPU, maxMilliCPU, "use 10 to 1000000 millicores, or omit the limit"},
		{"resources.pids", r.Pids, 1, maxPids, "use a number from 1 to 4194304, or omit it"},
	} {
		if x.got != 0 && (x.got < x.least || x.got > x.top) {
			return invalid(x.field, "%s is out of range: %d", x.field, x.got).WithHint("%s", x.hint)
		}
	}
	return nil
}

func checkVolumes(volumes []Volume) error {
	if len(volumes) > maxVolumes {
		return invalid("volumes", "too many volumes: %d", len(volumes)).WithHint("the limit is %d", maxVolumes)
	}
	seen := map[string]bool{}
	for _, v := range volumes {
		if err := CheckName("volume", v.Name); err != nil {
			return errs.From(err).WithField("volumes")
		}
		if !mountable(v.Path) {
			return invalid("volumes", "invalid volume mount path %q", clip(v.Path)).
				WithHint("use an absolute path in the container such as /data; /, /proc, /sys and /dev are not allowed")
		}
		if seen[v.Path] {
			return invalid("volumes", "two volumes are mounted at %s", clip(v.Path)).WithHint("mount each volume at a different path")
		}
		seen[v.Path] = true
	}
	return nil
}

func mountable(p string) bool {
	if len(p) < 2 || len(p) > maxPath || p[0] != '/' || path.Clean(p) != p || !Printable(p) {
		return false
	}
	first, _, _ := strings.Cut(p[1:], "/")
	return first != "proc" && first != "sys" && first != "dev"
}

func (b Build) validate() error {
	for _, x := range []struct{ field, path string }{{"build.dockerfile", b.Dockerfile}, {"build.output", b.Output}, {"build.context", b.Context}} {
		if x.path != "" && (!fs.ValidPath(x.path) || len(x.path) > maxPath || !Printable(x.path)) {
			return invalid(x.field, "%q is not a valid path in the source", clip(x.path)).
				WithHint("use a path relative to the source's root, without . or .., such as deploy/Dockerfile")
		}
	}
	if b.Dockerfile == "." {
		return invalid("build.dockerfile", "the Dockerfile is a directory").WithHint("specify the path of the file, such as deploy/Dockerfile")
	}
	if len(b.Target) > 128 || !Printable(b.Target) || strings.HasPrefix(b.Target, "-") {
		return invalid("build.target", "invalid build stage name %q", clip(b.Target)).WithHint("use a name from a FROM … AS line of the Dockerfile")
	}
	for _, x := range []struct{ field, name string }{{"build.credential", b.Credential}, {"build.ssh", b.SSH}} {
		if x.name == "" {
			continue
		}
		if err := CheckName(x.field, x.name); err != nil {
			return err
		}
	}
	if len(b.Args) > maxBuildArgs {
		return invalid("build.args", "too many build arguments: %d", len(b.Args)).WithHint("the limit is %d", maxBuildArgs)
	}
	size := 0
	for _, name := range sortedKeys(b.Args) {
		if err := checkShellName("build.args", name); err != nil {
			return err
		}
		size += len(b.Args[name])
		if !utf8.ValidString(b.Args[name]) || strings.ContainsRune(b.Args[name], 0) {
			return invalid("build.args", "the build argument %s is not valid text", name).WithHint("use UTF-8 without null characters")
		}
	}
	if size > maxEnvBox {
		return invalid("build.args", "the build arguments are too large: %d bytes", size).WithHint("keep the total size of the build arguments within %d bytes", maxEnvBox)
	}
	return nil
}

// checkEnv rejects variables that are invalid for a container or too large for the log.
func checkEnv(env map[string]Sealed, level Level) error { return Spec{Env: env}.validateEnv(level) }

func (l Level) checkEnvCount(n int) error {
	limit := maxEnvBefore
	if l.Has(feature.ManyVariables) {
		limit = maxEnv
	}
	if n > limit {
		return invalid("env", "too many environment variables: %d", n).WithHint("the limit is %d", limit)
	}
	return nil
}

func (s Spec) validateEnv(level Level) error {
	env := s.Env
	if err := level.checkEnvCount(len(env)); err != nil {
		return err
	}
	if s.Container.Compose != nil {
		for _, name := range s.Container.Compose.UnsetEnv {
			if err := s.checkEnvName(level, "env", name); err != nil {
				return err
			}
		}
	}
	size := 0
	for _, name := range sortedKeys(env) {
		if err := s.checkEnvName(level, "env", name); err != nil {
			return err
		}
		if err := env[name].check("env", name); err != nil {
			return err
		}
		size += len(env[name].Box)
	}
	if size > maxEnvBoxes {
		return invalid("env", "the environment variables are too large: %d bytes in total", size).WithHint("the limit is %d bytes; store larger values in a volume", maxEnvBoxes)
	}
	return nil
}

// check rejects a value that is not encrypted or is too large. name identifies it in the error.
func (v Sealed) check(field, name string) error {
	switch {
	case CheckKeyID(v.Key) != nil || len(v.Box) == 0:
		return errs.New(errs.BadCommand, "the value of %s is not encrypted", clip(name)).WithField(field)
	case len(v.Box) > maxEnvBox:
		return invalid(field, "the value of %s is too large: %d bytes", clip(name), len(v.Box)).WithHint("a value must be smaller than %d bytes; store larger values in a volume", maxEnvBox)
	}
	return nil
}

func checkDomains(domains []string, level Level) error {
	if len(domains) > 100 {
		return invalid("domains", "too many domains for one project: %d", len(domains)).WithHint("the limit is 100")
	}
	for _, d := range domains {
		if err := checkProjectDomain(d, level); err != nil {
			return err
		}
	}
	return nil
}

// checkPreview rejects a preview that could not run alongside the live deployment.
func (s Spec) checkPreview(preview bool) error {
	if preview && s.Exclusive() {
		return invalid("overlap", "a preview cannot share the live deployment's volumes unless overlap is enabled").
			WithHint("set overlap: true if the application can share its volumes, or deploy the preview without volumes")
	}
	return nil
}

// checkUnbuiltPreview is like checkPreview before the build. If the project has named services, the source probably has too, and their
// preview gets its own volumes. fixTargets then checks a source that turns out to be a single container.
func (s *State) checkUnbuiltPreview(project string, source Source, spec Spec, preview bool) error {
	if s.Has(feature.ProcfileServices) && source.Type != SourceImage && s.ActiveOf(s.Project(project)).ServiceNames() != nil {
		return nil
	}
	return spec.checkPreview(preview)
}

// sorted returns the spec with volumes and domains in canonical order, so that equal specs encode to equal bytes.
func (s Spec) sorted() Spec {
	s.Container.Volumes = slices.Clone(s.Container.Volumes)
	slices.SortFunc(s.Container.Volumes, func(a, b Volume) int { return strings.Compare(a.Path, b.Path) })
	s.Domains = slices.Clone(s.Domains)
	slices.Sort(s.Domains)
	s.Domains = slices.Compact(s.Domains)
	return s
}

// sortedKeys returns a map's keys in order, so that validation reports the same invalid key first on every node.
func sortedKeys[T any](m map[string]T) []string {
	return slices.Sorted(maps.Keys(m))
}
