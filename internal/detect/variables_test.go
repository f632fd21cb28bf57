package detect

import "testing"

func TestVariablesWithoutADefaultAreNamed(t *testing.T) {
	const silent = "!without a default"
	checkCases(t, map[string]productionCase{
		"Python": {flaskWith("a = os.environ['B_KEY']\nb = config('A_HOSTS', cast=Csv())"), []string{"without a default: A_HOSTS, B_KEY;"}},
		"Rails": {railsFiles + files("config/secrets.yml", "production:\n  a: <%= ENV['SHOP_KEY'] %>\n  b: <%= ENV['SECRET_KEY_BASE'] %>\n  c: <%= ENV['C'] || 1 %>\n"+
			"test:\n  a: <%= ENV['TEST_KEY'] %>"), []string{"without a default: SHOP_KEY;"}},
		"Passport":          {laravelFiles + files("composer.json", `{"require": {"laravel/framework": "^12", "laravel/passport": "^13"}}`), []string{"PASSPORT_PRIVATE_KEY is required"}},
		"Python defaults":   {flaskWith("os.environ['TZ'] = 'UTC'\nconfig('DEBUG', default=False)\nos.environ['PORT']"), []string{silent}},
		"WSGI":              {flaskWith("a = environ['PATH_INFO']\nb = request.environ['REMOTE_USER']"), []string{silent}},
		"imported environ":  {flaskWith("from os import environ\na = environ['A_KEY']\nb = request.environ['REMOTE_USER']"), []string{"without a default: A_KEY;"}},
		"Flask's settings":  {flaskWith("app.config.from_envvar('SHOP_SETTINGS')"), []string{"the variable SHOP_SETTINGS names"}},
		"tool's settings":   {expressWith("") + files("e2e.config.ts", "{url: process.env.TARGET_URL}"), []string{silent}},
		"PHP":               {files("index.php", `connect($_ENV["DB_HOST"], $_ENV["DB_PORT"] ?? 1); load(".env");`), []string{"without a default: DB_HOST;", "touch .env"}},
		"Node.js":           {expressWith("connect(process.env.STORE_URI)"), []string{"without a default: STORE_URI;"}},
		"Django's settings": {djangoFiles + files("shop/settings/__init__.py", "", "shop/settings/live.py", ""), []string{"DJANGO_SETTINGS_MODULE is required"}},
		"Node.js default":   {expressWith("connect(process.env.STORE_URI || fallback)\nif (process.env.API_KEY || a === process.env.B_KEY) {}"), []string{silent}},
		"clap": {files("Cargo.toml", "[package]\nname = 'a'", "src/main.rs", "#[arg(long, env)]\npub api_key: String,\n#[arg(env = \"DB\")]\nurl: String,\n"+
			"#[arg(env)]\nname: Option<String>,\n#[arg(env, default_value = \"a\")]\nmode: String,"), []string{"without a default: API_KEY, DB;"}},
		"Rust": {files("Cargo.toml", "[package]\nname = 'a'", "src/main.rs", `env::var("TOKEN").expect("unset"); env::var("LEVEL").ok();`), []string{"without a default: TOKEN;"}},
	})
}

func TestMissingSettingsFileGetsAWarning(t *testing.T) {
	index := files("public/index.php", "require __DIR__ . '/../app/config.php';")
	checkCases(t, map[string]productionCase{
		"missing": {index + files("app/config.sample.php", ""), []string{"includes app/config.php, which is not"}},
		"present": {index + files("app/config.php", ""), []string{"!which is not"}},
	})
}

func TestIgnoredSettingsFileGetsAWarning(t *testing.T) {
	const silent = "!which Git ignores"
	reads, ignored := expressWith("require('./config.json')"), files(".gitignore", "config.json")
	checkCases(t, map[string]productionCase{
		"missing":     {reads + ignored, []string{"app.js names config.json, which Git ignores"}},
		"in a folder": {files("index.php", "load('etc/shop.ini');", ".gitignore", "/etc/shop.ini"), []string{"index.php names etc/shop.ini"}},
		"present":     {reads + ignored + files("config.json", "{}"), []string{silent}},
		"beside code": {expressWith("") + ignored + files("lib/a.js", "require('./config.json')", "lib/config.json", "{}"), []string{silent}},
		"not named":   {expressWith("read('tsconfig.json')") + ignored, []string{silent}},
		"optional":    {expressWith("read('local.toml')") + files(".gitignore", "local.toml"), []string{silent}},
	})
}

func TestDjangoWithoutADefaultSettingsModule(t *testing.T) {
	project := files("requirements.txt", "django", "manage.py", "", "shop/wsgi.py", "", "shop/settings/base.py", "STATIC_ROOT = 'static'\n"+
		"DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3',\n'NAME': os.getenv('DB_FILE') or os.path.join(BASE_DIR, 'state/a.db')}}")
	checkCases(t, map[string]productionCase{
		"unset": {project, []string{"DJANGO_SETTINGS_MODULE is required", "a volume keeps the SQLite database in /app/state", "!collectstatic"}},
	})
}

func TestSecretsWithADefaultAreNamed(t *testing.T) {
	checkCases(t, map[string]productionCase{
		"Python":   {flaskWith("os.getenv('A_SECRET', 'hunter2')\nos.environ.get('SECRET_KEY') or 'hunter2'"), []string{"can read: A_SECRET, SECRET_KEY;", "!hunter2"}},
		"Node.js":  {expressWith("sign(process.env.JWT_SECRET || 'a')"), []string{"can read: JWT_SECRET;"}},
		"password": {flaskWith("os.getenv('ADMIN_PASSWORD', 'a')\nos.getenv('DB_PASSWORD', 'a')\nos.getenv('MIN_PASSWORD_LENGTH', '8')"), []string{"can read: ADMIN_PASSWORD;"}},
		"function": {flaskWith("KEY = read_env('TOKEN_SECRET', 'a')"), []string{"can read: TOKEN_SECRET;"}},
		"empty":    {flaskWith("os.getenv('A_SECRET', '')\nos.getenv('B_SECRET') or None"), []string{"!can read"}},
	})
}

func TestFixedSecretsAreNamed(t *testing.T) {
	const silent = "!the secret key"
	checkCases(t, map[string]productionCase{
		"Django":         {djangoFiles + files("shop/settings.py", "SECRET_KEY = 'hunter2'"), []string{"the secret key in shop/settings.py,", "!hunter2"}},
		"Flask":          {flaskWith(`app.config["SECRET_KEY"] = "hunter2"`), []string{"the secret key in app.py,"}},
		"Express":        {expressWith("app.use(session({\nresave: false,\nsecret: 'hunter2'}))"), []string{"the secret key in app.js,"}},
		"after a store":  {expressWith("session({store: new Store({ttl: 1}),\nsecret: 'hunter2'})"), []string{"the secret key in app.js,"}},
		"after the call": {expressWith("session({cookie: {secure: true}})\nshow({secret: 'hunter2'})"), []string{silent}},
		"Go":             {files("go.mod", "module a", "main.go", "package main\nvar signingKey = []byte(\"hunter2\")"), []string{"the secret key in main.go,"}},
		"Spring Boot":    {springWith("shop.jwt-secret=hunter2"), []string{"the variable SHOP_JWTSECRET overrides", "!hunter2"}},
		"placeholder":    {springWith("jwt.secret=${KEY}"), []string{silent}},
		"overridden":     {flaskWith("SECRET_KEY = 'a'\nSECRET_KEY = os.environ['SECRET_KEY']"), []string{silent}},
		"empty":          {flaskWith("SECRET_KEY = ''"), []string{silent}},
		"camel case":     {expressWith("") + files("appDev.js", "jwtSecret = 'a'", "locales/en.js", "jwtSecret = 'a'"), []string{silent}},
		"part of a word": {expressWith("") + files("devices.js", "jwtSecret = 'a'"), []string{"the secret key in devices.js,"}},
		"development":    {flaskWith("") + files("dev.py", "SECRET_KEY = 'a'"), []string{silent}},
	})
}

func TestPlaceholdersAndHelpTextsGetNoNote(t *testing.T) {
	rust := files("Cargo.toml", "[package]\nname = 'shop'\n[dependencies]\naxum = '0.8'", "src/main.rs", "#[arg(long, help = \"the env to use\")]\nstage: String,\n#[arg(env)]\ntoken: String,")
	checkCases(t, map[string]productionCase{
		"template": {files("index.php", "", "views/setup.php", `SECRET_KEY="{{$key}}"`), []string{"!can read the secret key"}},
		"help":     {rust, []string{"without a default: TOKEN;"}},
	})
}

func TestGoSecretsWithADefaultAreNamed(t *testing.T) {
	const lookup = "key := os.Getenv(\"A_SECRET\")\nif key == \"\" {\n"
	named, silent := []string{"can read: A_SECRET;"}, []string{"!can read"}
	checkCases(t, map[string]productionCase{
		"condition": {goWith(lookup + `key = "unsafe"`), named},
		"helper":    {goWith(`getEnv("A_SECRET", "unsafe")`), named},
		"cmp.Or":    {goWith(`cmp.Or(os.Getenv("A_SECRET"), "unsafe")`), named},
		"required":  {goWith(lookup + `log.Fatal("no key")`), silent},
		"random":    {goWith(lookup + `key = rand.Text()`), silent},
		"argument":  {goWith(`sign(os.Getenv("A_SECRET"), "HS256")`), silent},
	})
}

func TestVariablesInSymfonySettingsAreNoted(t *testing.T) {
	app := files("composer.json", `{"require": {"symfony/framework-bundle": "^7"}}`, "public/index.php", "", "config/packages/shop.yaml",
		"key: '%env(SHOP_KEY)%'\nurl: '%env(resolve:SHOP_URL)%'\ntitle: '%env(default::SHOP_TITLE)%'")
	checkCases(t, map[string]productionCase{"settings": {app, []string{"without a default: SHOP_KEY, SHOP_URL;", "if the source has one"}}})
}

func TestOptionalVariablesAndTestKeysAreNotNamed(t *testing.T) {
	checkCases(t, map[string]productionCase{
		"optional in the schema": {expressWith("z.object({\nPUBLIC_URL: z.string().optional(),\nSHOP_KEY: z.string(),\n}).parse({\nPUBLIC_URL: process.env.PUBLIC_URL,\n})"),
			[]string{"without a default: SHOP_KEY;"}},
		"setup of tests": {expressWith("") + files("jest.setup.js", "process.env.JWT_SECRET = 'abc'"), []string{"!secret key"}},
	})
}
