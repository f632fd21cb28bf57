package detect

import (
	"path"
	"strconv"
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestEachPathOfAnImageIsChecked(t *testing.T) {
	const image, other = "FROM node\nWORKDIR /srv\nCMD node app.js\n", "FROM example/base\nWORKDIR /srv\n"
	service := func(file, from string, mounts ...string) string {
		return files(file, "services:\n  web:\n    "+from+"\n    volumes:\n    - "+strings.Join(mounts, "\n    - "))
	}
	maven, h2 := "FROM maven:3\nWORKDIR /srv\nCOPY . .\nCMD java -jar a.jar\n", springWith("spring.datasource.url=jdbc:h2:file:./state/shop")
	uploads := files("app.js", "multer({dest: 'uploads/'})")
	both := uploads + service("compose.yaml", "build: .", "a:/srv/uploads", "b:/srv/state")
	photos := service("compose.yaml", "build: .", "./src:/srv", "./photos:/photos", "./cache:/cache", "gems:/usr/local/bundle", "/etc/localtime:/zone")
	for name, c := range map[string]struct{ dockerfile, tree, mounts, database, want string }{
		"one fix":              {image, both, "", "", `["uploads:/srv/uploads", "state:/srv/state"]`},
		"one of two":           {image, both, "/srv/state", "", `["uploads:/srv/uploads"]`},
		"both":                 {image, both, "/srv/state /srv/uploads", "", ""},
		"without compose file": {image, uploads, "/srv/state", "", `["uploads:/srv/uploads"]`},
		"unrelated volume":     {image, files(".gitignore", "data/", "app.js", "const dir = process.env.DIR || 'data'"), "/unrelated", "", `["data:/srv/data"]`},
		"database in a volume": {image, service("compose.yaml", "build: .", "a:/srv/state") + files("app.js", "sqlite3.Database('state/a.db')"), "", "", `["state:/srv/state"]`},
		"part of a path":       {image, both + files("db.js", "sqlite3.Database(`${state}` + 'a.db')\nconst name = 'b.db'"), "", "", `"state:/srv/state"]`},
		"name in use":          {image + "ENV STATE=/data", "", "/srv/data", "", `["data2:/data"]`},
		"outside WORKDIR":      {image, photos, "", "", `["photos:/photos"]`},
		"names like logs":      {image, service("compose.yaml", "build: .", "a:/srv/covers", "b:/srv/catalog", "c:/srv/reports", "d:/srv/app-logs"), "", "", `["covers:/srv/covers", "catalog:/srv/catalog", "reports:/srv/reports"]`},
		"below /usr":           {image, service("compose.yaml", "build: .", "a:/usr/files", "b:/usr/share/fonts"), "", "", `["files:/usr/files"]`},
		"folder with files":    {image, photos + files("photos/a.png", ""), "", "", ""},
		"placeholder":          {image, photos + files("photos/.gitkeep", ""), "", "", `["photos:/photos"]`},
		"unknown base":         {other, photos, "", "", ""},
		"another Dockerfile":   {image, service("compose.yaml", "build: {context: ., dockerfile: Dockerfile.db}", "a:/var/lib/mysql"), "", "", ""},
		"subfolder":            {image, service("deploy/compose.yaml", "build: ..", "a:/state"), "", "", "pass -f deploy/compose.yaml"},
		"for development":      {image, service("docker/compose.dev.yaml", "build: ..", "a:/state"), "", "", ""},
		"published image":      {other + "RUN mkdir /srv/state", service("docker/compose.prod.yaml", "image: shop", "a:/srv/state"), "", "", `["state:/srv/state"]`},
		"moved by a variable":  {image, service("compose.yaml", "build: .", "a:/srv/state"), "/data", "/data/private.db", ""},
		"variable":             {other, "", "/data", "/srv/private.sqlite", "the variable DB names"},
		"variable with a URL":  {image, "", "", "sqlite:///private.db", "the variable DB names"},
		"variable in a volume": {image, "", "/data", "sqlite:////data/private.db", ""},
		"H2":                   {maven, h2, "", "", "the data in ./state/shop ("},
		"H2 beside a volume":   {maven, h2, "/unrelated", "", "the data in ./state/shop ("},
		"H2 in a volume":       {maven, h2, "/srv/state", "", ""},
		"H2 and a profile":     {maven + "ENV SPRING_PROFILES_ACTIVE=prod", h2, "", "", ""},
		"overridden default":   {image + "ENV DB=/state/a.db", "", "", "postgres://private.db", ""},
	} {
		spec := specWithPort()
		for dir := range strings.FieldsSeq(c.mounts) {
			spec.Container.Volumes = append(spec.Container.Volumes, fsm.Volume{Name: path.Base(dir), Path: dir})
		}
		warnings := SourceWarnings(c.dockerfile, treeOf(c.tree), spec, map[string]string{"DB": c.database})
		if got := strings.Join(warnings, "\n"); !strings.Contains(got, c.want) || len(warnings) != min(len(c.want), 1) || strings.Contains(got, "private") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestComposeVolumeDoesNotHideAnotherDatabase(t *testing.T) {
	tree := treeOf(files("compose.yaml", "services:\n  web:\n    build: .\n    volumes:\n    - a:/srv/photos", "app.js", "sqlite3.Database('shop.db')"))
	if got := SourceWarnings("FROM node\nWORKDIR /srv\nCMD node app.js", tree, specWithPort(), nil); len(got) != 2 || !strings.Contains(got[1], "SQLite data in shop.db") {
		t.Errorf("got %q", got)
	}
}

func TestFixesNameAnUnusedVolume(t *testing.T) {
	spec := specWithPort()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/other"}}
	const image = "FROM node\nWORKDIR /srv\nCMD node app.js\n"
	for name, warnings := range map[string][]string{
		"Dockerfile": SourceWarnings(image+"ENV DB=/data/a.db", treeOf(""), spec, nil),
		"variable":   SourceWarnings(image, treeOf(""), spec, map[string]string{"DB": "/srv/a.db"}),
		"code":       SourceWarnings(image, treeOf(files("app.js", "sqlite3.Database('a.db')")), spec, nil),
		"fly.toml":   SourceWarnings(image, treeOf(files("fly.toml", "[mounts]\ndestination = \"/data\"")), spec, nil),
		"generated":  detectCase(t, expressWith("multer({dest: 'data/'})"), spec).Warnings,
	} {
		if got := strings.Join(warnings, "\n"); !strings.Contains(got, `["data2:/`) || strings.Contains(got, `"data:`) {
			t.Errorf("%s: got %q", name, got)
		}
	}
	if got := volumeName("/other", spec, nil); got != "data" {
		t.Errorf("the volume at a mounted path is named %s", got)
	}
}

func TestOnlyAFewDatabaseVariablesGetAWarning(t *testing.T) {
	env := map[string]string{}
	for i := range 2000 {
		env["DB"+strconv.Itoa(i)] = "/srv/a.db"
	}
	if got := ServiceWarnings("FROM node\nCMD node app.js", treeOf(""), specWithPort(), env, nil, nil); len(got) != 3 {
		t.Errorf("got %d warnings", len(got))
	}
}

func TestOnlyTheFirstModesAndDumpsAreChecked(t *testing.T) {
	dockerfile, tree := "FROM php:apache\nCOPY . /var/www/html\n", files(".dockerignore", "1*.sql")
	for i := 100; i <= 200; i++ {
		dockerfile, tree = dockerfile+"ENV A"+strconv.Itoa(i)+"_ENV=dev\n", tree+files(strconv.Itoa(i)+".sql", "")
	}
	if got := SourceWarnings(dockerfile, treeOf(tree), specWithPort(), nil); len(got) != 1 || !strings.Contains(got[0], "A109_ENV with") {
		t.Errorf("got %q", got)
	}
}

func TestOnlyAVolumeWithTheSettingsFileClearsItsWarning(t *testing.T) {
	tree := treeOf(files(".gitignore", "config/shop.toml", "app.js", "load('./config/shop.toml')"))
	for dir, want := range map[string]int{"/srv/photos": 1, "/srv/config": 0} {
		spec := specWithPort()
		spec.Container.Volumes = []fsm.Volume{{Name: "a", Path: dir}}
		if got := SourceWarnings("FROM node\nWORKDIR /srv\nCOPY . .\nCMD node app.js", tree, spec, nil); len(got) != want {
			t.Errorf("%s: got %q", dir, got)
		}
	}
}

func TestDocumentedVolumesGetAWarning(t *testing.T) {
	const pages = `["pages:/pages"]`
	for _, c := range []struct{ command, mount, want string }{
		{"-d \\\n -e A='b c' `#optional` \\\n -v /path/to/pages:/pages \\\n example/shop:1", "", pages},
		{"--rm --volume=${shell pwd}/state:/srv/state shop", "", `["state:/srv/state"]`},
		{"-v a:/pages shop", "/unrelated", pages},
		{"-v a:/pages shop", "/pages", ""},
		{"-v a:/pages shop", "/moved", ""},
		{"-v a:/pages:ro shop", "", ""},
		{"-v a:/pages shop npm test", "", ""},
		{"--name shop -v a:/data postgres", "", ""},
		{`-v "$(pwd)":/code -v $PWD/views:/srv/views -v .:/srv shop`, "", ""},
		{"-v /var/run/docker.sock:/docker.sock -v /etc/localtime:/etc/localtime shop", "", ""},
	} {
		spec := specWithPort()
		if c.mount != "" {
			spec.Container.Volumes = []fsm.Volume{{Name: "a", Path: c.mount}}
		}
		tree := treeOf(files("README.md", "# Shop", "DOCKER.md", "docker run "+c.command, "views/a.html", "", "app.js", "use('/moved')"))
		if got := SourceWarnings("FROM node\nWORKDIR /srv\nCOPY . .\nCMD node app.js", tree, spec, nil); len(got) != min(len(c.want), 1) || !strings.Contains(strings.Join(got, ""), c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// imageCase is a Dockerfile, its source, and a part of its only warning, or "" if it has none.
type imageCase struct{ dockerfile, tree, want string }

func checkImages(t *testing.T, cases map[string]imageCase) {
	t.Helper()
	for name, c := range cases {
		warnings := SourceWarnings(c.dockerfile, treeOf(c.tree), fsm.DefaultSpec(), nil)
		if !strings.Contains(strings.Join(warnings, "\n"), c.want) || len(warnings) != min(len(c.want), 1) {
			t.Errorf("%s: got %q, want %q", name, warnings, c.want)
		}
	}
}

func TestImagesOfOtherRuntimesAreChecked(t *testing.T) {
	const rest = "\nCOPY . .\nCMD run\n"
	database := files("db.js", "import {Database} from 'bun:sqlite'\nnew Database('shop.db')")
	checkImages(t, map[string]imageCase{
		"Bun":      {"FROM oven/bun:1" + rest + "EXPOSE 3000", database, "SQLite data in shop.db"},
		"volume":   {"FROM oven/bun:1" + rest + "EXPOSE 3000\nVOLUME /home/bun/app/uploads", files("app.js", "multer({dest: 'uploads/'})"), ""},
		"Deno":     {"FROM denoland/deno" + rest, "", "exposes no port"},
		"Corretto": {"FROM amazoncorretto:21" + rest, "", "exposes no port"},
		"unknown":  {"FROM oven/bundle" + rest, database, ""},
	})
	if move := ParseStage("FROM oven/bun"+rest, "").MovedVolumes([]fsm.Volume{{Name: "a", Path: "/app/a"}}); move == nil || move.Certain {
		t.Errorf("got %+v, want only a warning", move)
	}
}

func TestIgnoredSettingsOfViperAreReported(t *testing.T) {
	const image, read = "FROM scratch\nCOPY . .\nEXPOSE 80\nCMD run", "viper.SetConfigName(\"settings\")\n"
	ignored := files(".gitignore", "settings.yaml")
	checkImages(t, map[string]imageCase{
		"only a file":    {image, ignored + files("main.go", read), "main.go names settings.yaml, which Git ignores"},
		"variables":      {image, ignored + files("main.go", read+"viper.AutomaticEnv()"), ""},
		"another format": {image, ignored + files("main.go", read, "conf/settings.toml", ""), ""},
	})
}

func TestScheduledTasksThatDoNotRunAreReported(t *testing.T) {
	const image, cron = "FROM php:8-apache\nCOPY . .\n", "cron jobs that do not run: bin/poll.js"
	schedule := files("routes/console.php", "Schedule::command('remind')->daily();")
	readme := func(text string) string { return expressWith(listens) + files("README.md", text, "bin/poll.js", "") }
	checkImages(t, map[string]imageCase{
		"Laravel":       {image, schedule, "the scheduled tasks in routes/console.php do not run"},
		"own scheduler": {image + "CMD supervisord", schedule, ""},
		"README":        {image, readme("Run `bin/poll.js` as a cron job."), cron},
	})
	checkCases(t, map[string]productionCase{
		"crontab":       {readme("*/5 * * * * node /srv/shop/bin/poll.js"), []string{cron}},
		"two scripts":   {readme("*/5 * * * * node bin/poll.js\n0    1 * * * node bin/prune.js") + files("bin/prune.js", ""), []string{cron + ", bin/prune.js."}},
		"another file":  {readme("A cron job can run backup.js."), []string{"!cron job"}},
		"not needed":    {readme("No cron job is needed: the server calls bin/poll.js itself."), []string{"!cron job"}},
		"CI":            {readme("A GitHub Actions cron job runs bin/poll.js."), []string{"!cron job"}},
		"at boot":       {readme("Add `@reboot node app.js` to your crontab."), []string{"!cron job"}},
		"own scheduler": {readme("The cron job is in bin/poll.js.") + files("package.json", `{"dependencies": {"@nestjs/schedule": "4"}, "scripts": {"start": "node app.js"}}`), []string{"!cron job"}},
		"other worker":  {readme("0 1 * * * node bin/poll.js") + files("Procfile", "web: node app.js\nworker: node work.js"), []string{cron}},
		"systemd timer": {readme("") + files("etc/prune.timer", "[Timer]", "etc/prune.service", "ExecStart=node prune.js"), []string{"etc/prune.timer does not run", "ExecStart command"}},
		"worker":        {readme("0 1 * * * node bin/poll.js") + files("Procfile", "web: node app.js\nclock: node bin/poll.js"), []string{"!cron job"}},
	})
}

func TestWarningsAboutARailsDockerfile(t *testing.T) {
	const image = "ARG RUBY=2.7.4\nFROM registry.example.org/library/ruby:$RUBY-slim\nWORKDIR /rails\nCOPY . .\nENV RAILS_ENV=production\nCMD bin/rails server\n"
	tree := treeOf(railsFiles + files("config/environments/production.rb", "  config.active_storage.service = :local", "db/schema.rb", "active_storage_blobs",
		"config/storage.yml", "local:\n  service: Disk\n  root: <%= Rails.root.join(\"storage\") %>"))
	for more, want := range map[string]string{
		"":                      `["storage:/rails/storage"]`,
		"VOLUME /rails/storage": "",
		"VOLUME /rails/storage\nRUN apt-get update":                                            "archived",
		"VOLUME /rails/storage\nFROM ruby:3 AS dev\nCOPY . .\nVOLUME /storage\nCMD just watch": "last stage, dev,",
	} {
		warnings := SourceWarnings(image+more, tree, specWithPort(), nil)
		if got := strings.Join(warnings, "\n"); !strings.Contains(got, want) || len(warnings) != min(len(want), 1) {
			t.Errorf("%q: got %q, want %q", more, got, want)
		}
	}
}

func TestSchedulesOfOtherFrameworksAreReported(t *testing.T) {
	const silent = "!scheduled tasks"
	beat := djangoFiles + files("shop/celery.py", "app.conf.beat_schedule = {\n 'prune': {}}")
	route := files("app/api/cron/digest/route.ts", "export function GET() {}")
	next := nodeFiles("next", "build", "next build", "start", "next start") + route
	checkImages(t, map[string]imageCase{
		"route":        {"FROM node\nCOPY . .\nEXPOSE 80\nCMD node server.js", route, "the scheduled tasks in app/api/cron/digest/route.ts do not run"},
		"start script": {"FROM python\nCOPY . .\nEXPOSE 80\nCMD ./start.sh", files("celery_app.py", "beat_schedule = {'a': {}}", "start.sh", "celery beat &"), ""},
	})
	checkCases(t, map[string]productionCase{
		"whenever":     {railsFiles + files("config/schedule.rb", "every 1.day do"), []string{"the scheduled tasks in config/schedule.rb do not run"}},
		"template":     {railsFiles + files("config/schedule.rb", "# every 2.hours do"), []string{silent}},
		"only worker":  {beat + files("Procfile", "web: gunicorn shop.wsgi\nworker: celery -A shop worker"), []string{"shop/celery.py do not run", "--beat"}},
		"beat":         {beat + files("Procfile", "web: gunicorn shop.wsgi\nworker: celery -A shop worker --beat"), []string{silent}},
		"start script": {beat + files("Procfile", "web: ./start.sh", "start.sh", "celery -A shop beat &"), []string{silent}},
		"no tasks":     {djangoFiles + files("shop/settings.py", "CELERY_BEAT_SCHEDULE = {}"), []string{silent}},
		"route":        {next, []string{"a job to kontiki.yaml that requests each route"}},
		"vercel.json":  {next + files("vercel.json", `{"crons": [{"path": "/api/cron/digest"}]}`), []string{silent, "requests /api/cron/digest"}},
	})
}

func TestUploadsOutsideTheVolumesOfAnImageAreReported(t *testing.T) {
	const image = "FROM node\nWORKDIR /srv\nCOPY . .\nEXPOSE 80\nCMD node app.js\n"
	compose := func(name string) string {
		return files("README.md", "# Shop", "compose.yaml", "services:\n  web:\n    image: "+name+"\n    volumes:\n    - a:/srv/drafts")
	}
	fallback := files("app.js", "const uploadDir = process.env.PHOTOS || '/var/state/shop'")
	checkImages(t, map[string]imageCase{
		"published image": {image, compose("example/shop"), `["drafts:/srv/drafts"]`},
		"another image":   {image, compose("example/wiki"), ""},
		"default":         {image + "VOLUME /srv/state", fallback, "unless PHOTOS is set, no volume keeps /var/state/shop"},
		"variable":        {image + "VOLUME /srv/state\nENV PHOTOS=/srv/state", fallback, ""},
		"default is kept": {image + "VOLUME /var/state", fallback, ""},
		"translation":     {image, files("src/messages_en.properties", "upload.emptyFolder=Empty"), ""},
	})
}

func TestFilesThatTheImageLacksAreReported(t *testing.T) {
	const tools = "FROM example/base\nWORKDIR /srv\nCOPY package.json ./\nCMD node app.js\n"
	mounted := expressWith(listens) + files("compose.yaml", "services:\n  web:\n    build: .\n    volumes:\n    - .:/srv")
	checkImages(t, map[string]imageCase{
		"only a manifest": {tools, mounted, "lacks the application"},
		"code":            {tools + "COPY app.js ./", mounted, ""},
		"no mount":        {tools, expressWith(listens), ""},
	})
	storage := railsFiles + files("config/storage.yml.example", "")
	checkCases(t, map[string]productionCase{
		"attachments":    {storage + files("app/models/item.rb", "  has_one_attached :photo"), []string{"config/storage.yml is not in the source"}},
		"no attachments": {storage, []string{"!config/storage.yml is not"}},
		"PHP":            {files("index.php", "require 'settings.inc.php';"), []string{"includes settings.inc.php, which is not in the source"}},
	})
}

func TestMountedSettingsThatAVariableNamesAreReported(t *testing.T) {
	const image, variable = "FROM python\nEXPOSE 80\nCMD shop\n", "ENV SETTINGS=/etc/shop.cfg\n"
	tree := files("ops/a.cfg", "", "compose.yaml", "services:\n  web:\n    build: .\n    volumes:\n    - ./ops/a.cfg:/etc/shop.cfg")
	checkImages(t, map[string]imageCase{
		"named":     {image + variable, tree, "the image lacks /etc/shop.cfg"},
		"not named": {image, tree, ""},
		"created":   {image + variable + "RUN touch /etc/shop.cfg", tree, ""},
	})
}

func TestDefaultOfAGoFlagIsCheckedInAnImage(t *testing.T) {
	tree := treeOf(files("go.mod", "module shop", "cmd/shop/main.go", `dir := flag.String("data-dir", "records", "")`))
	for command, warns := range map[string]bool{
		`CMD ["/shop", "-addr", ":8080"]`:  true,
		`CMD ["/shop", "-data-dir", "/a"]`: false,
		"CMD /shop $OPTIONS":               false,
		"VOLUME /records\nCMD [\"/shop\"]": false,
	} {
		got := SourceWarnings("FROM scratch\nCOPY --from=build /shop /shop\n"+command, tree, specWithPort(), nil)
		if strings.Contains(strings.Join(got, ""), `["records:/records"]`) != warns || !warns && len(got) > 0 {
			t.Errorf("%q: got %q", command, got)
		}
	}
}

func TestCarrierWaveFallbackIsReported(t *testing.T) {
	choose := func(condition string) string {
		return railsFiles + files("Gemfile.lock", "    carrierwave (3.0.0)\n    fog-aws (3.0.0)", "config/initializers/carrierwave.rb",
			"if "+condition+"\n  config.fog_public = false\n  config.storage = :fog\nelse\n  config.storage = :file\nend\nif Rails.env.test?\n  config.enable_processing = false\nend")
	}
	checkCases(t, map[string]productionCase{
		"by a setting":       {choose("ENV['BUCKET']"), []string{"stores uploads in the container"}},
		"by the environment": {choose("Rails.env.production?"), []string{"!stores uploads"}},
	})
}

func TestHostOfAnUnusedComposeFileIsReported(t *testing.T) {
	const warning = "connects to the host store, a service of compose.yaml"
	compose := files("compose.yaml", "services:\n  store:\n    image: postgres:18\n  web:\n    build: .")
	checkCases(t, map[string]productionCase{
		"URL":             {compose + expressWith("connect('postgres://shop@store:5432/shop')"), []string{"app.js " + warning}},
		"setting":         {compose + expressWith("") + files("config/shop.yaml", "db:\n  host: store"), []string{warning}},
		"default":         {compose + expressWith("connect({host: 'store', ...parse(process.env.DATABASE_URL)})"), []string{"!" + warning}},
		"not a database":  {compose + expressWith("get({host: 'web'})"), []string{"!connects to the host"}},
		"Rails":           {compose + expressWith("") + files("config/database.yml", "production:\n  host: store"), []string{"!" + warning}},
		"archived":        {compose + expressWith("") + files("archive/a.js", "connect({host: 'store'})"), []string{"!" + warning}},
		"only for Docker": {compose + expressWith("") + files("docker/shop.yaml", "host: store"), []string{"!" + warning}},
	})
	tree := treeOf(compose + files("docker/shop.yaml", `address: "store"`))
	for lines, warns := range map[string]bool{"COPY docker/shop.yaml /etc/": true, "COPY docker/shop.yaml /etc/\nCMD sed -i s/store/a/ /etc/shop.yaml": false, "": false} {
		if got := SourceWarnings("FROM example/base\n"+lines, tree, specWithPort(), nil); strings.Contains(strings.Join(got, ""), warning) != warns {
			t.Errorf("%q: got %q", lines, got)
		}
	}
}

func TestImageWithItsOwnAddressOnLocalhostIsReported(t *testing.T) {
	tree := treeOf(files("main.go", `a, b := getEnv("SHOP_BASE_URL", "http://localhost:8080"), getEnv("SEARCH_URL", "http://localhost:9200")`))
	for lines, warns := range map[string]bool{"CMD /shop": true, "ENV SHOP_BASE_URL=/\nCMD /shop": false, "CMD SHOP_BASE_URL=$KONTIKI_PUBLIC_URL /shop": false} {
		got := SourceWarnings("FROM alpine\nCOPY . .\n"+lines, tree, specWithPort(), nil)
		if strings.Contains(strings.Join(got, ""), "on localhost: SHOP_BASE_URL;") != warns || !warns && len(got) > 0 {
			t.Errorf("%q: got %q", lines, got)
		}
	}
}

func TestTheBuildOfAServiceIsChecked(t *testing.T) {
	const site = "FROM node:24 AS build\nCOPY . .\nRUN npm run build\nFROM nginx\nCOPY --from=build /dist /usr/share/nginx/html\n"
	tree := treeOf(files("package.json", "{}", "src/api.ts", "const apiUrl = 'http://localhost:8080/api'"))
	for name, c := range map[string]struct{ dockerfile, want string }{
		"front end":    {site, "http://localhost:8080 (src/api.ts)"},
		"replaced":     {site + "RUN sed -i s/localhost:8080/example.org/ main.js", ""},
		"missing path": {"FROM debian\nCOPY certs/ /certs/", "copies certs, which is not in the source"},
	} {
		warnings := ServiceWarnings(c.dockerfile, tree, fsm.Spec{Build: fsm.Build{Context: "."}}, nil, nil, nil)
		if got := strings.Join(warnings, "\n"); !strings.Contains(got, c.want) || len(warnings) != min(len(c.want), 1) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
