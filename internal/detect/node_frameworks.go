package detect

import (
	"cmp"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// framework describes what a Node.js framework builds: a server or a static site. build is used if there is no build script.
type framework struct{ dependency, name, build, start, output string }

const nitroServer = "node .output/server/index.mjs"

// frameworks is in order of precedence: a framework comes before the bundler that it uses.
var frameworks = []framework{
	{"next", "Next.js", "next build", "next start", ""},
	{"nuxt", "Nuxt", "nuxt build", nitroServer, ""},
	{"@tanstack/react-start", "TanStack Start", "", nitroServer, ""},
	{"@solidjs/start", "SolidStart", "", nitroServer, ""},
	{"@nestjs/core", "NestJS", "", "node dist/main", ""},
	{"@strapi/strapi", "Strapi", "strapi build", "strapi start", ""},
	{"@remix-run/serve", "Remix", "", "remix-serve build/server/index.js", ""},
	{"@react-router/serve", "React Router", "", "react-router-serve build/server/index.js", ""},
	{"@react-router/dev", "React Router", "", "", ""},
	{"@sveltejs/adapter-node", "SvelteKit", "", "node build", ""},
	{"@sveltejs/adapter-static", "SvelteKit", "vite build", "", "build"},
	{"@astrojs/node", "Astro", "astro build", "node dist/server/entry.mjs", ""},
	{"astro", "Astro", "astro build", "", "dist"},
	{"@docusaurus/core", "Docusaurus", "docusaurus build", "", "build"},
	{"gatsby", "Gatsby", "gatsby build", "", "public"},
	{"@11ty/eleventy", "Eleventy", "eleventy", "", "_site"},
	{"hexo", "Hexo", "hexo generate", "", "public"},
	{"expo", "Expo", "expo export --platform web", "", "dist"},
	{"react-scripts", "Create React App", "react-scripts build", "", "build"},
	{"@vue/cli-service", "Vue CLI", "vue-cli-service build", "", "dist"},
	{"@angular/cli", "Angular", "ng build", "", "dist"},
	{"vite", "Vite", "", "", "dist"},
	{"parcel", "Parcel", "", "", "dist"},
	{"express", "Express", "", "", ""},
	{"fastify", "Fastify", "", "", ""},
}

// framework returns the project's framework, or the zero value.
func (p *project) framework(manifest packageJSON) framework {
	if p.has("nx.json") && p.hasDir("apps") { // the dependencies belong to the applications in that folder
		return framework{}
	}
	if i := slices.IndexFunc(frameworks, func(f framework) bool {
		return manifest.uses(f.dependency) && (f.dependency != "expo" || manifest.uses("react-native-web"))
	}); i >= 0 {
		return p.configured(frameworks[i], manifest)
	}
	if bundler := find(`\b(vite|parcel|rsbuild|webpack)\b`, manifest.Scripts["build"]); bundler != "" && len(p.existing("index.html", "src/index.html", "public/index.html")) > 0 {
		return framework{name: bundler, output: "dist"}
	}
	return framework{}
}

// configured applies the settings in a framework's configuration file that change its output.
func (p *project) configured(f framework, manifest packageJSON) framework {
	config := func(tool string) string {
		return p.read(p.first(tool+".config.ts", tool+".config.js", tool+".config.mjs", tool+".config.mts", tool+".config.cjs", "."+tool+".js"))
	}
	const value = `["']?\s*:\s*["'](?:\./)?([\w-][\w./-]*)["']`
	build := manifest.Scripts["build"]
	switch f.dependency {
	case "next":
		if find(`^[^/\n]*\boutput`+value, config("next")) == "export" || strings.Contains(build, "next export") {
			f.start, f.output = "", cmp.Or(find(`^[^/\n]*\bdistDir`+value, config("next")), "out")
		}
	case "nuxt":
		if find(`\b(nux[ti] generate)`, build) != "" && find(`^\D*(2)\.`, manifest.version("nuxt")) == "" && manifest.Scripts["start"] == "" {
			f.start, f.output = "", ".output/public"
		}
	case "@tanstack/react-start":
		if !strings.Contains(config("vite"), "nitro") && !manifest.uses("vinxi") {
			f.start = ""
		}
	case "@react-router/serve", "@react-router/dev":
		if find(`^[^/\n]*\bssr\s*:\s*(false)`, config("react-router")) != "" {
			f.start, f.output = "", "build/client"
		}
	case "astro":
		f.output = cmp.Or(find(`^[^/\n]*\boutDir`+value, config("astro")), f.output)
	case "vite":
		if f.output = viteOutput(config("vite"), build); manifest.uses("@sveltejs/kit") {
			f.output = ""
		} else if p.has("index.html") {
			f.build = "vite build"
		}
	case "@11ty/eleventy":
		f.output = cmp.Or(find(`^[^/\n]*\boutput`+value, config("eleventy")), f.output)
	case "@angular/cli":
		text := p.read("angular.json")
		f.output = cmp.Or(find(`"(?:outputPath|base)`+value, text), path.Join("dist", find(`"projects"\s*:\s*\{\s*"([\w.-]+)"`, text)))
		if find(`"builder"\s*:\s*"[^"]*:(application)"`, text) != "" && find(`("browser"\s*:\s*"")`, text) == "" {
			f.output += "/browser"
		}
	}
	return f
}

// viteOutput returns the directory that Vite builds. A relative outDir starts at the configured root.
func viteOutput(config, script string) string {
	const relative, resolved = `\s*:\s*["']([\w./-]+)["']`, `\s*:\s*(?:path\.)?(?:resolve|join)\((?:[\w.]+,\s*)?["']([\w./-]+)["']\)`
	root := cmp.Or(find(`^[^/\n]*\broot`+relative, config), find(`^[^/\n]*\broot`+resolved, config))
	build := find(`\bbuild["']?\s*:\s*(\{[\s\S]*)`, config)
	dir := cmp.Or(find(`^[^/\n]*\boutDir`+resolved, build),
		path.Join(root, cmp.Or(find(`vite build[^&]*--outDir[ =]([\w./-]+)`, script), find(`^[^/\n]*\boutDir`+relative, build), "dist")))
	if dir = path.Clean(dir); dir == "." || !fs.ValidPath(dir) {
		return "dist"
	}
	return dir
}

// clientRouters are the packages that route in the browser, so that the site's paths have no files.
var clientRouters = []string{"react-router", "react-router-dom", "@tanstack/react-router", "@reach/router", "wouter", "vue-router", "@angular/router",
	"@solidjs/router", "preact-router", "preact-iso", "svelte-routing", "@vaadin/router"}

// describeSite enables the routing of a single-page application, and reports a server that the site leaves out.
func (p *project) describeSite(manifest packageJSON, f framework) {
	prerenders := slices.Contains([]string{"next", "nuxt", "astro", "gatsby", "@docusaurus/core", "@11ty/eleventy", "hexo"}, f.dependency)
	router := slices.IndexFunc(clientRouters, manifest.uses)
	if edge := p.spec.Edge; router >= 0 && !prerenders && !edge.SPA && edge.NotFound == "" && !strings.Contains(p.read("netlify.toml"), "[[redirects]]") {
		p.singlePage = true
		p.because("unknown paths return index.html, unless the site has a 404.html or _redirects (%s in package.json)", clientRouters[router])
	}
	if p.settings.Output != "" {
		return
	}
	const advice = "only the static site is deployed, and %s does not run. To run it, set build.start in kontiki.yaml to: %s. To deploy only the site, set build.auto to true and build.output to %s"
	output := path.Join(p.dir, p.output)
	switch server := p.serverFile(manifest); {
	case manifest.uses("@angular/ssr"):
		p.warn(advice, "Angular's server-side rendering", "node "+path.Join(path.Dir(p.output), "server/server.mjs"), output)
	case server != "":
		p.warn(advice, "the server in "+server, runFile(server, ""), output)
	case f.dependency == "astro" && slices.ContainsFunc([]string{"@astrojs/vercel", "@astrojs/netlify", "@astrojs/cloudflare"}, manifest.uses):
		p.warn("Astro's adapter is for another host, so pages that are rendered on demand are not deployed. To deploy them, run: npx astro add node")
	case p.hasFunctions():
		p.warn("only the static site is deployed; its serverless functions do not run. Move them to a server, and set build.start in kontiki.yaml")
	default:
		p.reportDevelopmentProxy(output)
	}
}

// reportPrerenderedQueries warns about a page of Next.js that appears to query a database server during the build.
func (p *project) reportPrerenderedQueries(manifest packageJSON) {
	const (
		clients  = "@prisma/client pg postgres mysql2 mariadb redis ioredis"
		exported = `^export (?:const|(?:async )?function) (getStaticPaths|getStaticProps|generateStaticParams)\b`
		imported = `^import (?:[^t]|t[^y])[^"']*from ["']((?:[^"']*[/@])?(?:prisma|db|database|drizzle)(?:[/.][^"']*)?)["']`
		onDemand = `(paths: \[\]|return \[\])`
	)
	if !manifest.uses("next") || p.output != "" || !slices.ContainsFunc(strings.Fields(clients), manifest.uses) || find(`(provider\s*=\s*"(?:sqlite|mongodb)")`, p.read("prisma/schema.prisma")) != "" {
		return
	}
	page := regexp.MustCompile(`^(src/)?(pages/.*|app/(.*/)?(page|layout))\.[jt]sx?$`)
	for _, s := range p.readSources(slices.DeleteFunc(p.nearestFiles(), func(name string) bool {
		return !page.MatchString(name) || within(strings.TrimPrefix(name, "src/"), "pages/api")
	})) {
		if function := find(exported, s.text); function != "" && find(imported, s.text) != "" && find(onDemand, s.text) == "" {
			p.warn("%s appears to query the database in %s, which runs during the build, and a build cannot reach a database from kontiki db add. "+
				"Render the page on request, with getServerSideProps or an empty list of paths (and fallback: \"blocking\" in getStaticPaths), or use a database server that the build can reach", s.name, function)
			return
		}
	}
}

// hasFunctions reports whether the project has serverless functions for Netlify, Vercel or Firebase.
func (p *project) hasFunctions() bool {
	const setting = `^(?:\[functions\][^\[]*?^[ \t]*directory|[ \t]*functions)[ \t]*=[ \t]*["']([\w./-]+)`
	dir := path.Join(".", cmp.Or(find(setting, p.read("netlify.toml")), "netlify/functions"))
	return p.glob(dir+"/*", dir+"/*/*") != nil || p.has("vercel.json") && p.glob("api/*.[jt]s") != nil ||
		find(`("functions")\s*:\s*[\[{]`, p.read("firebase.json")) != ""
}

// reportDevelopmentProxy warns about a back end that the site reaches only through the proxy of its development server.
func (p *project) reportDevelopmentProxy(output string) {
	if p.first("_redirects", "public/_redirects", "netlify.toml") != "" { // the project has its own rules for production
		return
	}
	for _, name := range append(p.glob("vite.config.*", "vue.config.*"), "package.json") {
		if backend := find(`^[^/\n]*\bproxy["']?\s*:(?:[^}]*?\n)??[^/\n]*["'\x60]https?://((?:localhost|127\.0\.0\.1):\d{2,5})`, p.read(name)); backend != "" {
			p.warn("%s forwards requests to %s only during development, so the deployed site has no back end. Deploy that server as another project, and use its URL in the site. "+
				"To deploy only the site, set build.auto to true and build.output to %s", name, backend, output)
			return
		}
	}
}

// onlyExports reports whether a module would exit at once: it starts nothing, and loads neither the server nor a local module for
// its effects.
func (p *project) onlyExports(file, server string) bool {
	text, stem := p.read(file), regexp.QuoteMeta(strings.TrimSuffix(path.Base(server), path.Ext(server)))
	return find(`^(export |module\.exports\b)`, text) != "" && find(`(?i)\b(listen|start|boot|bootstrap|main|run|serve)(?:server|app)?\(`, text) == "" &&
		find(`(["']\.[\w./-]*/`+stem+`(?:\.\w+)?["']|^(?:import |require\()["']\.)`, text) == ""
}

// serverFile returns a file that starts a server, or "". patterns are further places to look.
func (p *project) serverFile(manifest packageJSON, patterns ...string) string {
	names := []string{path.Clean(manifest.Main), path.Clean(manifest.Module)}
	for _, dir := range []string{".", "src", "server", "backend", "api", "src/server"} {
		for _, name := range []string{"server", "index", "app", "main"} {
			for _, extension := range []string{".js", ".mjs", ".cjs", ".ts"} {
				names = append(names, path.Join(dir, name+extension))
			}
		}
	}
	others := slices.DeleteFunc(p.glob(append(patterns, "server/*.[jt]s", "backend/*.[jt]s")...), func(name string) bool { return isAuxiliary(name) || isTestName(name) })
	names = append(names, others[:min(len(others), 20)]...)
	if i := slices.IndexFunc(names, func(name string) bool {
		return p.has(name) && find(`(\.listen\(\s*(?:\d|\{|(?i:[\w.(]*port))|\bBun\.serve\(|@hono/node-server)`, p.read(name)) != ""
	}); i >= 0 {
		return names[i]
	}
	return ""
}

// runFile returns the command that runs a JavaScript or TypeScript file.
func runFile(name, manager string) string {
	switch {
	case path.Ext(name) != ".ts":
		return "node " + quote(name)
	case manager == "bun":
		return "bun " + quote(name)
	}
	return "tsx " + quote(name)
}
