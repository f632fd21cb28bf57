package detect

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
)

var nodeVersions = []string{"24", "22", "26", "20", "18", "16", "14"}

// packageJSON is the relevant part of package.json.
type packageJSON struct {
	Main, Module    string
	PackageManager  string
	Scripts         map[string]string
	Engines, Volta  map[string]string
	Dependencies    map[string]string
	DevDependencies map[string]string
}

func (j packageJSON) version(name string) string {
	return cmp.Or(j.Dependencies[name], j.DevDependencies[name])
}

func (j packageJSON) uses(name string) bool { return j.version(name) != "" }

func detectNode(p *project) error {
	if p.needsZola(decode[packageJSON](p, "package.json")) {
		return errOtherStack
	}
	root := p.workspaceRoot()
	if root.dir == p.dir && p.needsStart() {
		if err := p.chooseMember(); err != nil {
			return err
		}
	}
	manifest := decode[packageJSON](p, "package.json")
	version := p.nodeVersion(root)
	if p.settings.Image+p.settings.RuntimeImage == "" {
		version += p.nodeVariant(version, manifest)
		p.artifacts = []string{copyCertificates} // Node.js has its own, but native code does not
	}
	p.buildImage, p.runtimeImage = "node:"+version, "node:"+version+"-slim"
	manager, setup := p.installNode(root)
	bin := appDir + "/node_modules/.bin"
	if script := p.buildScript(manifest, manager, "build", "heroku-postbuild", "render-build", "gcp-build", "vercel-build", "build:prod", "build:production"); script != "" {
		p.build = []string{manager + " run " + script}
	}
	if root.dir != p.dir {
		p.workspace = root.dir
		bin = path.Join(appDir, relative(root.dir, p.dir), "node_modules/.bin") + ":" + bin
		// The root's script also builds the packages that the application depends on, unless it builds an image.
		if script := decode[packageJSON](root, "package.json").Scripts["build"]; script != "" && find(`^(docker|podman)[ -]`, script) == "" {
			p.build = []string{"(cd " + appDir + " && " + manager + " run build)"}
		}
	}
	p.env = append(p.env, "NODE_ENV=production", "HOST=0.0.0.0", `PATH="`+bin+`:$PATH"`)
	if manifest.uses("prisma") || manifest.uses("@prisma/client") {
		p.runtimePackages = []string{"openssl"}
	}
	if err := p.nodeEntry(manifest, manager); err != nil {
		return err
	}
	p.reportNetlifyCommand(manifest)
	p.noteAuthVariables(manifest)
	p.reportPrerenderedQueries(manifest)
	if manifest.Dependencies["puppeteer"] != "" && p.output == "" && p.settings.Image+p.settings.RuntimeImage == "" { // its own download stays in the build stage
		p.runtimePackages = append(p.runtimePackages, "chromium")
		p.env = append(p.env, "PUPPETEER_SKIP_DOWNLOAD=true")
		p.runtimeSetup = []string{"ENV PUPPETEER_EXECUTABLE_PATH=/usr/bin/chromium"}
	}
	if root.dir == p.dir {
		setup = append(setup, p.installFolders(manifest, manager)...)
	}
	setup = append(setup, p.installCalled(manager, manifest, decode[packageJSON](root, "package.json"))...)
	p.generatePrismaClient(manifest)
	if p.settings.Start == "" {
		release := p.release // it ends by itself
		p.rewriteCommands(manifest.withoutManager)
		p.release = release
	}
	p.buildSetup, p.runtimeSetup = append(p.buildSetup, setup...), append(p.runtimeSetup, setup...)
	if manager == "npm" { // for scripts that install the packages of another folder
		p.buildSetup = append(p.buildSetup, "ENV NPM_CONFIG_INCLUDE=dev")
	}
	p.fail(root.err)
	return nil
}

func (p *project) nodeVersion(root *project) string {
	var requests []request
	for _, in := range []*project{p, root} {
		manifest := decode[packageJSON](in, "package.json")
		requests = append(requests, in.versionFile(".nvmrc"), in.versionFile(".node-version"), in.toolVersion("nodejs|node"),
			request{manifest.Volta["node"], "volta in package.json"}, request{manifest.Engines["node"], "engines in package.json"})
	}
	known, manifest, lock := nodeVersions, decode[packageJSON](p, "package.json"), root.first("package-lock.json", "pnpm-lock.yaml")
	// Only ranges with an upper limit matter. Those that end before Node.js 18 are stale.
	limits := findAll(`(?:^\s+"node": "|engines: \{node: '?)((?:[^"'>,}\n]*\|\| *)?[\^~]?(?:18|2\d)[\d.x]*|[^"',}\n|]*<=? ?(?:19|2\d)[\d.x]*)["',}]`, linuxPackages(root.read(lock)))
	if major := numbers(find(`(\d+)`, manifest.version("node-sass")))[0]; major > 0 { // it compiles only for the versions of its time
		lock, limits = "package.json", []string{"<=" + strconv.Itoa(min(max(2*major+2, 14), 20))}
	}
	if limit := nodeSassLimit(root.read("yarn.lock")); limit != "" && (!manifest.uses("node-sass") || resolveVersion(limit, []string{"12"}) != "12") { // later releases compile for Node.js 14
		if _, _, used, _ := root.packageManager(); used == "yarn.lock" {
			known, lock, limits = append(slices.Clip(known), "12", "10", "8"), used, []string{limit}
		}
	}
	version := p.lockedVersion("Node.js", known, lock, limits, requests...)
	p.node = numbers(version)[0]
	p.lacksNpmCI = resolveVersion("<8.12 || 9 || 10 <10.3", []string{version}) == version
	if major := find(`^[\^~]?([1-8])\.`, manifest.version("better-sqlite3")); major != "" && p.node >= 24 && p.settings.Image == "" {
		p.warn("better-sqlite3 %s does not compile for Node.js %d, so the build fails. Upgrade the package, or select an older Node.js in .nvmrc", major, p.node)
	}
	p.allowWebpack4(manifest)
	return version
}

// linuxPackages returns the lock file of npm or pnpm without the packages for other operating systems, which are not installed.
func linuxPackages(lock string) string {
	separator, systems := "node_modules/", regexp.MustCompile(`\bos"?: \[[^\]]*`)
	if !strings.Contains(lock, `"`+separator) {
		separator = "\n\n"
	}
	return strings.Join(slices.DeleteFunc(strings.Split(lock, separator), func(entry string) bool {
		list := systems.FindString(entry)
		return list != "" && !strings.Contains(list, "linux") && !strings.Contains(list, "!")
	}), separator)
}

// nodeSassLimit returns the versions of Node.js that have a binary of the node-sass 4 in a yarn.lock, or "". Webpacker depends on it.
func nodeSassLimit(lock string) string {
	if !strings.Contains(lock, "node-sass@") || find(`^  (optionalDependencies):\n(?:    .*\n)*?    node-sass `, lock) != "" {
		return ""
	}
	switch find(`^"?node-sass@.*\n  version:? "?4\.(\d+)`, lock) {
	case "":
		return ""
	case "14":
		return "<=14"
	case "12", "13":
		return "<=12"
	case "9", "10", "11":
		return "<=10"
	}
	return "<=8"
}

// nodeVariant returns the tag's suffix for Debian 13 if a dependency's binary requires glibc 2.38, or "". Exact versions may lack
// that tag, and the project's own system packages may have other names there.
func (p *project) nodeVariant(version string, j packageJSON) string {
	for _, name := range []string{"sqlite3", "better-sqlite3"} {
		major, first := numbers(find(`^[\^~]?(\d+)\b`, j.version(name)))[0], map[string]int{"sqlite3": 6, "better-sqlite3": 13}[name]
		if major >= first && (version == "20" || version == "22" || p.node >= 24 && !strings.Contains(version, ".")) && len(p.settings.Packages) == 0 && !p.has("Aptfile") {
			p.because("the images are based on Debian 13, because %s %d requires glibc 2.38", name, major)
			return "-trixie"
		}
	}
	return ""
}

// allowWebpack4 enables MD4 for a build that hashes with it. Node.js 17 and later disable it.
func (p *project) allowWebpack4(j packageJSON) {
	for name, fixed := range map[string]int{"webpack": 5, "react-scripts": 5, "@vue/cli-service": 5, "laravel-mix": 6, "@rails/webpacker": 6, "@angular/cli": 13, "next": 12, "nuxt": 3, "gatsby": 4} {
		if major := find(`^[\^~]?(\d+)\.`, j.version(name)); major != "" && numbers(major)[0] < fixed && p.node >= 17 {
			p.buildSetup = append(p.buildSetup, "ENV NODE_OPTIONS=--openssl-legacy-provider")
			return
		}
	}
}

// nodeEntry decides between a static site and a server, and finds the server's start command.
func (p *project) nodeEntry(manifest packageJSON, manager string) error {
	const nodeStarts = "for a production start script, a known framework or server.js"
	f := p.framework(manifest)
	script := "start"
	if manifest.Scripts["start:prod"] != "" {
		script = "start:prod"
	}
	start := manifest.Scripts[script]
	wrapped := p.wrapsDevelopmentServer(start)
	production := start != "" && !wrapped && !manifest.startsDevelopmentServer(start)
	if f.output == "" && f.start == "" && !production && !manifest.uses("@sveltejs/kit") {
		f.output = find(`^\s*publish\s*=\s*["'](?:\./)?([\w-][\w./-]*)["']`, p.read("netlify.toml"))
	}
	if len(p.build) == 0 && f.build != "" && !strings.Contains(start+p.start, "build") && (p.needsStart() && !production || f.start != "" && strings.Contains(cmp.Or(p.start, start), f.start)) {
		p.build = []string{f.build}
	}
	server, unwatched := p.serverFile(manifest), manifest.withoutWatcher(start)
	main := p.first(path.Clean(manifest.Main), "server.js", "index.js", "app.js", "server.mjs", "index.mjs", "src/server.js", "src/index.js")
	if f.name == "Express" || f.name == "Fastify" {
		if other := p.serverFile(manifest, "*.js", "*.[cm]js", "bin/www"); other != "" && p.onlyExports(main, other) {
			main = other
		}
	}
	replaced := p.needsStart() && start != "" && !production
	switch {
	case !p.needsStart():
	case f.output != "" && len(p.build) > 0 && (!production || f.dependency == "next" || find(`\b(serve|http-server|sirv)\s`, start+" ") != ""):
		p.output = f.output
	case production:
		if p.start, p.startFrom = start, "the "+script+" script"; manifest.Scripts["pre"+script] != "" || strings.Contains(start, "npm_") {
			p.start = "npm run " + script
		}
	case f.start != "":
		p.start, p.startFrom = f.start, f.name
	case manifest.uses("@sveltejs/kit"):
		return unsupported("SvelteKit project has no adapter for self-hosting", "use @sveltejs/adapter-node or @sveltejs/adapter-static")
	case f.dependency == "@tanstack/react-start":
		return unsupported("TanStack Start project builds no server that can be started", "install nitro and add nitro() from \"nitro/vite\" to the plugins in vite.config.ts")
	case unwatched != "" && !wrapped:
		p.start, p.startFrom = unwatched, "the start script, without its file watcher"
	case main != "" && (f.name != "" || path.Base(main) == "server.js" || strings.Contains(p.read(main), ".listen(")):
		p.start, p.startFrom = runFile(main, manager), main
	case server != "":
		p.start, p.startFrom = runFile(server, manager), server
	case start != "":
		return unsupported("start script runs a development server: "+errs.Clip(start), "set build.start in kontiki.yaml to a production command, or build.command and build.output for a site")
	case len(p.build) > 0:
		return errs.From(noStart("Node.js", nodeStarts)).WithHint("if the build script creates a site, set build.auto to true and build.output to its directory in kontiki.yaml. For a server, set build.start")
	default:
		return noStart("Node.js", nodeStarts)
	}
	if f.name != "" {
		p.names = append(p.names, f.name)
		p.because("%s (package.json)", f.name)
	}
	if f.name == "Strapi" {
		p.findStrapiData()
	}
	if p.output != "" {
		p.describeSite(manifest, f)
	} else if replaced {
		p.reportDroppedSteps(manifest)
	}
	command := p.start
	if find(`^(npm|yarn|pnpm) (?:run )?start$`, command) != "" {
		command = manifest.Scripts["start"]
	}
	if file := path.Clean(find(`\b(?:node|bun|tsx|ts-node)(?: -\S+| run)* ([\w./-]+)$`, command)); file != "." {
		source := "src/" + strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(file, "dist/"), "build/"), ".js") + ".ts"
		p.mainFile = p.first(file, file+".js", source)
	}
	return nil
}

const nodePath = "ENV PATH=$PATH:/opt/node/bin"

// addNode adds Node.js to the build stage of another stack.
func (p *project) addNode() {
	version := p.nodeVersion(p)
	p.buildSetup = append(p.buildSetup, "COPY --from=node:"+version+"-slim /usr/local /opt/node", nodePath)
	// Debian's Node.js is earlier in PATH. It is kept unless the project specifies a version, or it is too old to run npm.
	specified := !slices.Contains(p.reasons, "Node.js "+version+" ("+unspecified+")")
	if slices.Contains(p.buildPackages, "nodejs") && p.settings.Image == "" && (specified || repairSources(p.buildImage) != "") {
		p.buildSetup = append(p.buildSetup, "ENV PATH=/opt/node/bin:$PATH")
	}
}

// addAssets adds the build script of a package.json to the build of another stack. If run is false, the stack's own build
// command runs the script.
func (p *project) addAssets(run bool) {
	manifest := decode[packageJSON](p, "package.json")
	script := ""
	if run {
		script = p.buildScript(manifest, "npm", "build", "production", "heroku-postbuild", "build:prod", "build:css") // Laravel Mix has "production"
	}
	if tool, command := p.assetTool(manifest); run && script == "" && p.settings.Command == "" && tool != "" {
		p.warn("package.json has no build script, so the assets that %s is configured to build are missing. If the application needs them, run: npm pkg set scripts.build=%q", tool, command)
	} else if run && script == "" && p.skipped == nil && len(manifest.Dependencies) > 0 &&
		(strings.Contains(p.read(".yarnrc"), "modules-folder") || p.mentions(`node_modules`, "*/settings.py", "*/settings/*.py", "templates/*.html", "*/templates/*.html")) {
		p.warn("package.json has no build script, so its dependencies are not installed. If the application serves their files, run: npm pkg set scripts.build=true")
	}
	if !p.has("package.json") || run && script == "" && p.skipped == nil {
		return
	}
	p.addNode()
	manager, setup := p.installNode(p)
	if script != "" {
		p.build = slices.Insert(p.build, 0, manager+" run "+script)
	} else if !run {
		p.build = append(p.railsAssetCommands(manifest, manager), p.build...)
	}
	p.buildSetup = slices.Concat(p.buildSetup, setup, p.installCalled(manager, manifest))
}
