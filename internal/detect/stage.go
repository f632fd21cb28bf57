package detect

import (
	"cmp"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

var (
	instruction = regexp.MustCompile(`(?m)^[ \t]*(?i:(FROM|ADD|CMD|COPY|ENTRYPOINT|ENV|EXPOSE|USER|VOLUME|WORKDIR))[ \t]+((?:--\S+[ \t]+)*)(.*)$`)
	lineBreak   = regexp.MustCompile(`\\[ \t\r]*\n`)
	// bareImage matches the base images that expose no port and declare no volume.
	bareImage = regexp.MustCompile(commonImages + `|^(docker\.io/)?(oven/bun|denoland/deno|(library/)?(amazoncorretto|maven))([:@]|$)|^[\w.-]+/library/ruby([:@]|$)`)
)

// commonImages matches the bare images that Kontiki knows well enough to reject a deployment. The others get only warnings.
const commonImages = `^(scratch|(docker\.io/)?(library/)?(alpine|busybox|debian|ubuntu|golang|rust|node|python|ruby|eclipse-temurin|openjdk)|gcr\.io/distroless/[\w-]+)([:@]|$)`

// ownScheduler matches the signs that an image runs scheduled tasks itself.
const ownScheduler = `(?i)(cron|schedule|supervisor|s6-|runit)`

// Stage describes a stage of a Dockerfile, including what it inherits from other stages.
type Stage struct {
	Name, Entrypoint, Command string

	base            string // the image that the chain of stages starts from
	workdir         string // absolute, or "" for the base image's
	user            string
	env, volumes    []string
	ports           []string
	copies          []copyStep
	shellEntrypoint bool              // the ENTRYPOINT is in the shell form
	variables       map[string]string // the project's own; a message must not show their values
}

// copyStep is a COPY or ADD instruction.
type copyStep struct {
	from []string // paths or patterns in the build context; nil for a copy from another stage or image
	to   string   // absolute
}

// abs returns the absolute path of a name in the stage's working directory.
func (s Stage) abs(name string) string {
	switch {
	case path.IsAbs(name):
		return path.Clean(name)
	case s.workdir == "" && s.isApache():
		return path.Join(apacheRoot, name)
	case s.workdir == "" && strings.Contains(s.base, "oven/bun"):
		return path.Join("/home/bun/app", name)
	}
	return path.Join("/", s.workdir, name)
}

// with returns the stage as it runs with a project's variables, without the defaults that they change.
func (s Stage) with(variables map[string]string) Stage {
	s.variables, s.env = variables, slices.DeleteFunc(slices.Clone(s.env), func(assignment string) bool {
		name, value, _ := strings.Cut(assignment, "=")
		override, set := variables[name]
		return set && override != value
	})
	return s
}

// settings returns the variables and the command as one text.
func (s Stage) settings() string {
	all := append(slices.Clone(s.env), s.Entrypoint, s.Command)
	for name, value := range s.variables {
		all = append(all, name+"="+value)
	}
	return strings.Join(all, " ")
}

// splitArguments returns the words of an instruction in the shell or the JSON form.
func splitArguments(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(" \t\r[]\",", r) })
}

// ParseStage returns the stage that a build with the given target produces, or the zero value.
func ParseStage(dockerfile, target string) Stage {
	current, named := Stage{}, map[string]Stage{}
	for _, m := range instruction.FindAllStringSubmatch(lineBreak.ReplaceAllString(dockerfile, " "), -1) {
		words := splitArguments(m[3])
		switch keyword := strings.ToUpper(m[1]); {
		case keyword == "CMD":
			current.Command = strings.Join(words, " ")
		case keyword == "ENTRYPOINT":
			current.Entrypoint, current.shellEntrypoint = strings.Join(words, " "), !strings.HasPrefix(m[3], "[")
		case keyword == "ENV":
			words = splitArguments(strings.ReplaceAll(m[3], `="`, "=")) // keep a quoted value with its name
			if len(words) > 1 && !strings.Contains(words[0], "=") {     // ENV NAME VALUE
				words = []string{words[0] + "=" + strings.Join(words[1:], " ")}
			}
			current.env = slices.Concat(current.env, words)
		case keyword == "COPY", keyword == "ADD":
			if last := len(words) - 1; last > 0 {
				step := copyStep{to: current.abs(words[last])}
				if !strings.Contains(m[2], "--from") {
					step.from = words[:last]
				}
				current.copies = append(slices.Clip(current.copies), step)
			}
		case keyword == "USER":
			current.user = strings.Join(words, " ")
		case keyword == "VOLUME":
			current.volumes = slices.Concat(current.volumes, words)
		case keyword == "WORKDIR":
			dir := strings.Join(words, " ")
			if current.workdir = path.Join("/", current.workdir, dir); path.IsAbs(dir) {
				current.workdir = path.Clean(dir)
			}
		case keyword == "EXPOSE":
			current.ports = slices.Concat(current.ports, words)
		case len(words) > 0:
			named[current.Name] = current
			current = named[strings.ToLower(words[0])]
			if current.Name, current.base = "", cmp.Or(current.base, words[0]); len(words) == 3 {
				current.Name = strings.ToLower(words[2])
			}
		}
	}
	if target = strings.ToLower(target); target != "" && target != current.Name {
		return named[target]
	}
	return current
}

// Warnings describes why a single container of the stage would have no usable port. A port that the base image may provide causes none.
func (s Stage) Warnings(spec fsm.Spec) (warnings []string) {
	c := spec.Container
	exposed := slices.Compact(slices.Sorted(slices.Values(findAll(`^(\d+)(?:/tcp)?$`, strings.Join(s.ports, "\n")))))
	selected := find(`(?s).*^PORT='?([^'\n]+)`, strings.Join(s.env, "\n"))
	if len(exposed) > 1 && c.Port == 0 && spec.Build.Output == "" && !slices.Contains(exposed, selected) && !strings.Contains(selected, "$") {
		return []string{"the Dockerfile exposes several ports (" + errs.Clip(strings.Join(exposed, ", ")) + "), so the deployment fails after the build. " +
			"Set port in kontiki.yaml to the one that serves HTTP, or pass --port"}
	}
	if !bareImage.MatchString(s.base) {
		return nil
	}
	if len(s.ports) == 1 && find(`^(8?443)(?:/tcp)?$`, s.ports[0]) != "" && c.Port == 0 && len(spec.Network.Ports) == 0 {
		warnings = append(warnings, "the Dockerfile exposes only port "+s.ports[0]+", and Kontiki terminates TLS and sends plain HTTP to it. "+
			"Turn off TLS in the application, and set port in kontiki.yaml to its HTTP port")
	}
	return warnings
}

// lacksSource reports whether a stage on a plain base copies nothing, and shows no sign of getting an application in another way.
func (s Stage) lacksSource(dockerfile string) bool {
	const fetches = `^[^#\n]*(--mount|git clone|(?:curl|wget)\b[^&;\n]*://|\b(?:pip[3x]?|tool|go|cargo) install|npm \w+ (?:-g|--global)|npx )`
	return bareImage.MatchString(s.base) && !strings.Contains(s.base, "onbuild") && len(s.copies) == 0 && find(fetches, lineBreak.ReplaceAllString(dockerfile, " ")) == ""
}

// copiesOnlyManifests reports whether a stage copies nothing but lists of dependencies.
func (s Stage) copiesOnlyManifests(dockerfile string) bool {
	const manifest = `^(Gemfile|Pipfile|package(?:-lock)?\*?\.json|composer\.|requirements|pyproject\.toml|go\.(?:mod|sum)|.*\.lock$)`
	return find(`(--mount|git clone|onbuild)`, dockerfile) == "" && !slices.ContainsFunc(s.copies, func(step copyStep) bool {
		return step.from == nil || slices.ContainsFunc(step.from, func(from string) bool { return find(manifest, path.Base(from)) == "" })
	})
}

// onlyMountsSource reports whether a stage copies only lists of dependencies, and the compose file mounts the source as its working directory.
func (p *project) onlyMountsSource(dockerfile string, stage Stage) bool {
	file := cmp.Or(p.glob(composeFiles...)...)
	return len(stage.workdir) > 1 && stage.copiesOnlyManifests(dockerfile) && slices.ContainsFunc(composeServices(p.read(file)), func(service string) bool {
		return p.buildsDockerfile(file, service) && slices.Contains(findAll(`^ *- ["']?\./?:(/[\w./-]*\w)`, service), stage.workdir)
	})
}

// unkeptDatabase returns the absolute path of the first SQLite file that the stage's variables or command name and no volume keeps, or "".
func (s Stage) unkeptDatabase(spec fsm.Spec) string {
	kept := slices.Concat(s.volumes, mountedPaths(spec), []string{"/tmp"})
	if c := spec.Container; c.ImageVolumes == fsm.ImageVolumesFresh || len(c.Command) > 0 || strings.Contains(strings.Join(kept, ""), "$") {
		return ""
	}
	for _, file := range findAll(`(?:^|[\s=]|sqlite3?:///|file:)(/[\w./-]+\.(?:db|sqlite3?))\b`, strings.Join(append(s.env, s.Entrypoint, s.Command), " ")) {
		if file = path.Clean(file); !slices.ContainsFunc(kept, func(dir string) bool { return within(file, path.Clean(dir)) }) {
			return file
		}
	}
	return ""
}

// SourceWarnings compares a Dockerfile with the tree that it builds. It reports files that the build lacks, data that no volume keeps,
// and the settings for other platforms that are not applied. env has the variables whose values are known.
func SourceWarnings(dockerfile string, tree fs.FS, spec fsm.Spec, env map[string]string) []string {
	p := project{tree: &limitedTree{tree: tree}, dir: cmp.Or(spec.Build.Context, "."), spec: spec}
	stage := ParseStage(dockerfile, spec.Build.Target)
	if (stage.lacksSource(dockerfile) || p.onlyMountsSource(dockerfile, stage)) && spec.Build.Output == "" {
		if plan, err := Detect(tree, spec); err == nil { // any other advice would be for an image that cannot work
			fix := "To deploy the application, " + useAuto
			if compose := cmp.Or(p.glob(composeFiles...)...); compose != "" {
				fix += ". If " + compose + " mounts the source, you can pass -f " + path.Join(p.dir, compose) + " instead"
			}
			return []string{"the Dockerfile copies none of the code, so the image lacks the application (" + plan.Stack + "). " + fix}
		}
	}
	p.reportNoPort(stage)
	p.reportMissingCopy(dockerfile, "Create it first, select another Dockerfile with build.dockerfile, or "+useAuto)
	p.reportFrontEnd(dockerfile, stage)
	if image := find(`(?i)^[ \t]*FROM[ \t]+(?:--\S+[ \t]+)*((?:openjdk|java):[\w.-]+|centos(?::latest)?)(?:\s|$)`, dockerfile); image != "" {
		p.warn("the Dockerfile uses %s, a deprecated image whose tags are being removed, so the build may fail. "+
			"Replace it with a maintained one, such as eclipse-temurin for Java or almalinux for CentOS, or %s", errs.Clip(image), useAuto)
	}
	p.reportArchivedPackages(dockerfile)
	p.reportIgnoredSpringSettings()
	if bareImage.MatchString(stage.base) && stage.Entrypoint+stage.Command == "" && len(spec.Container.Command)+len(spec.Container.Runtime.Entrypoint) == 0 && spec.Build.Output == "" {
		p.reportNoCommand()
	}
	if spec.Build.Output == "" {
		p.reportDevelopmentImage(dockerfile, stage)
		p.reportServedFiles(dockerfile, stage)
		p.reportMountedSettings(dockerfile, stage)
		p.reportOtherTargets(dockerfile)
		if p.glob(composeFiles...) != nil && find(`\b(sed|envsubst) `, dockerfile+p.scriptsOf(stage)) == "" {
			p.reportComposeHosts(p.readSources(p.nearestFiles()), dockerfile)
		}
		if (stage.isApache() || bareImage.MatchString(stage.base)) && find(ownScheduler, dockerfile+p.scriptsOf(stage)+strings.Join(spec.Container.Command, " ")) == "" {
			p.reportSchedule(stage.Entrypoint + " " + stage.Command + " " + strings.Join(spec.Container.Command, " ") + "\n" + p.scriptsOf(stage))
			p.reportDocumentedCron()
		}
		if bareImage.MatchString(stage.base) && p.has(".gitignore") {
			p.reportIgnoredSettings(p.readSources(p.nearestFiles()), stage, dockerfile+p.scriptsOf(stage)+stage.with(env).settings()+strings.Join(spec.Container.Command, " ")+strings.Join(p.warnings, "\n"))
		}
	}
	p.reportAppJSON()
	p.reportPlatforms(stage.volumes, `run the process %s, "%s", as a service of a compose file`)
	p.reportImageData(dockerfile, stage.with(env))
	p.reportVolumeOwner(dockerfile, stage)
	if stage.Entrypoint+stage.Command != "" || stage.isApache() || bareImage.MatchString(stage.base) && spec.Build.Output == "" {
		p.checkSettings(dockerfile, stage, nil)
	}
	if bareImage.MatchString(stage.base) && stage.Entrypoint+stage.Command != "" && spec.Build.Output == "" {
		p.noteDefaultModes(p.readSources(p.nearestFiles()), dockerfile+"\n"+p.scriptsOf(stage)+strings.Join(spec.Container.Command, " "))
	}
	return append(p.warnings, p.reasons...) // a Dockerfile's plan has no notes
}

// reportMissingCopy warns about the first path that the Dockerfile copies and the source lacks.
func (p *project) reportMissingCopy(dockerfile, fix string) {
	copied := findAll(`^[ \t]*(?:COPY|ADD)[ \t]+(?:--(?:chown|chmod|link)\S*[ \t]+)*(?:\./)?(\w[\w.-]*(?:/\w[\w.-]*)*)[/ \t]`, dockerfile)
	if i := slices.IndexFunc(copied, func(name string) bool { return p.stat(name) == nil }); i >= 0 && p.tree.err == nil {
		p.warn("the Dockerfile copies %s, which is not in the source, so a build that includes that step fails. %s", errs.Clip(copied[i]), fix)
	}
}

// reportFrontEnd warns about addresses on localhost in a site that Node.js builds and a web server serves, unless the image replaces text.
func (p *project) reportFrontEnd(dockerfile string, stage Stage) {
	if find(`(?:^|/)(nginx|caddy|httpd)`, stage.base) != "" && find(`(?i)^[ \t]*FROM[ \t].*\b(node)\b`, dockerfile) != "" && find(`\b(sed|envsubst) `, dockerfile+p.scriptsOf(stage)) == "" {
		p.reportLocalURLs(p.frontEndSources())
	}
}

// ServiceWarnings is like SourceWarnings for a service of a compose file, which has the variables env and keeps data at mounts.
// A fix does not suggest a volume with one of the names in taken.
func ServiceWarnings(dockerfile string, tree fs.FS, spec fsm.Spec, env map[string]string, mounts, taken []string) []string {
	p := project{tree: &limitedTree{tree: tree}, dir: spec.Build.Context, spec: spec, inCompose: true, composeNames: taken}
	p.spec.Env = map[string]fsm.Sealed{}
	for name := range env {
		p.spec.Env[name] = fsm.Sealed{}
	}
	stage := ParseStage(dockerfile, spec.Build.Target)
	p.reportArchivedPackages(dockerfile)
	p.reportMissingCopy(dockerfile, "Create it first, or remove the step")
	p.reportFrontEnd(dockerfile, stage)
	p.reportLaravelImage(stage, env, mounts)
	p.reportImageData(dockerfile, stage.with(env))
	return p.warnings
}

// Startup returns the text that shows what a service may run: its Dockerfile, its command, and the scripts that they start.
func Startup(dockerfile string, tree fs.FS, build fsm.Build, command string) string {
	p := project{tree: &limitedTree{tree: tree}, dir: cmp.Or(build.Context, ".")}
	stage := ParseStage(dockerfile, build.Target)
	stage.Command = cmp.Or(command, stage.Command)
	return dockerfile + "\n" + command + "\n" + p.scriptsOf(stage)
}

// ScheduleWarnings reports the scheduled tasks in the source of a built service that nothing runs. startup is the result of Startup
// for all services. A base image that is neither plain nor PHP's may have its own scheduler.
func ScheduleWarnings(dockerfile string, tree fs.FS, build fsm.Build, startup string) []string {
	p := project{tree: &limitedTree{tree: tree}, dir: build.Context, inCompose: true}
	if base := ParseStage(dockerfile, build.Target).base; (bareImage.MatchString(base) || strings.HasPrefix(base, "php:")) && find(ownScheduler, startup) == "" {
		p.reportSchedule(startup)
	}
	return p.warnings
}

// ServiceSettings checks the source of a built service that has a route, the variables env and the mounts at the given paths.
func ServiceSettings(dockerfile string, tree fs.FS, build fsm.Build, env map[string]string, mounts []string) (notes, warnings []string) {
	p := project{tree: &limitedTree{tree: tree}, dir: build.Context}
	stage := ParseStage(dockerfile, build.Target)
	// Another base may be a proxy that is built from the application's folder, and a mount may replace the settings.
	if (bareImage.MatchString(stage.base) || stage.isApache()) && find(`(settings|config)`, strings.Join(mounts, " ")) == "" {
		p.checkSettings(dockerfile, stage, env)
	}
	for i, note := range p.reasons {
		if strings.Contains(note, "kontiki env set") || strings.HasPrefix(note, "the variable ") {
			p.reasons[i] += `. The service gets only the variables that the compose file passes to it`
		}
	}
	return p.reasons, p.warnings
}

// checkSettings reports the variables, the secrets and Django's settings in the source that a stage runs. env overrides the stage's variables.
func (p *project) checkSettings(dockerfile string, stage Stage, env map[string]string) {
	const variable = "DJANGO_SETTINGS_MODULE"
	_, encrypted := p.spec.Env[variable]
	module := cmp.Or(env[variable], find(`(?s).*^`+variable+`='?([^'\n]+)`, strings.Join(stage.env, "\n")))
	set := map[string]fsm.Sealed{}
	maps.Copy(set, p.spec.Env)
	for _, assignment := range slices.AppendSeq(slices.Clone(stage.env), maps.Keys(env)) {
		name, _, _ := strings.Cut(assignment, "=")
		set[name] = fsm.Sealed{}
	}
	p.spec.Env = set
	// The Dockerfile or a script may create the secrets, or replace the settings.
	image := dockerfile + p.scriptsOf(stage)
	sources := p.readSources(p.nearestFiles())
	if (bareImage.MatchString(stage.base) || stage.isApache()) && p.spec.Build.Output == "" { // another base may only serve built files
		p.noteVariables(sources, image+strings.Join(p.spec.Container.Command, " "))
		if find(`^[^#\n]*\b(sed) `, image) == "" {
			p.reportLocalURLs(sources)
		}
		p.reportLocalDefaults(sources, func(name string) bool { // only the application's own address, unless a script chooses it
			return find(`((?:^|_)(?:PUBLIC|SITE|APP|ROOT|EXTERNAL)_URL|BASE_URL)$`, name) == "" || find(`(API|OLLAMA|LLM)`, name) != "" ||
				slices.ContainsFunc(findAll(`\b`+name+`=(.*)`, image), func(value string) bool { return !strings.Contains(value, "localhost") })
		})
	}
	if !strings.Contains(image, "SECRET") {
		p.noteDefaultSecrets(sources)
		p.noteFixedSecrets(sources)
	}
	manage := cmp.Or(p.glob("manage.py", "*/manage.py")...)
	replaced := slices.ContainsFunc(findAll(`^([^#\n]*(?i:settings).*)`, image), func(line string) bool { return module == "" || !strings.Contains(line, variable) })
	if manage != "" && !encrypted && !replaced && find(`\b(python|pip|uv)`, dockerfile) != "" {
		dir := path.Dir(manage)
		module = cmp.Or(module, find(settingsModule, p.read(cmp.Or(p.glob(path.Join(dir, "*/wsgi.py"))...))), find(settingsModule, p.read(manage)))
		name := path.Join(dir, strings.ReplaceAll(module, ".", "/"))
		if top, _, _ := strings.Cut(module, "."); dir == "." && !p.hasDir(top) && p.hasDir("src/"+top) {
			name = path.Join("src", name)
		}
		if p.lacksIgnoredModule(name, p.ignoredModules()) && !strings.Contains(image, path.Base(name)+".py") {
			p.warn("%s names %s.py, which Git ignores and the source lacks, so Django does not start. "+
				"Create the file, read its secrets from variables, and remove it from .gitignore, or set the variable to another module", variable, errs.Clip(name))
		}
		p.checkDjangoSettings(name + ".py")
	}
}

// scriptsOf returns the text of the source's shell scripts that have the names of those that a stage starts.
func (p *project) scriptsOf(stage Stage) (text string) {
	names := findAll(`([\w.-]+\.sh)\b`, stage.Entrypoint+" "+stage.Command)
	for word := range strings.FieldsSeq(stage.Entrypoint) {
		if name := find(`(?:^|/)(\w[\w-]*)$`, word); name != "" { // such as bin/docker-entrypoint
			names = append(names, name)
		}
	}
	for _, name := range names[:min(len(names), 5)] {
		patterns := []string{name, "*/" + name}
		for _, step := range stage.copies { // a script in a deeper folder is usually copied by name
			if i := slices.IndexFunc(step.from, func(from string) bool { return path.Base(from) == name }); i >= 0 {
				patterns = append(patterns, path.Join(".", step.from[i]))
			}
		}
		if file := cmp.Or(p.glob(patterns...)...); !slices.Contains(p.head(file, 512), 0) { // not a compiled program
			text += p.read(file) + "\n"
		}
	}
	return text
}

// reportArchivedPackages warns about a stage that installs packages for a Debian release that the mirrors no longer have.
func (p *project) reportArchivedPackages(dockerfile string) {
	if strings.Contains(dockerfile, "sources.list") && find(`(archive|snapshot)\.debian\.org`, dockerfile) != "" {
		return
	}
	for _, stage := range regexp.MustCompile(`(?im)^[ \t]*FROM[ \t]+(?:--\S+[ \t]+)*`).Split(dockerfile, 50)[1:] {
		image := os.Expand(find(`\A(?:[\w.-]+/library/)?(\S+)`, stage), func(name string) string {
			if _, set := p.spec.Build.Args[name]; set {
				return "unknown"
			}
			return cmp.Or(find(`^[ \t]*(?i:ARG)[ \t]+`+regexp.QuoteMeta(name)+`=["']?([\w.:/-]+)`, dockerfile), "unknown")
		})
		if repair := repairSources(image); repair != "" && !strings.Contains(image, "debian/eol") && find(`^[^#\n]*\b(apt(?:-get)? (?:-\S+ )*update)`, stage) != "" {
			p.warn("the Dockerfile installs packages in %s, whose Debian release is archived, so the build fails. Use a newer image, or add this line after each such FROM: RUN %s",
				errs.Clip(image), repair)
			return
		}
	}
}

// reportVolumeOwner warns that an image's user cannot write to a volume at a path that the image lacks, because root owns it.
// It applies to the project's volumes, and to one that an earlier warning asks for.
func (p *project) reportVolumeOwner(dockerfile string, stage Stage) {
	user := cmp.Or(p.spec.Container.Runtime.User, stage.user)
	if !bareImage.MatchString(stage.base) || user == "" || find(`^(root|0)(?::|$)`, user) != "" {
		return
	}
	dirs := p.suggestedVolumes()
	for _, v := range p.spec.Container.NamedVolumes() {
		if !v.ReadOnly {
			dirs = append(dirs, v.Path)
		}
	}
	for _, dir := range dirs {
		inSource := stage.workdir != "" && within(dir, stage.workdir) && p.hasDir(relative(stage.workdir, dir))
		if !inSource && find(`(?i)^[ \t]*((?:RUN|COPY|ADD|WORKDIR)\b.*(?:\b`+regexp.QuoteMeta(path.Base(dir))+`\b|mkdir[^&;]*\$))`, lineBreak.ReplaceAllString(dockerfile, " ")) == "" {
			p.warn("the image runs as %s and does not appear to create %s, so a volume there belongs to root and is not writable. "+
				"Create the directory for that user in the Dockerfile, or set user: root in kontiki.yaml", errs.Clip(user), dir)
			return
		}
	}
}

// reportNoCommand warns about an image that only provides tools, and names another Dockerfile that starts something.
func (p *project) reportNoCommand() {
	fix := "To run the application, "
	others := p.glob("Dockerfile?*", "*.Dockerfile", "*/Dockerfile*", "Containerfile")
	for _, name := range others[:min(len(others), 10)] {
		if s := ParseStage(p.read(name), ""); len(s.ports) > 0 && s.Entrypoint+s.Command != "" && !isAuxiliary(name) && find(`(?i)(dev|test|local)`, name) == "" {
			fix = "If " + name + " builds the application, set build.dockerfile in kontiki.yaml to it. Otherwise "
			break
		}
	}
	p.warn("the Dockerfile has no CMD or ENTRYPOINT, so the container exits immediately. %sset \"command\" in kontiki.yaml, or %s", fix, useAuto)
}
