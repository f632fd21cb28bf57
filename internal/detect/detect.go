// Package detect recognizes the stack of a source tree from its files and generates a Dockerfile for it. It runs nothing, uses no
// network and reads only a few files, so the CLI and the build node reach the same result.
//
// Each stack has one file with a detector that fills in a recipe. dockerfile.go renders the recipe.
package detect

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// Plan describes how a source tree is built and run.
type Plan struct {
	Stack   string   `json:"stack"`            // such as "Python 3.12, Flask"
	Reasons []string `json:"reasons"`          // each decision, with the file that it is based on
	Context string   `json:"context"`          // the build context; "." for the whole tree
	Output  string   `json:"output,omitempty"` // the directory of a static site; "" for an application
	// Processes are the long-running commands. The first one is the image's default command.
	Processes []Process `json:"processes,omitempty"`
	Release   string    `json:"release,omitempty"` // the Procfile's release command
	// Warnings name the parts of the project that do not run or are unfit for production, each with a fix.
	Warnings []string `json:"warnings,omitempty"`

	recipe recipe
	spec   fsm.Spec

	detected  struct{ reasons, warnings []string } // without those of placeData
	live      *Live                                // nil for a new project
	variables []string                             // see WithVariables
	volumes   []string                             // the image's VOLUME paths
}

// stack is a supported language or site generator.
type stack struct {
	markers  []string // the detector runs if any of these files exists
	commands []string // programs that identify the stack in a start command
	detect   func(*project) error
}

// stacks is in order of precedence. Node.js is late, because other stacks use a package.json for their assets. Zola is last,
// because applications can have the same files.
var stacks = []stack{
	{hugoConfigs, nil, detectHugo},
	{[]string{"requirements.txt", "pyproject.toml", "Pipfile", "manage.py"},
		[]string{"python", "python3", "gunicorn", "uvicorn", "hypercorn", "daphne", "flask", "fastapi", "celery", "streamlit", "uv", "poetry"}, detectPython},
	{[]string{"Gemfile"}, []string{"bundle", "ruby", "rails", "puma", "rackup"}, detectRuby},
	{[]string{"composer.json", "index.php", "public/index.php", "htdocs/index.php"}, []string{"php", "apache2-foreground", "heroku-php-apache2", "heroku-php-nginx"}, detectPHP},
	{[]string{"go.mod"}, nil, detectGo},
	{javaMarkers, []string{"java"}, detectJava},
	{[]string{"Cargo.toml"}, nil, detectRust},
	{[]string{"package.json"}, []string{"node", "npm", "npx", "pnpm", "yarn", "bun", "next"}, detectNode},
	{zolaConfigs, nil, detectZola},
}

// markers summarizes the files that Detect looks for.
const markers = "package.json, requirements.txt, pyproject.toml, Pipfile, go.mod, pom.xml, build.gradle, Cargo.toml, Gemfile, composer.json, index.php or hugo.toml"

// UnusedSettings is the warning for a tree that has a Dockerfile, and settings for a generated one.
const UnusedSettings = "the source has a Dockerfile, so build.image, build.runtime_image, build.packages, build.command and build.start are ignored. Set build.auto to true to use a generated Dockerfile instead"

// ErrUnrecognized is wrapped by the error for a tree that has no file of any supported stack.
var ErrUnrecognized = errors.New("no supported language or framework was found")

// Unrecognized adds the supported stacks to the error for a tree that has no Dockerfile and no site. It returns nil for nil.
// names are the sorted paths of the tree's files.
func Unrecognized(err error, names []string) error {
	if err == nil {
		return nil
	}
	e := errs.From(err)
	return errs.New(e.Code, "%s. No supported language or framework was detected (looked for %s)", e.Message, markers).WithField(e.Field).
		WithHint("%s. %s", e.Hint, suggestPaths(names))
}

// suggestPaths names the applications and Dockerfiles near the top of a tree that a setting could select.
func suggestPaths(names []string) string {
	var folders, dockerfiles []string
	for _, name := range names {
		dir := path.Dir(name)
		if strings.Count(name, "/") > 2 || name[0] == '.' || Excludes(name) || isAuxiliary(strings.TrimPrefix(name, "build/")) {
			continue
		}
		if base := path.Base(name); isDockerfile(name) {
			dockerfiles = append(dockerfiles, name)
		} else if dir != "." && Recognizes(func(marker string) bool { return marker == base && !strings.HasPrefix(base, "config.") }) {
			if parent := path.Dir(dir); base == "index.php" && path.Base(dir) == "public" && parent != "." {
				dir = parent
			}
			folders = append(folders, dir)
		}
	}
	hint := "If the application is in a subfolder, set build.context to it"
	if slices.Sort(folders); folders != nil {
		hint = "To deploy an application in a subfolder, set build.context to one of: " + errs.ClipTo(strings.Join(slices.Compact(folders), ", "), 200)
	}
	if dockerfiles != nil {
		hint += ". To use a Dockerfile, set "
		if slices.ContainsFunc(dockerfiles, func(name string) bool { return path.Base(name) == "Dockerfile" }) { // no other name is a default
			hint += "build.context to its folder or "
		}
		hint += "build.dockerfile to its path: " + errs.ClipTo(strings.Join(dockerfiles, ", "), 200)
	}
	return hint
}

func isDockerfile(name string) bool {
	base := path.Base(name)
	return base == "Containerfile" || slices.Contains(strings.Split(base, "."), "Dockerfile") && path.Ext(base) != ".dockerignore"
}

// errNoStart is wrapped by the error for a project without a server, such as one whose manifest lists only tools.
var errNoStart = errors.New("no start command")

// errOtherStack is returned by a detector whose marker file turns out to belong to another tool.
var errOtherStack = errors.New("not this stack")

// Applies reports whether a tree is built with a generated Dockerfile. has reports whether a file exists. compose is true if the
// tree has a compose file, and unbuilt if its index.html loads sources that browsers cannot run.
func Applies(spec fsm.Spec, has func(name string) bool, compose, unbuilt bool) bool {
	switch b := spec.Build; {
	case spec.Compose.IsSet():
		return false
	case b.Auto:
		return true
	case b.NamesDockerfile(), has(path.Join(b.Context, "Dockerfile")), has(path.Join(b.Context, "dockerfile")):
		return false
	case b.CustomizesAuto():
		return true
	case b.Output != "":
		return false
	case b.Context != "":
		return true
	case has("index.html"), has("index.htm"):
		return unbuilt
	}
	return !compose
}

// Recognizes reports whether the top of a tree has a file of a supported stack, without reading any file.
func Recognizes(has func(name string) bool) bool {
	return slices.ContainsFunc(stacks, func(s stack) bool { return slices.ContainsFunc(s.markers, has) })
}

// Detect returns the plan for the folder of tree that spec.Build.Context names. Errors have the code NoIndex if there is nothing
// to build or start, and Invalid if a file cannot be parsed.
func Detect(tree fs.FS, spec fsm.Spec) (*Plan, error) {
	limited := &limitedTree{tree: tree}
	plan, err := detect(limited, spec)
	if limited.err != nil {
		return nil, limited.err
	}
	if e, ok := err.(*errs.Error); ok && strings.Contains(e.Hint, "add a Dockerfile") {
		extended := *e
		err = extended.WithHint("%s%s", e.Hint, suggestDockerfile(tree, spec))
	}
	return plan, err
}

func detect(tree *limitedTree, spec fsm.Spec) (*Plan, error) {
	base := project{tree: tree, dir: cmp.Or(spec.Build.Context, "."), settings: spec.Build, spec: spec}
	processes, err := parseProcfile(base.read("Procfile"))
	if err = cmp.Or(base.err, err); err != nil {
		return nil, err
	}
	base.useProcfile(processes)
	var first error
	for _, s := range ordered(base.start) {
		p := base
		if p.first(s.markers...) == "" {
			continue
		}
		err := s.detect(&p)
		switch {
		case p.err != nil:
			return nil, p.err
		case err == nil:
			p.addPrograms()
			p.findFixedPort()
			p.searchSources()
			p.reportOmissions(s, base)
			return p.plan(spec), nil
		case !errors.Is(err, errOtherStack):
			first = cmp.Or(first, err)
		}
	}
	if p := base; p.hasPHPHandlers() && detectPHP(&p) == nil && p.err == nil {
		if p.searchSources(); p.err != nil {
			return nil, p.err
		}
		return p.plan(spec), nil
	}
	if first != nil {
		return nil, first
	}
	where := ""
	if base.dir != "." {
		where = " in " + base.dir
	}
	return nil, errs.New(errs.NoIndex, "%w%s: looked for %s", ErrUnrecognized, where, markers).
		WithHint("add a Dockerfile, or set build.context in kontiki.yaml to the application's folder")
}

// ordered returns the stacks, starting with the one that a start command belongs to.
func ordered(start string) []stack {
	program, _, _ := strings.Cut(start, " ")
	i := slices.IndexFunc(stacks, func(s stack) bool { return slices.Contains(s.commands, path.Base(program)) })
	if i < 0 {
		return stacks
	}
	return slices.Concat(stacks[i:i+1], stacks[:i], stacks[i+1:])
}

// useProcfile sets the commands that the Procfile and the settings specify.
func (p *project) useProcfile(processes []Process) {
	for _, process := range processes {
		switch process.Name {
		case Web:
			p.start, p.startFrom = process.Command, "Procfile"
		case "release":
			p.release = process.Command
		case "console", "rake": // interactive commands, which would exit immediately
		default:
			p.workers = append(p.workers, process)
		}
	}
	if p.settings.Start != "" {
		p.start, p.startFrom = p.settings.Start, "build.start"
	}
	if p.settings.Output != "" {
		p.output, _ = strings.CutPrefix(p.settings.Output, p.dir+"/")
		if p.settings.Output == p.dir {
			p.output = "."
		}
	}
}

// plan applies the settings that override the detector's choices.
func (p *project) plan(spec fsm.Spec) *Plan {
	r, b := p.recipe, p.settings
	if b.Image != "" {
		r.buildImage, r.runtimeImage = "", b.Image
		if p.output != "" {
			r.buildImage = b.Image
		}
		p.because("base image %s (build.image)", b.Image)
	}
	if b.RuntimeImage != "" && p.output == "" {
		r.buildImage, r.runtimeImage = cmp.Or(r.buildImage, r.runtimeImage), b.RuntimeImage
		p.because("runtime image %s (build.runtime_image)", b.RuntimeImage)
	}
	if b.Command != "" {
		if r.build = []string{b.Command}; strings.ContainsAny(b.Command, `;|#\`) { // these would affect the rest of the step
			r.build = []string{"sh -c " + quote(b.Command)}
		}
		p.because("build command: %s (build.command)", b.Command)
	} else if len(r.build) > 0 {
		p.because("build command: %s", strings.Join(r.build, " && "))
	}
	plan := &Plan{Stack: strings.Join(p.names, ", "), Context: p.dir, Output: p.output, spec: spec}
	commands := slices.Clone(r.build)
	if p.output != "" {
		p.because("static site in %s", p.output)
		if p.has("netlify.toml") {
			r.siteFiles = []string{"netlify.toml"}
		}
	} else {
		if plan.Processes, plan.Release = p.workers, p.release; p.start != "" {
			plan.Processes = slices.Insert(plan.Processes, 0, Process{Web, p.start})
			p.because("start command: %s (%s)", p.start, p.startFrom)
		}
		for _, process := range plan.Processes {
			commands = append(commands, process.Command)
		}
	}
	r.scripts = p.usedScripts(append(commands, p.release), r.scripts)
	if r.workspace != "" {
		plan.Context = r.workspace
		r.workdir = relative(r.workspace, p.dir)
	}
	plan.detected.reasons, plan.detected.warnings, plan.recipe = p.reasons, p.warnings, r
	plan.placeData()
	return plan
}

// usedScripts returns the given scripts of the tree and those that the commands run.
func (p *project) usedScripts(commands, known []string) []string {
	for _, command := range commands {
		for word := range strings.FieldsSeq(command) {
			name := path.Clean(strings.TrimRight(word, ";"))
			if (strings.Contains(word, "/") || path.Ext(name) == ".sh") && fs.ValidPath(name) && p.isScript(name) {
				known = append(known, name)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(known)))
}

// HasServices reports whether the processes run as the services of an application. A single web process runs as one container.
func (p *Plan) HasServices() bool {
	return slices.ContainsFunc(p.Processes, func(process Process) bool { return process.Name != Web })
}

// Services returns the names of the services and jobs. A single container or a site is the service "".
func (p *Plan) Services() []string {
	names := []string{""}
	if p.HasServices() {
		names = nil
		for _, process := range p.Processes {
			names = append(names, process.Name)
		}
	}
	for _, job := range p.spec.Jobs {
		names = append(names, job.Name)
	}
	return names
}

// Dockerignore returns the patterns that follow those of the tree's .dockerignore. They include the files that the Dockerfile
// copies by name, and exclude those that must never enter a build.
func (p *Plan) Dockerignore() (patterns []string) {
	for _, name := range p.recipe.manifests {
		if name != "." && plainWord.MatchString(name) {
			patterns = append(patterns, "!"+name)
		}
	}
	return append(patterns, excludedPatterns()...)
}

// Summary returns the plan as lines for a deployment plan or log.
func (p *Plan) Summary() []string {
	lines := append([]string{"detected " + p.Stack}, p.Reasons...)
	for _, process := range p.Processes {
		if process.Name != Web {
			lines = append(lines, "service "+process.Name+": "+process.Command+" (Procfile)")
		}
	}
	if p.Release != "" && len(p.spec.Container.Release) == 0 {
		lines = append(lines, "release command: "+p.Release+" (Procfile)")
	}
	return lines
}

// noStart returns the error for a stack whose start command cannot be determined.
func noStart(stack, looked string) error {
	return errs.New(errs.NoIndex, "found a %s project, but %w: looked for a Procfile and %s", stack, errNoStart, looked).
		WithHint("add a Procfile with a line such as \"web: COMMAND\", set build.start in kontiki.yaml, or add a Dockerfile. For a static site, set build.command and build.output instead")
}

// noteMigrations points out that nothing migrates the database of a framework that has migrations.
func (p *project) noteMigrations() {
	if len(p.spec.Container.Release) == 0 && p.release == "" && find(`(migrate|upgrade)`, p.start) == "" {
		p.because("migrations do not run automatically; to run them, set \"release\" in kontiki.yaml or in a Procfile")
	}
}

// because records the reason for a decision.
func (p *project) because(format string, args ...any) {
	p.reasons = append(slices.Clip(p.reasons), fmt.Sprintf(format, args...))
}

// warn records a problem that does not prevent the deployment. The text must include a fix.
func (p *project) warn(format string, args ...any) {
	p.warnings = append(slices.Clip(p.warnings), fmt.Sprintf(format, args...))
}

// UrgentFirst returns the warnings with those about data loss and exposure first, because a deployment stores only the
// beginning of a long list.
func UrgentFirst(warnings []string) []string {
	urgent := regexp.MustCompile(`(is|are) lost|without TLS|stays publi|visitors can download`)
	var first, rest []string
	for _, warning := range warnings {
		if urgent.MatchString(warning) {
			first = append(first, warning)
		} else {
			rest = append(rest, warning)
		}
	}
	return append(first, rest...)
}
