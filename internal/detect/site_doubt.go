package detect

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// Files is a tree whose files may be expensive to read.
type Files interface {
	Names() []string
	// Heads returns the beginnings of files, by name.
	Heads(names ...string) (map[string]string, error)
	// Unbuilt reports whether index.html loads sources that need a bundler.
	Unbuilt() bool
}

// maxSuspects limits the files that SiteDoubt reads. Those nearest to the root come first.
const maxSuspects = 200

const nodeServer = `^\s*(?:const|let|var|import)\b.{0,200}(?:require\(|from\s*)["'](?:npm:)?(?:express|fastify|koa|hono|@hapi/hapi|@nestjs/core|socket\.io|restify|polka)["']` +
	`|^.{0,200}\b(?:createServer\(|(?:Bun|Deno)\.serve\(|new WebSocket\.?Server\()` +
	`|^(?:exports\.handler|export (?:const|(?:async )?function) (?:handler|onRequest\w*))\b|^(?:export default|module\.exports).{0,60}\(\s*req\w*(?:: \w+)?,\s*res`

// serverCode maps a file extension to its language and to a pattern that only code for a server matches. An empty pattern
// matches every file.
var serverCode = map[string]struct{ language, pattern string }{
	".php": {"PHP", ""}, ".phtml": {"PHP", ""}, ".jsp": {"Java", ""}, ".aspx": {"ASP.NET", ""}, ".cshtml": {"ASP.NET", ""}, ".ru": {"Ruby", `^\s*run\b`},
	".py": {"Python", `^\s*(?:from|import)\s+(?:flask|fastapi|django|bottle|tornado|starlette|sanic|quart|falcon|cherrypy|streamlit|aiohttp import web|cgi)\b` +
		`|BaseHTTPRequestHandler\):|def do_POST\b|DJANGO_SETTINGS_MODULE`},
	".java": {"Java", `@(?:SpringBootApplication|RestController|Controller|WebServlet|Path)\b|extends HttpServlet|HttpServer\.create|Javalin\.create`},
	".rb":   {"Ruby", `^require\s+["'](?:sinatra|roda|rails)`},
	".go":   {"Go", `\.ListenAndServe(?:TLS)?\(|"github\.com/(?:gin-gonic/gin|labstack/echo|gofiber/fiber)`},
	".js":   {"Node.js", nodeServer}, ".mjs": {"Node.js", nodeServer}, ".cjs": {"Node.js", nodeServer}, ".ts": {"Node.js", nodeServer},
	".rs": {"Rust", `\b(?:actix_web|axum|rocket|warp|poem|salvo|tide|tiny_http|rouille)::|extern crate rocket\b`},
	".kt": {"Kotlin", `@(?:SpringBootApplication|RestController)\b|^import io\.(?:ktor\.server|javalin)\b`},

	".asp": {"ASP", ""}, ".cfm": {"ColdFusion", ""}, ".cgi": {"CGI", `\A#!`}, ".pl": {"Perl", `^use (?:CGI|Mojolicious|Dancer2?)\b`},
	".cs":    {"ASP.NET", `\bWebApplication\.Create|^using Microsoft\.AspNetCore\.(?:Builder|Hosting|Mvc)\b`},
	".ex":    {"Elixir", `\buse (?:Phoenix\.Endpoint|Plug\.Router)\b|\b(?:Plug\.Cowboy|Bandit)\b`},
	".clj":   {"Clojure", `\b(?:ring\.adapter|org\.httpkit\.server|io\.pedestal\.http)\b`},
	".scala": {"Scala", `^import (?:play\.api\.mvc|org\.http4s\.\w*\.?server|(?:akka|org\.apache\.pekko)\.http\.scaladsl\.server)\b`},
}

// howToRun returns what makes the server code of a language run. Only some languages have a generated Dockerfile.
func howToRun(language string, names []string) string {
	deno := language == "Node.js" && slices.Contains(names, "deno.json") && !slices.Contains(names, "package.json")
	if deno || !slices.Contains([]string{"PHP", "Java", "Kotlin", "Ruby", "Python", "Go", "Node.js", "Rust"}, language) {
		return "add a Dockerfile"
	}
	return useAuto
}

var (
	// notApplication are the folders and file names, without extension, of samples, tools and third-party code.
	notApplication = strings.Fields("example examples sample samples snippet snippets download downloads _downloads _sources code listings exercises solutions " +
		"tutorial tutorials demo demos doc docs test tests spec e2e fixtures scripts tools node_modules bower_components vendor venv __macosx " +
		"gulpfile gruntfile serve dev-server devserver dev_server build")
	// nodeEntries are the names of the folders and files in which a Node.js server is found.
	nodeEntries = strings.Fields("server backend api functions routes app index main www")
)

// SiteDoubt returns a doubt if a tree with an index.html also has code for a server, or is the source of a site generator.
func SiteDoubt(files Files) (*Doubt, error) {
	names := files.Names()
	suspects, pages := suspectFiles(names)
	texts, err := files.Heads(slices.Concat(suspects, pages)...)
	if err != nil {
		return nil, err
	}
	links := ""
	for _, page := range pages {
		links += texts[page]
	}
	const publish = ". To publish all files as they are, pass --build-output . or set build.output to \".\""
	index := texts["index.html"] + texts["index.htm"]
	generator, prepare := unbuiltBy(names, index, files.Unbuilt())
	for _, name := range suspects {
		if code := serverCode[extension(name)]; isServerCode(name, texts[name], links) {
			run := "to run the application, " + howToRun(code.language, names) + nameDockerfile(".", names)
			if generator == "Jekyll" && prepare != "" { // without a Gemfile, the server would serve the site's templates
				run = "to build the Jekyll site, " + prepare + useAuto
			}
			return &Doubt{fsm.ShapeFiles, "a static site publishes the source code of " + errs.ClipTo(name, 200) + ", which is " + code.language + " code for a server",
				run + publish + ". To publish the site without that code, list it in .kontikiignore"}, nil
		}
	}
	if generator == "" {
		if needed, err := needsBundler(files, names, index); !needed {
			return nil, err
		}
		generator = "a bundler"
	}
	return &Doubt{fsm.ShapeFiles, "a static site publishes the unbuilt source of " + generator,
		"to build the site, " + prepare + useAuto + ". To publish a folder that you have built, pass --build-output FOLDER" + publish}, nil
}

func extension(name string) string { return strings.ToLower(path.Ext(name)) }

// suspectFiles returns the files that may be code for a server, and the pages that show how the site uses them.
func suspectFiles(names []string) (suspects, pages []string) {
	hasPackage := slices.ContainsFunc(names, func(name string) bool {
		return (path.Base(name) == "package.json" || name == "deno.json") && strings.Count(name, "/") < 2
	})
	for _, name := range names {
		code, known := serverCode[extension(name)]
		switch {
		case strings.HasPrefix(name, ".") || strings.Contains(name, "/."):
		case !strings.Contains(name, "/") && (extension(name) == ".html" || extension(name) == ".htm"):
			pages = append(pages, name)
		case !known, code.pattern != "" && isAuxiliary(name), code.language == "Node.js" && !mayBeNodeServer(name, hasPackage):
		default:
			suspects = append(suspects, name)
		}
	}
	rank := func(name string) int {
		if isAuxiliary(name) {
			return 1000
		}
		return strings.Count(name, "/")
	}
	slices.SortFunc(suspects, func(a, b string) int { return cmp.Or(rank(a)-rank(b), strings.Compare(a, b)) })
	slices.Sort(pages)
	index := slices.DeleteFunc(slices.Clone(pages), func(name string) bool { return !strings.HasPrefix(name, "index.") })
	if len(suspects) == 0 {
		return nil, index
	}
	return suspects[:min(len(suspects), maxSuspects)], append(index, pages[:min(len(pages), maxSuspects)]...)
}

// words returns the folders of a path and its file name without extensions. The folders of a JVM package are omitted.
func words(name string) []string {
	name = strings.ToLower(name)
	for _, root := range []string{"/java/", "/kotlin/", "/scala/"} {
		if dir, _, ok := strings.Cut(name, root); ok {
			name = path.Join(dir, path.Base(name))
		}
	}
	all := strings.Split(name, "/")
	all[len(all)-1], _, _ = strings.Cut(all[len(all)-1], ".")
	return all
}

// isAuxiliary reports whether a path belongs to a sample, a tool or a library.
func isAuxiliary(name string) bool {
	return slices.ContainsFunc(words(name), func(word string) bool {
		// Old sites keep their form handlers in scripts/ or tools/.
		handler := serverCode[extension(name)].pattern == "" && (word == "scripts" || word == "tools" || word == "download")
		return !handler && slices.Contains(notApplication, word)
	})
}

// mayBeNodeServer tells a server's files from a site's many scripts by their paths.
func mayBeNodeServer(name string, hasPackage bool) bool {
	all := words(name)
	if len(all) > 4 || strings.Count(path.Base(name), ".") > 1 { // such as vite.config.js or app.min.js
		return false
	}
	return hasPackage && len(all) == 1 || slices.ContainsFunc(all, func(word string) bool {
		return slices.Contains(nodeEntries, word) && (hasPackage || word == "server" || word == "api" || word == "functions")
	})
}

// isServerCode reports whether a file runs on a server. links is the text of the site's pages, which may submit a form to the file
// or offer it for download.
func isServerCode(name, text, links string) bool {
	code := serverCode[extension(name)]
	if code.pattern != "" && find("("+code.pattern+")", text) == "" {
		return false
	}
	url := `\s*=\s*["']?(?:\./|/)?` + regexp.QuoteMeta(strings.ToValidUTF8(name, "?")) + `["'?\s>]`
	switch {
	case !strings.Contains(links, name):
	case find(`(?i)(\baction`+url+`)`, links) != "":
		return true
	case find(`(?i)(<a\b[^>]*\sdownload\b[^>]*\bhref`+url+`|<a\b[^>]*\bhref`+url+`[^>]*\bdownload\b)`, links) != "",
		code.pattern != "" && find(`(?i)(<a\b[^>]*\bhref`+url+`)`, links) != "":
		return false
	}
	return !isAuxiliary(name)
}

// unbuiltBy returns the generator that has yet to process a site, or "". prepare is what a generated build still requires.
func unbuiltBy(names []string, index string, bundled bool) (generator, prepare string) {
	has := func(files ...string) bool {
		return slices.ContainsFunc(files, func(name string) bool { return slices.Contains(names, name) })
	}
	hasDir := func(dir string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, dir+"/") })
	}
	template := find(`\A(\x{feff}?---\r?\n)`, index) != ""
	switch {
	case bundled:
		return "a bundler", "set build.command and build.output in kontiki.yaml, or "
	case strings.Contains(index, "%PUBLIC_URL%/"):
		return "Create React App", "deploy the folder that has package.json, or "
	case find(`(?i)(<meta\s+name=["']?generator)`, index) != "" && !template: // the output is committed beside its source
	case has(".eleventy.js", "eleventy.config.js", "eleventy.config.mjs", "eleventy.config.cjs"):
		return "Eleventy", ""
	case has("hugo.toml", "hugo.yaml") && hasDir("content"):
		return "Hugo", ""
	case has("zola.toml"), has("config.toml") && hasDir("content") && hasDir("templates"):
		return "Zola", ""
	case has("config.toml") && hasDir("content") && hasDir("themes"):
		return "Hugo or Zola", ""
	case template, has("_config.yml") && !has(".nojekyll") && (hasDir("_posts") || hasDir("_layouts") || hasDir("_drafts")):
		if !has("Gemfile") {
			prepare = "add a Gemfile that lists jekyll and the site's plugins, and "
		}
		return "Jekyll", prepare
	}
	return "", ""
}

// bundlerImport matches an import that browsers cannot load: a package's name, a stylesheet, an image or a component.
const bundlerImport = `^import\s+(?:[^"'();]+\sfrom\s*)?["'](@?[\w-][\w./-]*|[./][^"'\n]*\.(?:s?css|less|svg|png|jpe?g|webp|vue|svelte|[jt]sx|ts))["'];?\s*$`

// needsBundler reports whether the index page of a Node.js project loads a module that only works once it is bundled.
func needsBundler(files Files, names []string, index string) (bool, error) {
	if !slices.Contains(names, "package.json") || strings.Contains(index, "importmap") {
		return false, nil
	}
	var modules []string
	for _, tag := range findAll(`(?i)(<script\b[^>]*\btype\s*=\s*["']?module\b[^>]*)`, index) {
		if name := find(`(?i)\ssrc\s*=\s*["']?(?:\./|/)?([^\s"'?]+)`, tag); slices.Contains(names, name) {
			modules = append(modules, name)
		}
	}
	texts, err := files.Heads(modules...)
	return err == nil && slices.ContainsFunc(modules, func(name string) bool { return find(bundlerImport, texts[name]) != "" }), err
}

// hasPHPHandlers reports whether the folder is a site with some PHP files, such as the handler of a form.
func (p *project) hasPHPHandlers() bool {
	return p.first("index.html", "index.htm") != "" && slices.ContainsFunc(p.glob("*.php", "*/*.php", "*/*/*.php", "*/*/*/*.php"), func(name string) bool { return !isAuxiliary(name) })
}
