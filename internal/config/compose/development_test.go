package compose

import (
	"io/fs"
	"strings"
	"testing"
)

func TestDevelopmentServerIsReported(t *testing.T) {
	for service, want := range map[string]bool{
		"command: php -S 0.0.0.0:80, volumes: ['.:/app']":                 true,
		"command: sh -c 'npm i && npm run dev', volumes: ['.:/app']":      true,
		"command: npm run start, volumes: ['.:/app']":                     false,
		"entrypoint: nodemon a.js, volumes: ['.:/app']":                   true,
		"entrypoint: python manage.py, command: run, volumes: ['.:/app']": true,
		"command: flask --app a --debug run, volumes: ['.:/app']":         true,
		"command: uvicorn a:app --reload, volumes: ['.:/app']":            true,
		"command: uvicorn a:app, volumes: ['.:/app']":                     false,
		"command: python manage.py runworker, volumes: ['.:/app']":        false,
		"command: npx vite --host, volumes: ['.:/app']":                   true,
		"command: npx vite build, volumes: ['.:/app']":                    false,
		"command: hugo server, volumes: ['.:/app']":                       true,
		"command: php -S 0.0.0.0:80":                                      false,
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {image: a, " + service + "}}"}, Options{})
		equal(t, service, strings.Contains(strings.Join(app.Warnings, "\n"), "runs a development server"), want)
	}
}

func TestDevelopmentServerIsFoundBehindAnEntrypoint(t *testing.T) {
	app := mustLoad(t, files{"compose.yaml": "services: {web: {build: ., command: wait-for db npm start}}", "Dockerfile": "FROM a",
		"package.json": `{"scripts": {"start": "tsc && nodemon a.js"}}`}, Options{})
	contains(t, strings.Join(app.Warnings, "\n"), `"nodemon" runs a development server`)
}

func TestDevelopmentServerIsFoundInAStartScript(t *testing.T) {
	app := mustLoad(t, files{"compose.yaml": "services: {web: {build: shop}}", "shop/Dockerfile": "FROM a\nENTRYPOINT /start.sh",
		"shop/start.sh": "python manage.py migrate\npython manage.py runserver 0:80\n"}, Options{})
	contains(t, strings.Join(app.Warnings, "\n"), `"manage.py runserver" runs a development server`)
}

func TestDevelopmentServerIsFoundInAToolImage(t *testing.T) {
	for service, want := range map[string]bool{
		"image: example/hugo:1, command: server -D":             true,
		"image: example/hugo:1, command: --minify":              false,
		"image: example/hugo:1, entrypoint: a, command: server": false,
		"image: example/store:1, command: server":               false,
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {" + service + ", volumes: ['.:/src']}}", "hugo.toml": "a"}, Options{})
		equal(t, service, strings.Contains(strings.Join(app.Warnings, "\n"), `"hugo server" runs a development server`), want)
	}
}

func TestDevelopmentStageIsReported(t *testing.T) {
	for target, want := range map[string]bool{"dev": true, "api-dev": true, "devices": false, "final": false} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {build: {context: ., target: " + target + "}}}", "Dockerfile": "FROM a AS " + target}, Options{})
		equal(t, target, strings.Contains(strings.Join(app.Warnings, "\n"), "is meant for development"), want)
	}
}

func TestDisabledApplicationNamesItsProfiles(t *testing.T) {
	_, err := Load(files{"compose.yaml": "services: {a: {image: a, profiles: [web]}, b: {image: b, profiles: [jobs, web]}}"}.tree(), Options{})
	if err == nil {
		t.Fatal("an application without enabled services was accepted")
	}
	contains(t, err.Error(), "the profiles are: jobs, web")
}

func TestMountsThatHideCodeAreReported(t *testing.T) {
	for service, want := range map[string]string{
		"image: a, volumes: ['./ignored:/www']":             "excludes its files, such as ignored/index.php",
		"image: a, volumes: ['./ignored:/www:ro']":          "",
		"image: a, volumes: ['./logs/ignored:/logs']":       "",
		"image: postgres, volumes: ['./ignored:/database']": "",
		"build: ./app, volumes: ['./app:/srv']":             "hides what the build has put in /srv",
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {" + service + "}, front: {image: b, ports: ['80:80']}}",
			"ignored/index.php": "a", "logs/ignored/a.log": "a", "app/Dockerfile": "FROM a"}, Options{})
		warnings := strings.Join(app.Warnings, "\n")
		contains(t, warnings, want)
		equal(t, service+": "+warnings, warnings == "", want == "")
	}
}

func TestExternalLinkToOwnServiceSuggestsRemoval(t *testing.T) {
	wantInvalid(t, "services: {web: {image: a, external_links: [db]}, db: {image: b}}", "remove the key")
}

func TestUnusedProductionFileIsReported(t *testing.T) {
	f := files{"compose.yaml": "services: {web: {image: a}}", "compose.prod.yaml": "services: {web: {command: serve}}"}
	contains(t, strings.Join(mustLoad(t, f, Options{}).Warnings, "\n"), "pass -f compose.yaml -f compose.prod.yaml")
	var both Options
	both.Files = []string{"compose.yaml", "compose.prod.yaml"}
	equal(t, "reported", strings.Contains(strings.Join(mustLoad(t, f, both).Notes, "\n"), "is not used"), false)
}

func TestGeneratedBuildIsSuggestedOnlyForADetectedStack(t *testing.T) {
	for file, want := range map[string]bool{"package.json": true, "other.json": false} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {image: a, command: nodemon a.js, volumes: ['.:/app']}}", file: `{"scripts": {"start": "node a.js"}}`, "a.js": "a"}, Options{})
		warnings := strings.Join(app.Warnings, "\n")
		contains(t, warnings, "pass -f")
		equal(t, warnings, strings.Contains(warnings, "--build-auto"), want)
	}
}

func TestToolServiceIsReported(t *testing.T) {
	for service, want := range map[string]bool{
		"entrypoint: [rake, --trace]":           true,
		"entrypoint: [ruby, bin/rake]":          true,
		"entrypoint: [rake], command: work":     false,
		"entrypoint: [rake], restart: always":   false,
		"entrypoint: [rake], profiles: [tools]": false,
		"entrypoint: [worker]":                  false,
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {image: a}, rake: {image: a, volumes: ['.:/app'], " + service + "}}"}, Options{})
		equal(t, service, strings.Contains(strings.Join(app.Warnings, "\n"), "appears to be a tool"), want)
	}
}

func TestSecretsOfAnExampleFileAreNamed(t *testing.T) {
	for environment, want := range map[string]bool{"[]": true, "[JWT_SECRET]": false} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {build: ., ports: ['80:80'], environment: " + environment + "}}", "Dockerfile": "FROM a",
			".env.example": "LEVEL=info\nJWT_SECRET=a\n# API_TOKEN="}, Options{})
		equal(t, environment, strings.Contains(strings.Join(app.Warnings, "\n"), "does not get: JWT_SECRET."), want)
	}
}

func TestValuesFromTheExampleFileAreNamed(t *testing.T) {
	for value, want := range map[string]bool{"k3/9xQ+77": true, "Zz/81mm+0": false} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {image: a, environment: [SIGNING_SECRET=" + value + ", BASE_URL=http://0.0.0.0:8000]}}", ".env.sample": "SIGNING_SECRET='k3/9xQ+77'"}, Options{})
		warnings := strings.Join(app.Warnings, "\n")
		equal(t, value, strings.Contains(warnings, "example values: SIGNING_SECRET."), want)
		equal(t, "the address", strings.Contains(warnings, "lead to the project: BASE_URL."), true)
	}
}

func TestTheFormerMountOfPostgresIsReported(t *testing.T) {
	for image, want := range map[string]bool{"postgres": true, "postgres:18-alpine": true, "postgres:17": false, "postgres:18, environment: [PGDATA=/var/lib/postgresql/data]": false} {
		app := mustLoad(t, files{"compose.yaml": "services: {db: {volumes: ['db:/var/lib/postgresql/data/'], image: " + image + "}}\nvolumes: {db: }"}, Options{})
		equal(t, image, strings.Contains(strings.Join(app.Warnings, "\n"), "do not start with a mount"), want)
	}
}

func TestMissingComposerPackagesAreReported(t *testing.T) {
	for _, c := range []struct {
		command, file string
		want          bool
	}{{"serve", "index.php", true}, {"serve", "vendor/autoload.php", false}, {"composer start", "index.php", false}} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {image: a, volumes: ['.:/app'], command: " + c.command + "}}", "composer.json": "{}", c.file: "a"}, Options{})
		equal(t, c.command+" with "+c.file, strings.Contains(strings.Join(app.Warnings, "\n"), "no service runs Composer"), c.want)
	}
}

func TestEmptyFolderForSettingsIsReported(t *testing.T) {
	for extra, want := range map[string]bool{"README.md": true, "conf/shop.toml": false, "local/conf/shop.toml": false} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {build: ., volumes: ['./local/conf:/srv/conf', './local/data:/srv/data']}}",
			"Dockerfile": "FROM a", "conf/shop.sample.toml": "a", "data/rows.sample.csv": "a", extra: "a"}, Options{})
		warnings := strings.Join(app.Warnings, "\n")
		equal(t, extra, strings.Contains(warnings, "create one in local/conf from conf/shop.sample.toml"), want)
		equal(t, "data folder", strings.Contains(warnings, "local/data"), false)
	}
}

func TestAnExamplePINIsNamed(t *testing.T) {
	app := mustLoad(t, files{"compose.yaml": "services: {web: {image: a, environment: [A_PIN=123456, B_PIN=730519]}}"}, Options{})
	equal(t, "the warning", strings.Contains(strings.Join(app.Warnings, "\n"), "example values: A_PIN."), true)
}

func TestBackEndOfAProxyIsChecked(t *testing.T) {
	for dependency, behind := range map[string]bool{"[app]": true, "[]": false} {
		app := mustLoad(t, files{"Dockerfile": "FROM a", "proxy.Dockerfile": "FROM b", ".env.example": "JWT_SECRET=a", "app.env": "APP_DEBUG=1\nJWT_SECRET=b",
			"compose.yaml": "services: {app: {build: ., env_file: app.env}, web: {build: {context: ., dockerfile: proxy.Dockerfile}, ports: ['80:80'], depends_on: " + dependency + "}}"}, Options{})
		warnings := strings.Join(app.Warnings, "\n")
		equal(t, "debug mode, "+dependency, strings.Contains(warnings, "behind a public service and runs in a development"), behind)
		equal(t, "secrets, "+dependency, strings.Contains(warnings, "does not get: JWT_SECRET"), !behind)
	}
}

func TestOmittedFrontEndIsReported(t *testing.T) {
	for services, want := range map[string]bool{
		"a: {build: api}":                                     true,
		"a: {build: .}":                                       false,
		"a: {image: a}":                                       false,
		"a: {build: api}, b: {build: ./client}":               false,
		"a: {build: api}, b: {image: shop/client}":            false,
		"a: {build: api, volumes: ['./client/dist:/www:ro']}": false,
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {" + services + "}", "Dockerfile": "FROM a", "api/Dockerfile": "FROM a", "client/Dockerfile": "FROM a",
			"client/package.json": `{"scripts": {"build": "vite build"}}`, "client/index.html": "a", "client/dist/a.js": "a"}, Options{})
		equal(t, services, strings.Contains(strings.Join(app.Warnings, "\n"), "the front end in client"), want)
	}
}

func TestSecretsThatTheBackEndLacksAreNamed(t *testing.T) {
	for file, want := range map[string]string{"app.env": "does not get: JWT_SECRET.", ".env": ".env does not exist"} {
		app := mustLoad(t, files{"Dockerfile": "FROM a", "app.Dockerfile": "FROM b", ".env.example": "JWT_SECRET=a\nAPI_TOKEN=", "app.env": "API_TOKEN=",
			"compose.yaml": "services: {app: {build: {dockerfile: app.Dockerfile}, env_file: " + file + "}, web: {build: ., ports: ['80:80'], depends_on: [app]}}"}, Options{})
		contains(t, strings.Join(app.Warnings, "\n"), want)
		equal(t, "warnings with "+file, len(app.Warnings), 1)
	}
}

func TestDataOutsideItsVolumeIsReported(t *testing.T) {
	for variable, want := range map[string]bool{
		"DB=./shop.db":          true,
		"DB=file:shop.db":       true,
		"DB=/srv/shop.db":       true,
		"DB=/data/other.db":     false,
		"DB=./state/shop.db":    false,
		"DB=postgres://db/shop": false,
		"DB=":                   false,
		"CACHE=/tmp/shop":       false,
		"VIEWS=./themes":        false,
		"OTHER=./shop.db":       false,
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {build: ., env_file: web.env, volumes: ['data:/data', 'state:/app/state']}}\nvolumes: {data: {}, state: {}}", "web.env": variable,
			"Dockerfile": "FROM a\nWORKDIR /app\nENV DB=/data/shop.db CACHE=/data/cache VIEWS=/app/views"}, Options{})
		equal(t, variable, strings.Contains(strings.Join(app.Warnings, "\n"), "overrides the Dockerfile's path"), want)
	}
}

func TestLaravelDataOutsideVolumesIsReported(t *testing.T) {
	const database, uploads = "Laravel's SQLite database", "Mount a volume at /srv/storage/app."
	for service, want := range map[string][2]bool{
		"":                                   {true, true},
		"volumes: ['.:/srv']":                {true, true},
		"volumes: ['data:/srv']":             {false, false},
		"volumes: ['data:/srv/storage']":     {true, false},
		"environment: [DB_CONNECTION=mysql]": {false, true},
		"environment: [FILESYSTEM_DISK=s3]":  {true, false},
		"environment: [DB_DATABASE=/data/a]": {true, true},
		"environment: [DB_DATABASE=/data/a], volumes: ['data:/data']": {false, true},
		"command: php artisan queue:work":                             {false, false},
	} {
		app := mustLoad(t, files{"compose.yaml": "volumes: {data: {}}\nservices: {front: {image: a, ports: ['80:80']}, web: {build: ., " + service + "}}",
			"Dockerfile": "FROM php:8.4-fpm\nWORKDIR /srv", "artisan": "a", ".env.example": "DB_CONNECTION=sqlite", "routes/web.php": "Storage::put($a, $b);"}, Options{})
		got := strings.Join(app.Warnings, "\n")
		equal(t, service, [2]bool{strings.Contains(got, database), strings.Contains(got, uploads)}, want)
	}
}

func TestArchivedPackagesOfAServiceAreReported(t *testing.T) {
	app := mustLoad(t, files{"compose.yaml": "services: {web: {build: .}}", "Dockerfile": "FROM debian:10\nRUN apt-get update"}, Options{})
	contains(t, strings.Join(app.Warnings, "\n"), "whose Debian release is archived")
}

func TestSourceOfARoutedServiceIsChecked(t *testing.T) {
	const web = "ports: ['80:80'], "
	for _, c := range []struct {
		base, service string
		secret, hosts bool
	}{
		{"python", web, true, true},
		{"python", web + "environment: [SECRET_KEY=9f2c61d0b7], ", false, true},
		{"python", web + "environment: [DJANGO_SETTINGS_MODULE=shop.live], ", true, false},
		{"python", "", false, false},
		{"nginx", web, false, false},
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {" + c.service + "build: .}}", "Dockerfile": "FROM " + c.base + "\nCOPY . .",
			"manage.py": "setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')", "shop/live.py": "ALLOWED_HOSTS = ['*']",
			"shop/settings.py": "SECRET_KEY = os.getenv('SECRET_KEY', 'abc')\nALLOWED_HOSTS = ['localhost']"}, Options{})
		equal(t, c.base+" "+c.service+"secret", strings.Contains(strings.Join(app.Notes, ""), "can read: SECRET_KEY"), c.secret)
		equal(t, c.base+" "+c.service+"hosts", strings.Contains(strings.Join(app.Warnings, ""), "status 400"), c.hosts)
	}
}

func TestDevelopmentModeFromABuildArgumentIsReported(t *testing.T) {
	for _, c := range []struct {
		instructions, more string
		want               bool
	}{
		{"ENV APP_ENV=${MODE}", "", true},
		{"ENV APP_ENV $MODE", "", true},
		{"ENV APP_ENV=$MODE", ", environment: {APP_ENV: production}", false},
		{"ENV APP_ENV=$MODE\nENV APP_ENV=production", "", false},
		{"RUN make $MODE", "", false},
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {build: {context: ., args: {MODE: development}}, ports: ['80:80']" + c.more + "}}",
			"Dockerfile": "FROM a\nARG MODE\n" + c.instructions}, Options{})
		equal(t, c.instructions+c.more, strings.Contains(strings.Join(app.Warnings, "\n"), "Set a production value for APP_ENV"), c.want)
	}
}

func TestDataOfABuiltServiceIsChecked(t *testing.T) {
	for service, want := range map[string]string{
		"":                          `Add volumes: ["data:/data"] to the service and volumes: {data: {}} to the top level`,
		"volumes: ['state:/other']": "no volume keeps /data (STATE in the Dockerfile)",
		"volumes: ['state:/data']":  "",
		"volumes: ['./a:/data']":    "",
		"environment: [STATE=s3]":   "",
		"volumes: ['state:/data'], environment: [DB=/srv/a.db]": "the variable DB names",
	} {
		app := mustLoad(t, files{"compose.yaml": "volumes: {state: {}}\nservices: {web: {build: ., ports: ['80:80'], " + service + "}}", "Dockerfile": "FROM alpine\nENV STATE=/data\nCMD shop"}, Options{})
		got := strings.Join(app.Warnings, "\n")
		contains(t, got, want)
		equal(t, service, strings.Contains(got, "no volume keeps"), want != "")
	}
}

func TestLocallyBuiltImageIsReported(t *testing.T) {
	for service, want := range map[string]bool{
		"image: shop":                                true,
		"image: 'shop:latest'":                       true,
		"image: 'shop:2'":                            false,
		"image: sho":                                 false,
		"image: example/shop":                        false,
		"image: shop, build: .":                      false,
		"image: shop, pull_policy: never":            false,
		"image: shop, build: ., pull_policy: always": false,
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {" + service + "}}", "Dockerfile": "FROM a",
			"Makefile": "image:\n\tdocker build -t shop .\n\tdocker build -t example/shop ."}, Options{})
		equal(t, service, strings.Contains(strings.Join(app.Warnings, "\n"), "Makefile builds this image locally"), want)
	}
}

func TestDumpsInAMountedDocumentRootAreReported(t *testing.T) {
	for service, want := range map[string]bool{
		"image: php:8-apache, volumes: ['./:/var/www/html']":                                true,
		"build: docker, volumes: ['.:/var/www/html/']":                                      true,
		"image: php:8-apache, volumes: ['./public:/var/www/html']":                          false,
		"image: php:8-apache, volumes: ['.:/var/www/html', './docker:/etc/apache2/conf.d']": false,
		"image: php:8-fpm, volumes: ['.:/var/www/html']":                                    false,
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {ports: ['80:80'], " + service + "}}", "docker/Dockerfile": "FROM php:8-apache",
			"db/shop.sql": "", "private/old.sql": "", "private/.htaccess": "Require all denied", "public/index.php": ""}, Options{})
		equal(t, service, strings.Contains(strings.Join(app.Warnings, "\n"), "visitors can download db/shop.sql, compose.yaml."), want)
	}
}

func TestARoutedServiceThatOnlyIdlesIsReported(t *testing.T) {
	for command, want := range map[string]bool{"cat": true, "sleep infinity": true, "tail -f /dev/null": true, "node app.js": false} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {image: node, ports: ['80:80'], command: " + command + "}}"}, Options{})
		equal(t, command, strings.Contains(strings.Join(app.Warnings, "\n"), "nothing listens"), want)
	}
}

func TestProductionFileWithAnotherPrefixIsReported(t *testing.T) {
	f := files{"docker-compose.yml": "services: {web: {image: a}}", "compose.prod.yaml": "services: {web: {command: serve}}"}
	contains(t, strings.Join(mustLoad(t, f, Options{}).Warnings, "\n"), "pass -f docker-compose.yml -f compose.prod.yaml")
}

func TestScheduledTasksThatNoServiceRunsAreReported(t *testing.T) {
	const image, web = "FROM php:8-fpm\nCOPY deploy/php/start.sh /start.sh\nCMD /start.sh", "services:\n  web: {build: .}\n"
	for name, c := range map[string]struct {
		compose, dockerfile, script string
		want                        int
	}{
		"no scheduler":    {web + "  queue: {build: ., command: php artisan queue:work}", image, "php-fpm", 1},
		"another service": {web + "  clock: {build: ., command: php artisan schedule:work}", image, "php-fpm", 0},
		"job":             {web + "jobs: {a: {build: ., command: a, triggers: {schedule: ['0 3 * * *']}}}", image, "php-fpm", 0},
		"start script":    {web, image, "crond && php-fpm", 0},
		"unknown base":    {web, "FROM example/php", "", 0},
	} {
		app := mustLoad(t, files{"compose.yaml": c.compose, "Dockerfile": c.dockerfile, "deploy/php/start.sh": c.script,
			"routes/console.php": "Schedule::command('prune')->daily();"}, Options{})
		equal(t, name, strings.Count(strings.Join(app.Warnings, "\n"), "routes/console.php do not run. If production needs them, add a service"), c.want)
	}
}

// unreadScripts is a tree that fails a test if a shell script is opened.
type unreadScripts struct {
	memoryTree
	t *testing.T
}

func (u unreadScripts) Open(name string) (fs.File, error) {
	if strings.HasSuffix(name, ".sh") {
		u.t.Errorf("%s was opened", name)
	}
	return u.memoryTree.Open(name)
}

func TestScriptsAreNotReadWithoutABuild(t *testing.T) {
	tree := files{"compose.yaml": "services: {web: {image: example/web, command: ./start.sh}}", "start.sh": "serve"}.tree()
	if _, err := Load(unreadScripts{tree.(memoryTree), t}, Options{}); err != nil {
		t.Fatal(err)
	}
}

func TestBuildThatInstallsNoComposerPackagesIsReported(t *testing.T) {
	for step, want := range map[string]bool{"RUN docker-php-ext-install intl": true, "RUN composer install": false, "ENTRYPOINT setup": false, "CMD ./start.sh": false} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {build: ., volumes: ['.:/app']}}", "composer.json": "{}", "Dockerfile": "FROM php\n" + step}, Options{})
		equal(t, step, strings.Contains(strings.Join(app.Warnings, "\n"), "has no vendor folder"), want)
	}
}

func TestMountedDevelopmentSettingsAreReported(t *testing.T) {
	for file, want := range map[string]bool{"ops/dev/a.cfg": true, "ops/devices/a.cfg": false} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {build: ., ports: ['80:80'], volumes: ['./" + file + ":/etc/a.cfg:ro']}}", "Dockerfile": "FROM a", file: "a"}, Options{})
		equal(t, file, strings.Contains(strings.Join(app.Warnings, "\n"), file+" is meant for development"), want)
	}
}
