package detect

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// skippedScript is a build step that the project defines and the generated build does not run.
type skippedScript struct{ name, command string }

// reportOmissions warns about the parts of the project that the plan leaves out. undecided is the project before detection.
func (p *project) reportOmissions(s stack, undecided project) {
	p.reportMissingWeb(s, undecided)
	p.findFrontEnd()
	for _, script := range p.skipped {
		if p.settings.Command == "" {
			p.warn("%s does not run. If the application needs it, set build.command in kontiki.yaml to: %s", script.name,
				strings.Join(append(slices.Clone(p.build), script.command), " && "))
		}
	}
	p.noteDockerfiles()
	p.reportExcludedSource()
	if _, err := fs.Stat(p.tree, "Procfile"); err == nil && p.dir != "." && p.output == "" && !p.has("Procfile") {
		p.warn("the Procfile in the root is ignored, because it is outside build.context. Put this application's Procfile in %s", p.dir)
	}
	p.reportAppJSON()
	p.reportSchedule(p.commands() + "\n" + p.scriptsOf(Stage{Command: p.commands()}))
	p.reportDocumentedCron()
	p.reportPlatforms(nil, `add "%s: %s" to a Procfile that also has a web process`)
	for _, program := range findAll(`(?:^|[;&][ \t]*)(?:\./)?([\w/-]+\.sh|bin/start-[\w-]+)(?:[ \t]|$)`, p.commands()) {
		if p.startFrom == "Procfile" && !path.IsAbs(program) && p.first(program, "bin/"+program) == "" && !p.settings.CustomizesAuto() && !calls(p.commands(), "cd") {
			p.warn("the Procfile runs %s, which is not in the source. If it comes from a Heroku buildpack, remove it from the commands", program)
			break
		}
	}
	if p.startFrom == "Procfile" && DevelopmentServer(p.start, p.read("package.json")) != "" {
		p.warn("the web process in the Procfile runs a development server. Remove that line to use the detected production server, or change the command")
	}
	for _, w := range p.workers {
		if server := DevelopmentServer(w.Command, p.read("package.json")); server != "" {
			p.warn("the %s process in the Procfile runs a development server (%s). Remove that line, or change the command", w.Name, server)
		}
	}
}

// reportExcludedSource warns about a .dockerignore that admits only the output of a local build, as that of Quarkus does.
func (p *project) reportExcludedSource() {
	rules := p.read(".dockerignore")
	included := findAll(`^!\.?/?([^/\s]+)`, rules)
	if p.workspace == "" && find(`^(\*\*?|\*\*/\*)[ \t]*$`, rules) != "" &&
		!slices.ContainsFunc(included, func(name string) bool {
			return name != "target" && (strings.Contains(name, "*") || p.stat(name) != nil)
		}) {
		p.warn(".dockerignore excludes the whole source, so the generated build lacks the application. Remove the pattern that matches all files")
	}
}

// noteDockerfiles names the Dockerfiles that a setting could select instead of the generated one.
func (p *project) noteDockerfiles() {
	if p.settings.Auto {
		return
	}
	var names []string
	for _, name := range p.nearestFiles() {
		if isDockerfile(name) && strings.Count(name, "/") <= 2 && !isForDevelopment(name) {
			names = append(names, path.Join(p.dir, name))
		}
	}
	if len(names) == 1 {
		p.because("%s is not used; to build it instead, set build.dockerfile in kontiki.yaml to it", errs.Clip(names[0]))
	} else if names != nil {
		p.because("these Dockerfiles are not used: %s; to build one instead, set build.dockerfile in kontiki.yaml to it", errs.ClipTo(strings.Join(names, ", "), 200))
	}
}

// isForDevelopment reports whether the path of a Dockerfile or compose file shows that it is not meant for production.
func isForDevelopment(name string) bool {
	return isAuxiliary(name) || find(`(?i)(?:^|[/_.-])(dev|develop(?:ment)?|devcontainer|debug|test(?:ing)?|local|ci)(?:$|[/_.-])`, name) != ""
}

// reportMissingWeb explains a Procfile without a web process. The detected server is not started, because the project may be private.
func (p *project) reportMissingWeb(s stack, trial project) {
	if p.start != "" || p.output != "" {
		return
	}
	trial.workers = nil
	if s.detect(&trial) == nil && trial.start != "" && !slices.ContainsFunc(p.workers, func(w Process) bool {
		return strings.HasSuffix(w.Command, path.Base(trial.start[strings.LastIndex(trial.start, " ")+1:])) || find(`^(npm|yarn|pnpm) (?:run )?start$`, w.Command) != ""
	}) {
		p.warn("the Procfile has no web process, so nothing is served. To serve the application, add this line to it: web: %s", trial.start)
		return
	}
	p.because("the Procfile has no web process, so nothing is served")
}

// frontEndFolders are the usual names of a front end's folder.
var frontEndFolders = []string{"client", "frontend", "front-end", "web", "ui"}

// FrontEnds returns the top-level folders of a tree that hold a front end which has not been built. A page or a framework's
// settings distinguish it from a library. It opens no file, because the dashboard knows only the names of these files.
func FrontEnds(tree fs.FS) []string {
	return slices.DeleteFunc(slices.Clone(frontEndFolders), func(dir string) bool {
		has := func(name string) bool {
			_, err := fs.Stat(tree, path.Join(dir, name))
			return err == nil
		}
		return !has("package.json") || has("build/index.html") || has("dist/index.html") || !slices.ContainsFunc([]string{"index.html", "public/index.html",
			"src/index.html", "src/app.html", "next.config.js", "next.config.mjs", "next.config.ts", "nuxt.config.js", "nuxt.config.ts", "astro.config.mjs"}, has)
	})
}

// findFrontEnd records the build of a front end in its own folder as skipped, unless the project's build refers to that folder
// or the source has its output. The folder must have a usual name, or a bundler's configuration.
func (p *project) findFrontEnd() {
	if p.output != "" {
		return
	}
	known := strings.Join(slices.Concat(p.manifests, p.build, findAll(`"(?:[\w-]*(?:build|install|production)[\w:-]*|prepare)"\s*:\s*"((?:[^"\\]|\\.)*)"`, p.read("package.json"))), " ")
	dirs := slices.Clone(frontEndFolders)
	for _, file := range p.glob("*/package.json") {
		if dir := path.Dir(file); !slices.Contains(dirs, dir) && plainWord.MatchString(dir) && !isAuxiliary(file) &&
			p.glob(dir+"/webpack.*js", dir+"/webpack.*ts", dir+"/vite.config.*", dir+"/rollup.config.*", dir+"/rspack.config.*", dir+"/esbuild.*") != nil {
			dirs = append(dirs, dir)
		}
	}
	for _, dir := range dirs {
		file := dir + "/package.json"
		if find(`("build")\s*:`, p.read(file)) == "" || find(`\b(`+regexp.QuoteMeta(dir)+`)\b`, known) != "" || p.first(dir+"/build/index.html", dir+"/dist/index.html") != "" {
			continue
		}
		usual, hasNode := slices.Contains(frontEndFolders, dir), strings.HasPrefix(p.buildImage, "node:") || slices.Contains(p.buildSetup, nodePath)
		command := "(cd " + dir + " && npm install --include=dev && npm run build)"
		if !usual && !hasNode && !strings.HasPrefix(p.runtimeImage, "node:") {
			command += ". Also add nodejs and npm to build.packages"
		}
		p.skipped = append(p.skipped, skippedScript{"the build script in " + file, command + ". If the application does not serve that front end, deploy it as another project, with build.context set to " + path.Join(p.dir, dir)})
		if !usual || find(`\b(npm|npx)\b`, p.settings.Command) == "" { // for other folders, existing projects install Node.js themselves
			continue
		}
		if !hasNode {
			p.addNode()
		}
		p.allowWebpack4(decode[packageJSON](p, file))
	}
}

// reportAppJSON lists what Heroku's app.json would configure. Its values are often meant for review apps, so none is applied.
func (p *project) reportAppJSON() {
	var manifest struct {
		Env, Scripts, Formation map[string]json.RawMessage
		Addons, Cron            []json.RawMessage
	}
	_ = json.Unmarshal([]byte(p.read("app.json")), &manifest) // other tools use this name too
	var todo, variables []string
	for _, name := range slices.Sorted(maps.Keys(manifest.Env)) {
		if _, set := p.spec.Env[name]; !set && name != "BUILDPACK_URL" && find(`"required"\s*:\s*(false)`, string(manifest.Env[name])) == "" {
			variables = append(variables, name)
		}
	}
	add := func(applies bool, text string) {
		if applies {
			todo = append(todo, text)
		}
	}
	add(variables != nil, "set the variables "+errs.ClipTo(strings.Join(variables, ", "), 300)+" with kontiki env set")
	schedules := func(addon json.RawMessage) bool { return find(`"(scheduler)[:"]`, string(addon)) != "" }
	add(slices.ContainsFunc(manifest.Addons, func(addon json.RawMessage) bool { return !schedules(addon) }), "replace its add-ons with kontiki db add or with projects")
	add(slices.ContainsFunc(manifest.Addons, schedules) && len(p.spec.Jobs) == 0, "add the commands that its scheduler add-on runs to \"jobs\" in kontiki.yaml")
	add(len(manifest.Scripts) > 0 && p.release == "" && len(p.spec.Container.Release) == 0, "run its scripts with kontiki run, or as \"release\" in kontiki.yaml")
	add(len(manifest.Cron) > 0 && len(p.spec.Jobs) == 0, "move its cron entries to \"jobs\" in kontiki.yaml")
	add(slices.ContainsFunc(slices.Collect(maps.Values(manifest.Formation)), func(process json.RawMessage) bool {
		return cmp.Or(find(`"quantity"\s*:\s*(\d+)`, string(process)), "1") != "1"
	}), "set \"replicas\" in kontiki.yaml instead of its formation")
	if todo != nil {
		p.warn("app.json is not applied. If you have not done so, %s", strings.Join(todo, "; "))
	}
}

// settingsIncludes matches, by file extension, the inclusion of a settings file that must exist.
var settingsIncludes = map[string]string{
	".php": `\b(?:require|include)(?:_once)?\b[^;\n]*["'](?:\.{0,2}/)*((?:[\w-]+/)*(?:config|db|database|settings|secrets|credentials)(?:\.inc)?\.php)["']`,
	".py":  `\.from_pyfile\(["']([\w./-]+)["']\)`,
}

// reportProxyDownloads warns about code that leaves the sending of a file to nginx or Apache.
func (p *project) reportProxyDownloads(sources []sourceFile) {
	for _, s := range sources {
		if header := find(`["'](X-Accel-Redirect|X-Sendfile)\b`, s.text); header != "" {
			p.warn("%s can respond with %s, which Kontiki does not act on, so those downloads would be empty. Configure the application to send files itself", s.name, header)
			return
		}
	}
}

// reportMissingSettings warns about a file with settings that the code includes and the source lacks, usually because Git ignores it.
func (p *project) reportMissingSettings(sources []sourceFile, names []string) {
	for _, s := range sources {
		pattern := settingsIncludes[extension(s.name)]
		if pattern == "" || extension(s.name) == ".php" && find(`\b(file_exists|is_file)\(`, s.text) != "" {
			continue
		}
		files := findAll(pattern, s.text)
		if len(files) > 0 && s.hasAny("instance_relative_config=True") {
			files[0] = path.Join("instance", files[0])
		}
		if find(`^(config(?:uration)?|settings)\.php$`, path.Base(s.name)) != "" { // a neighbor with any name, such as one that an installer creates
			files = append(files, findAll(`^require(?:_once)?[ (]+["']([a-z_.-]+\.php)["']`, s.text)...)
		}
		for _, file := range files {
			if len(names) < maxListedEntries/2 && !isAuxiliary(file) && !p.has(file) && !p.has(path.Join(path.Dir(s.name), file)) &&
				!slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, "/"+file) }) {
				create, base := "Create it", path.Base(file)
				stem := strings.TrimSuffix(base, path.Ext(base))
				if examples := p.glob(stem+"?example*", base+".example", "*/"+stem+"?example*", "*/"+base+".example"); examples != nil {
					create = "Copy " + examples[0] + " to " + path.Join(path.Dir(examples[0]), base)
				}
				p.warn("%s includes %s, which is not in the source. %s, read its secrets from variables, and check that .gitignore does not exclude it", s.name, file, create)
				return
			}
		}
	}
}

// reportIgnoredSettings warns about a settings file that the code names, Git ignores and the source lacks. Files for one machine, such
// as config.local.json, are usually optional. So are those that the text of a build or a start script mentions.
// stage has the application's directory and the image's volumes.
func (p *project) reportIgnoredSettings(sources []sourceFile, stage Stage, scripts string) {
	const settings = `^/?((?:[\w-]+/)*(?:\w[\w.-]*\.(?:toml|ini|conf|cfg)|(?:config|settings|secrets|credentials)\.(?:json|ya?ml|js)))[ \t]*$`
	ignored := findAll(settings, p.read(".gitignore"))
	for _, file := range ignored[:min(len(ignored), 10)] {
		if example := cmp.Or(p.glob("*/" + strings.TrimSuffix(file, path.Ext(file)) + "?example*")...); example != "" && !strings.Contains(file, "/") &&
			slices.ContainsFunc(sources, func(s sourceFile) bool { return s.hasAny(path.Join(path.Dir(example), file)) }) {
			file = path.Join(path.Dir(example), file) // Git ignores the name in every folder
		}
		if p.has(file) || isTestName(file) || find(`(?i)(local|dev|override)`, file) != "" || strings.Contains(scripts, path.Base(file)) || p.mayMount(stage, file) {
			continue
		}
		for _, s := range sources {
			named := find(`["'\x60]/?((?:\.{1,2}/)*`+regexp.QuoteMeta(file)+`)["'\x60]`, s.text)
			if stem := strings.TrimSuffix(path.Base(file), path.Ext(file)); named == "" && s.hasAny(`SetConfigName("`+stem+`")`) &&
				p.glob(stem+".*ml", stem+".json", "*/"+stem+".*ml", "*/"+stem+".json") == nil &&
				!slices.ContainsFunc(sources, func(s sourceFile) bool { return s.hasAny("AutomaticEnv(", "BindEnv(", "BindPFlag") }) {
				named = file // Viper adds the extension, and has no other source of settings
			}
			if named == "" || isToolConfig(s.name) || p.has(path.Join(path.Dir(s.name), named)) {
				continue
			}
			writer, dir := slices.IndexFunc(sources, func(s sourceFile) bool { return s.writes(regexp.QuoteMeta(file)) }), path.Dir(file)
			switch {
			case writer < 0 || dir == "." || scripts != "" || p.workspace != "" || p.holdsCode(dir):
				p.warn("%s names %s, which Git ignores and the source lacks. If the application requires the file, create it without secrets and remove it from .gitignore, "+
					"or keep it on a volume. If the application writes it, it is lost without a volume when the container is replaced", s.name, file)
			default:
				p.warn("%s writes %s, which is lost when the container is replaced, so an installer would be open to visitors again. Add %s. "+
					"If the project is live, first save the files with kontiki exec", sources[writer].name, file, p.volumesFix(p.newVolume(path.Join(appDir, dir))))
			}
			return
		}
	}
}

// reportIgnoredContent warns about a site whose pages Git ignores, unless a script or a module may provide them during the build.
func (p *project) reportIgnoredContent() {
	dir := find(`^/?((?:src/)?(?:content|_?posts))(?:/\*{0,2})?[ \t]*$`, p.read(".gitignore"))
	if dir != "" && !p.hasContent(dir) && !p.has("go.mod") && !p.hasExtraBuildSteps() {
		p.warn("Git ignores %s, so the site is built without those pages. Unless the build creates them, remove the directory from .gitignore", dir)
	}
}

// hasExtraBuildSteps reports whether the build runs more than the framework's command, and so may create files that Git ignores.
func (p *project) hasExtraBuildSteps() bool {
	return p.settings.Command != "" || find(`("(?:pre|post)(?:build|install)"|"build": *".*&&)`, p.read("package.json")) != ""
}

// mayMount reports whether a volume or mount may provide a file of the application. The application's directory in an image is
// uncertain, so the name of the file or of its folder is enough.
func (p *project) mayMount(stage Stage, file string) bool {
	return slices.ContainsFunc(slices.Concat(stage.volumes, mountedPaths(p.spec)), func(dir string) bool {
		return within(stage.abs(file), dir) || slices.Contains(strings.Split(file, "/"), path.Base(dir)) || strings.Contains(dir, "$")
	})
}

// reportIgnoredSpringSettings warns about Spring Boot's settings if Git ignores them and the source lacks them. No code names that file.
func (p *project) reportIgnoredSpringSettings() {
	file := find(`^(?:[\w/*-]*/)?(application\.(?:properties|ya?ml))[ \t]*$`, p.read(".gitignore"))
	if file != "" && p.hasDir("src/main") && p.glob("src/main/resources/application.*l", "src/main/resources/application.properties") == nil {
		p.warn("Git ignores src/main/resources/%s and the source lacks it, so the application may not start. Create it, read its secrets from variables, and remove it from .gitignore", file)
	}
}

// reportIgnoredModule warns about a Python module that the code always imports, Git ignores and the source lacks. An indented import
// is usually optional.
func (p *project) reportIgnoredModule(sources []sourceFile) {
	ignored := p.ignoredModules()
	for _, s := range sources {
		if ignored == nil || extension(s.name) != ".py" {
			continue
		}
		text, dir := string(p.head(s.name, 64<<10)), path.Dir(s.name)
		modules := findAll(`DJANGO_SETTINGS_MODULE["']\s*,\s*["']([\w.]+)`, s.text)
		if _, set := p.spec.Env["DJANGO_SETTINGS_MODULE"]; set {
			modules = nil
		}
		for _, m := range regexp.MustCompile(`(?m)^(?:from (\.?[\w.]*) )?import ([\w.]+|[*(])`).FindAllStringSubmatch(text, 50) {
			modules = append(modules, m[1], strings.TrimSuffix(m[1], ".")+"."+m[2])
		}
		for _, module := range modules {
			file := strings.ReplaceAll(strings.TrimLeft(module, "."), ".", "/")
			places := []string{path.Join(dir, file), file, path.Join(path.Dir(dir), file), path.Join("src", file)}
			if file == "secrets" && strings.Contains(text, "token_") || // the standard library's module
				slices.ContainsFunc(places, func(name string) bool { return p.has(name+".py") || p.hasDir(name) }) {
				continue
			}
			for _, name := range places {
				if p.lacksIgnoredModule(name, ignored) {
					p.warn("%s imports %s.py, which Git ignores and the source lacks, so the import fails. Create the file, read its secrets from variables, and remove it from .gitignore", s.name, name)
					return
				}
			}
		}
	}
}

// ignoredModules returns the first patterns for Python files in .gitignore.
func (p *project) ignoredModules() []string {
	ignored := findAll(`^(?:\*\*?/|/)?([\w/*]*\w\*?\.py)[ \t]*$`, p.read(".gitignore"))
	return ignored[:min(len(ignored), 20)]
}

// lacksIgnoredModule reports whether the source lacks a module that a pattern matches. name is its path without the extension.
func (p *project) lacksIgnoredModule(name string, ignored []string) bool {
	return p.hasDir(path.Dir(name)) && !p.has(path.Dir(name)+".py") && !p.has(name+".py") && !p.hasDir(name) && slices.ContainsFunc(ignored, func(pattern string) bool {
		whole, _ := path.Match(pattern, name+".py")
		base, _ := path.Match(pattern, path.Base(name)+".py")
		return whole || base
	})
}

// writes reports whether the code writes a file whose path ends with a pattern.
func (s sourceFile) writes(pattern string) bool {
	return !isToolConfig(s.name) && slices.ContainsFunc(findAll(fileWrite, s.text), func(call string) bool { return find(`^[^,]*(["'/]`+pattern+`["'])`, call) != "" })
}

// reportWrittenEnvFile warns about code that saves its settings in .env, as installers do.
func (p *project) reportWrittenEnvFile(sources []sourceFile) {
	for _, s := range sources {
		if strings.Contains(s.text, ".env") && s.writes(`\.env`) {
			p.warn("%s writes .env, which is lost when the container is replaced, so an installer would be open to visitors again. "+
				"After the setup, save the file with kontiki exec and pass it to kontiki deploy with --env-file. Remove the installer from the source too, "+
				"because it may look for that file or a lock file instead of the variables", s.name)
			return
		}
	}
}

// reportWrittenSettings warns about the files that PHP code creates beside other code, as installers do. A file counts if Git
// ignores it or the code includes it.
func (p *project) reportWrittenSettings(sources []sourceFile) {
	if p.documentRoot == "" || p.possibleVolumes(sources) != nil || p.spec.Container.ImageVolumes == fsm.ImageVolumesFresh {
		return
	}
	var calls string
	var included []string
	for _, s := range sources {
		if extension(s.name) == ".php" && !isToolConfig(s.name) {
			calls += strings.Join(findAll(fileWrite, s.text), "\n") + "\n"
			included = append(included, findAll(`\b(?:require|include)(?:_once)?\b[^;\n]*["'](?:\.{0,2}/)*((?:[\w-]+/)*\w[\w.-]*\.php)["']`, s.text)...)
		}
	}
	ignored := findAll(`^/?((?:[\w-]+/)*\w[\w.-]*\.(?:php|ya?ml|ini|toml))[ \t]*$`, p.read(".gitignore"))
	written := ignored[:min(len(ignored), 20)]
	for _, file := range included {
		sameName := func(name string) bool { return path.Base(name) == path.Base(file) }
		if len(written) < 40 && strings.Contains(calls, path.Base(file)) && !p.has(file) && !slices.ContainsFunc(written, sameName) {
			written = append(written, file)
		}
	}
	written = slices.DeleteFunc(written, func(file string) bool {
		return p.has(file) || find(`(?i)(cache|te?mp)`, file) != "" || find(`^[^,\n]*(["'/]`+regexp.QuoteMeta(path.Base(file))+`["'])`, calls) == "" || !p.holdsCode(path.Dir(file))
	})
	if len(written) > 0 {
		p.warn("the code writes %s, and no volume keeps what it writes there, so an installer would be open to visitors again when the container is replaced. "+
			"Add %s, and move each file that the application writes to /data. If the project is live, first save the files with kontiki exec",
			errs.ClipTo(strings.Join(written, ", "), 200), p.volumesFix(p.newVolume("/data")))
	}
}

// noteTableSetup names the Flask commands or the SQL file that create the database's tables, if nothing else does.
func (p *project) noteTableSetup(sources []sourceFile, names []string) {
	// A command is at the top level, or indented once in an application factory.
	const command = `^INDENT@\w+\.cli\.command\((?:(?:name=)?["']([\w-]+)["'])?.*\n(?:INDENT@.*\n)*INDENTdef (\w+).*\n(?:(?:INDENT[ \t].*)?\n)*`
	if p.release != "" || len(p.spec.Container.Release) > 0 || p.hasDir("migrations") {
		return
	}
	var found []string
	for _, s := range sources {
		if extension(s.name) != ".py" || !strings.Contains(s.text, ".create_all(") {
			continue
		}
		text := p.read(s.name) + "\n"
		for _, indent := range []string{"", "    "} {
			commands := regexp.MustCompile("(?m)" + strings.ReplaceAll(command, "INDENT", indent))
			for _, m := range commands.FindAllStringSubmatch(text, 20) {
				if strings.Contains(m[0], ".create_all(") {
					found = append(found, fmt.Sprintf("\"flask %s\" (%s)", cmp.Or(m[1], strings.ReplaceAll(m[2], "_", "-")), s.name))
				}
			}
			text = commands.ReplaceAllString(text, "")
		}
		if strings.Contains(text, ".create_all(") {
			return
		}
	}
	if found != nil {
		p.because("only the command %s creates the database's tables; for a new database, run it once with kontiki exec", errs.ClipTo(strings.Join(found, " or "), 300))
		return
	}
	// Frameworks load the files in resources and migration folders themselves.
	dumps := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return extension(name) != ".sql" })
	if len(dumps) == 1 && find(`(?i)(resources/|migrat|drizzle|prisma)`, dumps[0]) == "" && find(`(?i)^(create table)`, string(p.head(dumps[0], 64<<10))) != "" &&
		!slices.ContainsFunc(sources, func(s sourceFile) bool { return find(`(?i)(\.sql\b|create table|ddl-auto)`, s.text) != "" }) {
		p.because("%s creates the database's tables, and no code appears to run it; import it once into a new database", dumps[0])
	}
}

// reportLaravelWorkers warns about queued jobs that no process runs.
func (p *project) reportLaravelWorkers() {
	if p.start != "apache2-foreground" { // another command may start them
		return
	}
	_, set := p.spec.Env["QUEUE_CONNECTION"]
	queue := find(`^\s*["']default["']\s*=>.*["'](\w+)["']`, p.read("config/queue.php"))
	if !set && queue != "" && queue != "sync" && len(p.workers) == 0 && p.mentions(`\bimplements\b.*\bShouldQueue`, "app/*/*.php") {
		p.warn("unless QUEUE_CONNECTION is sync, Laravel's queued jobs do not run. Add \"worker: php artisan queue:work\" to a Procfile that also has \"web: %s\"", p.start)
	}
}

// schedulers lists the files that define scheduled tasks, a pattern for a task, one for a command that runs them, and the
// fixes for kontiki.yaml and for a compose file.
var schedulers = []struct{ files, task, runner, fix, composeFix string }{
	{"routes/console.php app/Console/Kernel.php bootstrap/app.php", `^[ \t]*(?:Schedule::|\$schedule->)(?:command|job|call|exec)\(`, `schedule`,
		`add this to kontiki.yaml: jobs: {tasks: {command: php artisan schedule:run, triggers: {schedule: ["* * * * *"]}}}`,
		"add a service with the same build, variables and volumes, and the command php artisan schedule:work"},
	{"config/schedule.rb", `^[ \t]*every\b`, `cron|clock`, `add each of them to "jobs" in kontiki.yaml`, `add each of them to "jobs" in the compose file`},
	{"celery*.py */celery*.py */settings.py */settings/*.py", `^[^#\n]*(?i:beat_schedule)["'\]]* *= *\{\s*[^\s}]`, `beat\b| -B\b`,
		"run a Celery worker with --beat, as a process of a Procfile or a service of a compose file", "add a service that runs a Celery worker with --beat"},
	{"app/api/cron/route.?s app/api/cron/*/route.?s src/app/api/cron/route.?s src/app/api/cron/*/route.?s pages/api/cron/*.?s src/pages/api/cron/*.?s", `^export `, `cron`,
		"add a job to kontiki.yaml that requests each route", "add a job to the compose file that requests each route"},
}

// reportSchedule warns about scheduled tasks that no job or command runs.
func (p *project) reportSchedule(commands string) {
	// A process manager may start a scheduler, and the jobs of vercel.json have their own warning.
	if p.output != "" || len(p.spec.Jobs) > 0 || find(`(supervisor|honcho|foreman|overmind)`, commands) != "" || strings.Contains(p.read("vercel.json"), `"crons"`) {
		return
	}
	for _, s := range schedulers {
		files := strings.Fields(s.files)
		if find("("+s.runner+")", commands) != "" || p.mentions(`migrate:|db:wipe`, files...) { // a demo site may reset its database
			continue
		}
		names := p.glob(files...)
		names = slices.DeleteFunc(names[:min(len(names), 20)], func(name string) bool { return find("("+s.task+")", p.read(name)) == "" })
		if p.inCompose {
			s.fix = s.composeFix
		}
		if len(names) > 0 {
			p.warn("the scheduled tasks in %s do not run. If production needs them, %s", errs.ClipTo(strings.Join(names, ", "), 300), s.fix)
		}
	}
}

// reportDocumentedCron warns about the scripts of the source that the README says to run with cron, and that no job or process runs.
func (p *project) reportDocumentedCron() {
	readme := p.first("README.md", "readme.md", "Readme.md", "README")
	if p.output != "" || find(`(?i)(cron|schedule|\bbeat\b|clock)`, p.manifestText()+p.commands()) != "" {
		return
	}
	for _, timer := range p.glob("*.timer", "*/*.timer", "*/*/*.timer") {
		if command := find(`^ExecStart=(.+)`, p.read(strings.TrimSuffix(timer, "timer")+"service")); command != "" && len(p.spec.Jobs) == 0 {
			p.warn("the systemd timer %s does not run. If production needs it, add its service's ExecStart command to \"jobs\" in kontiki.yaml", timer) // the command may have a password
			return
		}
	}
	var running string
	for _, w := range p.workers {
		running += w.Command + "\n"
	}
	for _, j := range p.spec.Jobs {
		running += strings.Join(j.Command, " ") + "\n"
	}
	var idle []string
	lines := findAll(`(?i)^(.*(?:\bcron ?(?:job|tab)|(?:[\d*/,-]+ +){2}\* +\* +\* ).*)`, p.read(readme))
	for _, line := range lines[:min(len(lines), 20)] {
		if find(`(?i)(\b(?:no|without(?: a)?|instead of(?: a)?) cron|github.action|workflow|@reboot)`, line) != "" { // no job is required in production
			continue
		}
		names := findAll(`([\w./-]+\.(?:js|mjs|php|py|rb))\b`, line)
		for _, name := range names[:min(len(names), 5)] {
			script := p.first(path.Join(".", path.Clean("/"+name)), path.Join(path.Base(path.Dir(path.Clean("/"+name))), path.Base(name)), path.Base(name))
			if script != "" && !slices.Contains(idle, script) && !strings.Contains(running, strings.TrimSuffix(path.Base(script), path.Ext(script))) {
				idle = append(idle, script)
			}
		}
	}
	report := p.warn
	if len(p.spec.Jobs) > 0 { // the user has chosen among them
		report = p.because
	}
	if idle != nil {
		report("%s mentions cron jobs that do not run: %s. Add those that production needs to \"jobs\" in kontiki.yaml", readme, errs.ClipTo(strings.Join(idle, ", "), 400))
	}
}

// reportQueueWorker warns about a top-level Node.js script that consumes a queue, and that nothing imports or runs.
func (p *project) reportQueueWorker(sources []sourceFile) {
	if len(p.workers) > 0 || p.mainFile == "" || !strings.HasPrefix(p.runtimeImage, "node:") { // another kind of command may start it
		return
	}
	called := p.calledScripts(decode[packageJSON](p, "package.json"))
	for _, s := range sources {
		stem := find(`^([\w.-]+)\.[cm]?js$`, s.name)
		client := find(`(?:require\(|from )["'](amqplib|bee-queue|bull|bullmq|jackd|kafkajs|kue|pg-boss)["'/]`, s.text)
		if stem == "" || client == "" || s.name == p.mainFile || strings.Contains(called, stem) || find(`(\.(?:consumer?|process|reserve|work)\(|new Worker\()`, s.text) == "" {
			continue
		}
		if !slices.ContainsFunc(sources, func(other sourceFile) bool { return other.name != s.name && other.hasAny("/"+stem, s.name) }) {
			p.warn("%s consumes a queue with %s, and does not run. Unless another project runs it, add \"worker: node %s\" to a Procfile that also has \"web: %s\", "+
				"and deploy the queue's server", s.name, client, s.name, p.start)
			return
		}
	}
}

// railsWorkers has the worker's command for each adapter of Active Job that requires one.
var railsWorkers = map[string]string{"solid_queue": "rake solid_queue:start", "sidekiq": "sidekiq", "good_job": "good_job start",
	"delayed_job": "rake jobs:work", "resque": "rake environment resque:work QUEUE='*'"}

// reportRailsWorker warns about queued jobs that no process runs. start is the web process.
func (p *project) reportRailsWorker(start string) {
	const setting = `^[ \t]*config\.active_job\.queue_adapter *= *([^#\n]*)`
	config, puma := p.read("config/environments/production.rb")+"\n"+p.read("config/application.rb"), p.read("config/puma.rb")
	adapter := strings.Trim(find(setting, config), `:"' `)
	// Another command may start the worker.
	hasWorker := slices.ContainsFunc(p.workers, func(w Process) bool {
		return find(`(?i)(job|work|queue|sidekiq|resque|\.sh\b|\.rb\b)`, w.Name+" "+w.Command) != ""
	})
	if railsWorkers[adapter] == "" || hasWorker || p.output != "" || find(`\b(puma|rails s(?:erver)?)\b`, start) == "" || find(`((?:^|[^&])&(?:[^&]|$))`, start) != "" {
		return
	}
	embedded, variable := "", ""
	if plugin := map[string]string{"solid_queue": `plugin\W+solid_queue`, "sidekiq": "configure_embed"}[adapter]; plugin != "" {
		embedded = find(`^([^#\n]*`+plugin+`.*)`, puma)
	}
	if embedded != "" && adapter == "solid_queue" {
		variable = find(`^[^#\n]*\b(SOLID_QUEUE_IN_PUMA)\b`, puma)
	}
	if _, set := p.spec.Env[variable]; set || embedded != "" && (variable == "" || strings.Contains(start, variable) || find(`(unless|production|true["']\))`, embedded) != "") {
		return
	}
	if _, set := p.spec.Env["GOOD_JOB_EXECUTION_MODE"]; adapter == "good_job" && (set || find(`(execution_mode\W+(?:async|inline))`, config+p.read("config/initializers/good_job.rb")) != "") {
		return
	}
	// A new application has an adapter and no jobs.
	if !slices.ContainsFunc(p.glob("app/jobs/*.rb", "app/jobs/*/*.rb"), func(name string) bool { return name != "app/jobs/application_job.rb" }) &&
		!p.mentions(`^[^#\n]*\.deliver_later\b`, "app/models/*.rb", "app/controllers/*.rb") {
		return
	}
	worker := fmt.Sprintf(`"worker: bundle exec %s" to a Procfile that also has "web: %s"`, railsWorkers[adapter], start)
	if variable != "" {
		p.warn("unless %s is set, the jobs that Rails queues with %s do not run. Set it to true with kontiki env set, or add %s", variable, adapter, worker)
	} else {
		p.warn("the jobs that Rails queues with %s do not run. Unless another project runs them, add %s", adapter, worker)
	}
}

// sendsMail reports whether the generated image may have the program sendmail.
func (p *project) sendsMail() bool {
	return p.settings.Image+p.settings.RuntimeImage != "" || find(`(sendmail|smtp|postfix|exim|nullmailer|\bdma\b)`, strings.Join(p.settings.Packages, " ")+" "+p.read("Aptfile")) != ""
}
