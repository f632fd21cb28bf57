package detect

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"
)

// files returns the input of a case from pairs of a name and a content.
func files(pairs ...string) (input string) {
	for i := 0; i < len(pairs); i += 2 {
		input += "-- " + pairs[i] + " --\n" + pairs[i+1] + "\n"
	}
	return input
}

// nodeFiles returns a package.json. scripts alternates names and commands; dependencies are names, with an optional "=version".
func nodeFiles(dependencies string, scripts ...string) string {
	var used, named []string
	for dependency := range strings.FieldsSeq(dependencies) {
		name, version, _ := strings.Cut(dependency+"=*", "=")
		used = append(used, fmt.Sprintf("%q: %q", name, strings.TrimSuffix(version, "=*")))
	}
	for i := 0; i < len(scripts); i += 2 {
		named = append(named, fmt.Sprintf("%q: %q", scripts[i], scripts[i+1]))
	}
	return files("package.json", `{"dependencies": {`+strings.Join(used, ", ")+`}, "scripts": {`+strings.Join(named, ", ")+"}}")
}

// productionCase lists texts that the plan or Dockerfile must contain. A text that starts with "!" must be absent.
type productionCase struct {
	input string
	want  []string
}

func checkCases(t *testing.T, cases map[string]productionCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			got := describe(t, parseCase(c.input, func(text string) []byte { return []byte(text) }))
			for _, want := range c.want {
				if text, absent := strings.CutPrefix(want, "!"); strings.Contains(got, text) == absent {
					t.Errorf("want %q in:\n%s", want, got)
				}
			}
		})
	}
}

const listens = `require("express")().listen(process.env.PORT)`

var djangoFiles = files("requirements.txt", "django", "manage.py", `os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")`, "shop/wsgi.py", "")

func TestDevelopmentServersAreNotStarted(t *testing.T) {
	cases := map[string]productionCase{}
	for start, want := range map[string]string{
		"next": "next start", "next -p 3000": "next start", "next dev --turbo": "next start", "expo start": "", "remix dev": "", "wrangler dev": "", "webpack serve": "",
		"tsx watch main.ts": "tsx main.ts", "ts-node-dev --respawn main.ts": "ts-node --transpile-only main.ts", "node --watch --env-file=a app.js": "node --env-file=a app.js",
		"bun --hot main.ts": "bun main.ts", "nodemon ./bin/www": "node ./bin/www", "NODE_ENV=development nodemon -r dotenv/config app.js": "NODE_ENV=production node -r dotenv/config app.js",
		"nodemon --exec babel-node src/a.js": "babel-node src/a.js",
		"next start":                         "next start", "nuxt start": "nuxt start", "node vite-server.js": "node vite-server.js", "webpack && node a.js": "webpack && node a.js",
	} {
		if want = "start command: " + want + " ("; want == "start command:  (" {
			want = "runs a development server"
		}
		cases[start] = productionCase{nodeFiles(strings.Fields(start)[0], "build", "make", "start", start), []string{want}}
	}
	cases["tool"] = productionCase{nodeFiles("", "start", "npm run build && node scripts/start.js") + files("scripts/start.js", "require('webpack-dev-server')"), []string{"runs a development server"}}
	cases["other tool"] = productionCase{nodeFiles("", "start", "node scripts/start.js") + files("scripts/start.js", listens), []string{"start command: node scripts/start.js"}}
	cases["Procfile"] = productionCase{djangoFiles + files("Procfile", "web: python manage.py runserver"), []string{"warning: the web process in the Procfile runs a development server"}}
	cases["Procfile and script"] = productionCase{nodeFiles("vite", "start", "vite") + files("Procfile", "web: npm start"), []string{"runs a development server"}}
	checkCases(t, cases)
}

func TestNothingIsDroppedSilently(t *testing.T) {
	server, static := files("server.js", listens), nodeFiles("vite", "build", "vite build")+files("index.html", "")
	site := nodeFiles("vite express", "build", "vite build") + files("index.html", "", "server/index.js", listens)
	checkCases(t, map[string]productionCase{
		"web process": {nodeFiles("express", "start", "node server.js") + server + files("Procfile", "worker: node mail.js"),
			[]string{"warning: the Procfile has no web process", "web: node server.js", "!EXPOSE"}},
		"worker that is the application": {nodeFiles("", "start", "node bot.js") + files("Procfile", "worker: node bot.js"), []string{"nothing is served", "!warning"}},
		"server beside a bundler":        {site, []string{"static site in dist", "warning: only the static site", "node server/index.js"}},
		"functions":                      {static + files("netlify.toml", "[build]\n  functions = './lambda/'", "lambda/mail.js", ""), []string{"serverless functions do not run"}},
		"table of functions":             {static + files("netlify.toml", "[functions]\ndirectory = 'lambda'", "lambda/mail.js", ""), []string{"serverless functions do not run"}},
		"no functions":                   {static + files("netlify.toml", "[build]\nfunctions = 'lambda'"), []string{"!warning"}},
		"Containerfile":                  {static + files("Containerfile", "FROM a"), []string{"Containerfile is not used", "!warning"}},
		"server chosen":                  {site + files("kontiki.yaml", "build: {start: node server/index.js}"), []string{"npm run build", "EXPOSE", "!warning"}},
		"site chosen":                    {site + files("kontiki.yaml", "build: {auto: true, output: dist}"), []string{"static site in dist", "!warning"}},
		"heroku-postbuild":               {nodeFiles("", "heroku-postbuild", "node generate.js") + server, []string{"&& npm run heroku-postbuild", "!warning"}},
		"heroku-postbuild beside build":  {nodeFiles("", "build", "tsc", "heroku-postbuild", "node generate.js") + server, []string{"to: npm run build && npm run heroku-postbuild"}},
		"heroku-postbuild as an alias":   {nodeFiles("", "build", "tsc", "heroku-postbuild", "npm run build") + server, []string{"!warning"}},
		"hook beside husky":              {nodeFiles("", "prepare", "husky && node generate.js 'a;b'") + server, []string{`sh -c 'node generate.js '\''a;b'\'''`, "!husky"}},
		"only husky":                     {nodeFiles("", "prepare", "is-ci || husky install") + server, []string{"!sh -c", "!run prepare"}},
		"front end":                      {djangoFiles + files("frontend/package.json", `{"scripts": {"build": "vite build"}}`), []string{"warning: the build script in frontend/package.json"}},
		"front end built": {djangoFiles + files("frontend/package.json", `{"scripts": {"build": "vite build"}}`, "kontiki.yaml", "build: {command: cd frontend && npm run build}"),
			[]string{"/opt/node", "!warning"}},
		"Composer scripts":     {files("index.php", "", "composer.json", `{"scripts": {"post-install-cmd": ["make"]}}`), []string{"composer run-script --no-dev post-install-cmd"}},
		"script that migrates": {files("index.php", "", "composer.json", `{"scripts": {"compile": ["@php artisan migrate:fresh"]}}`), []string{"warning: the compile script", "!build.command"}},
		"app.json": {nodeFiles("") + server + files("app.json", `{"env": {"A": {"generator": "secret"}, "B": {"required": false}}, "addons": ["redis"], "scripts": {"postdeploy": "seed"}}`),
			[]string{"warning: app.json", "variables A with", "add-ons", "scripts"}},
		"development proxy": {nodeFiles("vite", "build", "vite build") + files("vite.config.js", "server: {\n proxy: {\n  '/api': {\n   target: 'http://localhost:8000',\n}}}"),
			[]string{"warning: vite.config.js forwards requests to localhost:8000"}},
		"proxy in package.json": {files("package.json", `{"proxy": "http://127.0.0.1:5000", "dependencies": {"react-scripts": "5"}}`), []string{"forwards requests to 127.0.0.1:5000"}},
		"proxy in a comment":    {nodeFiles("vite", "build", "vite build") + files("vite.config.js", "// proxy: {'/api': 'http://localhost:8000'}"), []string{"!warning"}},
		"unknown site builder":  {nodeFiles("", "build", "node build.js"), []string{"hint: if the build script creates a site"}},
		"its output named":      {nodeFiles("", "build", "node build.js") + files("kontiki.yaml", "build: {auto: true, output: out}"), []string{"npm run build", "static site in out"}},
		"another app.json":      {nodeFiles("") + server + files("app.json", `{"expo": {}}`), []string{"!warning"}},
	})
}

func TestProductionDefaults(t *testing.T) {
	static := `INSTALLED_APPS = ["django.contrib.staticfiles"]` + "\n"
	configured := files("go.mod", "module a", "main.go", "package main", "config/config.yaml", "mail:\n  port: 25\nhttp:\n  host: ''\n  port: 8000")
	rails := files("Gemfile", "gem 'rails'\ngem 'puma'", "config/application.rb", "")
	checkCases(t, map[string]productionCase{
		"Django static files":    {djangoFiles + files("shop/settings.py", static), []string{"pip install whitenoise", "$PORT kontiki_wsgi:application", "from shop.wsgi import", "!warning"}},
		"Django with its own":    {djangoFiles + files("shop/settings.py", static+`MIDDLEWARE = ["whitenoise.middleware.WhiteNoiseMiddleware"]`), []string{"!kontiki_wsgi", "!warning"}},
		"Django on Daphne":       {djangoFiles + files("shop/settings.py", static, "Procfile", "web: daphne shop.asgi:application"), []string{"warning: nothing serves Django's static files"}},
		"Django startproject":    {djangoFiles + files("shop/settings.py", "DEBUG = True\nALLOWED_HOSTS = []"), []string{"sets DEBUG = True", "status 400"}},
		"Django configured":      {djangoFiles + files("shop/settings.py", "DEBUG = True\nif live:\n  DEBUG = False\nALLOWED_HOSTS = ['shop.example']"), []string{"!warning"}},
		"hosts for one platform": {djangoFiles + files("shop/settings.py", "if heroku:\n  ALLOWED_HOSTS = ['*']\nelse:\n  ALLOWED_HOSTS = ['.localhost', '[::1]']"), []string{"check that ALLOWED_HOSTS", "!warning"}},
		"hosts in a variable":    {djangoFiles + files("shop/settings.py", `ALLOWED_HOSTS = os.getenv("HOSTS", "localhost").split(",")`), []string{"the variable HOSTS is required"}},
		"any host by default":    {djangoFiles + files("shop/settings.py", `ALLOWED_HOSTS = env.list("HOSTS", default=["*"])`), []string{"!HOSTS"}},
		"CakePHP":                {files("webroot/index.php", "", "composer.json", `{"require": {"cakephp/cakephp": "*"}}`, "config/app.php", "env('SECURITY_SALT')"), []string{"DEBUG=false", "SECURITY_SALT is required"}},
		"older Angular":          {nodeFiles("@angular/cli", "build", "ng build") + files("angular.json", `{"@schematics/angular:application": {}, "builder": "a:browser", "outputPath": "dist/a"}`), []string{"static site in dist/a\n"}},
		"newer Angular":          {nodeFiles("@angular/cli", "build", "ng build") + files("angular.json", `{"builder": "@angular/build:application", "outputPath": "dist/a"}`), []string{"static site in dist/a/browser"}},
		"workers":                {djangoFiles + files("kontiki.yaml", "resources: {memory: 2GiB}"), []string{"WEB_CONCURRENCY=4", "--threads=8"}},
		"own worker settings":    {djangoFiles + files("gunicorn.conf.py", ""), []string{"!WEB_CONCURRENCY", "!--threads"}},
		"Uvicorn's defaults":     {files("requirements.txt", "uvicorn", "Procfile", "web: uvicorn main:app"), []string{"UVICORN_HOST=0.0.0.0", "EXPOSE 8000"}},
		"bare Rails command":     {rails + files("Procfile", "web: A=1 puma\nrelease: rails db:migrate"), []string{"A=1 bundle exec puma", "release command: bundle exec rails db:migrate", "PATH=/opt/bundle/bin"}},
		"old Rails":              {rails + files("Gemfile.lock", "    railties (7.0.4)"), []string{"FROM ruby:3.3-slim"}},
		"old Django":             {djangoFiles + files("requirements.txt", "Django==1.11.29\npillow==9.0"), []string{"FROM python:3.7-slim"}},
		"settings in a variable": {djangoFiles + files("manage.py", `m = "shop.settings"`, "shop/settings.py", "DEBUG = True"), []string{"sets DEBUG = True"}},
		"no composer.lock":       {files("index.php", "", "composer.json", `{"require": {"cakephp/cakephp": "*"}}`), []string{"PHP extensions: intl"}},
		"two lock files":         {nodeFiles("", "start", "node a", "build", "npm install --prefix a") + files("package-lock.json", "", "pnpm-lock.yaml", ""), []string{"npm ci"}},
		"Thin":                   {files("Gemfile", "gem 'thin'", "config.ru", ""), []string{"bundle exec thin start"}},
		"Rack without server":    {files("Gemfile", "gem 'sinatra'", "config.ru", ""), []string{"hint: run bundle add puma"}},
		"PHP":                    {files("index.php", "<?php new mysqli(); new PDO('sqlite:data/store');", "composer.json", `{"require": {"ext-redis": "*", "ext-json": "*"}}`), []string{"display_errors=Off", "docker-php-ext-install mysqli", "pecl install redis", "|^store(", "!warning"}},
		"unknown extension":      {files("index.php", "", "composer.json", `{"require": {"ext-oci8": "*"}}`), []string{"warning: the PHP extension oci8"}},
		"composer.lock":          {files("index.php", "", "composer.json", `{"require": {"php": "^8.1"}}`, "composer.lock", `{"packages": [{"require": {"php": "~8.0"}}, {"require": {"php": "8.1 - 8.3"}}]}`), []string{"FROM php:8.3-"}},
		"package-lock.json":      {nodeFiles("", "start", "node a") + files("package-lock.json", "  \"node\": \">=18\"\n  \"node\": \"^18 || ^20 || >=22\"\n  \"node\": \">=18.0.0 <=22.x.x\""), []string{"FROM node:22-slim"}},
		"webpack 4":              {nodeFiles("react-scripts=^4.0.3", "build", "react-scripts build"), []string{"--openssl-legacy-provider"}},
		"single-page routing":    {nodeFiles("vite vue-router", "build", "vite build"), []string{"/* /index.html 200"}},
		"own not-found page":     {nodeFiles("vite vue-router", "build", "vite build") + files("kontiki.yaml", "not_found: /missing.html"), []string{"!_redirects"}},
		"site without router":    {nodeFiles("vite", "build", "vite build"), []string{"!_redirects"}},
		"Vite's root":            {nodeFiles("vite", "build", "vite build") + files("vite.config.js", "root: 'src',\nbuild: {\n outDir: '../out' }"), []string{"static site in out"}},
		"no build script":        {nodeFiles("next"), []string{"build command: next build"}},
		"server framework":       {nodeFiles("vite @tanstack/react-start", "build", "vite build"), []string{"hint: install nitro"}},
		"called programs":        {nodeFiles("", "start", "npm run a", "a", "bun a.ts", "test", "pnpm x"), []string{"npm install --global bun", "!pnpm"}},
		"system programs":        {djangoFiles + files("Aptfile", "# a\ngettext", "Procfile", "release: psql -f a.sql"), []string{"gettext postgresql-client"}},
		"fixed port":             {nodeFiles("", "start", "node dist/main") + files("src/main.ts", "import a from 'config'\napp.listen(3000)"), []string{"EXPOSE 3000"}},
		"fixed port in Go":       {files("go.mod", "module a", "main.go", "package main\nfunc main() { http.ListenAndServe(\":9000\", nil) }"), []string{"EXPOSE 9000"}},
		"configured port":        {configured, []string{"warning: config/config.yaml sets port 8000", "EXPOSE 8080"}},
		"configured port chosen": {configured + files("kontiki.yaml", "port: 8000"), []string{"!warning"}},
		"port in TOML":           {files("go.mod", "module a", "main.go", "package main", "config.toml", "[db]\nport = 5432\n[server]\nport = 3000"), []string{"sets port 3000"}},
		"port with a fallback":   {nodeFiles("") + files("server.js", "let port = 3000\nif (process.env.PORT) port = process.env.PORT\napp.listen(port)"), []string{"EXPOSE 8080"}},
		"placeholder URL":        {files("hugo.toml", "baseURL = 'https://example.org/'"), []string{"HUGO_BASEURL=/"}},
	})
}

func FuzzScripts(f *testing.F) {
	f.Add(`A=1 nodemon -r a b.ts && husky; echo "a;b"`)
	f.Fuzz(func(t *testing.T, script string) {
		packageJSON{}.withoutWatcher(script)
		if hook := installHook("npm", "prepare", "husky && "+script); strings.Contains(hook, "husky") {
			t.Fatalf("%q became %q", script, hook)
		}
	})
}

// namesOnly is a tree whose files must not be opened.
type namesOnly struct{ fstest.MapFS }

func (namesOnly) Open(name string) (fs.File, error) { panic("opened " + name) }

func (namesOnly) ReadFile(name string) ([]byte, error) { panic("read " + name) }

func TestFrontEndsAreFoundByFileNames(t *testing.T) {
	tree := namesOnly{fstest.MapFS{"client/package.json": {}, "client/tsconfig.json": {}, "web/package.json": {}, "web/index.html": {}}}
	if got := FrontEnds(tree); len(got) != 1 || got[0] != "web" {
		t.Errorf("got %q, want only web", got)
	}
}

func TestUninstalledAssetPackagesAreReported(t *testing.T) {
	const warning = "its dependencies are not installed"
	settings := files("shop/settings.py", `STATICFILES_DIRS = [BASE_DIR / "node_modules"]`)
	checkCases(t, map[string]productionCase{
		"served":        {djangoFiles + nodeFiles("styles") + settings, []string{warning}},
		"Yarn's folder": {djangoFiles + nodeFiles("styles") + files(".yarnrc", "--modules-folder static/lib"), []string{warning}},
		"only tools":    {djangoFiles + nodeFiles("linter"), []string{"!" + warning}},
		"after the fix": {djangoFiles + nodeFiles("styles", "build", "true") + settings, []string{"!" + warning, "npm install"}},
	})
}

func TestMigrationInACalledScriptIsNoted(t *testing.T) {
	const note = "script migrates the database"
	with := func(postbuild string) string {
		return nodeFiles("next", "build", "next build", "postbuild", postbuild, "setup", "yarn db:up", "db:up", "drizzle-kit migrate", "loop", "npm run loop")
	}
	checkCases(t, map[string]productionCase{
		"directly":   {with("npm run db:up"), []string{"the postbuild " + note}},
		"indirectly": {with("echo done && pnpm run setup"), []string{"the postbuild " + note}},
		"not called": {with("npm run loop"), []string{"!" + note}},
	})
}

func TestUnusedBuildsInSubfoldersAreNamed(t *testing.T) {
	bundle := func(dir, config string) string {
		return flaskWith("") + files(dir+"/package.json", `{"scripts": {"build": "webpack"}}`, dir+"/"+config, "")
	}
	checkCases(t, map[string]productionCase{
		"bundler":       {bundle("browser", "webpack.config.js"), []string{"browser/package.json does not run", "nodejs and npm to build.packages"}},
		"after the fix": {bundle("browser", "vite.config.ts") + files("kontiki.yaml", "build: {command: cd browser && npm run build, packages: [nodejs, npm]}"), []string{"!does not run", "!node:"}},
		"no bundler":    {bundle("browser", "tsconfig.json"), []string{"!does not run"}},
		"documentation": {bundle("docs", "vite.config.ts"), []string{"!does not run"}},
		"Dockerfile":    {flaskWith("") + files("ops/web/Dockerfile", "", "ops/Dockerfile.dev", "", "a/b/c/Dockerfile", ""), []string{"ops/web/Dockerfile is not used", "build.dockerfile"}},
	})
}

func TestBuildStepsOfOtherToolsGetAWarning(t *testing.T) {
	const silent = "!warning"
	gulp := files("index.php", "", "gulpfile.js", `src("styles/*").pipe(dest("./web/css"))`)
	ignored := files(".gitignore", "node_modules/\n/web/css/")
	netlify := func(command string) string {
		return nodeFiles("@11ty/eleventy", "build", "eleventy", "same", "eleventy", "lint", "eslint", "all", "node fetch.js && npm run build") +
			files("netlify.toml", "[dev]\ncommand = 'npm run all'\n[build]\ncommand = '"+command+"'")
	}
	checkCases(t, map[string]productionCase{
		"ignored output":    {gulp + ignored + nodeFiles("gulp"), []string{"Gulp is configured", `scripts.build="gulp"`}},
		"build script":      {gulp + ignored + nodeFiles("gulp", "build", "gulp"), []string{silent, "npm run build"}},
		"committed output":  {gulp + ignored + nodeFiles("gulp") + files("web/css/a.css", ""), []string{silent}},
		"nothing ignored":   {gulp + nodeFiles("gulp"), []string{silent}},
		"other script":      {netlify("npm run all"), []string{"build.command in kontiki.yaml to: npm run all"}},
		"after the fix":     {netlify("npm run all") + files("kontiki.yaml", "build: {command: npm run all}"), []string{silent}},
		"equivalent script": {netlify("npm ci && npm run lint && yarn same"), []string{silent}},
	})
}

func TestRailsAssetScriptsRun(t *testing.T) {
	const bundle, silent = "esbuild a.js --outdir=app/assets/builds", "!npm run build"
	rails := files("Gemfile", "gem 'rails'\ngem 'propshaft'", "config/application.rb", "") +
		nodeFiles("esbuild", "build:js", bundle+" 2>/dev/null", "build:clean", "rm app/assets/builds/*", "build:web", bundle+" --serve", "build:live", bundle+" --watch", "build:docs", "jsdoc", "clean", "rm -r app/assets/builds")
	checkCases(t, map[string]productionCase{
		"no gem":    {rails, []string{"build command: npm run build:js && SECRET_KEY_BASE="}},
		"gem":       {rails + files("Gemfile.lock", "    jsbundling-rails (1.3.1)"), []string{silent}},
		"committed": {rails + files("app/assets/builds/a.js", ""), []string{silent}},
	})
}

func TestLinksMayIncludeTheDocumentRoot(t *testing.T) {
	const rule = "'RewriteCond /app/public/$1 -f' 'RewriteRule ^/public/(.+) /$1 [PT]'"
	shared := files("public/index.php", "", ".htaccess", "RewriteRule ^(.*)$ public/index.php [L]")
	checkCases(t, map[string]productionCase{
		"rewritten to it":  {shared, []string{"DocumentRoot /app/public", rule}},
		"no rewrite":       {files("public/index.php", ""), []string{"!RewriteRule"}},
		"nested directory": {shared + files("public/public/a.css", ""), []string{"!RewriteRule"}},
	})
}

func TestRenderersHaveWhatTheyRequire(t *testing.T) {
	const warning = "the image has no browser"
	node := nodeFiles("playwright", "start", "node app.js")
	checkCases(t, map[string]productionCase{
		"Dompdf":             {files("composer.json", `{"require": {"dompdf/dompdf": "^3"}}`, "index.php", ""), []string{"PHP extensions: gd"}},
		"GD before PHP 7.4":  {files("composer.json", `{"require": {"dompdf/dompdf": "^1"}}`, "index.php", "", ".php-version", "7.3"), []string{"gd --with-freetype-dir=/usr "}},
		"Playwright":         {node, []string{warning, "executablePath"}},
		"in Python":          {flaskWith("from playwright.sync_api import sync_playwright\np.chromium.launch()"), []string{warning, "executable_path"}},
		"after the fix":      {node + files("kontiki.yaml", "build: {packages: [chromium]}"), []string{"!" + warning}},
		"only for the tests": {files("package.json", `{"scripts": {"start": "node app.js"}, "devDependencies": {"playwright": "1"}}`), []string{"!" + warning}},
	})
}

func TestOldRailsGetsTheToolsOfItsTime(t *testing.T) {
	const outdated, bundler = "outdated settings for Bundler", "gem install bundler --no-document --version 2.1.4"
	ruby := func(version string) string {
		return railsFiles + files(".ruby-version", version, "Gemfile.lock", "BUNDLED WITH\n   2.1.4")
	}
	sass := func(kind, version string) string {
		return nodeFiles("", "start", "node app.js") + files("yarn.lock", "loader@1:\n  "+kind+":\n    node-sass \"^4\"\n\nnode-sass@^4:\n  version \""+version+"\"")
	}
	direct := files("package.json", `{"scripts": {"start": "node app.js"}, "dependencies": {"node-sass": "^4.5.0"}}`)
	checkCases(t, map[string]productionCase{
		"image before 2020":  {ruby("2.6.3"), []string{outdated}},
		"Bundler 2":          {ruby("2.6.10"), []string{bundler, "!" + outdated}},
		"image has Bundler":  {ruby("2.7.1"), []string{"!" + bundler, "!" + outdated}},
		"node-sass 4.14":     {sass("dependencies", "4.14.1"), []string{"FROM node:14 ", "a package in yarn.lock"}},
		"node-sass 4.9":      {sass("dependencies", "4.9.4"), []string{"FROM node:10 "}},
		"node-sass 4.5":      {sass("dependencies", "4.5.3"), []string{"FROM node:8 "}},
		"direct, 4.9":        {sass("dependencies", "4.9.4") + direct, []string{"FROM node:10 "}},
		"direct, 4.13":       {sass("dependencies", "4.13.1") + direct, []string{"FROM node:14 "}},
		"unused yarn.lock":   {sass("dependencies", "4.14.1") + files("pnpm-lock.yaml", "lockfileVersion: '9.0'"), []string{"FROM node:24 "}},
		"optional node-sass": {sass("optionalDependencies", "4.14.1"), []string{"FROM node:24 "}},
	})
}

func TestPackagesForOtherSystemsDoNotLimitNode(t *testing.T) {
	cases := map[string]productionCase{}
	for system, version := range map[string]string{"win32": "24", "linux": "20", "!win32": "20"} {
		want := []string{"FROM node:" + version + " "}
		cases["npm, "+system] = productionCase{expressWith("") + files("package-lock.json",
			"\"node_modules/a\": {\n  \"os\": [\n    \""+system+"\"\n  ],\n  \"engines\": {\n    \"node\": \"^20.1.0\"\n  }\n},\n\"node_modules/b\": {\n  \"os\": [\"darwin\"]\n}"), want}
		cases["pnpm, "+system] = productionCase{expressWith("") + files("pnpm-lock.yaml",
			"  a@1.0.0:\n    engines: {node: ^20.1.0}\n    os: ['"+system+"']\n\n  b@1.0.0:\n    os: [darwin]"), want}
	}
	checkCases(t, cases)
}

func TestSiteBesideOtherTools(t *testing.T) {
	const site = `{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "7"}}`
	workspace := func(script string) string {
		return files("package.json", `{"workspaces": ["ui"], "scripts": {"build": "`+script+`"}}`, "ui/package.json", site, "ui/index.html", "")
	}
	checkCases(t, map[string]productionCase{
		"root builds packages": {workspace("turbo build"), []string{"build command: (cd /app && npm run build)"}},
		"root builds an image": {workspace("docker build ."), []string{"build command: npm run build"}},
		"Firebase functions":   {files("package.json", site, "firebase.json", `{"functions": [{"source": "functions"}]}`), []string{"functions do not run"}},
		"Firebase hosting":     {files("package.json", site, "firebase.json", `{"hosting": {}}`), []string{"!functions do not run"}},
	})
}
