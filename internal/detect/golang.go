package detect

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

func detectGo(p *project) error {
	mod := p.read("go.mod")
	// The go line is a minimum, and any newer toolchain builds the module. Before Go 1.21 it was not enforced.
	wanted := request{cmp.Or(find(`^toolchain\s+go(1\.\d+)`, mod), find(`^go\s+(1\.\d+)`, mod)), "go.mod"}
	if slices.Compare(numbers(wanted.text), []int{1, 21}) < 0 {
		wanted = request{"latest", "the latest release; go.mod does not require a specific one"}
	}
	version := p.version("Go", []string{"1"}, p.versionFile(".go-version"), p.toolVersion("golang|go"), wanted)
	p.buildImage, p.runtimeImage = "golang:"+version, "debian:stable-slim"
	p.env = []string{"PATH=" + appDir + "/bin:$PATH"}
	p.artifacts = []string{copyCertificates, "COPY --from=build /usr/share/zoneinfo /usr/share/zoneinfo"}
	if !p.has("vendor/modules.txt") {
		p.manifests, p.install = p.existing("go.mod", "go.sum"), []string{"go mod download"}
		for _, local := range findAll(`=>\s*(\./\S+)`, mod) {
			p.copyLocal(path.Join(local, "go.mod"))
		}
	}
	module := strings.TrimSuffix(find(`^module\s+"?([^\s"]+)`, mod), find(`^module\s+"?[^\s"]+(/v\d+)"?\s*$`, mod))
	programs := p.mainPackages()
	all := slices.Clone(programs)
	binary := func(dir string) string { return path.Base(path.Join(module, dir)) }
	if len(programs) == 0 && p.settings.Command == "" {
		return unsupported("Go module has no main package in its root, a top-level folder or cmd/", "set build.command and build.start in kontiki.yaml")
	}
	if p.needsStart() {
		server := p.goServer(module, programs)
		if server == "" {
			return errs.New(errs.NoIndex, "found a Go project, but no start command; main packages found: %s", errs.ClipTo(strings.Join(programs, ", "), 200)).
				WithHint("add a Procfile with a line such as \"web: bin/NAME\", or set build.start in kontiki.yaml")
		}
		programs = []string{server}
		p.start, p.startFrom = quote("bin/"+binary(programs[0])), "the main package in "+programs[0]
	}
	if started := func(dir string) bool { return p.start == "bin/"+binary(dir) }; slices.ContainsFunc(all, started) {
		p.otherPrograms = slices.DeleteFunc(all, started)
	}
	if len(programs) == 1 {
		p.mainFile = p.first(path.Join(programs[0], "main.go"), path.Join(programs[0], "server.go"))
	}
	if strings.Contains(mod, "github.com/gin-gonic/gin ") {
		p.env = append(p.env, "GIN_MODE=release")
	}
	for i, dir := range programs {
		programs[i] = strings.TrimSuffix("./"+dir, "/.")
	}
	p.build = []string{"go build -trimpath " + p.sqliteTags(mod) + "-o bin/ " + quote(programs...)}
	// Debian 13 lacks names such as US/Eastern. A flag would override the tags in the project's own GOFLAGS.
	if _, set := p.settings.Args["GOFLAGS"]; !set && p.settings.Image == "" {
		p.buildSetup = []string{"ENV GOFLAGS=-tags=timetzdata"}
	}
	p.addAssets(true)
	return nil
}

// goServer returns the main package to start, or "" if that is ambiguous. A program with a usual name may be live and listen in a
// package that it imports, so it gives way only if it cannot listen.
func (p *project) goServer(module string, programs []string) string {
	if len(programs) == 1 {
		return programs[0]
	}
	named := func(dirs []string, names ...string) string {
		return cmp.Or(slices.DeleteFunc(slices.Clone(dirs), func(dir string) bool { return !slices.Contains(names, path.Base(path.Join(module, dir))) })...)
	}
	var listening, opaque []string // an opaque program imports packages outside the standard library
	for _, dir := range programs[:min(len(programs), 20)] {
		var text string
		files := slices.DeleteFunc(p.glob(path.Join(dir, "*.go")), isTestName)
		for _, name := range files[:min(len(files), 20)] {
			text += string(p.head(name, 64<<10)) + "\n"
		}
		if find(`^[^/\n]*(\.(?:Listen(?:AndServe\w*|TLS)?|Serve(?:TLS)?)\(|\bhttp\.Server\{|\b(?:gin|echo|fiber)\.(?:New|Default)\()`, text) != "" {
			listening = append(listening, dir)
		} else if len(files) > 20 || strings.Contains(text, `"`+module+"/") || find(`^(?:import)?[ \t]+(?:[\w.]+ )?"([\w-]+\.[\w.-]+/)`, text) != "" {
			opaque = append(opaque, dir)
		}
	}
	name := path.Base(module)
	usual, server := named(programs, name, "server", "web", "api", "app"), named(slices.Concat(listening, opaque), name+"d", name+"-server", "server")
	switch {
	case slices.Contains(opaque, usual) && slices.Contains(listening, server):
		p.warn("%s is started, but %s may be the server; to choose, set build.start in kontiki.yaml, for example to bin/%s", usual, server, path.Base(path.Join(module, server)))
		return usual
	case slices.Contains(listening, usual), slices.Contains(opaque, usual):
		return usual
	case server != "":
		return server
	case len(listening) == 1:
		return listening[0]
	case len(listening) > 1:
		return named(listening, name, "web", "api", "app")
	}
	return cmp.Or(usual, named(programs, name+"d", name+"-server"))
}

// sqliteTags returns the flag for the features of go-sqlite3 that the project's own build enables, or "". Without it, the program
// compiles and its queries fail. Other tags may select a desktop or debug build.
func (p *project) sqliteTags(mod string) string {
	lines := findAll(`(?i)^([^#\n]*tags\b.*)`, p.read(p.first("Makefile", "makefile", "justfile")))
	tags := findAll(`\b(sqlite_(?:fts5|json1?|foreign_keys|math_functions|vtable)|fts5)\b`, strings.Join(lines, "\n"))
	if tags == nil || !strings.Contains(mod, "/go-sqlite3 ") {
		return ""
	}
	return "-tags " + strings.Join(slices.Compact(slices.Sorted(slices.Values(tags))), ",") + ",timetzdata " // the flag overrides GOFLAGS
}

// mainPackages returns the directories of the module's programs. It reads one file per directory.
func (p *project) mainPackages() (dirs []string) {
	decided := map[string]bool{}
	for _, patterns := range [][]string{{"*.go", "cmd/*.go", "cmd/*/*.go"}, {"*/main.go"}} {
		for _, name := range p.glob(patterns...) {
			dir := path.Dir(name)
			if decided[dir] || strings.HasSuffix(name, "_test.go") || strings.Contains(dir, "example") {
				continue
			}
			text := string(p.head(name, 16<<10))
			if decided[dir] = find(`^//go:build (ignore|tools|mage)\b`, text) == ""; decided[dir] && find(`^\x{feff}?package\s+(\w+)`, text) == "main" {
				dirs = append(dirs, dir)
			}
		}
		if len(dirs) > 0 {
			break
		}
	}
	return dirs
}

// goFlags returns the defaults of the main file's string flags, except those that the start command sets.
func (p *project) goFlags(sources []sourceFile) (all []optionDefault) {
	for _, s := range sources {
		if s.name != p.mainFile || extension(s.name) != ".go" {
			continue
		}
		for _, m := range regexp.MustCompile(`flag\.String(?:Var)?\((?:&[\w.]+, )?"([\w-]+)", ("[^"\n]+")`).FindAllStringSubmatch(s.text, 50) {
			if !strings.Contains(p.start, "-"+m[1]) {
				all = append(all, optionDefault{file: s.name, name: strings.ToLower(strings.ReplaceAll(m[1], "-", "_")), value: m[2], flag: "--" + m[1]})
			}
		}
	}
	return all
}

// reportFilesBesideProgram warns about a Go program that looks for its templates or static files in its own directory, which is bin.
func (p *project) reportFilesBesideProgram(sources []sourceFile) {
	dirs := p.existing("templates", "views", "static", "public")
	if dirs == nil || p.settings.Command != "" || !strings.HasPrefix(p.startFrom, "the main package") || p.mentions(`^//go:embed`, "*.go", "*/*.go", "*/*/*.go") {
		return
	}
	for _, s := range sources {
		if s.hasAny("Dir(os.Args[0])") || s.hasAny("os.Executable()") && s.hasAny("filepath.Dir(") {
			p.warn("%s looks for files beside the program, which is in bin/. If it needs %s/, set build.start in kontiki.yaml to ./start-app, and build.command to: %s",
				s.name, dirs[0], strings.Replace(strings.Join(p.build, " && "), "-o bin/ ", "-o start-app ", 1))
			return
		}
	}
}
