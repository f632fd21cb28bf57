package detect

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// defaultMemory is the memory limit of a container whose project sets none.
const defaultMemory = 512 << 20

const (
	loopbackWarning = "%s listens only on the loopback address, so it receives no requests. Listen on 0.0.0.0 and the port in PORT"
	portWarning     = "%s sets port %s, and requests are sent to port %d. Unless the application reads PORT, add port: %s to kontiki.yaml"
)

// workerCount returns how many workers of a size fit into the container's memory limit, between 1 and most.
func (p *project) workerCount(size, most int64) string {
	return strconv.FormatInt(min(max(cmp.Or(p.spec.Container.Options().Limits.Memory, defaultMemory)/size, 1), most), 10)
}

// commands returns the commands that run in the image.
func (p *project) commands() string {
	all := []string{p.start, p.release}
	for _, w := range p.workers {
		all = append(all, w.Command)
	}
	return strings.Join(all, "\n")
}

// calls reports whether a command in scripts runs a program. program is a pattern.
func calls(scripts, program string) bool {
	return find(`(?:^|[;&|("']|\bcross-env )\s*(?:\w+=\S*\s+)*(`+program+`)(?:\s|$)`, scripts) != ""
}

// addPrograms installs the packages in an Aptfile, and the common programs that the commands run and the base images lack.
func (p *project) addPrograms() {
	p.runtimePackages = append(p.runtimePackages, findAll(`^([a-z0-9][a-z0-9+.-]+)[ \t]*$`, p.read("Aptfile"))...)
	scripts := p.commands()
	for _, name := range p.usedScripts([]string{scripts}, nil) {
		if strings.HasSuffix(find(`\A#!(.*)`, p.read(name)), "sh") {
			scripts += "\n" + p.read(name)
		}
	}
	programs := [][2]string{{"curl", "curl"}, {"wget", "wget"}, {"git", "git"}, {"make", "make"}, {"ffmpeg", "ffmpeg"}, {"psql|pg_isready", "postgresql-client"}}
	if !strings.HasPrefix(p.runtimeImage, "node:") {
		programs = append(programs, [2]string{"node", "nodejs"})
	}
	for _, program := range programs {
		if calls(scripts, program[0]) && p.settings.Image+p.settings.RuntimeImage == "" {
			p.runtimePackages = append(p.runtimePackages, program[1], "ca-certificates")
		}
	}
}

// findPrograms installs the common programs that the code starts, and warns about code that requires Bun and is started without it.
func (p *project) findPrograms(sources []sourceFile) {
	const starts = `\b(?:exec\.Command(?:Context)?|Command::new|subprocess\.\w+|spawn(?:Sync)?|execFile(?:Sync)?)\((?:ctx, )?\[?["'](git|ffmpeg)["']`
	bun := ""
	for _, s := range sources {
		if isToolConfig(s.name) {
			continue
		}
		if program := find(starts, s.text); program != "" && p.settings.Image+p.settings.RuntimeImage == "" {
			p.runtimePackages = append(p.runtimePackages, program, "ca-certificates")
		}
		if bun == "" && find(`(?:^import .*|^(?:const|let|var) .*require\()(["']bun:(?:sqlite|ffi))`, s.text) != "" {
			bun = s.name
		}
	}
	p.reportPlaywright(sources)
	if bun != "" && strings.HasPrefix(p.start, "node ") {
		p.warn("%s requires Bun, and the application is started with Node.js. Set build.start in kontiki.yaml to: bun %s", bun, strings.TrimPrefix(p.start, "node "))
	}
}

// reportPlaywright warns about an application that drives a browser, which the package does not include.
func (p *project) reportPlaywright(sources []sourceFile) {
	option := ""
	if strings.HasPrefix(p.runtimeImage, "node:") && decode[packageJSON](p, "package.json").Dependencies["playwright"] != "" {
		option = "executablePath"
	} else if slices.ContainsFunc(sources, func(s sourceFile) bool { return s.hasAny("from playwright.") && s.hasAny(".launch(") }) {
		option = "executable_path"
	}
	if option != "" && p.settings.Image+p.settings.RuntimeImage == "" && !slices.Contains(slices.Concat(p.settings.Packages, p.runtimePackages), "chromium") {
		p.warn("the application depends on Playwright, and the image has no browser. If it launches one, add chromium to build.packages in kontiki.yaml, "+
			"and set the launch option %s to /usr/bin/chromium", option)
	}
}

// addEnvFile creates an empty .env for a project that loads one, because many loaders fail without it. The variables come from the
// environment.
func (p *project) addEnvFile(sources []sourceFile) {
	opens := strings.HasPrefix(p.runtimeImage, "php:") && slices.ContainsFunc(sources, func(s sourceFile) bool { return find(`(["'/]\.env["'])`, s.text) != "" })
	if opens || !strings.HasPrefix(p.runtimeImage, "python:") && find(`(dotenv|env-cmd|--env-file[= ]\.env\s|symfony/framework-bundle)`, p.manifestText()+p.commands()) != "" {
		p.prepare = slices.Insert(p.prepare, 0, "touch .env")
	}
}

// addLibraries installs the system package that each used dependency loads at run time. The values are patterns for uses.
func (p *project) addLibraries(uses func(string) bool, libraries map[string]string) {
	for library, dependency := range libraries {
		if uses(dependency) {
			p.runtimePackages = append(p.runtimePackages, library)
		}
	}
}

// findFixedPort records the port of a server that ignores PORT: the one in its start command, or else the only one in its main file.
// It warns about a server that only its own container can reach.
func (p *project) findFixedPort() {
	if p.output != "" || p.start == "" || strings.Contains(p.start, "$") {
		return
	}
	const loopback = `(?:["'](?:localhost|127\.0\.0\.1)|\[127, ?0, ?0, ?1\])`
	text := strings.Join(findAll(`^[ \t]*([^\s#/].*)`, p.read(p.mainFile)), "\n")
	if find(`((?:\.listen\([^()|?\n]*|\.run\(.*\bhost\s*=\s*|\b(?:bind|run|from|http|ListenAndServe|Run|Start|Listen)\(+&?(?:format!\()?)`+loopback+`)`, text) != "" && !strings.Contains(text, "0.0.0.0") {
		p.warn(loopbackWarning, p.mainFile)
	}
	if strings.HasPrefix(p.start, "bin/") && !strings.Contains(p.start, " ") && find(`(?i)(if .*(?:NFlag\(\) == 0|len\(os\.Args\) (?:< 2|<= 1|== 1)).*\{\n.*(?:usage|help))`, text) != "" {
		p.warn("%s prints its usage if it gets no arguments. Set build.start in kontiki.yaml to %s with the arguments that start the server", p.mainFile, p.start)
	}
	last := p.start[strings.LastIndexAny(p.start, "&;")+1:]
	port, from := find(`(?:^|\s)(?:PORT=|-p[ =]?|--(?:server\.)?port[ =]|(?:-b|--bind)[ =](?:tcp://)?[\w.:\[\]]*:)(\d{2,5})(?:\s|$)`, last), "the start command"
	configurable := `(?i)((?:env|flag\.|argv|config).*port|port.*(?:env|flag\.|argv))`
	fixed := `(?:\.listen\(\s*(?:\{\s*port:\s*)?|^(?:const|let|var) (?:port|PORT)\s*=\s*|\.run\([^)\n]*\bport\s*=\s*|(?:ListenAndServe|\.Run|\.Start|\.Listen)\("(?:0\.0\.0\.0)?:|\bAddr:\s*"(?:0\.0\.0\.0)?:)`
	if path.Ext(p.mainFile) == ".rs" {
		configurable, fixed = `(?i)(\b(?:env|var)\b.*(?:\bport|_port|addr|host|bind|listen))`, `(?:"0\.0\.0\.0|"\[::\]|\[0, ?0, ?0, ?0)(?::|["\]],\s*)`
	}
	if port == "" && find(configurable, strings.NewReplacer("import", "", "export", "").Replace(text)) == "" {
		ports := findAll(fixed+`(\d{2,5})\b`, text)
		if slices.Sort(ports); len(slices.Compact(ports)) == 1 {
			port, from = ports[0], p.mainFile
		}
	}
	if n, err := strconv.ParseUint(port, 10, 16); err == nil && n != defaultPort && p.spec.Container.Port == 0 {
		p.port = int(n)
		p.because("port %d (%s)", n, from)
	} else if port == "" && p.spec.Container.Port == 0 {
		warned := len(p.warnings)
		if !strings.Contains(text, "PORT") {
			p.reportConfiguredPort()
		}
		if !strings.Contains(strings.ReplaceAll(text, `["PORT"]`, ""), "PORT") { // Go reads the environment with a call, not from a map
			p.reportAddressFlag(text)
		}
		p.portUnknown = len(p.warnings) == warned
	}
}

// reportAddressFlag warns about a Go program whose flag for the listen address or port has a default that requests do not reach.
func (p *project) reportAddressFlag(text string) {
	m := regexp.MustCompile(`flag\.String\w*\((?:&[\w.]+, )?"(addr|address|bind|http|(?:http|listen)[.-]addr(?:ess)?|listen)", .*?"([\w.]*:\d{2,5})"`).FindStringSubmatch(text)
	if m != nil && !strings.Contains(p.start, "-"+m[1]) && strings.TrimPrefix(m[2], "0.0.0.0") != ":"+strconv.Itoa(defaultPort) {
		p.warn("%s listens on %s by default, so it receives no requests. Set build.start in kontiki.yaml to: %s --%s 0.0.0.0:$PORT", p.mainFile, m[2], p.start, m[1])
	}
	port := find(`flag\.(?:String|Int|Uint)\w*\((?:&[\w.]+, )?"(?:(?:http|listen)[.-])?port", (?:"\w?", )?"?:?(\d{2,5})\b`, text)
	if m == nil && port != "" && port != strconv.Itoa(defaultPort) && !slices.Contains(databasePorts, port) && find(`([.-]port)\b`, p.start) == "" {
		p.warn(portWarning, p.mainFile, port, defaultPort, port)
	}
}

// reportConfiguredPort warns about a server's port in a configuration file. It is not used, because a variable may override it.
func (p *project) reportConfiguredPort() {
	name := p.first("config.yaml", "config.yml", "config/config.yaml", "config/config.yml", "configs/config.yaml", "config.toml", "config/config.toml")
	port := find(`^(?:(?:http|server):.*\n(?:[ \t]+.*\n)*?[ \t]+port:|\[(?:http|server)\]\n(?:[^\[\n].*\n)*?port\s*=) *["']?(\d{2,5})\b`, p.read(name))
	if port == "" && strings.HasPrefix(p.runtimeImage, "node:") { // a key of the outermost object, unless it is a database's port
		name = cmp.Or(p.glob("config.js", "config.json", "config/default.js*", "*/config.js")...)
		if text := p.read(name); find(`(PORT|\b(?:3306|5432|6379)\b)`, text) == "" {
			port = find(`^(?:\t|  )"?port"?: *(\d{4})\b`, text)
		}
	}
	if port == "" && strings.HasPrefix(p.start, "bin/") {
		name = "config.json"
		port = find(`(?i)"(?:server|http|listen)_?port": *"?:?(\d{2,5})\b`, p.read(name))
	}
	if port != "" && port != strconv.Itoa(defaultPort) {
		p.warn(portWarning, name, port, defaultPort, port)
	}
}
