package detect

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// wrapsDevelopmentServer reports whether a script ends with a tool that starts a development server. An application's own server
// may load one conditionally, so only the folders of tools count.
func (p *project) wrapsDevelopmentServer(script string) bool {
	file := find(`\bnode (?:\./)?((?:scripts|tools)/[\w-]+|build/dev[\w-]*)(?:\.js)?\s*$`, script)
	return file != "" && find(`\b(browser-sync|live-server|webpack-dev-(?:server|middleware))\b`, p.read(file+".js")) != ""
}

// withoutWatcher returns the command that runs the program of a file watcher once, or "" for any other script.
func (j packageJSON) withoutWatcher(script string) string {
	setup := find(`^((?:[^&]+&&\s*)*(?:cross-env )?(?:\w+=\S* )*)`, script)
	program, arguments, _ := strings.Cut(strings.TrimPrefix(script[len(setup):], "npx "), " ")
	setup = strings.Replace(setup, "NODE_ENV=development", "NODE_ENV=production", 1)
	switch program {
	case "node", "bun", "tsx":
		words := slices.DeleteFunc(strings.Fields(arguments), func(w string) bool { return w == "watch" || w == "--hot" || strings.HasPrefix(w, "--watch") })
		if command := setup + program + " " + strings.Join(words, " "); !j.startsDevelopmentServer(command) {
			return command
		}
	case "nodemon", "node-dev", "ts-node-dev", "tsnd":
		files := findAll(`(?:^|[\s"'])((?:\./)?bin/www|[\w./-]+\.[cm]?[jt]s)\b`, arguments)
		file := cmp.Or(find(`(?:^|\s)([\w.][\w./-]*)$`, arguments), j.Main, ".")
		if len(files) > 0 {
			file = files[len(files)-1]
		}
		runner := cmp.Or(find(`(?:--exec|-x)[ ="']+(babel-node|ts-node|tsx)\b`, arguments), "node")
		if runner == "node" && strings.HasSuffix(file, "ts") {
			runner = "ts-node --transpile-only"
		}
		for _, module := range findAll(`(?:^|\s)(?:-r|--require) (\S+)`, arguments) {
			runner += " -r " + module
		}
		return setup + runner + " " + file
	}
	return ""
}

// withoutManager replaces a command that only runs a script with the script itself. A package manager does not pass the stop
// signal to the program, which is then killed before it has saved its data.
func (j packageJSON) withoutManager(command string) string {
	name := cmp.Or(find(`\A(?:npm|yarn|pnpm) (start)\z`, command), find(`\A(?:npm|yarn|pnpm) run ([\w:-]+)\z`, command))
	script := j.Scripts[name]
	switch {
	case script == "" || strings.Contains(script, "npm_") || strings.Contains(script, "$") || j.Scripts["post"+name] != "": // findFixedPort skips a command with variables
		return command
	case j.Scripts["pre"+name] == "":
		return script
	case !strings.HasPrefix(command, "npm "), strings.ContainsAny(strings.ReplaceAll(script, "&&", ""), ";|&\n"): // && would bind to its first part only
		return command
	}
	return "npm run pre" + name + " && " + script
}

// buildScript returns the first of the scripts that exists, or "". The scripts that Heroku would run besides are recorded as skipped.
func (p *project) buildScript(manifest packageJSON, manager string, names ...string) string {
	names = slices.DeleteFunc(names, func(name string) bool { return manifest.Scripts[name] == "" })
	chosen := cmp.Or(names...)
	for _, name := range []string{"heroku-prebuild", "heroku-postbuild"} {
		if script := manifest.Scripts[name]; script != "" && name != chosen && script != manifest.Scripts[chosen] && find(`^\w+ (?:run )?(\S+)$`, script) != cmp.Or(chosen, name) {
			p.skipped = append(p.skipped, skippedScript{"the " + name + " script", manager + " run " + name})
		}
	}
	return chosen
}

// installHook returns the command for a script that runs on installation, without the parts that need a Git checkout, or "".
func installHook(manager, hook, script string) string {
	const local = `(husky|git-hooks|lefthook|only-allow|git config)`
	if find(local, script) == "" {
		return manager + " run " + hook
	}
	var kept []string
	masked := quoted.ReplaceAllStringFunc(script, func(s string) string { return strings.Repeat("%", len(s)) })
	if strings.ContainsAny(masked, "(){}") || find(`\b(if|is-ci|test|exit)\b|\[`, masked) != "" { // a condition around the hook's installation
		return ""
	}
	for part := range strings.SplitSeq(strings.ReplaceAll(masked, ";", "&"), "&") {
		if command := strings.TrimSpace(script[:len(part)]); command != "" && find(local, command) == "" {
			kept = append(kept, command)
		}
		script = script[min(len(part)+1, len(script)):]
	}
	if kept == nil {
		return ""
	}
	return "PATH=$PWD/node_modules/.bin:$PATH sh -c " + quote(strings.Join(kept, " && "))
}

// calledScripts returns the commands of the build and the image, with the scripts that they run.
func (p *project) calledScripts(manifest packageJSON) string {
	scripts := p.commands() + "\n" + p.settings.Command + "\n" + strings.Join(slices.Concat(p.prepare, p.build), "\n")
	pending := maps.Clone(manifest.Scripts)
	for range 3 { // scripts call other scripts
		words := strings.FieldsFunc(scripts, func(r rune) bool { return strings.ContainsRune(" \n;&()'\"", r) })
		for name, text := range pending {
			if slices.Contains(words, name) || slices.Contains(words, strings.TrimPrefix(strings.TrimPrefix(name, "pre"), "post")) {
				scripts += "\n" + text
				delete(pending, name)
			}
		}
	}
	return scripts
}

// installCalled returns the instructions that install the tools which the commands run and the project does not depend on.
func (p *project) installCalled(manager string, manifests ...packageJSON) (setup []string) {
	scripts := p.calledScripts(manifests[0])
	for _, tool := range [][2]string{{"bun", "bunx?"}, {"pnpm", "pnp[mx]"}, {"serve"}, {"http-server"}, {"pm2", "pm2(?:-runtime)?"}, {"tsx"}, {"cross-env"}, {"rimraf"}} {
		name := tool[0]
		if name != manager && calls(scripts, cmp.Or(tool[1], name)) && !slices.ContainsFunc(manifests, func(j packageJSON) bool { return j.uses(name) }) {
			setup = append(setup, "RUN npm install --global "+name)
			p.because("%s is installed automatically, because a script runs it", name)
		}
	}
	return setup
}

// migratingBuildScript returns the name of a build or install script that migrates the database, itself or through other scripts, or "".
func (p *project) migratingBuildScript() string {
	var manifest packageJSON
	_ = json.Unmarshal([]byte(p.read("package.json")), &manifest) // without a valid file, there are no scripts
	// Each script is searched once.
	pending := maps.Clone(manifest.Scripts)
	var migrates func(name string) bool
	migrates = func(name string) bool {
		script := pending[name]
		delete(pending, name)
		return script != "" && len(manifest.Scripts)-len(pending) <= 50 && (find(`(migrate deploy|db push|migrate:latest|drizzle-kit (?:migrate|push))`, script) != "" ||
			slices.ContainsFunc(findAll(`\b(?:npm|yarn|pnpm|bun) (?:run(?:-script)? )?(?:-\S+ )*([\w:.-]+)`, script), migrates))
	}
	names := findAll(`^((?:pre|post)?(?:build|install)|\w+-(?:post)?build)$`, strings.Join(slices.Sorted(maps.Keys(pending)), "\n"))
	if i := slices.IndexFunc(names, migrates); i >= 0 {
		return names[i]
	}
	return ""
}

// assetTool returns the name and the command of a tool that is configured to build assets, or "". The output of the older tools is
// often committed, so they count only if their configuration names a directory that Git ignores and the source lacks.
func (p *project) assetTool(manifest packageJSON) (name, command string) {
	if manifest.uses("vite") && p.mentions(`\bbuild: *\{`, "vite.config.*") {
		return "Vite", "vite build"
	}
	for _, tool := range [][3]string{{"Grunt", "grunt", "[Gg]runtfile.*"}, {"Gulp", "gulp", "[Gg]ulpfile.*"}, {"webpack", "webpack --mode production", "webpack.config.*"}} {
		if !manifest.uses(strings.ToLower(tool[0])) {
			continue
		}
		ignored := findAll(`^/?(\w[\w/-]*?)(?:/\*?)?[ \t]*$`, p.read(".gitignore"))
		if slices.ContainsFunc(ignored[:min(len(ignored), 200)], func(dir string) bool {
			return find(`((?:^|/)(?:static|assets|public|dist|build|css|js))(?:/|$)`, dir) != "" && !p.hasContent(dir) && p.mentions(`["'](?:\.?/)?`+dir+`["'/]`, tool[2])
		}) {
			return tool[0], tool[1]
		}
	}
	return "", ""
}

// reportNetlifyCommand warns if Netlify builds a site with a script that the generated build does not run.
func (p *project) reportNetlifyCommand(manifest packageJSON) {
	if p.output == "" || p.settings.Command != "" {
		return
	}
	var config struct{ Build struct{ Command string } }
	_ = toml.Unmarshal(p.head("netlify.toml", maxTOMLSize), &config) // the build does not depend on this file
	command, called := config.Build.Command, p.calledScripts(manifest)
	if len(command) <= 300 && !strings.Contains(command, "\n") && slices.ContainsFunc(findAll(`\b(?:npm|yarn|pnpm|bun) (?:run )?([\w:-]+)`, command), func(name string) bool {
		return !strings.Contains(called, manifest.Scripts[name]) && find(`(^test$|^test:|lint|check|clean|install)`, name) == ""
	}) {
		p.warn("the build command in netlify.toml does not run. If the site needs it, set build.command in kontiki.yaml to: %s", command)
	}
}
