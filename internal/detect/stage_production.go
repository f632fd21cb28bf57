package detect

import (
	"cmp"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

// apacheRoot is the document root and the working directory of the official image of PHP with Apache.
const apacheRoot = "/var/www/html"

// composeFiles matches the default names of a compose file.
var composeFiles = []string{"compose.y*ml", "docker-compose.y*ml"}

// copiesContext reports whether the instruction copies the whole build context.
func (c copyStep) copiesContext() bool {
	return slices.ContainsFunc(c.from, func(from string) bool { return path.Clean(from) == "." })
}

// sourceOf returns the file of the source that a stage copies to an absolute path, or "". known is false if the file may come
// from another stage.
func (p *project) sourceOf(stage Stage, file string) (name string, known bool) {
	for _, step := range slices.Backward(stage.copies) {
		rest, inside := strings.CutPrefix(file+"/", strings.TrimSuffix(step.to, "/")+"/")
		if !inside {
			continue
		} else if step.from == nil {
			return "", false
		}
		for _, from := range step.from {
			name := path.Join(from, rest)
			if matched, _ := path.Match(path.Base(from), path.Clean(rest)); matched && !p.hasDir(from) {
				name = path.Join(path.Dir(from), rest)
			}
			if p.has(name) {
				return name, true
			}
		}
	}
	return "", true
}

// reportDevelopmentImage warns about an image that starts a development server, or selects a development mode.
func (p *project) reportDevelopmentImage(dockerfile string, stage Stage) {
	c := p.spec.Container
	command, env := stage.Entrypoint+" "+stage.Command, map[string]string{}
	var manifest string
	if name, _ := p.sourceOf(stage, stage.abs("package.json")); name != "" && find(`(?:^|\s)(cd|--prefix|--cwd|--filter|--workspace)[ =]`, command) == "" {
		manifest = p.read(name)
	}
	if len(c.Runtime.Entrypoint) == 0 && (len(c.Command) == 0 || stage.commandSetting(manifest) == "entrypoint") {
		p.reportDevelopmentCommand(stage, manifest)
	} else {
		command = strings.Join(slices.Concat(c.Runtime.Entrypoint, c.Command), " ")
	}
	if p.spec.Build.Target == "" && !p.inCompose && slices.Contains([]string{"dev", "develop", "development"}, stage.Name) {
		p.warn("the Dockerfile's last stage, %s, is meant for development. Set build.target in kontiki.yaml to a production stage", stage.Name)
	}
	_, hasRackEnv := p.spec.Env["RACK_ENV"]
	scripts := command + " " + p.scriptsOf(stage)
	if !hasRackEnv && bareImage.MatchString(stage.base) && find(`\b(rails s(?:erver)?)\b`, command) != "" && find(`^[^#\n]*(RAILS_ENV|RACK_ENV|production)`, dockerfile+"\n"+scripts) == "" {
		env["RAILS_ENV"] = "development" // the default of Rails
	}
	for _, assignment := range stage.env {
		name, value, _ := strings.Cut(assignment, "=")
		env[name] = strings.Trim(value, "'")
	}
	modes := DevelopmentModes(env)
	modes = slices.DeleteFunc(modes[:min(len(modes), 10)], func(name string) bool {
		_, set := p.spec.Env[name]
		return set || find(`\b(`+name+`=["']?\w)`, scripts+cmp.Or(manifest, p.read("package.json"))) != "" // the command may override it
	})
	if len(modes) > 0 {
		p.warn("the image runs in a development or debug mode, which can reveal code and secrets. If you have not done so, set a production value for %s with kontiki env set",
			errs.ClipTo(strings.Join(modes, ", "), 200))
	}
	// The module is required once a variable selects production.
	names := slices.AppendSeq(slices.Collect(maps.Keys(env)), maps.Keys(p.spec.Env))
	if len(DevelopmentModes(env)) > 0 || find(`(?:^|_)(ENV|ENVIRONMENT)$`, strings.Join(slices.DeleteFunc(names, func(name string) bool { return name == "VIRTUAL_ENV" }), "\n")) != "" {
		if file := find(`^/?((?:\w+/)+prod(?:uction)?\.py)[ \t]*$`, p.read(".gitignore")); file != "" && !p.has(file) && p.hasDir(path.Dir(file)) && !strings.Contains(dockerfile+scripts, path.Base(file)) &&
			!p.mayMount(stage, file) {
			p.warn("Git ignores %s and the source lacks it, so the application may not start in production mode. Create it, read its secrets from variables, and remove it from .gitignore", errs.Clip(file))
		}
	}
}

// commandSetting returns the setting that replaces the stage's server. An ENTRYPOINT in the shell form ignores the command, and a
// development server in the JSON form gets it as arguments.
func (s Stage) commandSetting(manifest string) string {
	if s.shellEntrypoint || DevelopmentServer(s.Entrypoint, manifest) != "" {
		return "entrypoint"
	}
	return "command"
}

// reportDevelopmentCommand warns about an image that starts a development server. manifest is the text of its package.json.
func (p *project) reportDevelopmentCommand(stage Stage, manifest string) {
	command := stage.Entrypoint + " " + stage.Command
	// A condition may select another command, and only its text shows whether a script named serve is for development.
	if server := DevelopmentServer(command, manifest); server != "" && find(`(\b(?:if|case) |\|\|)`, command) == "" && (server != "run serve" || manifest != "") {
		p.warn("the Dockerfile's command starts a development server (%s). Set %q in kontiki.yaml to a production command, or %s", server, stage.commandSetting(manifest), useAuto)
	} else if server := ScriptServer(p.tree, p.dir, stage.Entrypoint, stage.Command); server != "" {
		p.warn("the image's start script runs a development server (%s). Replace it there with a production server, or %s", server, useAuto)
	}
}

// developmentMode matches NAME=VALUE.
var developmentMode = regexp.MustCompile(`(?i)^(\w+_)?(env(ironment)?=(dev|development|local)|debug=(true|1|on))$`)

// DevelopmentModes returns the sorted names of the variables that select a development or debug mode.
func DevelopmentModes(env map[string]string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(env)), func(name string) bool { return !developmentMode.MatchString(name + "=" + env[name]) })
}

// FromArguments returns the variables that the stage sets to the value of one of the build arguments.
func (s Stage) FromArguments(args map[string]string) map[string]string {
	env := map[string]string{}
	for _, assignment := range s.env {
		name, value, _ := strings.Cut(assignment, "=")
		if argument, ok := args[find(`^\$\{?(\w+)(?::?-[^}]*)?\}?$`, value)]; ok {
			env[name] = argument
		} else {
			delete(env, name)
		}
	}
	return env
}

// isApache reports whether the stage is based on the official image of PHP with Apache.
func (s Stage) isApache() bool {
	return find(`^(?:docker\.io/)?(?:library/)?(php):\S*apache`, s.base) != ""
}

// reportServedFiles warns about private files that the Dockerfile copies to Apache's default document root.
func (p *project) reportServedFiles(dockerfile string, stage Stage) {
	if !slices.ContainsFunc(stage.copies, func(step copyStep) bool { return step.copiesContext() && step.to == apacheRoot }) {
		return
	}
	ignored := strings.Fields(p.read(".dockerignore"))
	private := slices.DeleteFunc(p.servedFiles(dockerfile, stage), func(name string) bool {
		return slices.ContainsFunc(ignored, func(pattern string) bool {
			file, _ := path.Match(path.Base(pattern), path.Base(name))
			dir, _ := path.Match(strings.Trim(strings.TrimSuffix(pattern, "/*"), "/"), path.Dir(name))
			return file && !strings.HasSuffix(pattern, "/*") || dir
		})
	})
	if len(private) > 0 {
		p.warn("the Dockerfile copies the source to Apache's document root, so visitors can download %s. List such files in .dockerignore, deny them in .htaccess, or %s",
			errs.ClipTo(strings.Join(private, ", "), 200), useAuto)
	}
}

// servedFiles returns the dumps, databases and compose files that a stage serves if the project is Apache's default document root.
func (p *project) servedFiles(dockerfile string, stage Stage) []string {
	denies := func(dir string) bool {
		return find(`(?i)(deny|denied|\bF[],]|40[34]|public/)`, p.read(path.Join(dir, ".htaccess"))) != ""
	}
	if !stage.isApache() || stage.Entrypoint != "" || find(`(?i)(document_?root|/etc/apache2|APACHE_CONFDIR)`, dockerfile) != "" || denies(".") {
		return nil
	}
	private := p.glob(append([]string{"*.sql", "*.db", "*.sqlite", "*.sqlite3", "*/*.sql", "*/*.db", "*/*.sqlite", "*/*.sqlite3"}, composeFiles...)...)
	return slices.DeleteFunc(private[:min(len(private), 100)], func(name string) bool { return denies(path.Dir(name)) })
}

// ServedFiles returns the private files that visitors can download if a service mounts the folder dir of a tree at target.
func ServedFiles(dockerfile string, tree fs.FS, stage, dir, target string) []string {
	if path.Clean(target) != apacheRoot {
		return nil
	}
	p := project{tree: &limitedTree{tree: tree}, dir: dir}
	return p.servedFiles(dockerfile, ParseStage(dockerfile, stage))
}

// reportMountedSettings warns about a settings file that the image lacks, because the unused compose file mounts it.
func (p *project) reportMountedSettings(dockerfile string, stage Stage) {
	compose := cmp.Or(p.glob(composeFiles...)...)
	if compose == "" || slices.ContainsFunc(stage.copies, copyStep.copiesContext) {
		return
	}
	services := slices.DeleteFunc(composeServices(p.read(compose)), func(service string) bool {
		image := find(`^ +image: *["']?([^\s"']+)`, service)
		return !isBuilt(service) && (image == "" || !strings.Contains(service, ":"+stage.workdir+"/") || !p.isOwnImage(image, "Makefile"))
	})
	build := ""
	if !slices.ContainsFunc(services, isBuilt) {
		build = ", after you replace the service's image with \"build: .\""
	}
	for _, mount := range findAll(`^[ \t]*- ["']?(?:\.|\$PWD|\$\{PWD\})/(\w[\w./-]*:/[\w./-]+\.(?:json|ya?ml|toml|ini|conf|cfg))\b`, strings.Join(services, "\n")) {
		file, target, _ := strings.Cut(mount, ":")
		// Outside the top of the source, a file counts only if a variable or the command names it.
		named := strings.Count(Stage{env: stage.env, Entrypoint: stage.Entrypoint, Command: stage.Command}.settings(), target)
		used := named > 0 && !p.mayMount(stage, target[1:]) && !strings.Contains(p.scriptsOf(stage), path.Base(target)) || len(stage.workdir) > 1 && within(target, stage.workdir) && path.Dir(file) == "."
		if name, known := p.sourceOf(stage, target); name == "" && known && used && strings.Count(dockerfile, path.Base(target)) <= named {
			p.warn("the image lacks %s, which only %s mounts. If the application needs it, provide %s and pass -f %s%s", target, compose, file, compose, build)
			return
		}
	}
}

// reportOtherTargets warns if the unused compose file runs several stages of the Dockerfile, and no setting selects one.
func (p *project) reportOtherTargets(dockerfile string) {
	compose := cmp.Or(p.glob(composeFiles...)...)
	var targets []string
	for _, service := range composeServices(p.read(compose)) {
		target := find(`^[^#\n]*\btarget: *["']?([A-Za-z][\w.-]*)`, service)
		if target != "" && isBuilt(service) && find(`(?i)(dev|test|lint|debug|build)`, target) == "" && find(`^ +(profiles) *:`, service) == "" && ParseStage(dockerfile, target).Name != "" {
			targets = append(targets, target)
		}
	}
	if targets = slices.Compact(slices.Sorted(slices.Values(targets))); len(targets) > 1 && p.spec.Build.Target == "" {
		p.warn("%s runs several stages of the Dockerfile (%s), and only the last stage is deployed. To deploy all of them, pass -f %s. To choose one, set build.target in kontiki.yaml",
			compose, errs.ClipTo(strings.Join(targets, ", "), 200), path.Join(p.dir, compose))
	}
}

// composeServices returns the text of each service in a compose file.
func composeServices(compose string) []string {
	services := find(`^services *:.*\n((?:(?:[ #].*)?(?:\n|\z))*)`, compose)
	indent := find(`^( +)[^\s#]`, services)
	if indent == "" || len(indent) > 16 {
		return nil
	}
	return regexp.MustCompile(`(?m)^`+indent+`[^\s#]`).Split(services, 100)
}

// isBuilt reports whether the text of a service builds it from the compose file's own folder.
func isBuilt(service string) bool {
	return find(`^[^#\n]*\b(build|context): *["']?\./?["']?(?:[\s,}]|$)`, service) != ""
}

// buildsDockerfile reports whether a service of a compose file builds the project's Dockerfile.
func (p *project) buildsDockerfile(file, service string) bool {
	context := find(`^[^#\n]*\b(?:build|context): *["']?([\w./-]+)`, service)
	dockerfile := cmp.Or(find(`^[^#\n]*\bdockerfile: *["']?([\w./-]+)`, service), "Dockerfile")
	return context != "" && path.Join(p.dir, path.Dir(file), context, dockerfile) == cmp.Or(p.spec.Build.Dockerfile, path.Join(p.dir, "Dockerfile"))
}

// builtServices returns the text of the services in a compose file that are built from the file's own folder.
func builtServices(compose string) string {
	return strings.Join(slices.DeleteFunc(composeServices(compose), func(service string) bool { return !isBuilt(service) }), "\n")
}

// reportNoPort warns about an image without a port, and names the port if fly.toml or the compose file has exactly one for it.
// A service counts if it builds the Dockerfile, or runs an image with a mount in the stage's working directory.
func (p *project) reportNoPort(stage Stage) {
	if !bareImage.MatchString(stage.base) || len(stage.ports) > 0 || p.spec.Container.Port != 0 || len(p.spec.Network.Ports) > 0 {
		return
	}
	file, ports := "fly.toml", findAll(`^[ \t]*internal_port *= *(\d{2,5})\b`, p.read("fly.toml"))
	if ports == nil {
		file = cmp.Or(p.glob(composeFiles...)...)
		for _, service := range composeServices(p.read(file)) {
			if p.buildsDockerfile(file, service) ||
				!strings.Contains(service, "build:") && len(stage.workdir) > 1 && strings.Contains(service, ":"+stage.workdir+"/") {
				list := find(`^ +ports:(.*(?:\n *[-#].*)*)`, service)
				ports = append(ports, findAll(`(?:- |[\[ ]["']|\[|\S:|target: )(\d{2,5})(?:/tcp)?["']? *(?:[,\]#]|$)`, regexp.MustCompile(`#.*`).ReplaceAllString(list, ""))...)
			}
		}
	}
	fix := "set port in kontiki.yaml, or pass --port"
	if ports = slices.Compact(ports); len(ports) == 1 {
		fix = "set port: " + ports[0] + " in kontiki.yaml, or pass --port " + ports[0] + " (the port in " + file + ")"
	}
	p.warn("the Dockerfile exposes no port, so the project gets no URL. If it serves HTTP, %s", fix)
}
