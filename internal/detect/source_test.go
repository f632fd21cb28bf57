package detect

import (
	"strings"
	"testing"

	"kontiki/errs"
)

func expressWith(code string) string {
	return nodeFiles("express", "start", "node app.js") + files("app.js", code)
}

func flaskWith(code string) string {
	return files("requirements.txt", "flask", "app.py", "app = Flask(__name__)\n"+code)
}

func springWith(properties string) string {
	return files("pom.xml", "spring-boot-maven-plugin", "src/main/resources/application.properties", properties)
}

func TestDataFilesGetAWarning(t *testing.T) {
	const silent = "!no volume"
	prisma := nodeFiles("prisma", "start", "node app.js") + files("prisma/schema.prisma", "provider = \"sqlite\"\nurl = env(\"DATABASE_URL\")")
	volume := files("kontiki.yaml", `volumes: ["data:/data"]`)
	checkCases(t, map[string]productionCase{
		"written and read":   {files("index.php", `file_get_contents("votes.txt");`, "lib/save.php", `file_put_contents("votes.txt", $all);`), []string{"no volume keeps the data in votes.txt (lib/save.php)", "!VOLUME"}},
		"through a variable": {expressWith("const file = path.join(__dirname, 'db/pets.json')\nfs.readFileSync(file)\nfs.writeFileSync(file, text)"), []string{"in db/pets.json (app.js)"}},
		"appended":           {flaskWith(`with open("signups.csv", "a") as f:`), []string{"in signups.csv ("}},
		"after the fix":      {flaskWith(`with open("/data/signups.csv", "a") as f:`) + volume, []string{silent}},
		"Windows path":       {files("index.php", `file_put_contents('C:\site\a.txt', $a, FILE_APPEND);`), []string{`in C:\site\a.txt (`, "visitors can also download"}},
		"only database":      {flaskWith("URI = 'sqlite:///test.db'"), []string{"SQLite data in test.db"}},
		"tests' database":    {flaskWith("URI = 'sqlite:///test.db'") + files("requirements.txt", "flask\npsycopg2"), []string{silent}},
		"unknown directory":  {expressWith("upload.mv(target)"), []string{"app.js saves uploaded files"}},
		"multer's variable":  {expressWith("") + files("lib/a.js", "const dir = path.join(import.meta.dirname, '../kept')\nmulter.diskStorage({destination(req, file, done) {\nlog(file);\ndone(null, dir);"), []string{"uploaded files in /app/kept,"}},
		"start of a name":    {files("composer.json", `{"require": {"laravel/framework": "^11"}}`, "public/index.php", "", "app/Services/A.php", `$image->save(public_path('covers/small_' . $name));`), []string{"uploaded files in /app/public/covers,"}},
		"saved image":        {files("composer.json", `{"require": {"laravel/framework": "^11"}}`, "public/index.php", "", "app/Services/A.php", `$image->save(public_path('covers') . $name);`), []string{"uploaded files in /app/public/covers,"}},
		"directory, volume":  {expressWith("upload.mv(target)") + volume, []string{silent}},
		"unquoted in YAML":   {flaskWith("") + files("db.yml", "test:\n  database: 'test.sqlite3'\nlive:\n  database: db/live.sqlite3"), []string{"SQLite data in db/live.sqlite3 (db.yml),"}},
		"system directory":   {springWith("") + files("src/A.java", `String UPLOAD_BASE = "/var/shop/uploads/";`), []string{"uploaded files in /var/shop/uploads", "!VOLUME"}},
		"upload's URL":       {springWith("") + files("src/A.java", `String UPLOAD_ROUTE = "/api/upload";`), []string{silent}},
		"only read":          {flaskWith("open('a.json', 'r')\nopen('a.json')"), []string{silent}},
		"only written":       {expressWith("fs.writeFileSync('public/feed.xml', feed)"), []string{silent}},
		"log":                {expressWith("fs.appendFile('log.txt', line)"), []string{silent}},
		"H2":                 {springWith("spring.datasource.url=jdbc:h2:file:./state/shop;MODE=MySQL"), []string{"in ./state/shop ("}},
		"H2 on a volume":     {springWith("spring.datasource.url=jdbc:h2:/data/shop") + volume, []string{silent}},
		"H2 in memory":       {springWith("spring.datasource.url=jdbc:h2:mem:shop"), []string{silent, "keeps the database in memory"}},
		"H2 for development": {springWith("spring.datasource.url=jdbc:h2:mem:shop") + files("src/main/resources/application-prod.properties", "spring.datasource.url=${DB}"), []string{"!in memory"}},
		"path in a variable": {prisma, []string{"SQLite data in the database that prisma/schema.prisma opens"}},
		"variable, volume":   {prisma + volume, []string{silent}},
		"SQLAlchemy's URL":   {flaskWith("URI = 'sqlite:///a.db'"), []string{"sqlite:////data/NAME"}},
		"Paperclip":          {railsFiles + files("Gemfile.lock", "    paperclip (6.1.0)"), []string{`["system:/app/public/system"]`, "file imagemagick", "!VOLUME"}},
		"CarrierWave on S3":  {railsFiles + files("Gemfile.lock", "    carrierwave (3.0.0)\n    fog-aws (3.0.0)"), []string{silent}},
		"migrations":         {flaskWith("") + files("migrations/env.py", ""), []string{"migrations do not run"}},
		"migrates itself":    {flaskWith("db.create_all()") + files("migrations/env.py", ""), []string{"!migrations do not run"}},
	})
}

func TestLoopbackAddressesGetAWarning(t *testing.T) {
	const connects, listens = "connects to a database on localhost", "listens only on the loopback address"
	checkCases(t, map[string]productionCase{
		"URL":              {flaskWith("URI = 'mysql+pymysql://root:hunter2@localhost/shop'"), []string{"app.py " + connects, "!hunter2"}},
		"Redis's default":  {expressWith("import { createClient } from 'redis'\nconst cache = createClient()"), []string{"app.js connects to Redis on localhost"}},
		"Redis's variable": {expressWith("process.env.REDIS_URL ? new Redis(process.env.REDIS_URL) : new Redis()"), []string{"!connects to Redis"}},
		"beside a URL":     {expressWith("redis.createClient()\nconsole.log('http://localhost:3000')"), []string{"app.js connects to Redis on localhost"}},
		"another client":   {expressWith("import { createClient } from './api'\nconst api = createClient()"), []string{"!connects to Redis"}},
		"Redis in PHP":     {files("index.php", "$cache = new Redis();\n$cache->connect($server);"), []string{"!connects to Redis"}},
		"Redis":            {flaskWith("CACHE = 'redis://127.0.0.1:6379/1'"), []string{"db add PROJECT redis", "REDIS_URL", "!DATABASE_URL"}},
		"MongoDB":          {flaskWith("URI = 'mongodb://localhost/shop'"), []string{"MONGODB_URI", "!db add"}},
		"options":          {files("index.php", "$host = '127.0.0.1';\nnew mysqli($host);"), []string{connects}},
		"Django":           {djangoFiles + files("shop/settings.py", "DATABASES = {'default': {\n'HOST': 'localhost'}}"), []string{connects}},
		"Spring Boot":      {springWith("spring.datasource.url=jdbc:postgresql://localhost/shop"), []string{connects, "SPRING_DATASOURCE_URL"}},
		"placeholder":      {springWith("spring.datasource.url=${DB_URL:jdbc:postgresql://localhost/shop}"), []string{"!" + connects}},
		"default":          {expressWith("connect(process.env.MONGO || 'mongodb://localhost/shop')"), []string{"!" + connects}},
		"development":      {expressWith("") + files("config/dev.js", "'mongodb://localhost/shop'"), []string{"!" + connects}},
		"another host":     {expressWith("const mail = {host: 'localhost'}"), []string{"!" + connects}},
		"mail server":      {flaskWith("") + files("config.yaml", "database: a\nmail:\n  host: localhost"), []string{"!" + connects}},
		"second file":      {files("index.php", "", "a.php", "'redis://localhost'", "b.php", "'mysql://localhost'"), []string{"a.php " + connects, "applies to b.php"}},
		"base URL":         {files("index.php", "define('BASE_URL', 'http://localhost/shop');"), []string{"cannot reach: http://localhost (index.php)"}},
		"site's API":       {nodeFiles("vite", "build", "vite build") + files("src/App.tsx", "fetch('http://localhost:5000/a')"), []string{"http://localhost:5000 (src/App.tsx)"}},
		"URL by mode":      {nodeFiles("vite", "build", "vite build") + files("src/a.ts", "let url = 'http://localhost:5000'\nif (import.meta.env.PROD) url = ''"), []string{"!cannot reach"}},
		"Node.js server":   {expressWith("app.listen(port, 'localhost')"), []string{listens}},
		"Go server":        {files("go.mod", "module a", "main.go", "package main\nr.Run(\"127.0.0.1:9000\")"), []string{listens}},
		"log message":      {expressWith("app.listen(port, () => console.log('localhost'))"), []string{"!" + listens}},
	})
}

func TestBuildHasWhatTheApplicationLoads(t *testing.T) {
	api := files("api/package.json", `{"dependencies": {"koa": "2"}}`, "api/package-lock.json", "")
	web := files("web/package.json", `{"dependencies": {"webpack": "^4.1.0"}, "scripts": {"build": "webpack"}}`)
	client := files("client/package.json", `{"dependencies": {"react-scripts": "4.0.3"}}`)
	checkCases(t, map[string]productionCase{
		"dotenv":             {files("go.mod", "module a\nrequire github.com/joho/godotenv v1.5.1", "main.go", "package main"), []string{"touch .env"}},
		"--env-file":         {nodeFiles("", "start", "node --env-file=.env app.js"), []string{"touch .env"}},
		"site":               {nodeFiles("vite dotenv", "build", "vite build"), []string{"!touch .env"}},
		"server's folder":    {nodeFiles("", "start", "node api/main.js") + api, []string{"(cd ./api && NODE_ENV=development npm ci"}},
		"client's folder":    {nodeFiles("", "start", "node a", "build", "npm run build --prefix client") + client, []string{"(cd ./client && ", "--openssl-legacy-provider"}},
		"script installs it": {nodeFiles("", "start", "node a", "build", "cd client && npm ci && npm run build") + client, []string{"!(cd ./client"}},
		"root has them":      {nodeFiles("koa", "start", "node api/main.js") + api, []string{"!(cd ./api"}},
		"unused folder":      {nodeFiles("", "start", "node api.js") + api, []string{"!(cd ./api"}},
		"server's name":      {nodeFiles("vite", "build", "vite build") + files("server/http.ts", listens), []string{"the server in server/http.ts does not run"}},
		"server is built":    {nodeFiles("") + files("api/package.json", `{"dependencies": {"koa": "2"}, "scripts": {"build": "tsc"}}`, "api/index.ts", listens), []string{"build.context in kontiki.yaml to api"}},
		"built front end":    {flaskWith("") + web + files("web/build/index.html", ""), []string{"!warning"}},
		"advised command":    {flaskWith("") + web + files("kontiki.yaml", "build: {command: cd web && npm ci && npm run build}"), []string{"--openssl-legacy-provider"}},
		"pinned gem":         {files("Gemfile", `gem "jekyll", "~> 4.2.0"`, "_config.yml", ""), []string{"FROM ruby:3.3 "}},
		"range of a gem":     {files("Gemfile", `gem "jekyll", "~> 4.2"`, "_config.yml", ""), []string{"FROM ruby:3.4 "}},
		"old Active Record":  {files("Gemfile", "gem 'puma'", "Gemfile.lock", "    activerecord (5.1.7)", "config.ru", ""), []string{"FROM ruby:2.7 "}},
		"old native module":  {nodeFiles("better-sqlite3=^7.1.0", "start", "node a"), []string{"better-sqlite3 7 does not compile"}},
		"new native module":  {nodeFiles("better-sqlite3=^12.1.0", "start", "node a"), []string{"!does not compile"}},
		"removed gem":        {railsFiles + files("Gemfile.lock", "    mimemagic (0.3.5)"), []string{"bundle update mimemagic", "shared-mime-info"}},
		"Bower":              {nodeFiles("bower", "start", "node a", "postinstall", "bower install"), []string{"bower_allow_root=true"}},
		"version of uv":      {flaskWith("") + files("uv.lock", "", "pyproject.toml", "[tool.uv]\nrequired-version = '>=0.8,<0.9'"), []string{"pip install 'uv>=0.8,<0.9'\n"}},
		"version in uv.toml": {flaskWith("") + files("uv.lock", "", "uv.toml", "required-version = '0.8.1'"), []string{"pip install uv==0.8.1\n", "!--no-install-local"}},
		"version of Ruff":    {flaskWith("") + files("uv.lock", "", "pyproject.toml", "[tool.ruff]\nrequired-version = '0.5'"), []string{"pip install uv\n"}},
		"spelling of a pin":  {flaskWith("") + files("requirements.txt", "flask\nscikit_learn==1.2.2"), []string{"FROM python:3.11-slim"}},
		"no requirements":    {files("manage.py", `"shop.settings"`, "shop/wsgi.py", ""), []string{"pip freeze"}},
		"old Jinja":          {flaskWith("") + files("requirements.txt", "Flask==1.0.2\nJinja2==2.10\ngunicorn==19.9.0"), []string{"FROM python:3.9-slim"}},
	})
}

func TestUnrecognizedSourceNamesTheContext(t *testing.T) {
	const nothing = "set build.context to it"
	for names, want := range map[string]string{
		"notes.txt": nothing,
		"api/composer.json api/public/index.php apps/web/package.json":            "set build.context to one of: api, apps/web",
		"Containerfile build/Dockerfile deploy/web.Dockerfile":                    "build.dockerfile to its path: Containerfile, build/Dockerfile, deploy/web.Dockerfile",
		".devcontainer/Dockerfile examples/a/go.mod docs/requirements.txt":        nothing,
		"node_modules/a/package.json a/b/c/go.mod etc/config.toml etc/config.yml": nothing,
	} {
		if hint := errs.From(Unrecognized(errs.New(errs.NoIndex, "nothing").WithHint("add a file"), strings.Fields(names))).Hint; !strings.HasSuffix(hint, want) {
			t.Errorf("%s: got %q, want %q", names, hint, want)
		}
	}
}

func TestDataWithoutALiteralPathGetsAWarning(t *testing.T) {
	const silent = "!is lost"
	ignored, volume := files(".gitignore", "/files/*"), files("kontiki.yaml", `volumes: ["data:/data"]`)
	written := "fs.appendFile('tags.json', a)"
	embedded := func(scope string) string {
		return files("pom.xml", "spring-boot-maven-plugin\n<artifactId>h2</artifactId>\n<scope>"+scope+"</scope>")
	}
	checkCases(t, map[string]productionCase{
		"ignored directory": {files("index.php", "$dir = 'files';") + ignored, []string{"files in /app/files", "!VOLUME"}},
		"in a Rails model":  {files("Gemfile", "gem 'rails'", "config/application.rb", "", "app/models/a.rb", `Rails.root.join("files")`) + ignored, []string{"files in /app/files"}},
		"ignored, unused":   {files("index.php", "$key = 'files';") + ignored, []string{silent}},
		"used, not ignored": {files("index.php", "$dir = 'files';"), []string{silent}},
		"placeholder":       {flaskWith(`sqlite3.connect(f"{HERE}/shop.db")`), []string{"SQLite data in shop.db"}},
		"home":              {expressWith("join(os.homedir(), name)"), []string{`app.js uses the home directory`}},
		"home and volume":   {expressWith("join(os.homedir(), name)") + volume, []string{silent}},
		"embedded database": {embedded("runtime"), []string{"depends on an embedded database"}},
		"only for tests":    {embedded("test"), []string{silent}},
		"with a server":     {embedded("runtime") + files("src/main/resources/application.properties", "url=jdbc:postgresql://db/a"), []string{silent}},
		"key-value store":   {files("go.mod", "module a\nrequire go.etcd.io/bbolt v1.4.0", "main.go", "package main"), []string{"embedded database bbolt"}},
		"indirect store":    {files("go.mod", "module a\nrequire go.etcd.io/bbolt v1.4.0 // indirect", "main.go", "package main"), []string{silent}},
		"store in Rust":     {files("Cargo.toml", "[package]\nname = 'a'\n[dependencies]\nsled = '1'", "src/main.rs", ""), []string{"embedded database sled"}},
		"home in Rust":      {files("Cargo.toml", "[package]\nname = 'a'", "src/main.rs", "dirs::data_dir()"), []string{"uses the home directory"}},
		"build tool":        {expressWith("") + files("content.config.ts", written), []string{silent}},
		"tests":             {expressWith("") + files("tst/a.js", written), []string{silent}},
		"Django's fallback": {djangoFiles + files("shop/settings.py", "ENGINE = 'django.db.backends.postgresql'\n"+
			"DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': 'a.db'}}\nif getenv('DATABASE_URL'): pass"), []string{"unless DATABASE_URL is set, no volume"}},
	})
}

func TestWhatAnApplicationExpectsOfItsHostIsReported(t *testing.T) {
	rust := files("Cargo.toml", "[package]\nname = 'a'\n[dependencies]\naxum = '1'", "src/main.rs", "")
	filament := files("composer.json", `{"require": {"laravel/framework": "^11", "filament/filament": "^3.2"}}`, "public/index.php", "")
	checkCases(t, map[string]productionCase{
		"spelling of a package": {flaskWith("") + files("requirements.txt", "flask\npython_magic"), []string{"libmagic1"}},
		"Flask's settings":      {flaskWith(`app.config.from_pyfile("config.py")`), []string{"includes config.py, which is not in the source"}},
		"instance folder":       {flaskWith(`app.config.from_pyfile("config.py")`) + files("instance/config.py", ""), []string{"!not in the source"}},
		"optional settings":     {flaskWith(`app.config.from_pyfile("config.py", silent=True)`), []string{"!not in the source"}},
		"storage path":          {flaskWith(`FILES_STORAGE_PATH = "up"`), []string{"files in /app/up"}},
		"storage in a cloud":    {flaskWith(`AZURE_STORAGE_FOLDER = "avatars"`), []string{"!no volume"}},
		"proxy's download":      {flaskWith(`response.headers["X-Accel-Redirect"] = name`), []string{"downloads would be empty"}},
		"buildpack's wrapper":   {flaskWith("") + files("Procfile", "web: flask db upgrade && jemalloc.sh gunicorn app:app"), []string{"runs jemalloc.sh"}},
		"script in a folder":    {flaskWith("") + files("Procfile", "web: cd a && ./run.sh", "a/run.sh", ""), []string{"!not in the source"}},
		"H2 behind a default":   {springWith("spring.datasource.url=jdbc:h2:file:${shop.file:${user.dir}/var/shop}"), []string{"in ./var/shop ("}},
		"Spring Boot 1":         {springWith("security.user.password=shop"), []string{"can read: SECURITY_USER_PASSWORD;"}},
		"Spring's password":     {springWith("spring.security.user.password = shop"), []string{"SPRING_SECURITY_USER_PASSWORD"}},
		"Django's secret":       {djangoFiles + files("shop/settings.py", "SECRET_KEY = os.getenv('SECRET')"), []string{"without a default: SECRET;"}},
		"default address":       {rust + files("src/config.rs", `addr: "127.0.0.1:3001".into(),`), []string{"listens only on the loopback address"}},
		"parent of the uploads": {rust + files(".gitignore", "/data", "src/config.rs", "db: \"data/main\",\nupload_dir: \"data/upload\","), []string{`:/app/data"]`, "!/app/data/upload"}},
		"required arguments":    {files("go.mod", "module a", "main.go", "package main\nif flag.NFlag() == 0 {\n\tflag.Usage()\n}"), []string{"prints its usage"}},
		"ignored beside SQLite": {flaskWith("sqlite3.connect('a.db')\nroot = 'files'") + files(".gitignore", "files"), []string{"SQLite data in a.db", "files in /app/files"}},
		"ignored and written":   {files("index.php", "<?php\n$dir = '_notes';\nfile_put_contents($dir . $n, $t);", ".gitignore", "/_notes/"), []string{"files in /app/_notes"}},
		"ignored and only read": {files("index.php", "<?php\n$dir = '_notes';", ".gitignore", "/_notes/"), []string{"!no volume"}},
		"ignored cache":         {files("index.php", "<?php\n$dir = 'cache';\nfile_put_contents($dir . $n, $t);", ".gitignore", "/cache/"), []string{"!no volume"}},
		"started program":       {files("go.mod", "module a", "main.go", "package main\nexec.Command(\"git\", args...)"), []string{"ca-certificates git"}},
		"Bun's modules":         {files("package.json", "{}", "server.js", `import { Database } from "bun:sqlite";`), []string{"build.start in kontiki.yaml to: bun server.js"}},
		"adjacent arguments":    {files("package.json", "{}", "server.js", `open(process.env.DB_URL, process.env.DB_KEY)`), []string{"without a default: DB_KEY, DB_URL;"}},
		"compared secret":       {files("package.json", "{}", "server.js", `if (req.body.password === process.env.ADMIN_KEY) {`), []string{"without a default: ADMIN_KEY;"}},
		"scheduler add-on":      {flaskWith("") + files("app.json", `{"addons": ["scheduler:standard"]}`), []string{"scheduler add-on runs", "!replace its add-ons"}},
		"pin in pyproject.toml": {files("pyproject.toml", "[project]\ndependencies = [\n  'flask',\n  'lxml==5.1.0',\n]", "src/a/wiki.py", "app = Flask(__name__)"), []string{"python:3.12", "a.wiki:app"}},
		"Filament's assets":     {filament, []string{"php artisan filament:assets"}},
	})
}

func TestNoPackageManagerIsBetweenTheStopSignalAndTheProgram(t *testing.T) {
	procfile := files("Procfile", "web: npm start")
	checkCases(t, map[string]productionCase{
		"Procfile":          {nodeFiles("", "start", "node a.js") + procfile, []string{`"exec node a.js"`}},
		"prestart":          {nodeFiles("", "prestart", "node migrate.js", "start", "node a.js"), []string{`npm run prestart && exec node a.js"`}},
		"in the background": {nodeFiles("", "prestart", "node migrate.js", "start", "node a.js & node b.js"), []string{`"exec npm run start"`}},
		"its variables":     {nodeFiles("", "start", "node a.js $npm_package_version") + procfile, []string{`"exec npm start"`}},
	})
}

func TestIgnoredPythonModulesGetAWarning(t *testing.T) {
	ignored := files(".gitignore", "local_settings.py\n/config.py\nshop/settings.py")
	settings := func(text string) string { return djangoFiles + ignored + files("shop/settings.py", text) }
	checkCases(t, map[string]productionCase{
		"relative":        {settings("from .local_settings import *"), []string{"shop/settings.py imports shop/local_settings.py, which Git ignores"}},
		"from a package":  {settings("from shop import local_settings"), []string{"imports shop/local_settings.py"}},
		"optional":        {settings("try:\n    from .local_settings import *\nexcept ImportError:\n    pass"), []string{"!Git ignores"}},
		"settings module": {djangoFiles + ignored, []string{"manage.py imports shop/settings.py"}},
		"Flask":           {flaskWith("import config") + ignored, []string{"app.py imports config.py"}},
		"tracked":         {flaskWith("import config") + ignored + files("config.py", ""), []string{"!Git ignores"}},
		"of a dependency": {flaskWith("from decouple import config\nimport logging.config") + ignored, []string{"!Git ignores"}},
	})
}

func TestDjangoSettingsInSeveralModules(t *testing.T) {
	split := func(base, production string) string {
		return files("manage.py", `setdefault("DJANGO_SETTINGS_MODULE", "shop.settings.dev")`, "shop/wsgi.py", `setdefault("DJANGO_SETTINGS_MODULE", "shop.settings.live")`,
			"requirements/production.txt", "-r common.txt", "requirements/common.txt", "django\npillow==9.4.0", "shop/settings/dev.py", "",
			"shop/settings/base.py", "BASE_DIR = Path(__file__).parent.parent\n"+base, "shop/settings/live.py", "from .base import *\n"+production)
	}
	checkCases(t, map[string]productionCase{
		"included pins":    {split("", ""), []string{"FROM python:3.11-slim", "COPY requirements/common.txt"}},
		"two defaults":     {split("", ""), []string{"set it to shop.settings.live, or the build and migrations use shop.settings.dev"}},
		"empty package":    {split("", "") + files("shop/wsgi.py", `setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")`), []string{"(one of shop.settings.base, shop.settings.dev, shop.settings.live)", "!set it to shop.settings,"}},
		"inherited":        {split("DEBUG = True\nALLOWED_HOSTS = []", ""), []string{"sets DEBUG = True", "status 400"}},
		"assigned again":   {split("DEBUG = True\nALLOWED_HOSTS = []", "DEBUG = False\nALLOWED_HOSTS += ['a.example']"), []string{"!DEBUG", "!status 400"}},
		"default of DEBUG": {split(`DEBUG = env.bool("SHOP_DEBUG", default=True)`, ""), []string{"the variable SHOP_DEBUG is required"}},
		"safe default":     {split(`DEBUG = env.bool("SHOP_DEBUG", default=False)`, ""), []string{"!SHOP_DEBUG"}},
		"default secret":   {split(`SECRET_KEY = config("SECRET_KEY", default="abc")`, ""), []string{"can read: SECRET_KEY;"}},
		"static files":     {split(`STATIC_ROOT = BASE_DIR.parent.parent / "static"`, ""), []string{"STATIC_ROOT is outside"}},
		"in the project":   {split(`STATIC_ROOT = BASE_DIR.parent / "static"`, ""), []string{"!STATIC_ROOT is outside"}},
		"uploads":          {split(`MEDIA_ROOT = BASE_DIR.parent.parent / "media"`, "") + files("shop/apps/a/models.py", "FileField()"), []string{"keeps the uploaded files in /media"}},
	})
}

func TestUnfinishedSetupIsReported(t *testing.T) {
	storage := func(services string) string {
		return railsFiles + files("config/environments/production.rb", "config.active_storage.service = :cloud", "config/storage.yml", services, "app/models/a.rb", "has_one_attached :b")
	}
	astro := func(site string) string {
		return nodeFiles("astro", "build", "astro build") + files("astro.config.mjs", "  site: "+site+",")
	}
	const command = "@app.cli.command()\ndef init_db():\n\n    db.create_all()\n"
	checkCases(t, map[string]productionCase{
		"undefined service":   {storage("local:\n  service: Disk\n# cloud:"), []string{"service cloud, which config/storage.yml does not define"}},
		"defined service":     {storage("cloud:\n  service: S3"), []string{"!does not define"}},
		"site on localhost":   {astro("'http://localhost:4321/'"), []string{"astro.config.mjs sets the site's address to http://localhost:4321,"}},
		"site from variable":  {astro("process.env.URL ?? 'http://localhost:4321/'"), []string{"!warning"}},
		"installer":           {files("index.php", "file_put_contents(__DIR__ . '/.env', $settings);"), []string{"index.php writes .env", "Remove the installer"}},
		"no file server":      {railsFiles + files("config/environments/production.rb", "  config.public_file_server.enabled = false", "app/assets/a.css", ""), []string{"nothing serves the assets"}},
		"obvious key":         {expressWith(listens) + files("config/config.yaml", `api_key: "my-secret-key"`), []string{"read the secret key in config/config.yaml"}},
		"only reads .env":     {files("index.php", "fopen('.env', 'r');"), []string{"!writes .env"}},
		"tables by a command": {flaskWith(command), []string{`"flask init-db" (app.py)`}},
		"tables at startup":   {flaskWith(command + "with app.app_context():\n    db.create_all()"), []string{"!flask init-db"}},
		"port in JSON":        {files("go.mod", "module a", "main.go", "package main", "config.json", `{"db_port": 5432, "http_port": ":9000"}`), []string{"config.json sets port 9000"}},
	})
}

const flyConfig = `deploy.release_command = "node migrate.js"
env = {PORT = 3000, NODE_ENV = "production", ADMIN = "a"}
processes = {site = "node app.js", jobs = "node jobs.js"}
http_service.processes = ["site"]
[[mounts]]
  destination = "/data"`

func TestFlyConfigIsReported(t *testing.T) {
	fly := expressWith("") + files("fly.toml", flyConfig)
	checkCases(t, map[string]productionCase{
		"not applied": {fly, []string{`["data:/data"]`, "to: node migrate.js", `add "jobs: node jobs.js" to a Procfile`, "variables ADMIN with", `!"site:`, "!VOLUME"}},
		"after the fixes": {fly + files("kontiki.yaml", `volumes: ["data:/data"]`, "Procfile", "web: node app.js\njobs: node jobs.js\nrelease: node migrate.js"),
			[]string{"not done so, set the variables ADMIN"}},
		"empty processes": {expressWith("") + files("fly.toml", "processes = []\n[mounts]\ndestination = '/db'"), []string{"fly.toml is not applied", "/db"}},
		"invalid":         {expressWith("") + files("fly.toml", "["), []string{"start command", "!fly.toml"}},
	})
}

func TestAFactoryMustWorkWithoutArguments(t *testing.T) {
	flask := func(parameters string) string {
		return files("requirements.txt", "flask", "app.py", "def create_app("+parameters+"):\n    pass")
	}
	checkCases(t, map[string]productionCase{
		"required": {flask("\n    root: str, debug=False"), []string{"requires the argument root"}},
		"default":  {flask("config: dict[str, str] = None"), []string{"create_app()", "!requires the argument"}},
		"none":     {flask(""), []string{"create_app()", "!requires the argument"}},
	})
}

func TestRequiredSetupIsNamed(t *testing.T) {
	const factory = "def register(app):\n    @app.cli.command()\n    def init():\n        db.create_all()\n\n    @app.cli.command('reset')\n    @option\n    def drop():\n        db.create_all()\n"
	site := nodeFiles("@11ty/eleventy", "build", "eleventy")
	installer := files(".gitignore", "/config/site.ini", "index.php", `parse_ini_file("config/site.ini");`, "install.php", `file_put_contents("config/site.ini", $a);`)
	plugin := files("index.php", "", "composer.lock", `{"packages": [{"name": "a/b", "type": "composer-plugin"}]}`)
	modules := files("pom.xml", "<packaging>pom</packaging> spring-boot-maven-plugin", "shop/pom.xml", "spring-boot-maven-plugin")
	schema := files("shop.sql", "CREATE TABLE a (b int);")
	checkCases(t, map[string]productionCase{
		"site's default URL": {site + files("src/_data/site.js", "export const url = process.env.URL || 'http://localhost:8080'"), []string{"warning: the site's links or requests point to localhost unless these variables are set: URL."}},
		"public default URL": {site + files("src/_data/site.js", "export const url = process.env.URL || 'https://example.com'"), []string{"!warning"}},
		"Python's default":   {flaskWith("os.getenv('QUEUE', 'redis://localhost')"), []string{"default to an address on localhost: QUEUE;", "!warning"}},
		"Spring's default":   {springWith("issuer=${ISSUER:http://localhost:9000}"), []string{"on localhost: ISSUER;"}},
		"factory's commands": {flaskWith(factory), []string{`"flask init" (app.py) or "flask reset" (app.py) creates`}},
		"factory creates":    {flaskWith(factory + "    db.create_all()"), []string{"!flask init"}},
		"schema file":        {expressWith("") + schema, []string{"shop.sql creates the database's tables"}},
		"schema is loaded":   {expressWith("db.exec(read('shop.sql'))") + schema, []string{"!creates the database's tables"}},
		"example settings":   {flaskWith("app.config.from_pyfile('config.py')") + files("instance/config.example.py", ""), []string{"Copy instance/config.example.py to instance/config.py,"}},
		"installer":          {installer, []string{"install.php writes config/site.ini", `["config:/app/config"]`}},
		"installer, volume":  {installer + files("kontiki.yaml", `volumes: ["config:/app/config"]`), []string{"!warning"}},
		"installer and code": {installer + files("config/routes.php", ""), []string{"index.php names config/site.ini", "!/app/config"}},
		"file in a directory": {files(".gitignore", "/content/*", "index.php", "$dir = 'content/';\nfile_put_contents('content/a.json', $a, FILE_APPEND);"),
			[]string{`["content:/app/content"]`, "!move each path"}},
		"Composer plugin":  {plugin + files("composer.json", "{}"), []string{"run: composer config allow-plugins.a/b true"}},
		"allowed plugin":   {plugin + files("composer.json", `{"config": {"allow-plugins": {"a/b": true}}}`), []string{"!warning"}},
		"one application":  {modules, []string{"!warning"}},
		"two applications": {modules + files("mail/pom.xml", "spring-boot-maven-plugin"), []string{"fails: mail, shop.", "-jar MODULE/target/*.jar"}},
		"chosen application": {modules + files("mail/pom.xml", "spring-boot-maven-plugin", "kontiki.yaml", `build: {start: "java -jar shop/target/*.jar"}`),
			[]string{"exec java -jar shop/target/*.jar", "!warning"}},
	})
}

func TestSettingsForProductionAreNamed(t *testing.T) {
	django := func(settings string) string { return djangoFiles + files("shop/settings.py", settings) }
	drizzle := func(settings string) string {
		return nodeFiles("@libsql/client", "start", "node app.js") + files("drizzle.config.ts", settings)
	}
	flags := files("go.mod", "module a", "main.go", `package main
a := flag.String("listen", "localhost:9000", "")
b := flag.String("store", "file://state", "")
c := flag.String("domain", "localhost", "")
mail(settings["PORT"])`)
	spring := files("pom.xml", "spring-boot-maven-plugin", "src/main/java/A.java", "", ".gitignore", "**/application.yaml")
	checkCases(t, map[string]productionCase{
		"DEBUG unless off":    {django("DEBUG = os.getenv('DEV') != 'no'"), []string{"variable DEV is required; set it to no,"}},
		"DEBUG unless hosted": {django("DEBUG = 'HOSTED' not in os.environ # a"), []string{"variable HOSTED is required; set it to 1,"}},
		"DEBUG and a default": {django("LIVE = os.getenv('LIVE', 'False').lower() == 'true'\nDEBUG = not LIVE"), []string{"variable LIVE is required; set it to true,"}},
		"a safe default":      {django("LIVE = os.getenv('LIVE', 'True').lower() == 'true'\nDEBUG = not LIVE"), []string{"!variable LIVE"}},
		"DEBUG by a constant": {django("LIVE = os.environ.get('STAGE') == 'live'\nDEBUG = not LIVE"), []string{"variable STAGE is required; set it to live,"}},
		"DEBUG is off":        {django("DEBUG = os.getenv('DEV') == 'yes'"), []string{"!enables DEBUG"}},
		"off by default":      {django("DEBUG = os.getenv('DEV', 'no') != 'no'"), []string{"!enables DEBUG"}},
		"extended hosts":      {django("ALLOWED_HOSTS = ['shop.example']\nif TESTING:\n    ALLOWED_HOSTS.append('testserver')"), []string{"check that ALLOWED_HOSTS"}},
		"fixed hosts":         {django("ALLOWED_HOSTS = ['shop.example', 'localhost']"), []string{"is a fixed list", "!warning: ALLOWED_HOSTS"}},
		"any host":            {django("ALLOWED_HOSTS = ['shop.example', '*']"), []string{"!ALLOWED_HOSTS"}},
		"default host":        {flaskWith("os.getenv('REDIS_HOST', 'localhost')\nos.getenv('HOST', 'localhost')"), []string{"on localhost: REDIS_HOST;"}},
		"Zod":                 {expressWith("z.object({\nA_A: z.string(),\nB_B: z.string().optional(),\nC_C: z.url().transform((u) => {\n}).parse(process.env)"), []string{"without a default: A_A, C_C;"}},
		"next-auth 4":         {nodeFiles("next next-auth=^4.1.0"), []string{"variable NEXTAUTH_URL is", "variable NEXTAUTH_SECRET is"}},
		"next-auth 5":         {nodeFiles("next next-auth=5.0.0"), []string{"variable AUTH_URL is", "!NEXTAUTH"}},
		"Drizzle's file":      {drizzle("dialect: 'sqlite'"), []string{"SQLite data in the database that drizzle.config.ts describes"}},
		"Drizzle's server":    {drizzle("dialect: 'sqlite',\nauthToken: a"), []string{"!no volume"}},
		"Drizzle, volume":     {drizzle("dialect: 'sqlite'") + files("kontiki.yaml", `volumes: ["data:/data"]`), []string{"!no volume"}},
		"SQLite has no host":  {expressWith("new Sequelize({dialect: 'sqlite', host: 'localhost', database: 'a'})"), []string{"!database on localhost"}},
		"Go flags":            {flags, []string{"--listen 0.0.0.0:$PORT", `["state:/app/state"]`, "the flag --domain in main.go", "!VOLUME"}},
		"one Go flag set":     {flags + files("kontiki.yaml", "build: {start: 'bin/a --listen :$PORT'}"), []string{`["state:/app/state"]`, "the flag --domain"}},
		"all Go flags set":    {flags + files("kontiki.yaml", "build: {start: 'bin/a --listen :$PORT --store /data --domain a.example'}"), []string{"!warning"}},
		"Spring's settings":   {spring, []string{"Git ignores src/main/resources/application.yaml"}},
		"other settings":      {spring + files("src/main/resources/application.properties", ""), []string{"!Git ignores"}},
		"PHP's settings":      {files("index.php", "", "config.php", "require 'site.php';"), []string{"config.php includes site.php"}},
		"translation":         {files("index.php", "", "lang/en.php", "$text['uploadFolder'] = 'Folder';"), []string{"!no volume"}},
	})
}

func TestBuildsThatWouldFailAreCorrectedOrReported(t *testing.T) {
	crate := func(version string) string {
		return files("Cargo.toml", "[package]\nname = 'a'\n[dependencies]\naxum = '1'", "src/main.rs", "", "Cargo.lock", "name = \"time\"\nversion = \""+version+"\"")
	}
	vite := files("vite.config.js", "export default {build: {manifest: true}}")
	shared := files("pyproject.toml", "[tool.ruff]", "requirements/base.txt", "flask", "app.py", "app = Flask(__name__)")
	sinatra := files("Gemfile", "gem 'sinatra'", "server.rb", "")
	checkCases(t, map[string]productionCase{
		"old time crate":      {crate("0.3.30"), []string{"cargo update time@0.3.30"}},
		"new time crate":      {crate("0.3.36"), []string{"!warning"}},
		"no build script":     {crate("0.3.36") + vite + nodeFiles("vite"), []string{"npm pkg set scripts.build", "!/opt/node"}},
		"build script":        {crate("0.3.36") + vite + nodeFiles("vite", "build", "vite build"), []string{"npm run build && cargo", "!warning"}},
		"shared requirements": {shared, []string{"pip install -r requirements/base.txt", "gunicorn"}},
		"listed elsewhere":    {shared + files("pyproject.toml", "[project]\ndependencies = ['flask']"), []string{"!base.txt"}},
		"Sinatra":             {sinatra, []string{"bundle exec ruby server.rb -o"}},
		"Sinatra as a tool":   {sinatra + nodeFiles("vite", "build", "vite build"), []string{"static site in dist"}},
		"Hugo's paginate":     {files("hugo.toml", "paginate = 3"), []string{"hugo.toml sets paginate"}},
		"Hugo's pagination":   {files("hugo.toml", "[pagination]\npagerSize = 3"), []string{"!warning"}},
		"archived Debian":     {files("Gemfile", "ruby '2.7.2'\ngem 'pg'", "Procfile", "web: ruby a.rb"), []string{"archive.debian.org"}},
	})
}

func TestHasArchivedDebian(t *testing.T) {
	for image, want := range map[string]bool{"ruby:2.5": true, "ruby:3.0.1-slim": true, "node:16-slim": true, "python:3.8.2": true, "php:7.2-apache": true,
		"ruby:2.7": false, "ruby:2.7.4": false, "node:18": false, "python:3.10.0": false, "node:16-bullseye": false, "node:lts": false, "node": false, "golang:1": false} {
		if got := hasArchivedDebian(image); got != want {
			t.Errorf("%s: got %t", image, got)
		}
	}
}

func TestDataOutsideTheApplicationIsWritable(t *testing.T) {
	const silent, created = "!no volume", "chown 10001:10001 /home/app /app /var/lib/shop\n"
	state := flaskWith("STATE_DIR = os.getenv('STATE', '/var/lib/shop')")
	checkCases(t, map[string]productionCase{
		"setting":           {state, []string{"unless STATE is set", `["shop:/var/lib/shop"]`, created, "!VOLUME"}},
		"with a volume":     {state + files("kontiki.yaml", `volumes: ["shop:/var/lib/shop"]`), []string{silent, created}},
		"another volume":    {state + files("kontiki.yaml", `volumes: ["data:/app/data"]`), []string{`["shop:/var/lib/shop"]`, "/home/app /app /app/data\n"}},
		"disposable":        {state + files("kontiki.yaml", "image_volumes: fresh"), []string{silent, created}},
		"created":           {expressWith("fs.mkdirSync('/var/shop', {recursive: true})"), []string{`["shop:/var/shop"]`}},
		"properties":        {springWith("shop.data-dir=/opt/shop"), []string{`["shop:/opt/shop"]`}},
		"Django's database": {djangoFiles + files("shop/settings.py", "DATABASES = {'ENGINE': 'django.db.backends.sqlite3',\n'NAME': '/var/lib/shop/a.db'}"), []string{created, "VOLUME"}},
		"beside other data": {flaskWith("os.makedirs('/var/shop')\nfolder = 'data'") + files(".gitignore", "data/"), []string{"in /var/shop,", "in /app/data,"}},
		"storage in /tmp":   {flaskWith("STORAGE_DISK_DIRECTORY = '/tmp/'"), []string{"the data in /tmp (STORAGE_DISK_DIRECTORY in app.py)"}},
		"moved from /tmp":   {flaskWith("STORAGE_DIR = '/tmp'") + files("kontiki.yaml", `volumes: ["data:/data"]`, "live.conf", "STORAGE_DIR = '/data'"), []string{silent}},
		"unused volume":     {flaskWith("STORAGE_DIR = '/tmp'") + files("kontiki.yaml", `volumes: ["data:/data"]`), []string{"the data in /tmp", "move each path to the volume at /data"}},
		"temporary files":   {flaskWith("CACHE_STORAGE_DIR = '/tmp'\nos.makedirs('/tmp/shop')"), []string{silent}},
		"appended":          {expressWith("const dataDir = __dirname + '/data'\nconst dbPath = path.join(root, '/storage')"), []string{silent}},
		"image's own":       {flaskWith("DATA_DIR = '/var/lib'\nos.makedirs('/opt/venv/a')\nDB_PATH = '/etc/shop'"), []string{"/home/app /app\n"}},
	})
}

func TestDirectoriesOfWrittenFilesGetAWarning(t *testing.T) {
	const silent = "!no volume"
	goWith := func(code string) string { return files("go.mod", "module shop", "main.go", "package main\n"+code) }
	checkCases(t, map[string]productionCase{
		"Go":            {goWith(`os.OpenFile("./papers/"+name, os.O_CREATE, 0o600)`), []string{`["papers:/app/papers"]`, "!VOLUME"}},
		"after the fix": {goWith(`os.Create(filepath.Join("papers", name))`) + files("kontiki.yaml", `volumes: ["papers:/app/papers"]`), []string{silent}},
		"Python":        {flaskWith(`open(f"notes/{name}", "w")`), []string{`["notes:/app/notes"]`}},
		"only read":     {goWith(`os.OpenFile("papers/"+name, os.O_RDONLY, 0)`), []string{silent}},
		"cache":         {expressWith("fs.writeFileSync('cache/' + key, page)"), []string{silent}},
	})
}

func TestMailerHostIsChecked(t *testing.T) {
	const silent = "!links in emails"
	host := func(before, value string) string {
		return railsFiles + files("config/environments/production.rb", before+"\nconfig.action_mailer.default_url_options = { host: "+value+" }")
	}
	mailer := files("app/mailers/order_mailer.rb", "")
	checkCases(t, map[string]productionCase{
		"another platform": {host("name = 'shop.fly.dev'", "name") + mailer, []string{"point to shop.fly.dev."}},
		"placeholder":      {host("", `"example.com"`) + mailer, []string{"point to example.com."}},
		"no mailer":        {host("", `"example.com"`), []string{silent}},
		"after the fix":    {host("", `ENV["KONTIKI_PUBLIC_HOST"]`) + mailer, []string{silent}},
	})
}

func TestExecutableUploadsGetAWarning(t *testing.T) {
	const code, silent = "const STORE_DIR = 'inbox/';\nmove_uploaded_file($from, STORE_DIR . $name);", "!could upload a PHP file"
	checkCases(t, map[string]productionCase{
		"any type":      {files("index.php", code+"?>Any file is allowed, such as cat.png"), []string{`.htaccess: RedirectMatch 404 ^/inbox/.*\.php`, `["inbox:/app/inbox"]`, "!DIRECTORY"}},
		"after the fix": {files("index.php", code, ".htaccess", `RedirectMatch 404 ^/inbox/.*\.php`), []string{silent}},
		"own rules":     {files("index.php", code, "inbox/.htaccess", "Require all denied"), []string{silent}},
		"checked":       {files("index.php", "if (!in_array($type, $types)) exit;\n"+code), []string{silent}},
		"not served":    {files("public/index.php", "move_uploaded_file($from, '../uploads/' . $name);"), []string{silent, "in /app/uploads"}},
		"not uploads":   {expressWith("const STORE_PATH = 'shop/cart'"), []string{"!no volume"}},
	})
}

func TestLaravelWorkersAreReported(t *testing.T) {
	const tasks, jobs = "scheduled tasks in", "queued jobs do not run"
	scheduled := laravelFiles + files("routes/console.php", "Schedule::command('orders:expire')->hourly();")
	queued := laravelFiles + files("config/queue.php", "'default' => env('QUEUE_CONNECTION', 'redis'),", "app/Jobs/Ship.php", "class Ship implements ShouldQueue")
	checkCases(t, map[string]productionCase{
		"scheduled":     {scheduled, []string{tasks, "!" + jobs}},
		"with a job":    {scheduled + files("kontiki.yaml", `jobs: {tasks: {command: php artisan schedule:run, triggers: {schedule: ["* * * * *"]}}}`), []string{"!" + tasks}},
		"demo":          {laravelFiles + files("routes/console.php", "Schedule::command('db:wipe')->weekly();"), []string{"!" + tasks}},
		"comment":       {laravelFiles + files("app/Console/Kernel.php", "// $schedule->command('a')->hourly();"), []string{"!" + tasks}},
		"queued":        {queued, []string{jobs}},
		"synchronous":   {queued + files("config/queue.php", "'default' => env('QUEUE_CONNECTION', 'sync'),"), []string{"!" + jobs}},
		"with a worker": {queued + files("Procfile", "web: apache2-foreground\nworker: php artisan queue:work"), []string{"!" + jobs, "DocumentRoot /app/public"}},
	})
}

func TestGoProgramsFindTheirFilesAndPort(t *testing.T) {
	const silent = "!beside the program"
	goWith := func(code string) string {
		return files("go.mod", "module shop", "main.go", "package main", "views/a.html", "", "app/app.go", code)
	}
	beside, fix := "root := filepath.Dir(os.Args[0])\n", files("kontiki.yaml", "build: {command: go build -o start-app ., start: ./start-app}")
	checkCases(t, map[string]productionCase{
		"beside the program": {goWith(beside), []string{"build.command to: go build -trimpath -o start-app .\n"}},
		"after the fix":      {goWith(beside+`Addr: ":7000",`) + fix, []string{silent, "add port: 7000"}},
		"embedded":           {goWith(beside + "//go:embed views"), []string{silent}},
		"default address":    {goWith(`Addr:   ":7000",`), []string{"add port: 7000"}},
		"client's address":   {goWith(`Addr: "localhost:1025",`), []string{"!warning"}},
	})
}

func TestFlaskSettingsAreInTheInstanceFolder(t *testing.T) {
	const load = "app.config.from_pyfile('config.py')\n"
	instance := flaskWith(load + "Flask(__name__, instance_relative_config=True)")
	checkCases(t, map[string]productionCase{
		"missing":         {instance, []string{"includes instance/config.py, which"}},
		"present":         {instance + files("instance/config.py", ""), []string{"!includes"}},
		"in a subfolder":  {instance + files("src/instance/config.py", ""), []string{"!includes"}},
		"beside the code": {flaskWith(load) + files("config.py", ""), []string{"!includes"}},
	})
}

func TestRubyUsesWhatProductionInstalls(t *testing.T) {
	const warns, development = "only for development or tests", "group :development do\n  gem 'thin'\nend\n"
	rack := func(gemfile string) string { return files("config.ru", "", "Gemfile", gemfile) }
	theme := func(spec string) string { return files("Gemfile", "gemspec", "_config.yml", "", "a.gemspec", spec) }
	const jekyll = `s.add_runtime_dependency "jekyll", "~> 4.0"`
	checkCases(t, map[string]productionCase{
		"another server":      {rack(development + "gem 'unicorn'"), []string{"exec unicorn", "!" + warns}},
		"no other server":     {rack(development), []string{"exec thin", "has thin " + warns}},
		"in both groups":      {rack(development + "group :production do\n  gem 'thin'\nend"), []string{"exec thin", "!" + warns}},
		"Puma":                {rack(development + "gem 'puma'"), []string{"exec puma", "!" + warns}},
		"Procfile":            {rack(development) + files("Procfile", "web: ruby a.rb"), []string{"!" + warns}},
		"Bundler 1":           {rack("gem 'puma'") + files("Gemfile.lock", "BUNDLED WITH\n   1.17.3"), []string{"ruby:3.1"}},
		"pinned Ruby":         {rack("gem 'puma'") + files("Gemfile.lock", "BUNDLED WITH\n   1.17.3", ".ruby-version", "3.3"), []string{"ruby:3.3"}},
		"Bundler 2":           {rack("gem 'puma'") + files("Gemfile.lock", "BUNDLED WITH\n   2.1.4"), []string{"ruby:3.4"}},
		"theme":               {theme(jekyll), []string{"jekyll build"}},
		"plugin":              {theme(`s.add_dependency "jekyll-feed"`), []string{"!jekyll build"}},
		"gem's documentation": {theme(`s.add_development_dependency "jekyll"`), []string{"!jekyll build"}},
		"beside Node.js":      {theme(jekyll) + expressWith(""), []string{"node app.js"}},
	})
}

func TestRocketGetsTheVariablesThatItReads(t *testing.T) {
	const usual, merge = "start command: ROCKET_ADDRESS=0.0.0.0 ROCKET_PORT=$PORT ", `.merge(Env::prefixed("SHOP_"));`
	rocket := func(code string) string {
		return files("Cargo.toml", "[package]\nname = 'shop'\n[dependencies]\nrocket = '0.5'", "src/main.rs", code)
	}
	checkCases(t, map[string]productionCase{
		"own prefix":       {rocket("Figment::from(rocket::Config::default())\n" + merge), []string{usual + "SHOP_ADDRESS=0.0.0.0 SHOP_PORT=$PORT bin/shop"}},
		"usual prefix":     {rocket(`Figment::from(rocket::Config::default()).merge(Env::prefixed("ROCKET_"));`), []string{usual + "bin/shop"}},
		"Rocket's sources": {rocket("rocket::Config::figment()" + merge), []string{usual + "bin/shop"}},
		"secret key":       {files("Cargo.toml", "[package]\nname = 'shop'\n[dependencies]\nrocket = {features = [\"secrets\"]}", "src/main.rs", ""), []string{"ROCKET_SECRET_KEY is required"}},
		"other settings":   {rocket("Figment::from(rocket::Config::default());\nFigment::new()" + merge), []string{usual + "bin/shop"}},
	})
}

func TestUploadDirectoryIsNamed(t *testing.T) {
	const conditional = "const uploadDir = process.env.DISK\n  ? path.join(process.env.DISK, 'uploads')\n  : path.join(__dirname, 'public', 'uploads');"
	checkCases(t, map[string]productionCase{
		"conditional":       {expressWith(conditional), []string{"unless DISK is set", `["uploads:/app/public/uploads"]`, "!VOLUME"}},
		"after the fix":     {expressWith(conditional) + files("kontiki.yaml", `volumes: ["uploads:/app/public/uploads"]`), []string{"!no volume"}},
		"beside other data": {expressWith(conditional+"\nconst dataDir = 'data'") + files(".gitignore", "data/"), []string{`["uploads:/app/public/uploads"]`, `["data:/app/data"]`}},
		"working directory": {expressWith("") + files("lib/save.js", `const uploadDir = join(process.cwd(), "public", "uploads")`), []string{`["uploads:/app/public/uploads"]`, "!VOLUME"}},
		"ignored by Git": {expressWith("upload.mv(target)") + files(".gitignore", "/web/uploads/a/*\n/web/uploads/b/*\n!/x/uploads\nvar/attachments\nuploads.log"),
			[]string{"suggests var/attachments, web/uploads. If"}},
	})
}

func TestDevelopmentDefaultsAreReported(t *testing.T) {
	const mode = "default to a development mode"
	checkCases(t, map[string]productionCase{
		"default mode":        {flaskWith("mode = os.getenv('SHOP_ENV', 'development')"), []string{mode, "SHOP_ENV;"}},
		"production":          {flaskWith("mode = os.getenv('SHOP_ENV', 'production')"), []string{"!" + mode}},
		"set by the image":    {expressWith("process.env.NODE_ENV || 'development'"), []string{"!" + mode}},
		"set by the Procfile": {flaskWith("os.getenv('ENV', 'dev')") + files("Procfile", "web: ENV=live gunicorn app:app"), []string{"!" + mode}},
		"asset server": {flaskWith("") + files("Procfile", "web: gunicorn app:app\nassets: ./bin/webpack-dev-server"),
			[]string{"the assets process in the Procfile runs a development server (webpack-dev-server)"}},
		"worker": {flaskWith("") + files("Procfile", "web: gunicorn app:app\nworker: rq worker"), []string{"!development server"}},
	})
}

func TestSecretAssignedToTheEnvironmentIsFixed(t *testing.T) {
	const assignment = "os.environ['JWT_SECRET'] = 'unsafe'"
	checkCases(t, map[string]productionCase{
		"assigned":   {flaskWith(assignment), []string{"can read the secret key in app.py"}},
		"overridden": {flaskWith("JWT_SECRET = 'unsafe'\nJWT_SECRET = os.environ['JWT_SECRET']"), []string{"!can read the secret key"}},
	})
}

func TestPrismaClientIsGenerated(t *testing.T) {
	const step = "(prisma generate ||"
	source := files("server.js", listens, "prisma/schema.prisma", "generator client {\n  output = \"../client\"\n}")
	checkCases(t, map[string]productionCase{
		"version 7":      {nodeFiles("prisma=^7.1.0", "build", "tsc") + source, []string{step}},
		"version 6":      {nodeFiles("prisma=^6.1.0", "build", "tsc") + source, []string{"!" + step}},
		"build script":   {nodeFiles("prisma=7.1.0", "build", "prisma generate && tsc") + source, []string{"!" + step}},
		"install script": {nodeFiles("prisma=7.1.0", "postinstall", "prisma generate") + source, []string{"!" + step}},
		"unused script":  {nodeFiles("prisma=7.1.0", "db", "prisma generate") + source, []string{step}},
		"committed":      {nodeFiles("prisma=7.1.0") + source + files("client/index.js", ""), []string{"!" + step}},
	})
}

func TestFrameworkVariablesAreNamed(t *testing.T) {
	rocket := files("Cargo.toml", "[package]\nname = 'shop'\n[dependencies]\nrocket = '0.5'", "src/main.rs", "#[database(\"orders\")]\nstruct Pool(PgConnection);")
	profile := files("src/main/resources/application-live.yml", "")
	spring := files("pom.xml", "spring-boot-maven-plugin") + profile
	checkCases(t, map[string]productionCase{
		"Rocket's pool":    {rocket, []string{`ROCKET_DATABASES is required; set it to {orders={url="URL"}}`}},
		"configured pool":  {rocket + files("Rocket.toml", "[default.databases.orders]"), []string{"!ROCKET_DATABASES"}},
		"only profiles":    {spring, []string{"in Spring profiles: live;"}},
		"default settings": {springWith("") + profile, []string{"!Spring profiles"}},
		"selected profile": {spring + files("Procfile", "web: java -Dspring.profiles.active=live -jar target/a.jar"), []string{"!Spring profiles"}},
	})
}

func TestPackageWithAVersionFromGitIsInstalled(t *testing.T) {
	const pretend = `SETUPTOOLS_SCM_PRETEND_VERSION="${SETUPTOOLS_SCM_PRETEND_VERSION:-0.0.0}" `
	project := func(tool, more string) string {
		return files("main.py", "", "pyproject.toml", "[build-system]\nrequires = ['"+tool+"']\n[project]\ndynamic = ['version']\ndependencies = ['bottle']\n"+more)
	}
	checkCases(t, map[string]productionCase{
		"pip":           {project("setuptools_scm>=8", ""), []string{pretend + "pip install --editable .", "&& pip install bottle"}},
		"uv":            {project("hatch-vcs", "") + files("uv.lock", ""), []string{pretend + "/opt/tools/bin/uv sync --frozen --no-dev --inexact\n"}},
		"requirements":  {project("hatch-vcs", "") + files("requirements.txt", "-e ."), []string{pretend + "pip install -r"}},
		"not installed": {project("hatch-vcs", "") + files("requirements.txt", "bottle"), []string{"!PRETEND"}},
		"fallback":      {project("setuptools-scm", "[tool.setuptools_scm]\nfallback_version = '1'"), []string{"!PRETEND"}},
		"fixed version": {strings.Replace(project("setuptools-scm", ""), "dynamic = ['version']", "version = '1'", 1), []string{"!PRETEND"}},
	})
}

func TestQueriesDuringTheBuildGetAWarning(t *testing.T) {
	const warning, query = "a build cannot reach a database", "import {\n list,\n} from '@/lib/db'\n"
	next := nodeFiles("next pg")
	checkCases(t, map[string]productionCase{
		"pages":       {next + files("src/pages/[id]/index.js", query+"export const getStaticProps = list"), []string{"[id]/index.js appears to query the database in getStaticProps"}},
		"app":         {next + files("app/[id]/page.tsx", query+"export async function generateStaticParams() {}"), []string{warning}},
		"on demand":   {next + files("app/[id]/page.tsx", query+"export function generateStaticParams() { return [] }"), []string{"!" + warning}},
		"on request":  {next + files("pages/a.js", query+"export const getServerSideProps = list"), []string{"!" + warning}},
		"only a type": {next + files("pages/a.tsx", "import type {A} from '../db'\nimport a from '../feedback'\nexport const getStaticProps = a"), []string{"!" + warning}},
		"no client":   {nodeFiles("next") + files("pages/a.js", query+"export const getStaticProps = list"), []string{"!" + warning}},
	})
}

func TestOldNpmInstallsWithoutCI(t *testing.T) {
	cases := map[string]productionCase{}
	for version, command := range map[string]string{"6": "install", "8.11.4": "install", "8.12.0": "ci", "8": "ci", "9": "install", "10.2.1": "install", "10.3": "ci", "10": "ci", "22": "ci"} {
		cases[version] = productionCase{expressWith("") + files("package-lock.json", "{}", ".nvmrc", version), []string{"npm " + command + " --include=dev", "!--frozen-lockfile"}}
	}
	checkCases(t, cases)
}

func TestRailsSecretsAndSendmailAreChecked(t *testing.T) {
	const missing = "config/secrets.yml is not in the source"
	example := railsFiles + files("config/secrets.yml.example", "")
	used := example + files("config/initializers/maps.rb", "KEY = Rails.application.secrets.maps")
	sendmail := railsFiles + files("config/environments/production.rb", "config.action_mailer.delivery_method = :sendmail")
	checkCases(t, map[string]productionCase{
		"only an example": {used, []string{missing, "from config/secrets.yml.example"}},
		"after the fix":   {used + files("config/secrets.yml", ""), []string{"!" + missing}},
		"only the key":    {example + files("config/initializers/a.rb", "Rails.application.secrets.secret_key_base"), []string{"!" + missing}},
		"sendmail":        {sendmail, []string{"sendmail, which the image lacks"}},
		"installed":       {sendmail + files("Aptfile", "msmtp-mta"), []string{"!the image lacks"}},
	})
}

func TestAnUnlistedQueueWorkerGetsAWarning(t *testing.T) {
	silent := []string{"!consumes a queue"}
	worker := files("mailer.js", "const { Worker } = require('bullmq')\nnew Worker('mail', send)")
	checkCases(t, map[string]productionCase{
		"unlisted": {expressWith("") + worker, []string{`add "worker: node mailer.js" to a Procfile that also has "web: node app.js"`}},
		"imported": {expressWith("require('./mailer')") + worker, silent},
		"Procfile": {expressWith("") + worker + files("Procfile", "web: node app.js\nmail: node mailer.js"), silent},
		"started":  {expressWith("") + worker + nodeFiles("express", "start", "npm run jobs & node app.js", "jobs", "node mailer.js"), silent},
		"producer": {expressWith("") + files("seed.js", "const { Queue } = require('bullmq')\nnew Queue('mail').add('a')"), silent},
	})
}

func TestADockerignoreThatExcludesTheSourceGetsAWarning(t *testing.T) {
	const warning = "excludes the whole source"
	checkCases(t, map[string]productionCase{
		"only the output": {springWith("") + files(".dockerignore", "*\n!target/*.jar\n!build/libs"), []string{warning}},
		"included again":  {springWith("") + files(".dockerignore", "*\n!pom.xml\n!src/"), []string{"!" + warning}},
		"some files":      {springWith("") + files(".dockerignore", "*.md"), []string{"!" + warning}},
	})
}

func TestDataIsFoundInLessCommonSpellings(t *testing.T) {
	const memory = `uri = "sqlite:///:memory:"`
	checkCases(t, map[string]productionCase{
		"space in a call":    {files("index.php", `file_put_contents ("posts/" . $name, get_magic_quotes_gpc ());`), []string{"posts", "which PHP 8 removed"}},
		"interpolated path":  {files("index.php", `file_put_contents("posts/$name.rss", $text);`), []string{"posts"}},
		"pathlib":            {flaskWith(`UPLOAD_DIR = ROOT / "data" / "uploads"`), []string{"data/uploads"}},
		"in memory":          {flaskWith(memory), []string{"app.py keeps the database in memory"}},
		"in memory in tests": {flaskWith("class TestConfig:\n" + memory), []string{"!in memory"}},
		"migrate flag":       {files("go.mod", "module shop", "main.go", `package main; func main() { flag.Bool("migrate", false, "") }`), []string{"migrations do not run"}},
	})
}

func TestFeaturesThatWouldSilentlyNotWork(t *testing.T) {
	laravel := files("composer.json", `{"require": {"laravel/framework": "^11"}}`, "public/index.php", "")
	checkCases(t, map[string]productionCase{
		"mail":            {files("index.php", `<?php $sent = @mail($to, "Hi", $text);`), []string{"calls mail()"}},
		"a library's":     {files("index.php", "<?php $m->isSMTP();", "lib/Mailer.php", "<?php\n return @mail($to);"), []string{"!mail()"}},
		"a method":        {files("index.php", "<?php $user->mail($text); send_mail($text);\n// mail($to)"), []string{"!mail()"}},
		"profile photos":  {laravel + files("config/jetstream.php", "  Features::profilePhotos(),"), []string{"/app/storage/app"}},
		"no photos":       {laravel + files("config/jetstream.php", "  // Features::profilePhotos(),"), []string{"!/app/storage/app"}},
		"cookie-session":  {expressWith(`app.use(cookieSession({secret: "purple otter"}))`), []string{"can read the secret key"}},
		"another factory": {files("requirements.txt", "flask", "app.py", "def create_app():\n\ncelery = create_celery_app()"), []string{"app:create_app()"}},
		"a named factory": {files("requirements.txt", "flask", "app.py", "app = create_full_app()", "app_old.py", "app = create_app()"), []string{" app:app"}},
	})
}

func TestDataUnderUnusualNamesIsFound(t *testing.T) {
	const code = "fs.writeFileSync('store.420', all)\nfs.readFileSync('store.420')"
	checkCases(t, map[string]productionCase{
		"ignored by Git": {expressWith(code) + files(".gitignore", "store.420"), []string{"no volume keeps the data in store.420"}},
		"not ignored":    {expressWith(code), []string{"!no volume"}},
		"Paperclip's path": {railsFiles + files("Gemfile.lock", "    paperclip (6.1.0)", "app/models/image.rb", `:path => ":rails_root/public/images/kept/:class/:id"`),
			[]string{":/app/public/images/kept", ":/app/public/system"}},
	})
}

func TestAnUpperBoundSelectsTheVersionOfPython(t *testing.T) {
	with := func(requirement string) string {
		return flaskWith("") + files("requirements.txt", "flask\n"+requirement)
	}
	checkCases(t, map[string]productionCase{
		"range":      {with("gunicorn>=20.1.0,<21.0"), []string{"Python 3.11"}},
		"inclusive":  {with("gunicorn<=21"), []string{"!Python 3.11"}},
		"later":      {with("gunicorn<22"), []string{"!Python 3.11"}},
		"backported": {with("pydantic<2"), []string{"!Python 3.11"}},
		"marker":     {with(`gunicorn<21; python_version < "3.8"`), []string{"!Python 3.11"}},
	})
}
