package detect

import "testing"

func goWith(code string) string {
	return files("go.mod", "module example.org/shop\nrequire github.com/mattn/go-sqlite3 v1.14.0", "main.go", "package main\n"+code)
}

func TestModuleThatOnlyExportsIsNotStarted(t *testing.T) {
	const exports = "module.exports = app"
	express := nodeFiles("express") + files("web.js", listens)
	checkCases(t, map[string]productionCase{
		"server beside it": {express + files("index.js", exports), []string{"start command: node web.js"}},
		"bin/www":          {nodeFiles("express") + files("app.js", exports, "bin/www", listens), []string{"start command: node bin/www"}},
		"listens":          {express + files("index.js", listens+"\n"+exports), []string{"start command: node index.js"}},
		"loads the server": {express + files("index.js", "module.exports = require('./web')"), []string{"start command: node index.js"}},
		"loads a module":   {express + files("index.js", "require('./boot')\n"+exports), []string{"start command: node index.js"}},
		"starts a server":  {express + files("index.js", "startServer(app)\n"+exports), []string{"start command: node index.js"}},
		"no other server":  {nodeFiles("express") + files("index.js", exports), []string{"start command: node index.js"}},
	})
}

func TestUnreachableDefaultAddressGetsAWarning(t *testing.T) {
	const silent = "!receives no requests"
	local := goWith(`flag.StringVar(&a, "addr", env("A", "127.0.0.1:8080"), "")`)
	checkCases(t, map[string]productionCase{
		"loopback":        {local, []string{"listens on 127.0.0.1:8080 by default", "to: bin/shop --addr 0.0.0.0:$PORT"}},
		"after the fix":   {local + files("kontiki.yaml", "build: {start: 'bin/shop --addr 0.0.0.0:$PORT'}"), []string{silent}},
		"other port":      {goWith(`flag.String("listen", ":4000", "")`), []string{"--listen 0.0.0.0:$PORT"}},
		"reachable":       {goWith(`flag.String("listen", ":8080", "")`), []string{silent}},
		"other flag":      {goWith(`flag.String("cache-addr", "localhost:6379", "")`), []string{silent}},
		"settings module": {expressWith("") + files("etc/config.js", "module.exports = {\n\tport: 7000,\n}"), []string{"add port: 7000 to"}},
		"nested port":     {expressWith("") + files("config.js", "module.exports = {\n  cache: {\n    port: 7000}}"), []string{"!sets port"}},
		"database's port": {expressWith("") + files("db/config.js", "module.exports = {\n  port: 3306}"), []string{"!sets port"}},
	})
}

func TestIncompleteProgramsAreCompletedOrReported(t *testing.T) {
	crate := files("Cargo.toml", "[package]\nname = 'a'")
	rails := func(gems string) string { return files("config/application.rb", "", "Gemfile", "gem 'rails'\n"+gems) }
	const testServer = "group :development, :test do\n  gem 'puma'\nend\n"
	wrapped := flaskWith("") + files("Procfile", "web: tuned.sh gunicorn app:app")
	checkCases(t, map[string]productionCase{
		"SQLite's tags":     {goWith("") + files("Makefile", "TAGS = desktop sqlite_fts5"), []string{"-trimpath -tags sqlite_fts5,timetzdata -o"}},
		"other tags":        {goWith("") + files("Makefile", "TAGS = desktop\nfts5:"), []string{"!-tags "}},
		"generator":         {crate + files("src/main.rs", "render(SUPPORTED);"), []string{"src/main.rs does not appear to start a server"}},
		"generator, fixed":  {crate + files("src/main.rs", "", "kontiki.yaml", "build: {command: cargo run --release, output: out}"), []string{"static site in out", "!warning"}},
		"socket":            {crate + files("src/main.rs", "", "src/net.rs", "TcpListener::bind(a)"), []string{"!does not appear"}},
		"server for tests":  {rails(testServer), []string{"has puma only for development or tests"}},
		"production server": {rails(testServer + "gem 'falcon'"), []string{"!only for development"}},
		"example database":  {rails("") + files("config/database.yml.sample", ""), []string{"create it from config/database.yml.sample"}},
		"settings for CI":   {rails("") + files("config/database.ci.yml", ""), []string{"!create it from"}},
		"database settings": {rails("") + files("config/database.yml.sample", "", "config/database.yml", ""), []string{"!create it from"}},
		"buildpack's tool":  {wrapped, []string{"runs tuned.sh, which is not in the source"}},
		"own script":        {wrapped + files("tuned.sh", ""), []string{"!which is not"}},
		"Laravel reads .env": {files("composer.json", `{"require": {"laravel/framework": "*"}}`, "public/index.php", "", "app/Providers/A.php", "is_file(base_path('.env'));"),
			[]string{"touch .env"}},
	})
}

func TestUnreachableServerGetsAWarning(t *testing.T) {
	const silent = "!warning"
	server := func(code string) string {
		return files("go.mod", "module shop", "main.go", "package main", "internal/web/web.go", "package web\n"+code)
	}
	crate := func(dependency, code string) string {
		return files("Cargo.toml", "[package]\nname = 'a'\n[dependencies]\naxum = '1'\n"+dependency, "src/main.rs", code)
	}
	other := server(`http.ListenAndServe(":7000", nil)`)
	checkCases(t, map[string]productionCase{
		"loopback":        {server("s := &http.Server{\nHandler: h,\nAddr: \"localhost:7000\"}"), []string{"internal/web/web.go listens only on the loopback"}},
		"other port":      {other, []string{"add port: 7000 to", "EXPOSE 8080"}},
		"after the fix":   {other + files("kontiki.yaml", "port: 7000"), []string{silent}},
		"reads PORT":      {other + files("env.go", "package main\nos.Getenv(\"PORT\")"), []string{silent}},
		"constant":        {files("go.mod", "module a", "main.go", "package main\nconst DEFAULT_PORT = 7000\nusage(n, \"PORT\")"), []string{"add port: 7000 to"}},
		"client":          {server("redis.Options{Addr: \"localhost:6379\"}\nport := 5432"), []string{"!sets port", "!loopback", "Redis on localhost"}},
		"profiler":        {server("import _ \"net/http/pprof\"\nhttp.ListenAndServe(\"localhost:6060\", nil)"), []string{silent}},
		"Rust's default":  {crate("", "let port = args.port.unwrap_or(7000);"), []string{"add port: 7000 to"}},
		"Rust's loopback": {crate("", `.bind(format!("127.0.0.1:{n}"))`), []string{"listens only on the loopback"}},
		"daemon":          {crate("daemonize = '1'", ""), []string{"a may detach as a daemon"}},
		"foreground":      {crate("daemonize = '1'", "") + files("Procfile", "web: bin/a -f"), []string{silent}},
	})
}

func TestAnOldComposerPlatformGetsAWarning(t *testing.T) {
	with := func(platform, require string) string {
		return files("index.php", "", "composer.json", `{"config": {"platform": {"php": `+platform+`}}, "require": {`+require+`}}`)
	}
	checkCases(t, map[string]productionCase{
		"only source":  {with(`"7.4.3"`, ""), []string{"locked for PHP 7.4, and may fail on PHP 8.4"}},
		"with a range": {with(`"7.4.3"`, `"php": ">=7.4"`), []string{"!locked for"}},
		"same major":   {with(`"8.1"`, ""), []string{"!locked for"}},
		"disabled":     {with("false", ""), []string{"PHP 8.4"}},
	})
}

func TestPortAndLoopbackAddressAreReportedSeparately(t *testing.T) {
	const loopback = "only on the loopback"
	flag, local := goWith(`flag.String("port", "7100", "")`), goWith("")+files("web/web.go", `s := http.Server{Addr: "127.0.0.1:7100"}`)
	port := files("kontiki.yaml", "port: 7100")
	checkCases(t, map[string]productionCase{
		"string flag":     {flag, []string{"add port: 7100"}},
		"integer flag":    {goWith(`flag.IntVar(&n, "port", 7100, "")`), []string{"add port: 7100"}},
		"after the fix":   {flag + port, []string{"!warning"}},
		"flag is set":     {flag + files("kontiki.yaml", "build: {start: bin/shop -port 8080}"), []string{"!warning"}},
		"database's port": {goWith(`flag.String("port", "5432", "")`), []string{"!warning"}},
		"both":            {local, []string{loopback, "add port: 7100"}},
		"only port fixed": {local + port, []string{loopback, "!add port"}},
	})
}

func TestRemovedPHPFunctionsGetAWarning(t *testing.T) {
	const silent = "!PHP 8 removed"
	call := files("index.php", "if (!get_magic_quotes_gpc()) {}")
	checkCases(t, map[string]productionCase{
		"call":            {call, []string{"calls get_magic_quotes_gpc()", ".php-version file that contains 7.4"}},
		"after the fix":   {call + files(".php-version", "7.4"), []string{silent, "php:7.4-apache"}},
		"open range":      {call + files("composer.json", `{"require": {"php": ">=5.5"}}`), []string{"PHP 8 removed"}},
		"requires 8":      {call + files("composer.json", `{"require": {"php": "^8.1"}}`), []string{silent}},
		"guard":           {files("index.php", "if (function_exists('get_magic_quotes_gpc') && get_magic_quotes_gpc()) {}"), []string{silent}},
		"version check":   {files("index.php", "if (PHP_VERSION_ID < 70400) {\n$a = get_magic_quotes_gpc();"), []string{silent}},
		"minimum version": {files("index.php", "if (PHP_VERSION_ID < 50300) {\nexit('Upgrade PHP');\n}\n$a = get_magic_quotes_gpc();"), []string{"PHP 8 removed"}},
		"not a call":      {files("index.php", "// each($a)\nforeach($a as $b) $b->each($c);\n$.each($d)"), []string{silent}},
	})
}
