package detect

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"kontiki/errs"
)

// rustServers matches the crates of web frameworks.
const rustServers = `axum|actix-web|rocket|warp|poem|salvo|tide|ntex|loco-rs|tiny_http|rouille`

// cargoManifest is the relevant part of Cargo.toml.
type cargoManifest struct {
	Package struct {
		Name       string
		DefaultRun string `toml:"default-run"`
	}
	Bin       []struct{ Name, Path string }
	Workspace struct{ Members []string }
}

// rustProgram is a binary target.
type rustProgram struct {
	name, dir, main string
	isDefault       bool // its package names it in default-run
	manifest        string
}

func usesCrate(manifest, pattern string) bool {
	return find(`^(?:\[(?:workspace\.)?dependencies\.|[ \t]*)(`+pattern+`)\s*[=.\]]`, manifest) != ""
}

func detectRust(p *project) error {
	var serves bool
	for _, name := range p.glob("Cargo.toml", "*/Cargo.toml", "*/*/Cargo.toml") {
		serves = serves || usesCrate(p.read(name), rustServers)
	}
	if p.has("package.json") && !serves && !strings.Contains(p.start, "target/release/") { // such as WebAssembly or a native module
		return errOtherStack
	}
	programs, lock := p.rustPrograms(), p.read("Cargo.lock")
	// rustup installs the toolchain that the project pins, so both stages can use the same Debian release.
	p.names, p.buildImage, p.runtimeImage = []string{"Rust"}, "rust:1-trixie", "debian:trixie-slim"
	if file, tool := p.first("rust-toolchain.toml", "rust-toolchain"), p.toolVersion("rust"); file != "" {
		p.because("the Rust version is set by %s", file)
	} else if version := find(`^(1\.\d+(?:\.\d+)?|nightly[\d-]*)$`, tool.text); version != "" {
		p.buildSetup = []string{"ENV RUSTUP_TOOLCHAIN=" + version}
		p.because("Rust %s (%s)", version, tool.from)
	} else {
		p.because("the latest stable Rust (Cargo.toml)")
		if old := find(`^name = "time"\nversion = "(0\.3\.(?:2\d|3[0-4]))"`, lock); old != "" && p.settings.Image == "" {
			p.warn("Cargo.lock has time %s, which usually fails to compile since Rust 1.80. Run: cargo update time@%[1]s", old)
		}
	}
	if len(programs) == 0 && p.settings.Command == "" {
		return unsupported("Rust project has no binary target", "set build.command and build.start in kontiki.yaml")
	}
	uses := func(crate string) bool {
		return find(`^name = "(`+crate+`)"`, lock) != "" || slices.ContainsFunc(programs, func(r rustProgram) bool { return usesCrate(r.manifest, crate) })
	}
	p.env = []string{"PATH=" + appDir + "/bin:$PATH"}
	p.artifacts, p.credentials = []string{copyCertificates}, p.existing(".cargo/credentials.toml")
	p.addLibraries(uses, map[string]string{"openssl": "openssl-sys|openssl|native-tls", "libpq5": "pq-sys", "libmariadb3": "mysqlclient-sys", "libsqlite3-0": "libsqlite3-sys"})
	if lock == "" && uses("reqwest") {
		p.runtimePackages = append(p.runtimePackages, "openssl")
	}
	for tool, crate := range map[string]string{"protobuf-compiler": "prost-build", "libprotobuf-dev": "prost-build", "cmake": "cmake", "libclang-dev": "bindgen"} {
		if uses(crate) {
			p.buildPackages = append(p.buildPackages, tool)
		}
	}
	if p.hasDir(".sqlx") {
		p.buildSetup = append(p.buildSetup, "ENV SQLX_OFFLINE=true")
	} else if uses("sqlx") && !p.has("sqlx-data.json") && p.mentions(`\bquery(?:_as|_scalar|_file)*!`, "src/*.rs", "src/*/*.rs", "src/*/*/*.rs") {
		fix := "run cargo sqlx prepare and commit the .sqlx folder"
		if old := cmp.Or(find(`^name = "sqlx"\nversion = "(0\.[1-6])\.`, lock), find(`^sqlx\b.*?"[\^~=]?(0\.[1-6])\b`, p.read("Cargo.toml"))); old != "" {
			fix = "enable its offline feature in Cargo.toml, run cargo sqlx prepare with sqlx-cli " + old + ", commit sqlx-data.json, and set the variable SQLX_OFFLINE to true"
		}
		p.warn("the query macros of SQLx need a migrated database to compile. To build without one, %s", fix)
	}
	if p.needsStart() {
		program, err := p.chooseRustProgram(programs)
		if err != nil {
			return err
		}
		programs = []rustProgram{program}
		p.startRust(program)
		if usesCrate(program.manifest, `daemonize[\w-]*`) {
			p.warn("%s may detach as a daemon, which stops the container. If it does, set build.start in kontiki.yaml to %s with its option for running in the foreground", program.name, p.start)
		}
		if !serves && !p.mentions(`Listener|Server\b|\b(?:bind|serve|listen)\w*\(|(?:\b|_)PORT\b`, program.main, path.Join(program.dir, "src/*.rs"), path.Join(program.dir, "src/*/*.rs")) {
			p.warn("%s does not appear to start a server. If it generates a site, set build.command in kontiki.yaml to \"cargo run --release\" and build.output to the site's directory. "+
				"If it is a worker, add this line to a Procfile: worker: %s", program.main, p.start)
		}
	}
	const targets = "/var/cache/cargo"
	p.caches = []string{"/usr/local/cargo/registry", targets}
	// Cargo compares modification times, which an upload does not keep.
	p.prepare = []string{"rm -rf target", "find . -name node_modules -prune -o -type f -exec touch {} +"}
	for _, program := range programs {
		command := "cargo install --force --no-track --root . --target-dir " + targets + " --path " + quote(program.dir)
		if lock != "" {
			command += " --locked"
		}
		if len(programs) == 1 {
			command += " --bin " + quote(program.name)
		}
		if !slices.Contains(p.build, command) {
			p.build = append(p.build, command)
		}
	}
	if strings.Contains(p.commands(), "target/release/") && p.settings.Command == "" {
		p.finish = []string{"mkdir -p target", "ln -s ../bin target/release"}
	}
	if calls(p.commands(), "cargo") && p.settings.Image+p.settings.RuntimeImage == "" {
		return errs.New(errs.NoIndex, "found a Rust project whose commands run cargo, which is not in the image").WithHint("run the built program instead, as in \"web: bin/NAME\"")
	}
	p.addAssets(true)
	return nil
}

// rustPrograms returns the binary targets of the package and of the workspace's members.
func (p *project) rustPrograms() (all []rustProgram) {
	patterns := []string{"Cargo.toml"}
	for _, member := range decode[cargoManifest](p, "Cargo.toml").Workspace.Members {
		patterns = append(patterns, path.Join(member, "Cargo.toml"))
	}
	files := slices.Compact(slices.Sorted(slices.Values(p.glob(patterns[:min(len(patterns), 100)]...))))
	for _, file := range files[:min(len(files), 100)] {
		manifest, text, dir := decode[cargoManifest](p, file), p.read(file), path.Dir(file)
		if dir != "." && (isAuxiliary(dir) || path.Base(dir) == "xtask") {
			continue
		}
		add := func(name, main string) {
			if name != "" && len(all) < 100 && !slices.ContainsFunc(all, func(r rustProgram) bool { return r.name == name || r.main == main }) {
				all = append(all, rustProgram{name, dir, main, name == manifest.Package.DefaultRun, text})
			}
		}
		for _, bin := range manifest.Bin {
			add(bin.Name, path.Join(dir, cmp.Or(bin.Path, "src/bin/"+bin.Name+".rs")))
		}
		if main := path.Join(dir, "src/main.rs"); p.has(main) {
			add(manifest.Package.Name, main)
		}
		for _, main := range p.glob(path.Join(dir, "src/bin/*.rs"), path.Join(dir, "src/bin/*/main.rs")) {
			add(path.Base(strings.TrimSuffix(strings.TrimSuffix(main, "/main.rs"), ".rs")), main)
		}
	}
	return all
}

// chooseRustProgram returns the program that serves requests. Each criterion narrows the choice, unless it would leave none.
func (p *project) chooseRustProgram(programs []rustProgram) (rustProgram, error) {
	var names []string
	for _, r := range programs {
		names = append(names, r.name)
	}
	for _, likely := range []func(rustProgram) bool{
		func(r rustProgram) bool { return usesCrate(r.manifest, rustServers) },
		func(r rustProgram) bool { return r.isDefault },
		func(r rustProgram) bool { return slices.Contains([]string{"server", "web", "api", "app"}, r.name) },
		func(r rustProgram) bool { return r.main == "src/main.rs" },
	} {
		if rest := slices.DeleteFunc(slices.Clone(programs), func(r rustProgram) bool { return !likely(r) }); len(rest) > 0 {
			programs = rest
		}
	}
	if len(programs) != 1 {
		return rustProgram{}, errs.New(errs.NoIndex, "found a Rust project, but no start command; binary targets found: %s", errs.ClipTo(strings.Join(names, ", "), 200)).
			WithHint("add a Procfile with a line such as \"web: bin/NAME\", or set build.start in kontiki.yaml")
	}
	switch r := programs[0]; {
	case usesCrate(r.manifest, "shuttle-runtime"):
		return r, unsupported("Rust project runs only on Shuttle", "give it a main function that listens on PORT")
	case usesCrate(r.manifest, "yew|leptos|dioxus|tauri"), p.has("Trunk.toml"):
		return r, unsupported("Rust project has a front end that Cargo alone does not build", "set build.command in kontiki.yaml, with build.start or build.output")
	}
	return programs[0], nil
}

// startRust sets the start command.
func (p *project) startRust(r rustProgram) {
	p.start, p.startFrom = quote("bin/"+r.name), "the binary target in "+r.main
	switch {
	case usesCrate(r.manifest, "rocket"):
		for _, prefix := range slices.Compact([]string{p.rocketPrefix(r), "ROCKET_"}) {
			p.start = prefix + "ADDRESS=0.0.0.0 " + prefix + "PORT=$PORT " + p.start
		}
		p.noteRocketVariables(r)
	case usesCrate(r.manifest, "loco-rs"):
		p.start += " start --environment production --binding 0.0.0.0 --port $PORT"
	default:
		p.mainFile = r.main
	}
}

// rocketPrefix returns the prefix of the variables that configure Rocket. A program that starts from Rocket's defaults chooses its own.
func (p *project) rocketPrefix(r rustProgram) string {
	for _, s := range p.readSources(p.glob(r.main, path.Join(r.dir, "src/*.rs"))) {
		if prefix := find(`(?:from|join|merge)\(rocket::Config::default\(\)\)[^;]*Env::prefixed\("([A-Z][A-Z_]*)"\)`, s.text); prefix != "" {
			return prefix
		}
	}
	return "ROCKET_"
}

// noteRocketVariables names the variables for the secret key and a connection pool that neither Rocket.toml nor the code configures.
func (p *project) noteRocketVariables(r rustProgram) {
	var text strings.Builder
	for _, s := range p.readSources(p.glob(r.main, "Rocket.toml", path.Join(r.dir, "src/*.rs"))) {
		text.WriteString(s.text)
	}
	if find(`^(rocket\b.*"secrets")`, r.manifest) != "" && !strings.Contains(text.String(), "secret_key") {
		p.requireVariable(p.rocketPrefix(r)+"SECRET_KEY", "generate one with: openssl rand -base64 32")
	}
	if pool := find(`^#\[database\("(\w+)"\)\]`, text.String()); pool != "" && !strings.Contains(text.String(), "databases") {
		p.requireVariable(p.rocketPrefix(r)+"DATABASES", "set it to {"+pool+`={url="URL"}}, with the database's URL`)
	}
}
