package detect

import (
	"cmp"
	"encoding/json"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

// lockFiles lists each package manager's lock files.
var lockFiles = [][2]string{{"pnpm", "pnpm-lock.yaml"}, {"yarn", "yarn.lock"}, {"npm", "npm-shrinkwrap.json"}, {"npm", "package-lock.json"}, {"bun", "bun.lock"}, {"bun", "bun.lockb"}}

// packageManager returns the package manager of a workspace root, its version if that is known, and its lock file if there is one.
func (p *project) packageManager() (name, version, lock, from string) {
	manifest := decode[packageJSON](p, "package.json")
	name, version = find(`^(npm|pnpm|yarn|bun)@`, manifest.PackageManager), find(`@\^?(\d[\w.-]*)`, manifest.PackageManager)
	if from = "packageManager in package.json"; name == "" {
		version, from = "", "no lock file"
	}
	if name == "" && p.has("package-lock.json") && calls(manifest.Scripts["build"], "npm (?:install|ci|i)") { // npm cannot update another tool's node_modules
		name, from = "npm", "package-lock.json"
	}
	for _, l := range lockFiles {
		if name == "" && p.has(l[1]) {
			name, from = l[0], l[1]
		}
		if name == l[0] && lock == "" && p.has(l[1]) {
			lock = l[1]
		}
	}
	head := p.read(lock)
	head = head[:min(len(head), 1024)]
	switch name = cmp.Or(name, "npm"); {
	case version != "":
	case name == "pnpm":
		known := map[string][]string{"5": {"7"}, "6": {"8"}}[find(`lockfileVersion: ['"]?(\d+)`, head)]
		known = append(known, "10", "9", "11")
		version = cmp.Or(resolveVersion(manifest.Engines["pnpm"], known), known[0])
	case name == "yarn" && strings.Contains(head, "__metadata"):
		if version = "4"; find(`version: ([1-6])\s`, head) != "" {
			version = "3"
		}
	case name == "yarn", name == "bun":
		version = "1"
	}
	return name, version, lock, from
}

// installNode adds the steps that install the packages of a workspace root. It returns the package manager and the instructions
// that install it.
func (p *project) installNode(root *project) (manager string, setup []string) {
	manager, version, lock, from := root.packageManager()
	p.because("packages are installed with %s (%s)", strings.TrimSpace(manager+" "+version), from)
	// Each command installs the development dependencies, which builds need, regardless of NODE_ENV.
	tool, install, frozen, noScripts, rebuild := manager, "", " --frozen-lockfile", " --ignore-scripts", "npm rebuild"
	switch {
	case manager == "npm" && lock != "" && (!p.lacksNpmCI || version != ""):
		install, frozen = "npm ci --include=dev --no-audit --no-fund", ""
	case manager == "npm":
		install, frozen = "npm install --include=dev --no-audit --no-fund", ""
	case manager == "pnpm" && numbers(version)[0] >= 12: // it ignores NODE_ENV, and its first releases reject --prod=false
		install, rebuild = "pnpm install", "pnpm rebuild --recursive"
	case manager == "pnpm":
		install, rebuild = "pnpm install --prod=false", "pnpm rebuild --recursive"
	case manager == "bun":
		install = "bun install"
	case version == "1" || strings.HasPrefix(version, "1."):
		install = "yarn install --production=false"
	default:
		tool, install, frozen, noScripts, rebuild = "@yarnpkg/cli-dist", "yarn install", " --immutable", " --mode=skip-build", "yarn rebuild"
		p.env = append(p.env, "YARN_NODE_LINKER=node-modules")
	}
	if install = "NODE_ENV=development " + install; lock != "" {
		install += frozen
	}
	if version != "" {
		setup = []string{"RUN npm install --global --force " + tool + "@" + version}
	}
	members := root.members()
	needed := append(root.existing("package.json", ".npmrc", ".yarnrc", ".yarnrc.yml", ".yarn/releases", ".yarn/plugins", ".yarn/patches",
		"pnpm-workspace.yaml", ".pnpmfile.cjs", "bunfig.toml", "patches"), members...)
	if lock != "" {
		needed = append(needed, lock)
	}
	for _, name := range []string{".yarnrc", ".yarnrc.yml", "bunfig.toml"} {
		if find(`(?i)(auth|token|password)`, root.read(name)) != "" {
			p.credentials = append(p.credentials, name)
		}
	}
	var hooks, gitHooks []string
	deferred := false
	for _, file := range append(members, "package.json") {
		manifest := decode[packageJSON](root, file)
		for _, local := range findAll(`"(?:file|link|portal):([^"]+)"`, root.read(file)) {
			if name := path.Join(path.Dir(file), local); !strings.HasPrefix(name, "..") {
				needed = append(needed, root.existing(name)...)
			}
		}
		deferred = deferred || manifest.uses("@prisma/client")
		if manifest.uses("bower") { // it refuses to run as root
			p.env = append(p.env, "bower_allow_root=true")
		}
		for _, hook := range []string{"preinstall", "install", "postinstall", "prepare"} {
			script := manifest.Scripts[hook]
			deferred = deferred || script != ""
			if file != "package.json" || script == "" {
				continue
			}
			command := installHook(manager, hook, script)
			if command != "" {
				hooks = append(hooks, command)
			}
			if command != manager+" run "+hook && (hook != "prepare" || manager == "pnpm") { // only pnpm's rebuild runs prepare
				gitHooks = append(gitHooks, "scripts."+hook)
			}
		}
	}
	if gitHooks != nil { // the rebuild also runs the root's scripts. They are removed only if it fails, because hooks may omit other parts
		rebuild = "(" + rebuild + " || (npm pkg delete " + strings.Join(gitHooks, " ") + " && " + rebuild + "))"
	}
	if deferred { // install scripts may need the source, which would make every change reinstall the dependencies
		install += noScripts
		commands := strings.Join(append([]string{rebuild}, hooks...), " && ")
		if root.dir != p.dir {
			commands = "(cd " + appDir + " && " + commands + ")"
		}
		p.prepare = append(p.prepare, commands)
	}
	p.manifests, p.install = append(p.manifests, needed...), append(p.install, install)
	return manager, setup
}

// installFolders installs the packages of each folder that the commands use, if it has its own dependencies and no script or
// workspace installs them. It returns the instructions that install other package managers.
func (p *project) installFolders(manifest packageJSON, manager string) (setup []string) {
	scripts, files := p.calledScripts(manifest), p.glob("*/package.json")
	for _, file := range files[:min(len(files), 20)] {
		dir := path.Dir(file)
		name := `(?:\bcd|--prefix|--cwd|--dir|-C|\bnode|\btsx)[ =]+(?:\./)?` + regexp.QuoteMeta(dir) + `(?:[/\s;&"']|$)`
		if !plainWord.MatchString(dir) || slices.Contains(p.manifests, file) || find(`(`+name+`)`, scripts) == "" {
			continue
		}
		const install = `\b(?:install|ci|i)\b`
		folder := &project{tree: p.tree, dir: path.Join(p.dir, dir), lacksNpmCI: p.lacksNpmCI}
		own := decode[packageJSON](folder, "package.json")
		needed := slices.Concat(slices.Collect(maps.Keys(own.Dependencies)), slices.Collect(maps.Keys(own.DevDependencies)))
		if find(`(`+install+`[^&;\n]*`+name+`|`+name+`.*(?:`+install+`|yarn\s*(?:&|$)))`, scripts) != "" || len(slices.DeleteFunc(needed, manifest.uses)) == 0 {
			continue
		}
		if within(p.startFrom, dir) && own.Scripts["build"] != "" { // no command names the server, and its file may not run unbuilt
			p.warn("the scripts in %s do not run. To build and start the server with them, set build.context in kontiki.yaml to %s", file, folder.dir)
		}
		tool, instructions := folder.installNode(folder)
		if tool != manager {
			setup = append(setup, instructions...)
		}
		for _, name := range folder.credentials {
			p.credentials = append(p.credentials, path.Join(dir, name))
		}
		p.env = append(p.env, folder.env...)
		p.prepare = append(p.prepare, "(cd ./"+dir+" && "+strings.Join(append(folder.install, folder.prepare...), " && ")+")")
		p.allowWebpack4(own)
		p.because("the packages in %s are installed with %s, because a command uses that folder", file, tool)
	}
	return setup
}

// members returns the package.json files of the workspace that has its root here.
func (p *project) members() []string {
	var patterns []string
	var nested struct{ Packages []string }
	field := decode[struct{ Workspaces json.RawMessage }](p, "package.json").Workspaces
	if json.Unmarshal(field, &patterns) != nil && json.Unmarshal(field, &nested) == nil {
		patterns = nested.Packages
	}
	list := find(`^packages:(.*(?:\n(?:[ \t#-].*)?)*)`, p.read("pnpm-workspace.yaml"))
	patterns = append(patterns, findAll(`(?:^\s*-|[\[,])\s*["']?([^\s"',\]#]+)`, list)...)
	var files []string
	for _, pattern := range patterns[:min(len(patterns), maxMatches)] {
		pattern = path.Join(pattern, "package.json")
		files = append(files, p.glob(slices.Compact([]string{strings.ReplaceAll(pattern, "**", "*"), strings.ReplaceAll(pattern, "**", "*/*")})...)...)
	}
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(files))), func(name string) bool { return name == "package.json" })
}

// workspaceRoot returns the folder above that lists this one as a workspace member, or else this folder.
func (p *project) workspaceRoot() *project {
	for dir := p.dir; dir != "."; {
		dir = path.Dir(dir)
		if root := (&project{tree: p.tree, dir: dir}); slices.Contains(root.members(), relative(dir, p.dir)+"/package.json") {
			return root
		}
	}
	return &project{tree: p.tree, dir: p.dir}
}

// chooseMember moves to the only application of a workspace whose root cannot be started.
func (p *project) chooseMember() error {
	runnable := func(dir string) bool {
		trial := &project{tree: p.tree, dir: dir}
		manifest := decode[packageJSON](trial, "package.json")
		if manifest.Scripts["build"] != "" {
			trial.build = []string{"build"}
		}
		library := func() bool {
			return trial.output != "" && (slices.Contains(trial.names, "Vite") && !trial.has("index.html") || slices.Contains(trial.names, "Expo"))
		}
		return trial.nodeEntry(manifest, "npm") == nil && !library()
	}
	members := p.members()
	if len(members) == 0 || runnable(p.dir) {
		return nil
	}
	var apps []string
	for _, file := range members {
		if dir := path.Join(p.dir, path.Dir(file)); runnable(dir) {
			apps = append(apps, dir)
		}
	}
	if len(apps) > 1 {
		return errs.New(errs.NoIndex, "cannot determine what to deploy, because the workspace has %d applications: %s", len(apps), errs.ClipTo(strings.Join(apps, ", "), 200)).
			WithField("build.context").WithHint("set build.context in kontiki.yaml to the folder of one application, such as %q. If that folder has a Dockerfile that copies from the "+
			"workspace's root, set build.dockerfile to its path instead", apps[0])
	}
	if len(apps) == 1 {
		p.dir = apps[0]
		p.because("%s is the only application in the workspace", p.dir)
	}
	return nil
}

// unsupported returns the error for a recognized project that cannot be built as it is.
func unsupported(problem, hint string) error {
	return errs.New(errs.NoIndex, "the %s", problem).WithHint("%s, or add a Dockerfile", hint)
}

// generatePrismaClient creates the client if the source lacks it and no script does. Before version 7, the package's install script did.
// A failure does not stop the build, because the application may not need the client, or create it in another way.
func (p *project) generatePrismaClient(manifest packageJSON) {
	schema := cmp.Or(p.glob("prisma/*.prisma", "prisma/schema/*.prisma")...)
	output := find(`^\s*output\s*=\s*"(.+)"`, p.read(schema))
	if schema == "" || find(`^[\^~]?([7-9]|\d\d)\b`, manifest.version("prisma")) == "" || strings.Contains(p.calledScripts(manifest), "prisma generate") ||
		output != "" && p.hasDir(path.Join(path.Dir(schema), output)) {
		return
	}
	p.prepare = append(p.prepare, `(prisma generate || echo "Failed to generate the Prisma client. If the application needs it, fix the error above." >&2)`)
	p.because("prisma generate runs before the build (%s)", schema)
}
