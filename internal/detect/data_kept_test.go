package detect

import "testing"

func volumeAt(dir string) string { return files("kontiki.yaml", `volumes: ["a:`+dir+`"]`) }

func TestOnlyARelatedVolumeClearsAWarning(t *testing.T) {
	const database, uploads = "SQLite data", "saves uploaded files"
	php := files("index.php", "define('STATE', BASE.'db/');\nnew PDO('sqlite:'.STATE.'/shop.db');\nmove_uploaded_file($a, $b);")
	variable := flaskWith("sqlite3.connect(os.getenv('DB', 'shop.db'))\nUPLOAD_FOLDER = 'photos'")
	checkCases(t, map[string]productionCase{
		"unrelated":         {php + volumeAt("/unrelated"), []string{database, uploads}},
		"unused":            {php + volumeAt("/data"), []string{database}},
		"for the database":  {php + volumeAt("/app/db"), []string{"!" + database, uploads}},
		"for uploads":       {php + volumeAt("/app/photos"), []string{database, "!" + uploads}},
		"moved":             {php + files("config.php", "define('STATE', '/state');") + volumeAt("/state"), []string{"!" + database}},
		"variable":          {variable + volumeAt("/data"), []string{"!" + database}},
		"variable, uploads": {variable + volumeAt("/app/photos"), []string{database}},
		"tmpfs":             {variable + files("kontiki.yaml", "tmpfs: [/tmp]"), []string{database}},
		"home":              {expressWith("join(os.homedir(), name)") + volumeAt("/unrelated"), []string{"uses the home directory"}},
		"in memory":         {springWith("spring.datasource.url=jdbc:h2:mem:shop") + volumeAt("/data"), []string{"database in memory"}},
	})
}

func TestPathAfterAPrefixIsNotAbsolute(t *testing.T) {
	joined := files("index.php", "$home = getenv('STATE') ?: BASE . '/data';\n$sqlite = $home . '/data.db';")
	checkCases(t, map[string]productionCase{
		"unknown":         {joined, []string{"in data.db in an unknown directory ($home in index.php)", "!/data.db"}},
		"its volume":      {joined + volumeAt("/app/data"), []string{"!SQLite"}},
		"variable":        {joined + volumeAt("/data"), []string{"!SQLite"}},
		"script's folder": {files("index.php", "", "lib/a.php", "$sqlite = __DIR__ . '/../db/a.db';"), []string{"in db/a.db (lib/a.php)"}},
		"absolute":        {files("index.php", "new PDO('sqlite:' . '/srv/a.db');"), []string{"in /srv/a.db (index.php)"}},
	})
}

func TestDatabaseDoesNotHideOtherData(t *testing.T) {
	const home, database = "uses the home directory", "new sqlite3.Database(path.join(base, 'shop.db'))\n"
	spring := func(properties string) string {
		return springWith("spring.datasource.url=jdbc:h2:file:./db/shop\n"+properties) + files("src/main/java/Files.java", `@Value("${shop.storage-dir:${user.dir}/var/photos}") String dir;`)
	}
	checkCases(t, map[string]productionCase{
		"home":              {expressWith(database + "const base = os.homedir()"), []string{"shop.db", home}},
		"home elsewhere":    {expressWith(database) + files("tool.js", "os.homedir()"), []string{"shop.db", "!" + home}},
		"property":          {spring(""), []string{"db/shop", "unless SHOP_STORAGEDIR is set", `"photos:/app/var/photos"`, "!VOLUME"}},
		"replaced property": {spring("shop.storage-dir=/tmp/a"), []string{"!var/photos"}},
		"URL path":          {spring("") + files("src/main/java/Pages.java", `@RequestMapping("${shop.media.path:pictures}")`), []string{"!pictures"}},
		"REST prefix":       {spring("") + files("src/main/java/Links.java", `@Value("${spring.data.rest.base-path:api}")`), []string{"!/app/api"}},
		"object key":        {spring("") + files("src/main/java/Bucket.java", `@Value("${aws.s3.upload-folder:pictures}")`), []string{"!pictures"}},
	})
}

func TestSettingsThatAnInstallerWritesBesideCode(t *testing.T) {
	const lost = "the code writes admin/password.php"
	site := func(code string) string {
		return files("index.php", "", ".gitignore", "/admin/password.php", "admin/setup.php", "<?php\n"+code)
	}
	const write = "file_put_contents(admin_path('password.php'), $hash);"
	checkCases(t, map[string]productionCase{
		"written":   {site(write), []string{lost}},
		"only read": {site("file_put_contents($copy, file_get_contents('password.php'));"), []string{"!" + lost}},
		"volume":    {site(write) + files("kontiki.yaml", `volumes: ["data:/data"]`), []string{"!" + lost}},
	})
}

func TestIncludedFileThatTheCodeCreatesGetsAWarning(t *testing.T) {
	const lost, include = "the code writes lib/site.inc.php", "if (is_file($a)) require_once(ROOT . 'lib/site.inc.php');"
	site := func(index string) string {
		return files("index.php", index, "lib/pages.php", "", "setup/run.php", "$out = fopen('../lib/site.inc.php', 'w');")
	}
	checkCases(t, map[string]productionCase{
		"included":      {site(include), []string{lost}},
		"also ignored":  {site(include) + files(".gitignore", "site.inc.php"), []string{"the code writes site.inc.php, and no"}},
		"same name":     {site(include) + files("setup/lib/site.inc.php", ""), []string{lost}},
		"not included":  {site(""), []string{"!the code writes"}},
		"in the source": {site(include) + files("lib/site.inc.php", ""), []string{"!the code writes"}},
		"volume":        {site(include) + files("kontiki.yaml", `volumes: ["data:/data"]`), []string{"!the code writes"}},
	})
}

func TestSampleDataDoesNotCountAsMigrations(t *testing.T) {
	const note = "migrations do not run"
	app := flaskWith("") + files("migrations/env.py", "")
	checkCases(t, map[string]productionCase{
		"seed":    {app + files("utils/seed_users.py", "db.create_all()"), []string{note}},
		"startup": {app + files("utils/db.py", "db.create_all()"), []string{"!" + note}},
	})
}

func TestLaravelFilesOutsideStorageApp(t *testing.T) {
	disk := func(root string) string {
		return laravelFiles + files("config/filesystems.php", "'extra' => [\n'driver' => 'local',\n'root' => "+root+",\n],", "app/Services/Files.php", "Storage::disk('extra')")
	}
	moved := laravelFiles + files("app/Http/Controllers/Photos.php", "$photo->move(public_path('photos'), $name);")
	checkCases(t, map[string]productionCase{
		"moved":        {moved, []string{`["photos:/app/public/photos"]`, "!VOLUME"}},
		"volume":       {moved + files("kontiki.yaml", `volumes: ["photos:/app/public/photos"]`), []string{"!uploaded files"}},
		"disk":         {disk("storage_path('invoices')"), []string{`["invoices:/app/storage/invoices"]`}},
		"default disk": {disk("storage_path('app/public')"), []string{"!no volume keeps the uploaded"}},
		"logs":         {disk("storage_path('logs')"), []string{"!no volume keeps the uploaded"}},
		"source":       {disk("base_path('stubs')") + files("stubs/model.stub", ""), []string{"!no volume keeps the uploaded"}},
		"views":        {disk("base_path('resources/views')") + files("resources/views/a.blade.php", ""), []string{"!no volume keeps the uploaded"}},
		"unused disk":  {disk("public_path('media')") + files("app/Services/Files.php", "Storage::disk('public')"), []string{"!no volume keeps the uploaded"}},
		"placeholder":  {disk("public_path('media')") + files("public/media/.gitignore", "*"), []string{`["media:/app/public/media"]`}},
		"nested":       {moved + files("app/Services/Covers.php", "$cover->move(public_path('photos/covers'), $name);"), []string{"/app/public/photos,", "!photos/covers"}},
	})
}

func TestFixedRedisAddressBesideAVariable(t *testing.T) {
	const warning, database = "connects to Redis on localhost", "url = os.environ['DATABASE_URL']\n"
	checkCases(t, map[string]productionCase{
		"client":       {flaskWith(database + "redis.Redis(host='localhost')"), []string{warning, "REDIS_URL", "!a database on localhost"}},
		"broker":       {flaskWith(database + "BROKER_URL = 'redis://127.0.0.1:6379/0'"), []string{warning}},
		"Go":           {goWith(`redis.NewClient(&redis.Options{Addr: "localhost:6379"})`), []string{warning}},
		"default":      {flaskWith("BROKER_URL = os.getenv('BROKER', 'redis://localhost')"), []string{"!" + warning}},
		"override":     {flaskWith("url = os.getenv('REDIS_URL')\nr = redis.from_url(url) if url else redis.Redis('localhost')"), []string{"!" + warning}},
		"another file": {flaskWith(database+"BROKER_URL = 'redis://localhost'") + files("production.py", "BROKER_URL = os.environ['REDIS_URL']"), []string{"!" + warning}},
		"prefix":       {flaskWith(database + "REDIS_URL = 'redis://localhost'\napp.config.from_prefixed_env()"), []string{"!" + warning}},
	})
}

func TestIgnoredContentIsReported(t *testing.T) {
	const warning = "Git ignores content, so the site"
	ignored := files(".gitignore", "/content/")
	site := ignored + files("hugo.toml", "baseURL = '/'")
	checkCases(t, map[string]productionCase{
		"site":        {site, []string{warning}},
		"archive":     {site + files("content/a.md", ""), []string{"!" + warning}},
		"fetched":     {ignored + nodeFiles("astro", "build", "node fetch.js && astro build"), []string{"!" + warning}},
		"application": {ignored + expressWith("const dir = path.join(__dirname, 'content')"), []string{`"content:/app/content"`, "!VOLUME"}},
		"generated": {ignored + expressWith("const dir = path.join(__dirname, 'content')") +
			files("package.json", `{"dependencies": {"express": "5"}, "scripts": {"prebuild": "node fetch.js", "start": "node app.js"}}`), []string{"!/app/content"}},
		"beside data": {files(".gitignore", "/content/\n/data/") + expressWith("const dir = path.join(__dirname, 'content')\nconst db = path.join(__dirname, 'data')"), []string{`"data:/app/data"`}},
	})
}

func TestEachIgnoredDirectoryNeedsAVolume(t *testing.T) {
	site := files("public/index.php", "", ".gitignore", "storage/licenses/\nstorage/keys/\nstorage/unused/\npublic/uploads/*",
		"src/Key.php", `$dir = BASE . "/storage/keys";`+"\nfile_put_contents($file, random_bytes(32));",
		"src/Upload.php", `save($f, "uploads/photos"); save($f, "licenses");`+"\nmove_uploaded_file($from, $to);")
	symfony := files("public/index.php", "", "src/Photos.php", "function save(UploadedFile $file) { $file->move($this->dir, $name); }")
	checkCases(t, map[string]productionCase{
		"no volume":         {site, []string{":/app/public/uploads", ":/app/storage/licenses", ":/app/storage/keys", "!storage/unused"}},
		"one volume":        {site + volumeAt("/app/public/uploads"), []string{":/app/storage/licenses", ":/app/storage/keys"}},
		"assets":            {files("public/index.php", `<link href="css/a.css"><img src="icons/a.png"><?php move_uploaded_file($a, $b);`, ".gitignore", "public/css/\npublic/icons/"), []string{"saves uploaded files", "!/app/public/"}},
		"object storage":    {files("public/index.php", "$this->filesystem->move($uploaded, $key);"), []string{"!saves uploaded files"}},
		"Symfony":           {symfony, []string{"src/Photos.php saves uploaded files"}},
		"Symfony parameter": {symfony + files("config/services.yaml", "images: '%kernel.project_dir%/public/upload/photos'\nupload_dir: '%kernel.project_dir%/var/uploads'"), []string{`:/app/public/upload"]`, `:/app/var/uploads"]`, "!saves uploaded files"}},
	})
}
