package detect

import (
	"strings"
	"testing"
	"testing/fstest"

	"kontiki/fsm"
)

func TestDockerfileWarnings(t *testing.T) {
	const database = `CMD ["-db", "/data/store.db"]`
	for dockerfile, want := range map[string]string{
		"FROM scratch":                              "exposes no port",
		"FROM alpine\nEXPOSE 443":                   "exposes only port 443",
		"FROM alpine\nEXPOSE 80\nEXPOSE 443":        "exposes several ports (443, 80)",
		"FROM example/base\nEXPOSE 3000 2222/tcp":   "exposes several ports",
		"FROM alpine\nEXPOSE 80 80/tcp 53/udp":      "",
		"FROM alpine\nEXPOSE 80 22\nENV PORT 80":    "",
		"FROM alpine\nEXPOSE 80 22\nENV PORT=$HTTP": "",
		"FROM nginx":                                                          "",
		"FROM alpine:3\nEXPOSE 80":                                            "",
		"FROM alpine AS a\nEXPOSE 80\nFROM a":                                 "",
		"FROM alpine AS a\nEXPOSE 80\nFROM debian:12":                         "exposes no port",
		"FROM alpine\nEXPOSE 80\n" + database:                                 `["data:/data"]`,
		"FROM alpine\nEXPOSE 80\nVOLUME /data/\n" + database:                  "",
		"FROM alpine\nEXPOSE 80\nVOLUME $DATA\n" + database:                   "",
		"FROM python\nEXPOSE 80\nENV A=b \\\n URL=sqlite:////srv/a/b.sqlite3": "no volume keeps /srv/a/b.sqlite3,",
	} {
		got := strings.Join(append(ParseStage(dockerfile, "").Warnings(fsm.DefaultSpec()), SourceWarnings(dockerfile+"\nENTRYPOINT shop", fstest.MapFS{}, fsm.DefaultSpec(), nil)...), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: got %q, want %q", dockerfile, got, want)
		}
	}
	spec := fsm.DefaultSpec()
	spec.Container.Port, spec.Container.Volumes = 4001, []fsm.Volume{{Name: "data", Path: "/data"}}
	if got := SourceWarnings("FROM alpine\n"+database, fstest.MapFS{}, spec, nil); got != nil {
		t.Errorf("after the fixes: %q", got)
	}
	if got := ParseStage("FROM alpine\nEXPOSE 4001 22", "").Warnings(spec); got != nil {
		t.Errorf("with a port: %q", got)
	}
}

func FuzzParseStage(f *testing.F) {
	f.Add("FROM alpine AS a\nENV A=/a.db\nFROM a\nVOLUME [\"/a\"]", "a")
	f.Fuzz(func(t *testing.T, dockerfile, target string) {
		if s := ParseStage(dockerfile, target); len(s.Warnings(fsm.DefaultSpec())) > 2 || target != "" && s.Name != "" && s.Name != strings.ToLower(target) {
			t.Errorf("got %+v", s)
		}
	})
}

func TestDockerfileIsComparedWithItsSource(t *testing.T) {
	const start = "\nCMD node app.js"
	tree := fstest.MapFS{"app.js": {Data: []byte("const uploadDir = 'public/uploads'")}}
	for dockerfile, want := range map[string]string{
		"FROM nginx\nCOPY --chown=1 out/${TARGETARCH}/shop /": "copies out, which is not in the source",
		"FROM nginx\nCOPY --from=build out /":                 "",
		"FROM nginx\nCOPY ./app.js /\nCOPY yarn.lock* /":      "",
		"FROM node:24\nVOLUME /srv/shop/data":                 "no volume keeps public/uploads (",
		"FROM node:24\nVOLUME /srv/shop/public/uploads/":      "",
	} {
		got := strings.Join(SourceWarnings(dockerfile+start, tree, specWithPort(), nil), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: got %q, want %q", dockerfile, got, want)
		}
	}
}

func TestDockerfileOmissionsAreReported(t *testing.T) {
	const image = "FROM node:24\nWORKDIR /srv\nWORKDIR shop\nCMD node app.js\n"
	data, database := files(".gitignore", ".data/*", "app.js", "const dataDir = '.data'"), files("app.js", "new sqlite3.Database('shop.db')")
	const apache = "FROM php:8.4-apache\nCOPY . /var/www/html/\n"
	mounts := files("compose.yaml", "services:\n  other:\n    image: a\n    volumes:\n    - ./other.json:/srv/shop/other.json\n\n"+
		"  web:\n    build: .\n    volumes:\n    - ./proxy.conf:/etc/proxy.conf\n    - ./site.json:/srv/shop/site.json:ro")
	const moved, rails = image + "ENV DB=/data/shop.db", "FROM ruby\nCMD bin/rails server\n"
	scripts := files("package.json", `{"scripts": {"start": "nodemon a.js"}}`, "server/package.json", `{"scripts": {"start": "node a.js", "serve": "node a.js"}}`)
	service := func(from string, mounts ...string) string {
		return files("compose.yaml", "services:\n  web:\n    "+from+"\n    volumes:\n    - "+strings.Join(mounts, "\n    - "))
	}
	option := files("src/main.rs", "#[arg(long, default_value = \"./store\")]\nstore: PathBuf,")
	settings := files(".gitignore", "config.toml", "config/config.example.toml", "", "app.js", "read('./config/config.toml')")
	module := files(".gitignore", "shop/production.py", "shop/base.py", "")
	mode := files("app.js", "const mode = process.env.APP_ENV ?? 'dev'")
	secret := files("app.js", "sign(process.env.JWT_SECRET || 'unsafe')")
	for name, c := range map[string]struct{ dockerfile, tree, want string }{
		"ignored directory":       {image, data, `Add volumes: ["files:/srv/shop/.data"]`},
		"directory and VOLUME":    {image + "VOLUME /data", data, ""},
		"database":                {image, database, "SQLite data in shop.db"},
		"Django's engine":         {image, files("settings.py", "'django.db.backends.sqlite3'\n'db.sqlite3'"), "SQLite data in db.sqlite3 (settings.py), so"},
		"another database":        {image + "ENV DRIVER=postgres", database, ""},
		"relative database":       {image + "ENV URL=file:./state/shop.db", "", "SQLite data in ./state/shop.db (URL in the Dockerfile)"},
		"relative URL":            {image + "ENV URL=sqlite:///shop.db?mode=rwc\nVOLUME /srv/shop", "", ""},
		"database's host":         {image + "ENV URL=postgres://shop.db", "", ""},
		"database and VOLUME":     {image + "VOLUME /srv/shop", database, ""},
		"app.json":                {image, files("app.json", `{"addons": ["scheduler"]}`), "scheduler add-on runs"},
		"fly.toml":                {image, files("fly.toml", flyConfig), `run the process jobs, "node jobs.js", as a service`},
		"mount and VOLUME":        {image + "VOLUME /data", files("fly.toml", "[mounts]\ndestination = '/data'"), ""},
		"no command":              {"FROM python", files("Dockerfile.dev", image+"EXPOSE 80"), `immediately. To run the application, set "command"`},
		"another Dockerfile":      {"FROM python", files("Dockerfile.web", image+"EXPOSE 80"), "If Dockerfile.web builds the application, set build.dockerfile"},
		"file in a folder":        {image + "COPY bin/shop /", files("bin/run.sh", ""), "copies bin/shop, which"},
		"pattern in a folder":     {image + "COPY bin/shop* /\nCOPY bin/run.sh /\nCOPY bin/$ARCH /", files("bin/run.sh", ""), ""},
		"removed image":           {"FROM openjdk:17 AS a\n" + image, "", "uses openjdk:17, a deprecated"},
		"Spring's settings":       {image, files(".gitignore", "application.yml", "src/main/A.java", ""), "Git ignores src/main/resources/application.yml"},
		"archived Debian":         {"FROM ruby:3.1-slim-buster AS a\nRUN apt-get -q update\n" + image, "", "packages in ruby:3.1-slim-buster, whose"},
		"Debian 11":               {"FROM php:7.4-fpm AS a\nRUN apt-get update\n" + image, "", "snapshot.debian.org"},
		"Debian 11 after the fix": {"FROM debian:11\nRUN " + useDebianSnapshot + "\nRUN apt-get update\n" + image, "", ""},
		"after the fix":           {"FROM debian:10\nRUN " + useDebianArchive + "\nRUN apt-get update\n" + image, "", ""},
		"another stage":           {"FROM debian:10\n" + image + "RUN apt-get update", "", ""},
		"volume of root":          {image + "USER node", database, "runs as node and does not appear to create /data,"},
		"default secret":          {image, secret, "can read: JWT_SECRET;"},
		"generated secret":        {image + "ENTRYPOINT /start.sh", secret + files("docker/start.sh", "export JWT_SECRET=$(uuidgen)"), ""},
		"required variable":       {image + "ENV A_SECRET=a OLD_B_KEY=b", files("app.js", "open(process.env.A_SECRET)\nsign(process.env.B_KEY)"), "without a default: B_KEY;"},
		"variable of a script":    {image + "ENTRYPOINT /start.sh", files("app.js", "open(process.env.B_KEY)", "start.sh", "export B_KEY=$(uuidgen)"), ""},
		"variable of a program":   {image + "ENTRYPOINT /start", files("app.js", "open(process.env.B_KEY)", "start", "\x7fELF\x00 B_KEY "), "without a default: B_KEY;"},
		"variable of a site":      {"FROM nginx\nCMD nginx", files("app.js", "fetch(process.env.API_URL)"), ""},
		"remote storage":          {image + "ENV STORAGE_DRIVER=s3", data, ""},
		"archive in the image":    {"FROM debian/eol:buster\nRUN apt-get update\n" + image, "", ""},
		"missing file of ADD":     {image + "ADD target/shop.jar /", files("pom.xml", ""), "copies target/shop.jar, which"},
		"ADD of a URL":            {image + "ADD https://example.org/a.jar /\nADD git@example.org:a.git /a", "", ""},
		"development mode":        {image + "ENV APP_ENV development\nENV A=b DEBUG='1'", "", "production value for APP_ENV, DEBUG with"},
		"mode of the code":        {image, mode, "development mode, which can reveal code and secrets: APP_ENV;"},
		"mode of the image":       {image + "ENV APP_ENV production", mode, ""},
		"mode of Next.js":         {image + "COPY . .", nodeFiles("next") + files("a.js", "process.env.NODE_ENV || 'development'"), ""},
		"quoted mode":             {image + `ENV A="" APP_ENV="dev"`, "", "production value for APP_ENV with"},
		"later mode":              {image + "ENV NODE_ENV=development\nENV NODE_ENV=production", "", ""},
		"mode of a script":        {image + "COPY . .\nENV NODE_ENV=development", files("package.json", `{"scripts": {"start": "NODE_ENV=production node a"}}`), ""},
		"development server":      {image + "COPY . .\nCMD npm start", scripts, "a development server (nodemon)"},
		"copied manifest":         {image + "COPY package*.json ./\nCMD npm start", scripts, "(nodemon)"},
		"server's manifest":       {image + "COPY server/ .\nCMD npm start", scripts, ""},
		"server's folder":         {image + "COPY . .\nWORKDIR server\nCMD npm run serve", scripts, ""},
		"unknown manifest":        {image + "COPY --from=a /a .\nCMD npm run serve", scripts, ""},
		"conditional command":     {image + "CMD if [ $A ]; then npm run dev; else node a.js; fi", "", ""},
		"entrypoint of Rails":     {rails + "ENTRYPOINT bin/docker-entrypoint", files("bin/docker-entrypoint", "export RAILS_ENV=production"), ""},
		"dump in another stage":   {"FROM composer\nCOPY . .\nFROM php:8-apache\nCOPY --from=0 /app/public .", files("shop.sql", ""), ""},
		"default directory":       {"FROM php:8-apache\nCOPY . .", files("shop.sql", ""), "can download shop.sql."},
		"existing settings":       {image, mounts + files("site.json", "{}"), "pass -f compose.yaml"},
		"settings by pattern":     {image + "COPY *.json ./", mounts + files("site.json", "{}"), ""},
		"uploads and database":    {moved, files("app.js", "multer({dest: 'data/'})"), "no volume keeps data ("},
		"unreported database":     {image + "ENV DB=/tmp/shop.db", files("app.js", "multer({dest: 'tmp/'})"), "no volume keeps tmp ("},
		"default mode of Rails":   {"FROM ruby\n# not for production\nCMD rails s", "", "production value for RAILS_ENV"},
		"Rails in production":     {"FROM ruby\nENV RAILS_ENV=$MODE\nCMD rails s", "", ""},
		"served dump":             {apache, files("shop.sql", "", "compose.yaml", ""), "can download shop.sql, compose.yaml."},
		"ignored dump":            {apache, files("shop.sql", "", ".dockerignore", "**/*.sql"), ""},
		"denied dump":             {apache, files("shop.sql", "", ".htaccess", "Require all denied"), ""},
		"other document root":     {apache + "ENV APACHE_DOCUMENT_ROOT=/var/www/html/public", files("shop.sql", ""), ""},
		"default secret in PHP":   {apache, files("a.php", "$a = $_ENV['A_SECRET'] ?? 'a';\n$b = getenv('B_SECRET') ?: 'b';\n$c = $_ENV['C_SECRET'] ?? '';"), "can read: A_SECRET, B_SECRET;"},
		"mounted settings":        {image, mounts, "lacks /srv/shop/site.json, which only compose.yaml mounts"},
		"mount from PWD":          {image, service("build: .", "$PWD/site.toml:/srv/shop/site.toml"), "lacks /srv/shop/site.toml,"},
		"mount in own image":      {image, service("image: example/shop:1", "${PWD}/site.toml:/srv/shop/site.toml") + files("README.md", "# Shop"), `replace the service's image with "build: ."`},
		"copied settings":         {image + "COPY . .", mounts, ""},
		"moved data":              {moved, files(".gitignore", "data/", "app.js", "const dataDir = 'data'"), "no volume keeps /data/shop.db"},
		"volumes of Compose":      {image, service("build: .", "a:/srv/shop/a/photos", "./b:/srv/shop/b/photos"), `["photos:/srv/shop/a/photos", "photos2:/srv/shop/b/photos"]`},
		"published image":         {apache, service("image: shop", "a:/var/www/html/storage") + files("storage/.gitkeep", "", ".htaccess", "deny"), `["storage:/var/www/html/storage"]`},
		"another image":           {image, service("image: other", "a:/srv/shop/photos", "b:/var/lib/mysql"), ""},
		"development mounts":      {image, service("build: .", ".:/srv/shop", "a:/srv/shop/node_modules", "./views:/srv/shop/views") + files("views/a.pug", ""), ""},
		"read-only mount":         {image, service("build: .", "a:/srv/shop/photos:ro"), ""},
		"declared volume":         {image + "VOLUME /srv/shop/photos", service("build: .", "a:/srv/shop/photos"), ""},
		"data variable":           {image + "ENV PREFIX=/data/dbs/", "", "no volume keeps /data (PREFIX in"},
		"variable and VOLUME":     {image + "ENV PREFIX=/data\nVOLUME /data", "", ""},
		"copied data":             {image + "ENV MAPS=/data/maps\nCOPY --from=a /maps /data/maps", "", ""},
		"cache variable":          {image + "ENV CACHE_DIR=/data\nENV A=/database", "", ""},
		"default of an option":    {"FROM scratch\nCMD /shop", option, `Add volumes: ["store:/store"]`},
		"overridden option":       {"FROM scratch\nCMD /shop --store s3://a", option, ""},
		"option's variable":       {"FROM scratch\nENV STORE=memory\nCMD /shop", option, ""},
		"option and VOLUME":       {"FROM scratch\nVOLUME /data\nCMD /shop", option, ""},
		"ignored settings":        {image, settings, "app.js names config/config.toml, which Git ignores"},
		"tracked settings":        {image, settings + files("config/config.toml", ""), ""},
		"settings of the build":   {image + "RUN cp config/config.example.toml config/config.toml", settings, ""},
		"settings of a script":    {image + "ENTRYPOINT /start.sh", settings + files("start.sh", "envsubst >config/config.toml"), ""},
		"settings on a volume":    {image + "VOLUME /srv/shop/config", settings, ""},
		"production module":       {image + "ENV FLASK_ENV=development", module, "Git ignores shop/production.py"},
		"unused module":           {image, module, ""},
		"data option":             {"FROM scratch\nENTRYPOINT [\"/shop\"]\nCMD [\"--state=/data\"]", "", "no volume keeps /data (--state in"},
		"data option and VOLUME":  {"FROM scratch\nVOLUME /data\nCMD /shop -dir /data/shop", "", ""},
		"cache option":            {"FROM scratch\nCMD /shop --cache-dir /data", "", ""},
		"server in a script":      {image + "ENTRYPOINT /start.sh", files("docker/start.sh", "migrate\nexec flask \\\n run"), "start script runs a development server (flask run)"},
		"server in a branch":      {image + "ENTRYPOINT /start.sh", files("start.sh", "if [ $A ]; then\n flask run\nfi"), ""},
		"server as a fallback":    {image + "ENTRYPOINT /start.sh", files("start.sh", "[ $A ] && exec gunicorn a\nflask run"), ""},
		"server in a comment":     {image + "ENTRYPOINT /start.sh", files("start.sh", "gunicorn a\n# flask run"), ""},
		"Laravel's default":       {"FROM php\nCMD a", files("artisan", "", "bootstrap/app.php", "Application::configure()"), "Laravel's SQLite database"},
		"Laravel's .env":          {"FROM php\nCMD a", files("artisan", "", ".env", "DB_CONNECTION=pgsql", ".env.example", "DB_CONNECTION=sqlite"), ""},
		"Laravel's proxy":         {"FROM nginx", files("artisan", "", ".env.example", "DB_CONNECTION=sqlite"), ""},
		"fixed secret":            {image, files("app.js", "use(session({secret: 'unsafe'}))"), "read the secret key in app.js"},
		"inherited command":       {"FROM nginx", data, ""},
	} {
		got := strings.Join(SourceWarnings(c.dockerfile, parseCase(c.tree, func(text string) []byte { return []byte(text) }), specWithPort(), nil), "\n")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestUnwritableVolumeIsReported(t *testing.T) {
	spec := specWithPort()
	spec.Container.Volumes = []fsm.Volume{{Name: "state", Path: "/srv/state"}}
	for lines, want := range map[string]bool{
		"USER 1000:1000":               true,
		"USER 1000\nVOLUME /srv/state": true,
		"USER 1000\nUSER root":         false,
		"RUN true && \\\n install -d -o 1000 /srv/state\nUSER 1000": false,
		"RUN mkdir $DIR\nUSER 1000":                                 false,
		"WORKDIR /srv\nCOPY --chown=1000 . .\nUSER 1000":            false,
	} {
		got := SourceWarnings("FROM alpine\nCMD shop\n"+lines, fstest.MapFS{"state/.keep": {}}, spec, nil)
		if (got != nil) != want {
			t.Errorf("%q: got %q", lines, got)
		}
	}
	spec.Container.Volumes[0].ReadOnly = true
	if got := SourceWarnings("FROM alpine\nCMD shop\nUSER 1000", fstest.MapFS{}, spec, nil); got != nil {
		t.Errorf("read-only: %q", got)
	}
	spec.Container.Volumes[0].ReadOnly, spec.Container.Runtime.User = false, "root"
	if got := SourceWarnings("FROM alpine\nCMD shop\nUSER 1000", fstest.MapFS{}, spec, nil); got != nil {
		t.Errorf("after the fix: %q", got)
	}
}

func TestSettingsDecideDockerfileWarnings(t *testing.T) {
	spec := specWithPort()
	spec.Env = map[string]fsm.Sealed{"RACK_ENV": {}}
	if got := SourceWarnings("FROM ruby\nCMD rails s", fstest.MapFS{}, spec, nil); got != nil {
		t.Errorf("with RACK_ENV: %q", got)
	}
	spec.Container.Command = []string{"node", "app.js"} // the check of the Dockerfile now ignores the database
	tree := fstest.MapFS{".gitignore": {Data: []byte("data/")}, "app.js": {Data: []byte("const dataDir = 'data'")}}
	if got := SourceWarnings("FROM node\nENV DB=/data/shop.db", tree, spec, nil); len(got) != 1 || !strings.Contains(got[0], "no volume keeps data") {
		t.Errorf("with a command: %q", got)
	}
}

func TestDevelopmentServerOmitsArguments(t *testing.T) {
	for command, want := range map[string]string{
		"TOKEN=secret uvicorn a:app --reload":       "uvicorn --reload",
		"TOKEN=secret ./shop --reload --key secret": "--reload",
		"uwsgi --env A=secret --reload-on-rss 200":  "",
		"flask --app shop:create(secret) run":       "flask run",
		"node --token=secret --watch a.js":          "node --watch",
		"next --token secret":                       "next",
		"next dev --token secret":                   "next dev",
		"bun run dev secret":                        "bun run dev",
	} {
		if got := DevelopmentServer(command, ""); got != want {
			t.Errorf("%q: got %q, want %q", command, got, want)
		}
	}
}

func TestDjangoSettingsOfADockerfileAreChecked(t *testing.T) {
	tree := treeOf(djangoFiles + files("shop/settings.py", "ALLOWED_HOSTS = ['shop.example']", "shop/live.py", "ALLOWED_HOSTS = ['*']"))
	for lines, want := range map[string]bool{
		"CMD gunicorn shop.wsgi":               true,
		"":                                     true,
		"ENV DJANGO_SETTINGS_MODULE=shop.live": false,
		"ENV DJANGO_SETTINGS_MODULE=shop.live\nENV DJANGO_SETTINGS_MODULE=shop.settings": true,
		"RUN cp shop/live.py shop/settings.py":                                           false,
	} {
		if got := SourceWarnings("FROM python\nCOPY . .\n"+lines, tree, specWithPort(), nil); strings.Contains(strings.Join(got, ""), "status 400") != want {
			t.Errorf("%q: got %q", lines, got)
		}
	}
}

func TestImageWithoutTheApplicationIsReported(t *testing.T) {
	tree := treeOf(nodeFiles("express", "start", "node app.js") + files("compose.yaml", ""))
	for dockerfile, lacks := range map[string]bool{
		"FROM node:24\nRUN apt-get install curl":       true,
		"FROM node AS a\nCOPY . .\nFROM node":          true,
		"FROM node AS a\nCOPY . .\nFROM a":             false,
		"FROM node\nCOPY --from=a /app /app":           false,
		"FROM node\nRUN --mount=target=/src npm ci":    false,
		"FROM node\nRUN npm install -g shop\nCMD shop": false,
		"FROM example/shop":                            false,
	} {
		got := SourceWarnings(dockerfile, tree, specWithPort(), nil)
		if text := strings.Join(got, ""); strings.Contains(text, "lacks the application") != lacks || lacks && (len(got) != 1 || !strings.Contains(text, "-f compose.yaml")) {
			t.Errorf("%q: got %q", dockerfile, got)
		}
		if got := UnusedProcfile("web: node app.js", dockerfile, specWithPort()); strings.Contains(got[0], `"command"`) == lacks {
			t.Errorf("%q: got %q for the Procfile", dockerfile, got)
		}
	}
}

func specWithPort() fsm.Spec {
	spec := fsm.DefaultSpec()
	spec.Container.Port = 8080
	return spec
}

func TestMissingPortIsTakenFromOtherFiles(t *testing.T) {
	const unknown = "set port in"
	compose := func(web string) string {
		return files("compose.yaml", "services:\n  db:\n    image: postgres\n    ports:\n      - 5432:5432\n  web:\n    "+strings.ReplaceAll(web, "\n", "\n    "))
	}
	for tree, want := range map[string]string{
		files("fly.toml", "[http_service]\n  internal_port = 4000"):               "--port 4000 (the port in fly.toml)",
		compose("build: .\nports:\n  - '80:4000'\n  # - 81:81"):                   "--port 4000 (the port in compose.yaml)",
		compose("build: .\nports: ['${PORT:-80}:4000']"):                          "port: 4000 ",
		compose("image: shop\nports:\n- 4000:4000\nvolumes:\n- a:/srv/shop/a"):    "port: 4000 ",
		compose("image: mail\nports: [8025]"):                                     unknown,
		compose("build: .\nports: ['80:4000', '81:4001']"):                        unknown,
		compose("build: {context: ., dockerfile: Dockerfile.proxy}\nports: [80]"): unknown,
	} {
		if got := SourceWarnings("FROM alpine\nWORKDIR /srv/shop\nCMD shop", treeOf(tree), fsm.DefaultSpec(), nil); len(got) == 0 || !strings.Contains(got[0], want) {
			t.Errorf("%s: got %q, want %q", tree, got, want)
		}
	}
}

func TestUploadsBelowADataVariableGetNoWarning(t *testing.T) {
	tree := treeOf(files("app.js", "const uploadDir = path.join(config.stateDir, 'uploads')"))
	for lines, want := range map[string]bool{
		"ENV STATE_DIR=/data/shop/\nVOLUME /data": false,
		"ENV STATE_DIR=/data/shop/":               false, // the warning about /data covers them
		"ENV STATE_DIR=/srv\nVOLUME /data":        true,
		"ENV OTHER_DIR=/data\nVOLUME /data":       true,
	} {
		if got := SourceWarnings("FROM node\nCMD node app.js\n"+lines, tree, specWithPort(), nil); strings.Contains(strings.Join(got, ""), "keeps uploads") != want {
			t.Errorf("%q: got %q", lines, got)
		}
	}
}

func TestStagesThatOnlyTheComposeFileRunsAreReported(t *testing.T) {
	const dockerfile = "FROM a AS dev\nFROM a AS app\nFROM b AS proxy"
	for second, want := range map[string]bool{"app": true, "proxy": false, "dev": false, "absent": false, "app\n    profiles: [tools]": false} {
		tree := treeOf(files("compose.yaml", "services :\n  one:\n    build:\n      context: .\n      target: proxy\n  two:\n    build:\n      context: .\n      target: "+second))
		if got := SourceWarnings(dockerfile, tree, specWithPort(), nil); strings.Contains(strings.Join(got, ""), "several stages of the Dockerfile (app, proxy)") != want || !want && got != nil {
			t.Errorf("%q: got %q", second, got)
		}
	}
}

func TestDatabaseOutsideTheVolumeIsReported(t *testing.T) {
	for _, c := range []struct {
		volume, file, more string
		lost               bool
	}{
		{"/data", "data/shop.sqlite", "", true},
		{"/srv/uploads", "data/shop.sqlite", "", true},
		{"/srv/data", "data/shop.sqlite", "", false},
		{"/data", "/data/shop.sqlite", "", false},
		{"/data", "shop.sqlite", "ENV STATE=/data", false},
		{"/data", "data/shop.sqlite", "RUN ln -s /data data", false},
	} {
		spec := specWithPort()
		spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: c.volume}}
		got := SourceWarnings("FROM node\nWORKDIR /srv\nCOPY . .\nCMD node app.js\n"+c.more, treeOf(expressWith("require('../data/words')\nopen('"+c.file+"')")), spec, nil)
		if strings.Contains(strings.Join(got, ""), "no volume keeps the SQLite data") != c.lost {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestIgnoredDjangoSettingsOfADockerfileAreReported(t *testing.T) {
	tree := treeOf(djangoFiles + files(".gitignore", "site.py", "shop/settings.py", "", "shop/wsgi.py", `setdefault("DJANGO_SETTINGS_MODULE", "shop.site")`))
	for lines, want := range map[string]bool{
		"":                                     true,
		"ENV DJANGO_SETTINGS_MODULE=shop.site": true,
		"ENV DJANGO_SETTINGS_MODULE=shop.settings": false,
		"RUN cp shop/site.example shop/site.py":    false,
	} {
		if got := SourceWarnings("FROM python\nCOPY . .\nCMD gunicorn shop.wsgi\n"+lines, tree, specWithPort(), nil); strings.Contains(strings.Join(got, ""), "names shop/site.py") != want {
			t.Errorf("%q: got %q", lines, got)
		}
	}
}

func TestOtherSettingsDoNotClearWarningsAboutTheMode(t *testing.T) {
	const image = "FROM python\nCOPY . .\nCMD gunicorn app:app\nENV FLASK_ENV="
	tree := treeOf(files(".gitignore", "conf/production.py", "conf/base.py", ""))
	variable, command := specWithPort(), specWithPort()
	variable.Env, command.Container.Command = map[string]fsm.Sealed{"FLASK_ENV": {}}, []string{"gunicorn", "shop:app"}
	for _, c := range []struct {
		mode string
		spec fsm.Spec
		want int
	}{{"development", variable, 1}, {"production", specWithPort(), 1}, {"development", command, 2}} {
		if got := SourceWarnings(image+c.mode, tree, c.spec, nil); len(got) != c.want || !strings.Contains(got[c.want-1], "conf/production.py") {
			t.Errorf("%s: got %q, want %d warnings", c.mode, got, c.want)
		}
	}
}

func TestCommandDoesNotReplaceAnEntrypoint(t *testing.T) {
	for _, entrypoint := range []string{"jekyll serve", `["jekyll", "serve"]`} {
		image, spec := "FROM ruby\nENTRYPOINT "+entrypoint, specWithPort()
		spec.Container.Command = []string{"puma"}
		if got := SourceWarnings(image, treeOf(""), spec, nil); len(got) != 1 || !strings.Contains(got[0], `Set "entrypoint"`) {
			t.Errorf("%s with a command: got %q", entrypoint, got)
		}
		spec.Container.Runtime.Entrypoint = []string{"bundle", "exec"}
		if got := SourceWarnings(image, treeOf(""), spec, nil); got != nil {
			t.Errorf("%s with an entrypoint: got %q", entrypoint, got)
		}
	}
}

func TestLocalURLsOfADockerfileAreReported(t *testing.T) {
	tree := treeOf(files("src/api.js", `const baseURL = "http://localhost:4000"`, "healthcheck.js", `fetch("http://localhost:3000/")`))
	for dockerfile, warns := range map[string]bool{
		"FROM node\n# used in production\nCOPY . .\nCMD node app.js":         true,
		"FROM node\nCOPY . .\nCMD node app.js":                               true,
		"FROM node\nCOPY . .\nRUN sed -i s/a/b/ src/api.js\nCMD node app.js": false,
	} {
		if got := strings.Join(SourceWarnings(dockerfile, tree, specWithPort(), nil), "\n"); strings.Contains(got, "fixed address on localhost") != warns || strings.Contains(got, "healthcheck.js") {
			t.Errorf("%q: got %q", dockerfile, got)
		}
	}
}
