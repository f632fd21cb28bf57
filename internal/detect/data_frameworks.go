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

const (
	sqliteData = "the SQLite database"
	uploadData = "the uploaded files"
)

// mentions reports whether one of the first files that match the patterns contains a pattern.
func (p *project) mentions(pattern string, patterns ...string) bool {
	var texts []string
	files := p.glob(patterns...)
	for _, name := range files[:min(len(files), 300)] {
		texts = append(texts, string(p.head(name, 64<<10)))
	}
	return find("("+pattern+")", strings.ReplaceAll(strings.Join(texts, "\n"), "\x00", "")) != ""
}

// findDjangoData records the database and the media directory. files are the settings modules.
func (p *project) findDjangoData(root string, files []string) {
	base, settings := root, ""
	for _, name := range files {
		text := strings.Join(findAll(`^[ \t]*([^#\s].*)`, p.read(name)), "\n")
		if line := find(`^BASE_DIR\s*=(.*__file__.*)`, text); line != "" {
			up := strings.Count(line, "dirname(") + len(findAll(`\.(parent)\b`, line))
			if n := find(`\.parents\[(\d)\]`, line); n != "" {
				up += numbers(n)[0] + 1
			}
			base = path.Join(name, strings.Repeat("../", up))
		}
		settings += text + "\n"
	}
	if dir, _ := djangoPath(base, find(`^STATIC_ROOT\s*=(.*)`, settings)); within(dir, "..") {
		p.warn("STATIC_ROOT is outside the application's directory, so the image lacks the collected files. Set it to a directory such as BASE_DIR / \"staticfiles\"")
	}
	_, databases, _ := strings.Cut(settings, "DATABASES")
	const server = `backends\.(postg|mysql|oracle)`
	// Code above the setting may name a server only to parse DATABASE_URL.
	if find(server, settings) == "" || find(server, databases) == "" && strings.Contains(databases, "DATABASE_URL") {
		setting, value, variable := "NAME in DATABASES", find(`["']NAME["']\s*:(.*)`, databases), ""
		if !strings.Contains(databases, "backends.sqlite3") {
			setting, value, variable = "the path after sqlite:/// in the settings", sqliteURLPath(settings), find(`["'](\w*(?:DATABASE|DB)_UR[LI])["']`, settings)
		}
		if file, unless := djangoPath(base, value); file != "" && !strings.Contains(file, ":memory:") {
			if unless = cmp.Or(unless, variable); unless == "" && find(`(DATABASE_URL|dj_database_url|heroku\.settings|env\.db)`, settings) != "" {
				unless = "DATABASE_URL"
			}
			p.addStore(store{what: sqliteData, dir: path.Dir(file), file: path.Base(file), setting: setting, unless: unless})
		}
	}
	if find(`(storages\.backends|cloudinary_storage|minio_storage)`, settings) != "" {
		return
	}
	// A volume pins the project to a node, so it requires a sign that files are stored.
	if !p.mentions(`(?:File|Image)Field\(|default_storage|FileSystemStorage`, path.Join(root, "*/models.py"), path.Join(root, "*/models/*.py"), path.Join(root, "*/*/models.py"),
		path.Join(root, "*/apps/*/models.py"), path.Join(root, "*/views.py")) && find(`["'](wagtail|ckeditor_uploader|filer|oscar)\b`, settings) == "" {
		return
	}
	if value := find(`^MEDIA_ROOT\s*=(.*)`, settings); value == "" {
		p.addStore(store{what: uploadData, dir: root, setting: "MEDIA_ROOT"})
	} else if dir, unless := djangoPath(base, value); dir != "" {
		p.addStore(store{what: uploadData, dir: dir, setting: "MEDIA_ROOT", unless: unless})
	} else if p.possibleVolumes(nil) == nil && p.spec.Container.ImageVolumes != fsm.ImageVolumesFresh && find(`^(DEFAULT_FILE_STORAGE)\b`, settings) == "" {
		p.warn("cannot determine the directory in MEDIA_ROOT, so no volume keeps the uploaded files, and they are lost when the container is replaced. Unless production uses object storage, "+
			"add %s and set MEDIA_ROOT to /data/uploads. If the project is live, first save the files with kontiki exec", p.volumesFix(p.newVolume("/data")))
	}
}

// sqliteURLPath returns the path in the first SQLite URL of Python code as an expression for djangoPath, or "".
func sqliteURLPath(code string) string {
	// The path is the rest of the literal, or is appended to it or formatted into it.
	start := regexp.MustCompile(`^(?:(?:\{(BASE_DIR)\})?([\w./-]+)["']$|(?:\{\d?\}|%s)?["'](?:\.format)?)`)
	return start.ReplaceAllString(find(`["']sqlite:///(.*?\.(?:db|sqlite3?)["'])`, code), `$1 "$2"`)
}

// djangoPath evaluates an expression that joins BASE_DIR and string literals. variable is the one that overrides the result. name
// is "" for any other expression.
func djangoPath(base, expression string) (name, variable string) {
	const lookup = `(?:getenv|environ\.get|\benv(?:\.\w+)?|\bconfig)\(\s*["'](\w+)["']\s*,`
	expression = strings.NewReplacer(`") or `, `", `, `') or `, `', `).Replace(expression) // another way to write the default
	if variable = find(lookup, expression); variable != "" {
		_, expression, _ = strings.Cut(expression, ",")
	}
	expression, _, _ = strings.Cut(expression, "#")
	expression, _, _ = strings.Cut(expression, "}")
	var parts []string
	for _, token := range findAll(`("[^"]*"|'[^']*'|[\w.]+)`, expression) {
		switch {
		case token[0] == '"' || token[0] == '\'':
			parts = append(parts, token[1:len(token)-1])
		case token == "BASE_DIR", token == "BASE_DIR.joinpath":
			parts = append(parts, base)
		case strings.ReplaceAll(token, ".parent", "") == "BASE_DIR":
			parts = append(parts, base, strings.Repeat("../", strings.Count(token, ".")))
		case !slices.Contains([]string{"os.path.join", "str", "Path", "default"}, token):
			return "", ""
		}
	}
	return path.Join(parts...), variable
}

// findPaperclipPaths records the fixed parts of the paths that are configured for Paperclip, apart from those in its default directory.
func (p *project) findPaperclipPaths() {
	for _, s := range p.readSources(p.glob("config/initializers/paperclip.rb", "app/models/*.rb")) {
		for _, dir := range findAll(`path\b[\]:=> ]*["']:rails_root/((?:\w[\w-]*/)+):`, s.text) {
			if dir = path.Clean(dir); dir != "public" && !within(dir, "public/system") {
				p.addGuess(dir, s.name, "")
			}
		}
	}
}

// reportCarrierWaveFallback warns if a setting, and not the environment's name, chooses between remote and local storage.
func (p *project) reportCarrierWaveFallback() {
	for _, s := range p.readSources(p.glob("config/initializers/carrier*wave.rb")) {
		conditions := strings.Join(findAll(`^((?:if|elsif|unless|case) .*)\n(?:(?:when |config\.).*\n)*?config\.storage\b`, s.text), "\n")
		if conditions != "" && !strings.Contains(conditions, "Rails.env") && find(`(storage[ =]+:file)`, s.text) != "" && find(`(storage[ =]+:(?:aws|fog))`, s.text) != "" &&
			len(mountedPaths(p.spec)) == 0 && p.spec.Container.ImageVolumes != fsm.ImageVolumesFresh {
			p.warn("without its settings for remote storage, %s stores uploads in the container, so they are lost when it is replaced. "+
				"If you have not done so, provide those settings, or add a volume at each uploader's store_dir", s.name)
		}
	}
}

// findRailsData records the production databases and the directories of uploads.
func (p *project) findRailsData() {
	for _, gem := range [][3]string{{"(?:kt-)?paperclip", "public/system", "Paperclip's path"}, {"carrierwave", "public/uploads", "CarrierWave's store_dir"}} {
		if p.usesGem(gem[0]) && !p.usesGem(`aws-sdk\S*?|fog\S*?|cloudinary|carrierwave-aws`) { // the default, which a model can override
			p.addStore(store{what: uploadData, dir: gem[1], setting: gem[2], guessed: true})
		}
	}
	p.reportCarrierWaveFallback()
	if p.usesGem("(?:kt-)?paperclip") {
		p.findPaperclipPaths()
	}
	section := func(file, name string) string { return find(`^`+name+`:.*\n((?:[ \t#].*\n|\n)*)`, p.read(file)+"\n") }
	for _, line := range findAll(`^[ \t]+(?:database|url):(.*)`, section("config/database.yml", "production")) {
		if file := find(`([\w./-]+\.(?:sqlite3?|db))\b`, line); file != "" {
			p.addStore(store{what: sqliteData, dir: path.Dir(file), file: path.Base(file), setting: "the production database in config/database.yml",
				unless: find(`ENV(?:\.fetch\(|\[)["'](\w+)`, line)})
		}
	}
	service := find(`^[ \t]*config\.active_storage\.service\s*=.*?(?::|["'])([a-z_]+)`, p.read("config/environments/production.rb"))
	if storage := p.read("config/storage.yml"); service != "" && storage != "" && find(`^(["']?`+service+`["']?:|<%|<<)`, storage) == "" &&
		p.mentions(`^\s*has_(?:one|many)_attached\b`, "app/models/*.rb") {
		p.warn("production uses the Active Storage service %s, which config/storage.yml does not define, so the application does not start. "+
			"Define it there, or set config.active_storage.service to :local in config/environments/production.rb", service)
	}
	// Every new application configures Active Storage, but only one that uses it has its tables.
	if service == "" || !p.mentions(`active_storage_blobs`, "db/schema.rb", "db/structure.sql", "db/migrate/*active_storage*") {
		return
	}
	root := find(`^[ \t]+root:[ \t]*(.*)`, section("config/storage.yml", service))
	dir := find(`^["']?([\w./-]+)["']?[ \t]*$`, root)
	if arguments := find(`^<%= *Rails\.root\.join\(((?:["'][\w./-]+["'][, ]*)+)\)`, root); arguments != "" {
		dir = path.Join(findAll(`([\w./-]+)`, arguments)...)
	}
	// Upgrades of Rails add migrations that only change the tables if they exist.
	created := p.mentions(`active_storage_blobs`, "db/schema.rb", "db/structure.sql") || p.mentions(`create_table\W+active_storage_blobs`, "db/migrate/*active_storage*")
	if dir != "" {
		p.addStore(store{what: uploadData, dir: dir, setting: "root in config/storage.yml", unused: !created})
	}
}

// reportRailsUploads warns about the directories of uploads that no volume of an image keeps.
func (p *project) reportRailsUploads(stage Stage) {
	if !p.has("config/application.rb") || stage.workdir == "" || strings.Contains(stage.workdir, "$") {
		return
	}
	defaults := project{tree: p.tree, dir: p.dir}
	defaults.findRailsData()
	for _, s := range defaults.stores {
		if dir := stage.abs(strings.TrimPrefix(s.dir, appDir+"/")); s.what == uploadData && !s.unused && !s.hasCode && !p.isKept(stage, dir) {
			p.warn("no volume keeps the uploaded files in %s (%s), so they are lost when the container is replaced. Add %s. If the project is live, first save the files with kontiki exec",
				errs.Clip(dir), s.setting, p.volumesFix(p.newVolume(dir)))
		}
	}
}

// findLaravelData records the default database and the local disks.
func (p *project) findLaravelData() {
	_, moved := p.spec.Env["DB_DATABASE"]
	// Since Laravel 11, the setting is optional and the default is SQLite.
	if config := p.read("config/database.php"); !moved && (find(`^\s*["']default["']\s*=>.*["'](sqlite)["']`, config) != "" ||
		find(`^\s*["'](default)["']\s*=>`, config) == "" && strings.Contains(p.read("bootstrap/app.php"), "Application::configure")) {
		s := store{what: sqliteData, dir: "database", file: "database.sqlite", setting: "the variable DB_DATABASE", unless: "DB_CONNECTION", driver: true}
		if file := find(`^\s*["']database["']\s*=>.*DB_DATABASE.*storage_path\(["']([\w./-]+)`, config); file != "" {
			s.dir, s.file, s.hasCode, s.guessed = path.Join("storage", path.Dir(file)), path.Base(file), path.Dir(file) == ".", true
		}
		if find(`^\s*["']default["']\s*=>\s*["'](sqlite)`, config) != "" {
			s.unless = ""
		}
		p.addStore(s)
	} else if find(`^\s*["']default["']\s*=>.*["'](mysql|pgsql)["']`, config) != "" && p.possibleVolumes(nil) == nil &&
		find(`^DB_CONNECTION=["']?(sqlite)`, p.read(".env.example")) != "" {
		p.warn(".env.example selects SQLite, whose file is lost when the container is replaced. Unless production uses another database, "+
			"add %s, and make DB_DATABASE name a file there. If the project is live, first save the file with kontiki exec", p.volumesFix(p.newVolume("/data")))
	}
	remote := find(`^\s*["']default["']\s*=>.*["'](s3)["']`, p.read("config/filesystems.php")) != ""
	if !remote && (p.mentions(`Storage::|->store(?:Publicly)?(?:As)?\(|FileUpload::`, "routes/*.php", "app/Http/Controllers/*.php", "app/Http/Controllers/*/*.php", "app/*/*.php", "app/*/*/*.php") ||
		strings.Contains(p.read("composer.json"), "laravel-medialibrary") || find(`^\s*(Features::profilePhotos)\(`, p.read("config/jetstream.php")) != "") {
		p.addStore(store{what: uploadData, dir: "storage/app", setting: "the local disks in config/filesystems.php"})
		// The link is usually ignored by Git, and the public disk is not served without it.
		p.prepare = append(p.prepare, "mkdir -p public storage/app/public", "{ [ -e public/storage ] || ln -sfn ../storage/app/public public/storage; }")
	}
}

// findLaravelDirectories records the directories outside storage/app that uploads are moved or saved to, or that are the root of a disk in use.
func (p *project) findLaravelDirectories() {
	use := regexp.MustCompile(`(?:["']([\w-]{1,50})["']\s*=>\s*\[[^\[\]]*["']root["']\s*=>|->(?:move|save)\()\s*(public|storage|base)_path\(\s*["']/?(\w[\w/-]*)["'](\s*\.)?`)
	sources := p.readSources(p.glob("config/filesystems.php", "config/media*.php", "app/Http/Controllers/*.php", "app/Http/Controllers/*/*.php", "app/Services/*.php"))
	selects := func(disk string) bool {
		return slices.ContainsFunc(sources, func(s sourceFile) bool {
			return s.hasAny(disk) && find(`((?i:disk|default|store).*["']`+disk+`["'])`, s.text) != ""
		})
	}
	for _, s := range sources {
		for _, m := range use.FindAllStringSubmatch(s.text, 10) {
			if strings.HasPrefix(m[0], "->save") && m[4] != "" { // the literal ends with the start of a file's name
				m[3], _ = path.Split(m[3])
			}
			disk, dir := m[1], path.Join(strings.TrimPrefix(m[2], "base"), m[3])
			switch {
			case m[3] == "", within(dir, "storage/app"), within(dir, "public/storage"), dir == "storage", find(`(?i)(cache|\blogs?\b|te?mp|framework)`, dir) != "":
			case slices.ContainsFunc(p.stores, func(o store) bool { return o.what == uploadData && within(path.Join(appDir, dir), o.dir) }):
			case disk != "" && (!selects(disk) || m[2] == "base" && p.hasContent(dir)): // a disk may only read the source, such as views
			default:
				p.addStore(store{what: uploadData, dir: dir, setting: "the upload directory in " + s.name, guessed: true})
			}
		}
	}
}

// reportLaravelImage warns about the SQLite database and the uploads of a Laravel image that no mount keeps. env overrides the
// image's variables. The messages contain none of their values, which may be secret.
func (p *project) reportLaravelImage(stage Stage, env map[string]string, mounts []string) {
	if !p.has("artisan") || find(`(php|artisan)`, stage.base+stage.Entrypoint+stage.Command) == "" {
		return
	}
	value := func(name string) string {
		assignment := `^` + name + `=["']?([^"'\s]+)`
		return cmp.Or(env[name], find(assignment, strings.Join(stage.env, "\n")), find(assignment, p.read(p.first(".env", ".env.example"))))
	}
	mounts, root := slices.Concat(mounts, stage.volumes), stage.abs(".")
	lost := func(name string) bool {
		return !slices.ContainsFunc(mounts, func(dir string) bool { // any mount may keep a path that is not known
			return within(stage.abs(name), dir) || root == "/" && !path.IsAbs(name) || strings.Contains(dir+name+root, "$")
		})
	}
	const save = "If the project is live, first save the files with kontiki exec"
	defaults := project{tree: p.tree, dir: p.dir}
	defaults.findLaravelData()
	driver, file := value("DB_CONNECTION"), "database/database.sqlite"
	for _, s := range defaults.stores {
		if dir := relative(appDir, s.dir); s.what == sqliteData {
			driver, file = cmp.Or(driver, "sqlite"), path.Join(dir, s.file)
		} else if lost(dir) && cmp.Or(value("FILESYSTEM_DISK"), value("FILESYSTEM_DRIVER")) != "s3" {
			p.warn("no volume keeps Laravel's local disks, so uploaded files are lost when the container is replaced. Mount a volume at %s. %s",
				errs.Clip(strings.TrimPrefix(root+"/"+dir, "//")), save)
		}
	}
	if file = cmp.Or(value("DB_DATABASE"), file); driver == "sqlite" && file != ":memory:" && lost(file) {
		p.warn("no volume keeps Laravel's SQLite database, so it is lost when the container is replaced. Unless production sets DB_CONNECTION to another database, "+
			"mount a volume at /data that the application can write to, and set DB_DATABASE to /data/database.sqlite. %s", save)
	}
}

// findStrapiData records the default database and the directory of the local upload provider.
func (p *project) findStrapiData() {
	config := p.read(p.first("config/database.ts", "config/database.js"))
	if find(`DATABASE_CLIENT["'], *["'](sqlite)`, config) != "" {
		if file := find(`DATABASE_FILENAME["'], *["']([\w./-]+)`, config); file != "" {
			p.addStore(store{what: sqliteData, dir: path.Dir(file), file: path.Base(file), setting: "the variable DATABASE_FILENAME", unless: "DATABASE_CLIENT", driver: true})
		}
	}
	if find(`(provider-upload-)`, strings.ReplaceAll(p.read("package.json"), "provider-upload-local", "")) == "" {
		p.addStore(store{what: uploadData, dir: "public/uploads", setting: "the upload provider in config/plugins"})
	}
}
