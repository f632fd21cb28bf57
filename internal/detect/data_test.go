package detect

import (
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"

	"kontiki/errs"
	"kontiki/fsm"
)

var (
	railsFiles = files("Gemfile", `gem "rails"`+"\n"+`gem "sqlite3"`, "config/application.rb", "")
	// railsSQLite has the layout of a new Rails 8 application.
	railsSQLite = railsFiles + files("storage/.keep", "", "config/database.yml", "development:\n  database: db/development.sqlite3\n\nproduction:\n  primary:\n    <<: *default\n"+
		"    # database: path/to/production.sqlite3\n    database: storage/production.sqlite3\n\n  cache:\n    database: storage/production_cache.sqlite3")
	laravelFiles = files("composer.json", `{"require": {"laravel/framework": "^12"}}`, "public/index.php", "", "database/migrations/users.php", "", "storage/app/.gitignore", "*",
		"config/database.php", `'default' => env('DB_CONNECTION', 'sqlite'),`)
)

func djangoWith(name, more string) string {
	return djangoFiles + files("shop/settings.py", "BASE_DIR = Path(__file__).resolve().parent.parent\nDATABASES = {\n 'default': {\n  'ENGINE': 'django.db.backends.sqlite3',\n  'NAME': "+name+",\n }\n}\n"+more)
}

func TestDataGetsAVolumeOrAWarning(t *testing.T) {
	const none, lost = "!VOLUME", "!is lost"
	photos := files("photos/models.py", "image = models.ImageField()")
	activeStorage := railsFiles + files("config/environments/production.rb", "  config.active_storage.service = :local",
		"config/storage.yml", "test:\n  root: tmp/storage\n\nlocal:\n  service: Disk\n  root: <%= Rails.root.join(\"storage\") %>")
	checkCases(t, map[string]productionCase{
		"Django's default":      {djangoWith(`BASE_DIR / "db.sqlite3"`, ""), []string{none, "warning: no volume keeps the SQLite database in /app/db.sqlite3", `["data:/data"]`, "NAME in DATABASES to /data/db.sqlite3"}},
		"Django after the fix":  {djangoWith(`"/data/db.sqlite3"`, "") + files("kontiki.yaml", `volumes: ["data:/data"]`), []string{none, lost}},
		"Django data directory": {djangoWith(`os.path.join(BASE_DIR, 'var', 'db', 'shop.db')`, ""), []string{`VOLUME ["/app/var/db"]`, "/app/var/db /app/var", lost}},
		"Django with a URL":     {djangoWith(`BASE_DIR / "db.sqlite3"`, "import dj_database_url"), []string{"unless DATABASE_URL is set"}},
		"Django with a server":  {djangoWith(`BASE_DIR / "db.sqlite3"`, "ENGINE = 'django.db.backends.postgresql'"), []string{none, lost}},
		"Django unknown path":   {djangoWith(`somewhere("db")`, ""), []string{none, lost}},
		"system directory":      {djangoWith(`"/etc/db.sqlite3"`, ""), []string{none, "is lost"}},
		"Django media":          {djangoWith(`":memory:"`, `MEDIA_ROOT = BASE_DIR / "media"`) + photos + files("media/a.png", ""), []string{`VOLUME ["/app/media"]`, lost}},
		"Django media has code": {djangoWith(`":memory:"`, `MEDIA_ROOT = BASE_DIR / "media"`) + photos + files("media/js/a.js", ""), []string{none, "MEDIA_ROOT to /data/uploads"}},
		"Django unused media":   {djangoWith(`":memory:"`, `MEDIA_ROOT = BASE_DIR / "media"`), []string{none, lost}},
		"Django without a root": {djangoWith(`":memory:"`, "") + photos, []string{none, "the uploaded files in /app,"}},
		"Rails":                 {railsSQLite, []string{`VOLUME ["/app/storage"]`, "a volume keeps the SQLite database in /app/storage", lost}},
		"older Rails": {railsFiles + files("db/schema.rb", "", "config/database.yml", "production:\n  database: db/production.sqlite3"),
			[]string{none, "config/database.yml to /data/production.sqlite3"}},
		"Active Storage": {activeStorage + files("db/schema.rb", `create_table "active_storage_blobs"`), []string{`VOLUME ["/app/storage"]`}},
		"Active Storage subfolder": {activeStorage + files("db/schema.rb", "active_storage_blobs", "config/storage.yml", "local:\n  root: <%= Rails.root.join('storage', 'files') %>"),
			[]string{`VOLUME ["/app/storage/files"]`}},
		"unused Active Storage": {activeStorage, []string{none, lost}},
		"several replicas":      {railsSQLite + files("kontiki.yaml", "replicas: 2"), []string{none, "each replica has its own copy"}},
		"several processes":     {railsSQLite + files("Procfile", "web: puma\nworker: sidekiq"), []string{none, `["storage:/app/storage"]`}},
		"named volume":          {railsSQLite + files("kontiki.yaml", `volumes: ["db:/app/storage"]`), []string{none, lost}},
		"disposable":            {railsSQLite + files("kontiki.yaml", "image_volumes: fresh"), []string{none, lost}},
		"Strapi": {files("package.json", `{"dependencies": {"@strapi/strapi": "5"}}`, "config/database.ts", "env('DATABASE_CLIENT', 'sqlite')\nenv('DATABASE_FILENAME', '.tmp/data.db')"),
			[]string{"keeps the SQLite database in /app/.tmp", "keeps the uploaded files in /app/public/uploads", lost}},
		"Strapi in a workspace": {files("package.json", `{"workspaces": ["cms"]}`, "cms/package.json", `{"dependencies": {"@strapi/strapi": "5"}}`),
			[]string{`VOLUME ["/app/cms/public/uploads"]`}},
		"committed database":   {files("index.php", "", "data/shop.sqlite", "SQLite format 3\x00"), []string{none, "no volume keeps the SQLite database in /app/data/shop.sqlite"}},
		"another kind of file": {files("index.php", "", "Thumbs.db", "x"), []string{none, lost}},
		"Laravel":              {laravelFiles, []string{none, "unless DB_CONNECTION is set", "DB_DATABASE to /data/database.sqlite"}},
		"Laravel uploads":      {laravelFiles + files("app/Http/Controllers/Photos.php", `$request->file("a")->store("photos");`), []string{`VOLUME ["/app/storage/app"]`, "public/storage"}},
	})
}

func TestDatabaseInTheSourceGetsAWarning(t *testing.T) {
	const silent = "!SQLite"
	node := nodeFiles("better-sqlite3", "start", "node app.js")
	opens := files("lib/store.js", "const db = new Database('./var/notes.db')")
	volume := files("kontiki.yaml", `volumes: ["data:/data"]`)
	goFiles := files("main.go", "package main", "config/app.yaml", `dsn: "state/app.db?_journal=WAL"`)
	flask := files("requirements.txt", "flask", "app.py", "app = Flask(__name__)")
	checkCases(t, map[string]productionCase{
		"Node.js":            {node + opens, []string{"warning: no volume keeps the SQLite data in ./var/notes.db (lib/store.js)", "!VOLUME"}},
		"after the fix":      {node + files("app.js", "open('/data/a.db')\nopen(process.env.DB || 'b.db')") + volume, []string{silent}},
		"path not moved":     {node + opens + volume, []string{"./var/notes.db"}},
		"volume at the path": {node + opens + files("kontiki.yaml", `volumes: ["data:/app/var"]`), []string{silent}},
		"two databases":      {node + opens + files("app.js", "open('sessions.db')"), []string{"notes.db (lib/store.js), sessions.db (app.js)"}},
		"disposable":         {node + opens + files("kontiki.yaml", "image_volumes: fresh"), []string{silent}},
		"another format":     {nodeFiles("", "start", "node app.js") + opens, []string{silent}},
		"in memory":          {node + files("app.js", "// new Database('old.db')\nnew Database(':memory:'); use(config.db)"), []string{silent}},
		"only in tests":      {node + files("test/a.js", "open('a.db')", "app.spec.js", "open('a.db')", "app.js", "open(testing ? 'test.db' : ':memory:')"), []string{silent}},
		"Prisma":             {nodeFiles("prisma", "start", "node app.js") + files("prisma/schema.prisma", "provider = \"sqlite\"\nurl = \"file:dev.sqlite\""), []string{"in dev.sqlite ("}},
		"Go":                 {goFiles + files("go.mod", "module a\nrequire modernc.org/sqlite v1.0.0"), []string{"in state/app.db (config/app.yaml)"}},
		"indirect driver":    {goFiles + files("go.mod", "module a\nrequire modernc.org/sqlite v1.0.0 // indirect"), []string{silent}},
		"SQLAlchemy":         {flask + files("config.py", "URI = 'sqlite:///site.db'"), []string{"in site.db ("}},
		"JDBC":               {files("pom.xml", "spring-boot-maven-plugin", "src/main/resources/application.properties", "spring.datasource.url=jdbc:sqlite:shop.db"), []string{"in shop.db ("}},
		"PHP handler":        {files("index.html", "", "send.php", `<?php new PDO("sqlite:mail.sqlite");`), []string{"in mail.sqlite ("}},
	})
}

func detectCase(t *testing.T, input string, spec fsm.Spec) *Plan {
	t.Helper()
	plan, err := Detect(parseCase(input, func(text string) []byte { return []byte(text) }), spec)
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

func TestADatabaseURLKeepsOnlyTheLiveSQLiteVolume(t *testing.T) {
	input, set := djangoWith(`BASE_DIR / "data" / "db.sqlite3"`, "DATABASES['default'].update(dj_database_url.config())"), fsm.DefaultSpec()
	set.Env = map[string]fsm.Sealed{"DATABASE_URL": {}}
	for who, plan := range map[string]*Plan{"node": detectCase(t, input, set), "client": detectCase(t, input, fsm.DefaultSpec()).WithVariables([]string{"DATABASE_URL"})} {
		for i, plan := range []*Plan{plan, plan.Replacing(Live{Project: "shop"}), plan.Replacing(Live{Project: "shop", ImageVolumes: []string{"/app/data"}})} {
			if strings.Contains(plan.Dockerfile(nil), "VOLUME") != (i == 2) || strings.Contains(strings.Join(plan.Warnings, "\n"), "is lost") {
				t.Errorf("the %s's plan %d has the volumes %q and the warnings %q", who, i, plan.volumes, plan.Warnings)
			}
		}
	}
}

func TestAMigrationInTheBuildScriptIsNoted(t *testing.T) {
	for script, want := range map[string]bool{"build": true, "start": false} {
		input := files("package.json", `{"scripts": {"`+script+`": "prisma migrate deploy && node server.js"}}`, "server.js", "")
		if got := strings.Join(detectCase(t, input, fsm.DefaultSpec()).Reasons, "\n"); strings.Contains(got, "a build cannot reach") != want {
			t.Errorf("in the %s script: %s", script, got)
		}
	}
}

func TestLiveProjectKeepsItsVolumes(t *testing.T) {
	without, with := Live{Project: "shop"}, Live{Project: "shop", ImageVolumes: []string{"/app/storage"}}
	for name, c := range map[string]struct {
		input   string
		live    Live
		volume  bool
		warning string
	}{
		"without a volume": {railsSQLite, without, false, "kontiki exec shop -- tar -cC /app/storage . >~/shop-app-storage.tar"},
		"two databases": {railsFiles + files("db/schema.rb", "", "config/database.yml", "production:\n  a:\n    database: db/a.sqlite3\n  b:\n    database: db/b.sqlite3"),
			without, false, "tar -c b.sqlite3*' >~/shop-app-db-b.sqlite3.tar"},
		"beside code":    {djangoWith(`BASE_DIR / "db.sqlite3"`, ""), without, false, "tar -c db.sqlite3*' >~/shop-app-db.sqlite3.tar"},
		"with a volume":  {railsSQLite, with, true, ""},
		"code was added": {railsSQLite + files("storage/seed.rb", ""), with, true, ""},
	} {
		plan := detectCase(t, c.input, fsm.DefaultSpec()).Replacing(c.live)
		warnings := strings.Join(plan.Warnings, "\n")
		if strings.Contains(plan.Dockerfile(nil), "VOLUME") != c.volume || !strings.Contains(warnings, c.warning) || c.warning == "" && warnings != "" {
			t.Errorf("%s: got %s\n%s", name, warnings, plan.Dockerfile(nil))
		}
	}
	workers := detectCase(t, railsSQLite+files("Procfile", "web: puma\nworker: sidekiq"), fsm.DefaultSpec())
	if err := workers.Replacing(with).CheckSharedData(); errs.CodeOf(err) != errs.Conflict || workers.Replacing(without).CheckSharedData() != nil {
		t.Errorf("a new worker must be refused only if it would leave a volume behind: %v", err)
	}
}

func TestAReleaseCommandRunsAgainAfterAnImport(t *testing.T) {
	for procfile, want := range map[string]string{"web: puma": ".tar", "web: puma\nrelease: rails db:migrate": "(4) deploy again, because the release command ran on the empty volume"} {
		if got := detectCase(t, railsSQLite+files("Procfile", procfile), fsm.DefaultSpec()).Replacing(Live{Project: "shop"}).Warnings; len(got) != 1 || !strings.HasSuffix(got[0], want) {
			t.Errorf("the warnings are %q, want one that ends with %q", got, want)
		}
	}
	workers := detectCase(t, railsSQLite+files("Procfile", "web: puma\nworker: sidekiq\nrelease: rails db:migrate"), fsm.DefaultSpec())
	if hint := errs.From(workers.Replacing(Live{ImageVolumes: []string{"/app/storage"}}).CheckSharedData()).Hint; !strings.Contains(hint, "Then deploy again with") {
		t.Errorf("the hint is %s", hint)
	}
}

func TestRepeatingTheFirstStepKeepsTheArchive(t *testing.T) {
	for _, input := range []string{railsSQLite, djangoWith(`BASE_DIR / "db.sqlite3"`, "")} {
		_, command, _ := strings.Cut(strings.Join(detectCase(t, input, fsm.DefaultSpec()).Replacing(Live{Project: "shop"}).Warnings, "\n"), "(1) before you deploy, run ")
		command, _, _ = strings.Cut(command, "; (2)")
		shell := exec.Command("/bin/sh", "-c", "kontiki() { echo $data; }; for data in original empty; do "+command+"; done; cat ~/*.tar")
		shell.Env = []string{"HOME=" + t.TempDir(), "PATH=/usr/bin:/bin"}
		if got, err := shell.Output(); err != nil || string(got) != "original\n" {
			t.Errorf("after running %s twice, the archive has %q: %v", command, got, err)
		}
	}
}

func TestVariableSelectsAnotherDatabase(t *testing.T) {
	spec := fsm.DefaultSpec()
	spec.Env = map[string]fsm.Sealed{"DB_CONNECTION": {}}
	if plan := detectCase(t, laravelFiles, spec); len(plan.Warnings) > 0 || !strings.Contains(strings.Join(plan.Reasons, "\n"), "if DB_CONNECTION is sqlite") {
		t.Errorf("got %q, %q", plan.Warnings, plan.Reasons)
	}
}

func FuzzNamedDatabase(f *testing.F) {
	f.Add("open('sqlite:///a.db?b')\r\n# 'c.db'")
	f.Fuzz(func(t *testing.T, text string) {
		tree := fstest.MapFS{"index.php": {}, "db.php": {Data: []byte(text)}}
		if plan, err := Detect(tree, fsm.DefaultSpec()); err == nil && !strings.Contains(strings.ToLower(text), "sqlite") && strings.Contains(strings.Join(plan.Warnings, ""), "SQLite") {
			t.Fatalf("%q got %q", text, plan.Warnings)
		}
	})
}

func FuzzDjangoPath(f *testing.F) {
	f.Add(`os.environ.get("DB", os.path.join(BASE_DIR, 'a', "b")), # c`)
	f.Add(`'"`)
	f.Fuzz(func(t *testing.T, expression string) {
		if name, variable := djangoPath("root", expression); !strings.Contains(expression, variable) || name != "" && !strings.ContainsAny(expression, `"'B`) {
			t.Fatalf("%q became %q, %q", expression, name, variable)
		}
	})
}

func TestUploadDirectoryGetsAWarning(t *testing.T) {
	const silent = "!uploaded files"
	node := func(name, code string) string {
		return nodeFiles("multer", "start", "node app.js") + files(name, "const multer = require('multer')\n"+code)
	}
	flask := func(code string) string {
		return files("requirements.txt", "flask", "app.py", "app = Flask(__name__)\n"+code)
	}
	photos := node("app.js", "multer({ dest: './public/photos/' })")
	checkCases(t, map[string]productionCase{
		"multer":        {photos, []string{"warning: no volume keeps the uploaded files in /app/public/photos,", `["photos:/app/public/photos"]`, "!VOLUME"}},
		"after the fix": {photos + files("kontiki.yaml", `volumes: ["photos:/app/public/photos"]`), []string{silent}},
		"beside code":   {photos + files("public/photos/a.js", ""), []string{"set the upload directory in app.js to /data/uploads"}},
		"callback":      {node("lib/a.js", "multer.diskStorage({ destination: (req, file, cb) => {\n cb(null, path.join(__dirname, '..', 'files'))\n}})"), []string{"files in /app/files,"}},
		"path":          {node("app.js", "uploadPath = __dirname + '/uploads/' + name"), []string{"files in /app/uploads,"}},
		"URL path":      {node("app.js", "uploadPath = '/api/upload'"), []string{silent}},
		"temporary":     {node("app.js", "multer({ dest: '/tmp/uploads' })"), []string{silent}},
		"routes":        {node("app.js", "app.post('/uploads', save)\n// multer({ dest: 'uploads' })\nconst uploadLocation = 'https://example.org/a'"), []string{silent}},
		"Flask":         {flask("app.config['UPLOAD_FOLDER'] = os.path.join('static', 'img')"), []string{"files in /app/static/img,"}},
		"variable":      {flask("UPLOAD_FOLDER = os.getenv('FILES', 'uploads')"), []string{"unless FILES is set", "files in /app/uploads,"}},
		"unknown base":  {flask("f.save(os.path.join(base, 'uploads', name))"), []string{"app.py to /data/uploads"}},
		"PHP":           {files("index.php", "", "admin/a.php", `move_uploaded_file($_FILES['f']['tmp_name'], "uploads/$name");`), []string{"files in /app/admin/uploads,"}},
		"Go":            {files("go.mod", "module a", "main.go", "package main\nos.Create(\"./uploads/\" + name)"), []string{"files in /app/uploads,"}},
		"Spring Boot":   {files("pom.xml", "spring-boot-maven-plugin", "src/main/resources/application.properties", "file.upload-dir=/home/a/files"), []string{"application.properties to /data/uploads"}},
	})
}

func TestUnmetRequirementsGetAWarning(t *testing.T) {
	media := djangoWith(`":memory:"`, `MEDIA_ROOT = BASE_DIR / "media"`) + files("photos/models.py", "models.ImageField()")
	const helper = "urlpatterns += static(settings.MEDIA_URL, document_root=settings.MEDIA_ROOT)\n"
	sqlx := files("Cargo.toml", "[package]\nname = \"a\"\n[dependencies]\nsqlx = \"0.8\"", "src/main.rs", `sqlx::query_as!(A, "")`, "migrations/1.sql", "")
	checkCases(t, map[string]productionCase{
		"Django's media":  {media + files("shop/urls.py", helper), []string{"warning: shop/urls.py serves uploads with static()"}},
		"media is served": {media + files("shop/urls.py", helper+`re_path(r"^media/(?P<path>.*)$", serve)`), []string{"!serves uploads"}},
		"Jekyll 2": {files("Gemfile", `gem "jekyll"`, "_config.yml", "markdown:   redcarpet\nrelative_permalinks: true\npaginate:   5"),
			[]string{"settings: markdown: redcarpet, relative_permalinks: true.", "Add jekyll-paginate"}},
		"Jekyll 4":     {files("Gemfile", "gem 'jekyll'\ngem 'jekyll-paginate'", "_config.yml", "paginate: 5"), []string{"!warning"}},
		"Rails 4":      {railsFiles + files("Gemfile.lock", "    railties (4.2.6)"), []string{"warning: Gemfile.lock has Rails 4.2.6"}},
		"Rails 5":      {railsFiles + files("Gemfile.lock", "    railties (5.2.8)"), []string{"!Upgrade Rails"}},
		"SQLx":         {sqlx, []string{"cargo sqlx prepare", "migrations do not run"}},
		"SQLx offline": {sqlx + files(".sqlx/a.json", "{}"), []string{"!cargo sqlx prepare"}},
	})
}

func FuzzUploadStore(f *testing.F) {
	f.Add(`path.join(__dirname, '..', "uploads", name)`)
	f.Fuzz(func(t *testing.T, expression string) {
		if s, ok := uploadStore("a.js", expression, false); ok && !strings.Contains(strings.ToLower(s.dir), "upload") {
			t.Fatalf("%q became %q", expression, s.dir)
		}
	})
}

func TestLaravelWithoutDatabaseSettingsUsesSQLite(t *testing.T) {
	laravel := files("composer.json", `{"require": {"laravel/framework": "*"}}`, "public/index.php", "", "database/seeders/A.php", "")
	checkCases(t, map[string]productionCase{
		"in storage": {laravel + files("config/database.php", "'default' => 'sqlite',\n'database' => env('DB_DATABASE', storage_path('db/shop.sqlite')),"),
			[]string{"warning: no volume keeps the SQLite database in /app/storage/db/shop.sqlite", `["db:/app/storage/db"]`, "!VOLUME"}},
		"Laravel 11": {laravel + files("bootstrap/app.php", "Application::configure()"), []string{"database.sqlite"}},
		"SQLite in the example": {laravel + files("config/database.php", "'default' => env('DB_CONNECTION', 'mysql'),", ".env.example", "DB_CONNECTION=sqlite"),
			[]string{".env.example selects SQLite"}},
		"partial file": {laravel + files("bootstrap/app.php", "Application::configure()", "config/database.php", "'migrations' => []"), []string{"database.sqlite"}},
		"earlier":      {laravel, []string{"!database.sqlite"}},
	})
}

func TestUnusedActiveStorageGetsNoNewVolume(t *testing.T) {
	tree := railsFiles + files("config/environments/production.rb", "config.active_storage.service = :local", "config/storage.yml", "local:\n  root: storage",
		"db/migrate/2_add_name_to_active_storage_blobs.rb", "return unless table_exists?(:active_storage_blobs)")
	checkCases(t, map[string]productionCase{
		"only an upgrade": {tree, []string{"!VOLUME", "!no volume"}},
		"installed":       {tree + files("db/migrate/1_create_active_storage_tables.rb", "create_table :active_storage_blobs do |t|"), []string{`VOLUME ["/app/storage"]`}},
	})
	plan, err := Detect(parseCase(tree, func(text string) []byte { return []byte(text) }), fsm.DefaultSpec())
	if err != nil {
		t.Fatal(err)
	}
	if got := plan.Replacing(Live{Project: "shop", ImageVolumes: []string{"/app/storage"}}).Dockerfile(nil); !strings.Contains(got, `VOLUME ["/app/storage"]`) {
		t.Errorf("the live project loses its volume:\n%s", got)
	}
}

func TestRailsJobsWithoutAWorkerGetAWarning(t *testing.T) {
	const idle = "Rails queues with"
	queue := func(adapter string) string {
		return railsFiles + files("config/environments/production.rb", "  config.active_job.queue_adapter = :"+adapter, "app/jobs/application_job.rb", "")
	}
	job := files("app/jobs/invoice_job.rb", "")
	checkCases(t, map[string]productionCase{
		"no worker":       {queue("sidekiq") + job, []string{idle, "worker: bundle exec sidekiq", "!SOLID_QUEUE_IN_PUMA"}},
		"worker":          {queue("sidekiq") + job + files("Procfile", "web: puma\nworker: sidekiq"), []string{"!" + idle}},
		"another process": {queue("sidekiq") + job + files("Procfile", "web: puma\nmail: mailcatcher"), []string{idle}},
		"no jobs":         {queue("solid_queue"), []string{"!" + idle}},
		"in the process":  {queue("async") + job, []string{"!" + idle}},
		"another queue":   {queue("delayed_job") + job + files("config/puma.rb", `plugin :solid_queue if ENV["SOLID_QUEUE_IN_PUMA"]`), []string{idle, "!SOLID_QUEUE_IN_PUMA"}},
		"Puma's option":   {queue("solid_queue") + job + files("config/puma.rb", `plugin :solid_queue if ENV["SOLID_QUEUE_IN_PUMA"]`), []string{"unless SOLID_QUEUE_IN_PUMA is set"}},
		"always in Puma":  {queue("solid_queue") + job + files("config/puma.rb", "plugin :solid_queue"), []string{"!" + idle}},
	})
}

func TestUploadDirectoryIsEvaluated(t *testing.T) {
	php := func(code string) string {
		return files("public/index.php", "", "src/Http/Save.php", code+"\nmove_uploaded_file($from, $to);")
	}
	const unknown = "Save.php saves uploaded files"
	ignored := files(".gitignore", "/public/media/scans/*\npublic/media/other/\nvar/cache/")
	checkCases(t, map[string]productionCase{
		"parent":              {php(`$uploadDir = dirname(__DIR__) . '/files';`), []string{`:/app/src/files"]`}},
		"two dots":            {php(`$uploadDir = __DIR__ . '/../../public/uploads/';`), []string{`:/app/public/uploads"]`}},
		"two dots in Node.js": {expressWith("") + files("lib/save.js", `const uploadDir = __dirname + '/../uploads'`), []string{`:/app/uploads"]`}},
		"levels":              {php(`$uploadDir = dirname(__DIR__, 2) . "/files/";`), []string{`:/app/files"]`}},
		"nested":              {php(`$uploadDir = dirname(dirname(dirname(__FILE__))).'/files';`), []string{`:/app/files"]`}},
		"separators":          {php(`$uploadDir = __DIR__ . DIRECTORY_SEPARATOR . 'a' . DIRECTORY_SEPARATOR . 'b';`), []string{`:/app/src/Http/a/b"]`}},
		"only separator":      {php(`$uploadDir = $root . DIRECTORY_SEPARATOR . $id;`), []string{unknown}},
		"message":             {php(`UPLOAD_ERR_NO_TMP_DIR => 'No directory for the file',`), []string{unknown, "!Http/No"}},
		"condition":           {expressWith(`const uploadDir = mode === 'live' ? '/srv/files' : 'files'`), []string{`:/srv/files"]`, "!/app/live"}},
		"unknown base":        {php(`$uploadDir = root() . ($size == 'big' ? 'large' : 'small');`), []string{"to /data/uploads", "!src/Http/large"}},
		"ignored by Git":      {php(`$path = root() . '/scans/'; $dir = 'cache';`) + ignored, []string{`:/app/public/media/scans"]`, "!other", "!var/cache", "!" + unknown}},
	})
}

func TestDjangoDatabaseInAURLIsFound(t *testing.T) {
	settings := func(value string) string {
		return djangoFiles + files("shop/settings.py", "BASE_DIR = Path(__file__).resolve().parent.parent\nDATABASES = {'default': "+value+"}")
	}
	cases := map[string]productionCase{
		"another variable": {settings(`env.db("SHOP_DB_URL", default="sqlite:///shop.db")`), []string{"unless SHOP_DB_URL is set"}},
		"own directory":    {settings(`env.db(default="sqlite:////data/shop.db")`), []string{"a volume keeps the SQLite database in /data"}},
		"server":           {settings(`env.db(default="postgres:///shop")`), []string{"!SQLite"}},
		"task results":     {settings("env.db()}\nRESULTS = {'url': 'db+sqlite:///results.db'"), []string{"!SQLite"}},
	}
	for _, url := range []string{`"sqlite:///shop.db"`, `f"sqlite:///{BASE_DIR / 'shop.db'}"`, `f"sqlite:///{BASE_DIR}/shop.db"`,
		`"sqlite:///" + os.path.join(BASE_DIR, "shop.db")`, `"sqlite:///{}".format(BASE_DIR / "shop.db")`, `"sqlite:///%s" % (BASE_DIR / "shop.db")`} {
		cases[url] = productionCase{settings("dj_database_url.config(default=" + url + ")"), []string{"unless DATABASE_URL is set, no volume keeps the SQLite database in /app/shop.db"}}
	}
	checkCases(t, cases)
}

func TestMulterFileNameIsNotADirectory(t *testing.T) {
	storage := func(dir string) string {
		return expressWith("const photos = 'pictures'\nmulter.diskStorage({\ndestination: (req, file, cb) => cb(null, " + dir + "),\nfilename: (req, file, cb) => cb(null, 'photo-' + Date.now())})")
	}
	checkCases(t, map[string]productionCase{
		"variable": {storage("photos"), []string{":/app/pictures", "!photo-"}},
		"setting":  {storage("config.dir"), []string{"!photo-"}},
	})
}
