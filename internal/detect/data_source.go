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

// Limits on the search for data, which keep its time independent of the project's size.
const (
	maxListedEntries = 1500
	maxSearchedFiles = 60
)

var (
	searchedExtensions  = append(strings.Fields(".js .mjs .cjs .ts .py .rb .php .go .rs .java .prisma .properties .yaml .yml .toml"), componentExtensions...)
	componentExtensions = strings.Fields(".jsx .tsx .vue .svelte")
	// unsearchedDirs hold files for browsers, or generated ones.
	unsearchedDirs = strings.Fields("static assets images img dist target migrations locales")
)

const (
	// sqliteFile matches the path of a database in a string or a URL.
	sqliteFile = `(?:["'\x60](?:file:)?|[%}]/|^database: +|sqlite3?:(?:///?)?)([\w./-]{0,100}\w\.(?:db|sqlite3?))(?:["'\x60?]|\s*$)`
	// jdbcFile matches the path of a database that runs inside a Java process.
	jdbcFile = `jdbc:(?:h2|hsqldb|derby):(?:file:([\w~./-]+)|([~./][\w./-]+))`
	// dataFile matches the path of a file whose format is used for records.
	dataFile = `["'\x60]((?:\w:)?[\w./\\-]{0,100}\w\.(?:json|txt|csv|xml|dat|pkl|pickle))["'\x60]`
	// rebuiltDirs matches the directories with code, dependencies, build output, logs or temporary files. Short names count only as words,
	// so that catalog and covers do not.
	rebuiltDirs = `(?i)(cache|node_modules|vendor|^\.?te?mp|^\.[^d]|^(?:out|output|bin|libs?|src)(?:[^a-z]|$)|` +
		`(?:^|[^a-z])(?:log(?:s|files?|ging)?|builds?|dist|target|public|static(?:files)?|assets|(?:html)?cov|coverage|(?:v|my|virtual)?envs?|test(?:s|data)?|gen|generated|scripts)(?:[^a-z]|$))`
	// generatedDirs also matches those that may be data, but more often can be created again.
	generatedDirs = `(?i)(` + rebuiltDirs + `|docs|config|report|result)`
	// variableLookup matches the name of a variable that an expression reads.
	variableLookup = `(?:(?i:env)[\w.]*?[.(\[]["']?|\$\{)([A-Z][A-Z0-9_]+)\b`
	// fileWrite matches a call that writes a file, from its name to the end of the line.
	fileWrite = `\b((?:file_put_contents|(?:[wW]rite|append)(?:File|JSON|Json)\w*|File\.write|JSONFile\w*|FileSync|TinyDB)\(.*|f?open\(.*,\s*(?:mode=)?["'][wa]b?\+?["'].*)`
)

// sourceFile is the beginning of a file, without indentation and lines that are comments.
type sourceFile struct{ name, text string }

// hasAny reports whether the file contains one of the words. It is much faster than a pattern.
func (s sourceFile) hasAny(words ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(s.text, word) })
}

// frontEndSources returns the code that a site's build bundles for browsers.
func (p *project) frontEndSources() []sourceFile {
	if !p.hasDir("src") || !p.has("package.json") {
		return nil
	}
	return p.readSources(slices.DeleteFunc(p.nearestFiles(), func(name string) bool { return !within(name, "src") }))
}

// searchSources looks in the code for what the manifests do not show: the variables that it requires, and where it keeps its data.
func (p *project) searchSources() {
	if p.output != "" {
		p.reportLocalSiteURL()
		p.reportIgnoredContent()
		sources := p.frontEndSources()
		p.reportLocalURLs(sources)
		p.reportLocalDefaults(sources, nil)
		return
	}
	is := func(frameworks ...string) bool {
		return slices.ContainsFunc(p.names, func(name string) bool { return slices.Contains(frameworks, name) })
	}
	if is("Rails", "Laravel", "Strapi") { // their settings have been read, and variables override them
		sources := p.readSources(p.glob("app/Providers/*.php", "app/models/*.rb"))
		p.addEnvFile(sources)
		if p.findIgnoredData(sources); is("Laravel") {
			p.findLaravelDirectories()
		}
		return
	}
	names := p.nearestFiles()
	sources := p.readSources(names)
	p.addEnvFile(sources)
	p.noteVariables(sources, "")
	p.noteDefaultSecrets(sources)
	p.noteDefaultModes(sources, strings.Join(p.env, " ")+" "+p.commands())
	p.noteFixedSecrets(sources)
	p.reportMissingSettings(sources, names)
	p.reportIgnoredSettings(sources, Stage{workdir: appDir}, "")
	p.reportIgnoredSpringSettings()
	p.reportIgnoredModule(sources)
	p.reportProxyDownloads(sources)
	p.reportQueueWorker(sources)
	p.reportPythonLauncher()
	p.reportServedRoot(sources)
	p.reportLocalURLs(sources)
	p.reportLocalDefaults(sources, nil)
	p.reportRustListener(sources)
	p.reportListener(sources)
	p.reportFilesBesideProgram(sources)
	p.findPrograms(sources)
	p.reportComposeHosts(sources, "")
	if p.reportLocalDatabase(sources); is("Django") {
		return
	}
	// A database in the source gets no volume, which would hide later versions of one that is only read.
	committed := slices.IndexFunc(names, func(name string) bool {
		ext := extension(name)
		return (ext == ".db" || strings.HasPrefix(ext, ".sqlite")) && string(p.head(name, 16)) == "SQLite format 3\x00"
	})
	if committed >= 0 {
		p.addStore(store{what: sqliteData, dir: path.Dir(names[committed]), file: path.Base(names[committed]), setting: "the database's path", hasCode: true})
	}
	p.reportWrittenEnvFile(sources)
	p.reportWrittenSettings(sources)
	p.noteTableSetup(sources, names)
	p.findUploads(sources)
	p.reportExecutableUploads(sources)
	p.findDefaultData(append(p.rustDefaults(sources), p.goFlags(sources)...))
	p.reportLocalFlags(sources)
	if p.spec.Container.ImageVolumes != fsm.ImageVolumesFresh {
		warned := len(p.warnings)
		if committed < 0 {
			p.reportSQLite(sources)
		}
		p.findIgnoredData(sources)
		p.findWrittenDirectories(sources)
		if p.reportDataFiles(sources); len(p.warnings) == warned {
			p.reportHiddenData(sources)
		} else if p.possibleVolumes(sources) == nil { // the file that names a database may store more beside it
			reported := strings.Join(p.warnings[warned:], "")
			p.reportHomeData(slices.DeleteFunc(slices.Clone(sources), func(s sourceFile) bool { return !strings.Contains(reported, s.name+")") }))
		}
		p.findPropertyDirectories(sources)
		p.reportRustDataFiles(sources)
	}
	p.findSystemData(sources) // last, because a known store ends the searches above
	if len(p.existing("migrations", "db/migrations", "db/migrate", "prisma", "alembic", "drizzle")) > 0 && !slices.ContainsFunc(sources, func(s sourceFile) bool {
		return find(`(?i)(fake|seed|fixture)`, path.Base(s.name)) == "" && find(`(migrate[!(]|embed_migrations!|run_pending_migrations|AutoMigrate|goose\.Up|migrate\.(?:New|latest)|create_all\(|\bupgrade\()`, s.text) != ""
	}) && find(`("[\w:-]*(?:build|start|install)[\w:-]*"\s*:\s*"(?:[^"\\]|\\.)*(?:migrate|db push))`, p.read("package.json")) == "" {
		p.noteMigrations()
	}
	if slices.ContainsFunc(sources, func(s sourceFile) bool {
		return s.name == p.mainFile && find(`flag\.Bool(?:Var)?\((?:&[\w.]+, )?("migrate"), false`, s.text) != ""
	}) {
		p.noteMigrations()
	}
	if script := p.migratingBuildScript(); script != "" {
		p.because("the %s script migrates the database, but a build cannot reach one from kontiki db add; for such a database, move that command to \"release\" in kontiki.yaml", script)
	}
}

// readSources returns the first source and configuration files. Components, and scripts outside Node.js, are probably for browsers and
// come last.
func (p *project) readSources(names []string) (sources []sourceFile) {
	var first, last []string
	for _, name := range names {
		switch ext := extension(name); {
		case !slices.Contains(searchedExtensions, ext), strings.HasSuffix(name, ".min.js"), within(name, "src/main/webapp"):
		case slices.Contains(componentExtensions, ext), serverCode[ext].language == "Node.js" && !strings.HasPrefix(p.runtimeImage, "node:"):
			last = append(last, name)
		default:
			first = append(first, name)
		}
	}
	names = append(first, last...)
	for _, name := range names[:min(len(names), maxSearchedFiles)] {
		var text strings.Builder
		for line := range strings.Lines(string(p.head(name, 64<<10))) {
			if line = strings.TrimSpace(line); line != "" && (!strings.ContainsAny(line[:1], "#/*") || strings.HasPrefix(line, "#[") && extension(name) == ".rs") {
				text.WriteString(line + "\n")
			}
		}
		source := sourceFile{name, text.String()}
		if extension(name) == ".php" {
			source.text = tightCalls.Replace(source.text)
		}
		sources = append(sources, source)
	}
	return sources
}

// reportSQLite warns about the SQLite files that no volume keeps. It adds no volume, because the application decides what a
// relative path is relative to.
func (p *project) reportSQLite(sources []sourceFile) {
	manifests := p.manifestText()
	hasDriver := slices.ContainsFunc(findAll(`((?:sqlite|libsql).*)`, manifests), func(line string) bool { return !strings.HasSuffix(line, "// indirect") })
	_, elsewhere := p.spec.Env["DATABASE_URL"]
	var found, tests []string
	opens, named := "", false
	for _, s := range sources {
		if !hasDriver && !strings.Contains(strings.ToLower(s.text), "sqlite") {
			continue
		}
		lines := findAll(`^(.*\.(?:db|sqlite3?)(?:["'\x60?].*)?)$`, s.text)
		for _, line := range lines[:min(len(lines), 20)] {
			if file := find(sqliteFile, line); file != "" && !elsewhere && !strings.Contains(file, ".backends.") { // Django's engine is not a file
				if isTestName(file) && !p.mayBeKeptBy(sources, file, line) {
					tests = append(tests, describePath(file, line, s.name))
				} else if named = true; !p.mayBeKeptBy(sources, file, line) {
					found = append(found, describePath(file, line, s.name))
				}
			}
		}
		if named = named || strings.Contains(s.text, ":memory:"); find(`(provider\s*=\s*"sqlite"|["']better-sqlite3["']|sqlite3?\.(?:connect|Open|Database)\(|(?:Open|Connect)\("sqlite|SqliteConnection|SqlitePool)`, s.text) != "" {
			opens = cmp.Or(opens, s.name)
		}
	}
	if (opens != "" || tests != nil) && !named && p.possibleVolumes(sources) == nil && find(`(?i)(postgres|psycopg|\bpgx?\b|lib/pq|mysql|libsql)`, manifests) == "" {
		if found = tests; tests == nil { // a name such as test.db is not for tests if the application has no other database
			found = []string{"the database that " + opens + " opens"}
		}
	}
	// The libSQL client also reaches servers, but Drizzle's settings for those have a driver, a token or another dialect.
	if i := slices.IndexFunc(sources, func(s sourceFile) bool {
		return strings.HasPrefix(s.name, "drizzle.config.") && find(`(dialect: ["']sqlite)`, s.text) != "" && find(`(?i)(driver|token|turso|d1)`, s.text) == ""
	}); i >= 0 && found == nil && !elsewhere && p.possibleVolumes(sources) == nil {
		found = []string{"the database that " + sources[i].name + " describes"}
	}
	example := ""
	if strings.HasPrefix(p.runtimeImage, "python:") {
		example = ", with four slashes in a URL: sqlite:////data/NAME"
	}
	p.reportUnkept("SQLite data", found, "Unless production uses another database, add", example)
}

// unkeptJavaDatabases describes the files of the databases that run inside a Java process, unless a volume may keep them.
func (p *project) unkeptJavaDatabases(sources []sourceFile) (found []string) {
	for _, s := range sources {
		if _, elsewhere := p.spec.Env["SPRING_DATASOURCE_URL"]; !elsewhere && strings.Contains(s.text, "jdbc:") {
			text := regexp.MustCompile(`(jdbc:\w+:file:)\$\{[\w.-]+:`).ReplaceAllString(s.text, "$1") // use a placeholder's default
			if m := regexp.MustCompile(jdbcFile).FindStringSubmatch(strings.ReplaceAll(text, "${user.dir}", ".")); m != nil && !p.mayBeKept(m[1]+m[2]) {
				found = append(found, m[1]+m[2]+" ("+s.name+")")
			}
		}
	}
	return found
}

// reportDataFiles warns about the other files in which the application stores records: embedded databases, and files that it appends
// to, or both writes and reads.
func (p *project) reportDataFiles(sources []sourceFile) {
	found := p.unkeptJavaDatabases(sources)
	for _, s := range sources {
		if isToolConfig(s.name) || !s.hasAny("File", "file_put", "open(", "writeJ", "TinyDB") {
			continue
		}
		calls := findAll(fileWrite, s.text)
		for _, line := range calls[:min(len(calls), 10)] {
			reread := find(`^(append|JSONFile|FileSync|TinyDB|.*FILE_APPEND|f?open\(.*["']a)`, line) != ""
			if variable := find(`^[\w.]+\(\s*(?:\$this->|this\.|self\.|self::|\$)?(\w+)\s*[,)]`, line); variable != "" {
				line, reread = find(`\b`+variable+`["']?\s*(?::?=|,)(.*`+dataFile+`)`, s.text), reread || len(findAll(`\b(`+variable+`)\b`, s.text)) > 2
			}
			file, uses := find(dataFile, line), 0
			if name := find(`^[\w.]+\(\s*["'](?:\./)?(\w[\w.-]*)["']`, line); file == "" && name != "" && slices.Contains(strings.Fields(p.read(".gitignore")), name) {
				file = name // whatever its format
			}
			if file == "" || isTestName(file) || find(`(?i)(\blogs?\b|_log|error|debug|cache|te?mp|package|sitemap|swagger|openapi)`, file) != "" || p.mayBeKeptBy(sources, file, line) {
				continue
			}
			if slices.ContainsFunc(p.stores, func(s store) bool { return !s.hasCode && within(path.Join(appDir, file), s.dir) }) { // it has its own warning
				continue
			}
			for _, other := range sources {
				uses += strings.Count(other.text, path.Base(file))
			}
			if reread || uses > 1 {
				found = append(found, describePath(file, line, s.name))
			}
		}
	}
	more := ". Create there any file that the application expects to exist"
	if strings.HasPrefix(p.runtimeImage, "php:") {
		more += ". In the document root, visitors can also download the data"
	}
	p.reportUnkept("data", found, "To keep it, add", more)
}

// findIgnoredData records a directory that Git ignores and the code uses as a path, which suggests that the application writes to it.
func (p *project) findIgnoredData(sources []sourceFile) {
	mounted, ignored := mountedPaths(p.spec), p.read(".gitignore")
	if p.workspace != "" {
		ignored += "\n" + (&project{tree: p.tree, dir: p.workspace}).read(".gitignore")
	}
	dirs := findAll(`^/?(\.?data|files|attachments)(?:/\*?)?[ \t]*$`, ignored)
	if !p.hasExtraBuildSteps() { // last, because only the first directory is recorded
		dirs = append(dirs, findAll(`^/?(content)(?:/\*?)?[ \t]*$`, ignored)...)
	}
	usual := len(dirs) // any other name counts only in code that writes files
	dirs = append(dirs, slices.DeleteFunc(findAll(`^/?([\w-]+)/\*?[ \t]*$`, ignored), func(dir string) bool { return find(generatedDirs, dir) != "" })...)
	for n, dir := range dirs[:min(len(dirs), 10)] {
		// The directory replaces the stores below it, because it may hold more than they do.
		below := func(s store) bool { return strings.HasPrefix(s.dir, path.Join(appDir, dir)+"/") }
		if slices.ContainsFunc(p.stores, func(s store) bool {
			unrelated := n < usual && s.what == uploadData && !strings.Contains(s.dir, dir)
			return !s.guessed || s.hasCode || !below(s) && !unrelated
		}) {
			continue
		}
		if i := slices.IndexFunc(sources, func(s sourceFile) bool {
			if !strings.Contains(s.text, dir) || n >= usual && (isToolConfig(s.name) || find(fileWrite, s.text) == "") {
				return false
			}
			name := regexp.QuoteMeta(dir)
			line := find(`^(.*(?i:dir|path|root|folder|file|\bdb\b).{0,60}["'](?:(?:\.{0,2}/)*`+name+`/?|(?:\./)?`+name+`/[\w./-]+)["'].*)`, s.text)
			moved := slices.ContainsFunc(mounted, func(to string) bool { return path.Base(to) == dir }) ||
				find(`(?i)(env|flag\.)`, line) != "" && p.possibleVolumes(sources) != nil
			return line != "" && !moved
		}); i >= 0 {
			p.stores = slices.DeleteFunc(slices.Clone(p.stores), below)
			p.addStore(store{what: "the application's files", dir: dir, setting: "the directory in " + sources[i].name, guessed: true})
			break
		}
	}
	for _, dir := range p.ignoredSubdirectories() {
		writes := func(s sourceFile) bool {
			return s.hasAny(dir) && !isToolConfig(s.name) && find(`(["'/]`+dir+`["'/])`, s.text) != "" && find(fileWrite, s.text) != ""
		}
		if i := slices.IndexFunc(sources, writes); i >= 0 && find(generatedDirs, dir) == "" {
			p.addGuess(dir, sources[i].name, find(`^(.*`+dir+`.*)`, sources[i].text))
		}
	}
}

// ignoredSubdirectories returns the nested directories that Git ignores, without generated ones and those below another.
func (p *project) ignoredSubdirectories() []string {
	dirs := findAll(`^/?((?:[\w-]+/)+[\w-]+)/\*?[ \t]*$`, p.read(".gitignore"))
	return slices.DeleteFunc(slices.Clone(dirs[:min(len(dirs), 20)]), func(dir string) bool {
		return find(generatedDirs, path.Base(dir))+find(`/(css|js|fonts|bundles)$`, dir) != "" || slices.ContainsFunc(dirs, func(parent string) bool { return parent != dir && within(dir, parent) })
	})
}

// addGuess records a directory that the code names, unless a store already covers it.
func (p *project) addGuess(dir, file, line string) {
	if !slices.ContainsFunc(p.stores, func(s store) bool { return !s.hasCode && (within(dir, s.dir) || within(path.Join(appDir, dir), s.dir)) }) {
		p.addStore(store{what: "the application's files", dir: dir, setting: "the directory in " + file, guessed: true, unless: find(variableLookup, line)})
	}
}

// findSystemData records the directories outside the application that the code creates, or names in a setting for data.
func (p *project) findSystemData(sources []sourceFile) {
	const (
		use     = `(?i)^(.{0,200}(?:(?:data|stor(?:age(?:_[a-z]+)?|e)|state|\bdb|database)[_.-]?(?:dir|directory|folder|path|root|home)["'\]]* ?(?::?=|:)|(?:mkdir|makedirs|create_?dir)\w*\().{0,200})`
		literal = `(?:["'\x60]|^[\w.-]+ ?[=:] ?|\$\{[\w.]+:)(/[\w./-]+)`
		// relativeTo matches a literal that is appended to another path.
		relativeTo = `((?:[+.]|(?:__dirname|cwd\(\)|[jJ]oin\([\w.]+),) ?["'\x60]/)`
	)
	for _, s := range sources {
		if isToolConfig(s.name) || !s.hasAny("/data", "/srv", "/mnt", "/storage", "/media", "/uploads", "/var/", "/opt/", "/tmp") || find(`(?i)(compose|deploy|ansible|helm|k8s)`, s.name) != "" {
			continue
		}
		lines := findAll(use, s.text)
		for _, line := range lines[:min(len(lines), 10)] {
			dir := path.Clean(find(literal, line))
			switch {
			case path.Ext(dir) != "" || find(relativeTo, line) != "":
			case isFreeDirectory(dir):
				p.addGuess(dir, s.name, line)
			case within(dir, "/tmp"):
				p.reportTemporaryStorage(sources, s.name, line, dir)
			}
		}
	}
}

// reportTemporaryStorage warns about a line that sets the application's storage to a directory in /tmp. A project that uses a volume
// has probably overridden the setting.
func (p *project) reportTemporaryStorage(sources []sourceFile, file, line, dir string) {
	setting := find(`(?i)([\w.-]*storage[\w.-]*)["'\]]* ?(?::?=|:)`, line)
	_, overridden := p.spec.Env[find(variableLookup, line)]
	if setting != "" && find(`(?i)(te?mp|cache|session|lock|test|dev)`, setting+" "+file+strings.TrimPrefix(dir, "/tmp")) == "" && !overridden &&
		!p.mayUseMount(sources, appDir, p.commands()) && p.spec.Container.ImageVolumes != fsm.ImageVolumesFresh {
		p.reportUnkept("data", []string{dir + " (" + setting + " in " + file + ")"}, "Unless production overrides the setting, add", "")
	}
}

// mayUseMount reports whether the code, a settings file, the commands or a variable may refer to one of the project's mounts.
// root is the application's directory in the container.
func (p *project) mayUseMount(sources []sourceFile, root, commands string) bool {
	return p.mayReferTo(mountedPaths(p.spec), sources, root, commands)
}

// mayReferTo is like mayUseMount for the given mounts.
func (p *project) mayReferTo(mounted []string, sources []sourceFile, root, commands string) bool {
	if len(mounted) == 0 {
		return false
	}
	for name := range p.spec.Env { // the values are encrypted
		if find(`(?i)(db|data|sqlite|stor|dir|path|file|conf|settings)`, name) != "" {
			return true
		}
	}
	return slices.ContainsFunc(mounted, func(dir string) bool {
		pattern := `(?:^|[\s"'\x60=:]|//)` + regexp.QuoteMeta(dir) + `\b`
		if within(dir, root) { // the path may be relative, or joined from parts
			pattern = `["'\x60/=]` + regexp.QuoteMeta(path.Base(dir)) + `\b`
		}
		refers := func(s sourceFile) bool { return find("("+pattern+")", s.text) != "" }
		return within(root, dir) || within(dir, "/tmp") || refers(sourceFile{text: commands}) || p.mentions(pattern, "*.conf", "*.cfg", "*.ini", "*.json", "config/*") ||
			slices.ContainsFunc(sources, func(s sourceFile) bool {
				return find(`(?:^|/)(kontiki|(?:docker-)?compose)\b.*\.ya?ml$`, s.name) == "" && refers(s)
			})
	})
}

// findWrittenDirectories records the directories in which the code creates files with computed names.
func (p *project) findWrittenDirectories(sources []sourceFile) {
	const (
		write = `\b((?:os\.(?:Create|OpenFile)|createWriteStream|fs::write|File::create)\(.*)`
		named = `^[\w.:]+\((?:(?:os\.)?(?:file)?path\.[jJ]oin\(["']((?:\./)?\w[\w/-]*)["'], *[\w$]|["']((?:\./)?\w[\w/-]*)/["'] *[+.] *[\w$]|(?:f["']|\x60)((?:\./)?\w[\w/-]*)/\$?\{|"((?:\./)?\w[\w/-]*)/(?:\{?\$|#\{))`
	)
	for _, s := range sources {
		if isToolConfig(s.name) || !s.hasAny("File", "file_put", "open(", "os.Create", "WriteStream", "fs::write") || find(`(?i)(\bgen|build|seed|export)`, s.name) != "" {
			continue
		}
		calls := append(findAll(write, s.text), findAll(fileWrite, s.text)...)
		for _, call := range calls[:min(len(calls), 10)] {
			m := regexp.MustCompile(named).FindStringSubmatch(call)
			if m == nil || strings.Contains(call, "O_RDONLY") {
				continue
			}
			dir := path.Clean(cmp.Or(m[1:]...))
			if extension(s.name) == ".php" { // relative to the script
				dir = path.Join(path.Dir(s.name), dir)
			}
			if find(generatedDirs, dir) == "" {
				p.addGuess(dir, s.name, "")
			}
		}
	}
}

// reportHiddenData warns about data whose path the code does not spell out: in memory, in the home directory, or in an embedded database.
func (p *project) reportHiddenData(sources []sourceFile) {
	if len(p.stores) > 0 {
		return
	}
	const save = "If the project is live, first save the files with kontiki exec"
	first := func(pattern string) int {
		return slices.IndexFunc(sources, func(s sourceFile) bool { return find(pattern, s.text) != "" })
	}
	_, elsewhere := p.spec.Env["SPRING_DATASOURCE_URL"]
	inMemory := slices.IndexFunc(sources, func(s sourceFile) bool {
		return find(`(?:^|/)(application)\.`, s.name) != "" && find(`(url ?[=:] ?["']?jdbc:(?:h2|hsqldb):mem)`, s.text) != ""
	})
	variable := springURL
	if inMemory >= 0 {
		variable = p.springVariable(sources[inMemory].name, ":mem")
		_, elsewhere = p.spec.Env[variable]
	}
	if inMemory >= 0 && !elsewhere && first(`(jdbc:(?:[^h]|\w+:[^m])|url ?[=:] ?["']?\$)`) < 0 {
		p.warn("%s keeps the database in memory, so its data is lost on each restart. Set %s to a database server, or add volumes: [\"data:/data\"] to kontiki.yaml "+
			"and replace mem: in the URL with file:/data/. With JPA, also set spring.jpa.hibernate.ddl-auto to update", sources[inMemory].name, errs.Clip(variable))
	} else if i := slices.IndexFunc(sources, sourceFile.configuresMemorySQLite); i >= 0 && first(`(?i)((?:env|getenv).{0,40}(?:database|db_|sql))`) < 0 {
		p.warn("%s keeps the database in memory, so its data is lost on each restart. Add volumes: [\"data:/data\"] to kontiki.yaml, "+
			"and change the URL to sqlite:////data/app.db", sources[i].name)
	} else if p.possibleVolumes(sources) != nil || p.reportHomeData(sources) {
		return
	} else if slices.Contains(p.names, "Spring Boot") && !elsewhere && first(`(jdbc:|datasource)`) < 0 && !p.configuresSpring("datasource") && p.hasEmbeddedJavaDatabase() {
		p.warn("the application depends on an embedded database, whose data is lost when the container is replaced. "+
			"Set SPRING_DATASOURCE_URL to a database server, or add the application's data directory to volumes in kontiki.yaml. %s", save)
	} else if name := find(`^(?:\s*(?:require )?[\w./-]+/|)(sled|fjall|redb|native_db|rocksdb|b?bolt|badger|goleveldb)(?: *=|(?:/v\d+)? v\S+$)`, p.read("Cargo.toml")+"\n"+p.read("go.mod")); name != "" {
		p.warn("the application depends on the embedded database %s, whose data is lost when the container is replaced. "+
			"Add volumes: [\"data:/data\"] to kontiki.yaml, and configure the application to store its data there. %s", name, save)
	}
}

// configuresMemorySQLite reports whether the file's only SQLite URL is that of a database in memory, and not one for tests.
func (s sourceFile) configuresMemorySQLite() bool {
	return s.hasAny("sqlite:///:memory:") && strings.Count(s.text, "sqlite:") == 1 && s.mayRunInProduction() && find(`(?i)(test)`, s.name+s.text) == ""
}

// reportHomeData warns about the first file that uses the home directory, and reports whether there is one.
func (p *project) reportHomeData(sources []sourceFile) bool {
	for _, s := range sources {
		if find(`\b(os\.(?:homedir|UserHomeDir|UserConfigDir)\(\)|Path\.home\(\)|dirs::(?:home|data)_dir\(\))`, s.text) != "" {
			p.warn("%s uses the home directory, which is lost when the container is replaced. If it stores data there, add volumes: [\"home:/home/app\"] to kontiki.yaml. "+
				"If the project is live, first save the files with kontiki exec", s.name)
			return true
		}
	}
	return false
}

// findPropertyDirectories records the directories for data that a Spring placeholder defaults to, below the working directory.
func (p *project) findPropertyDirectories(sources []sourceFile) {
	// remote matches the properties whose value is part of a URL or of an object's key.
	const remote = `(?i)((?:^|[._-])(?:rest|api|url|s3|aws|gcs|azure|oss|minio|bucket|metadata)[._-])`
	if !slices.Contains(p.names, "Spring Boot") {
		return
	}
	var keys []string
	for _, s := range p.readSources(p.glob("src/main/resources/application*")) {
		keys = append(keys, findAll(`^([\w.-]+) *[=:]`, s.text)...)
	}
	route := regexp.MustCompile(`@\w+Mapping\(.*`)
	placeholder := regexp.MustCompile(`(?i)\$\{([\w.-]*(?:data|stor|upload|media|attach)[\w.-]*(?:dir|directory|folder|path|location)):(?:\$\{user\.dir\}/|\./)?(\w[\w/-]*)\}`)
	for _, s := range sources {
		if !s.hasAny("${") {
			continue
		}
		for _, m := range placeholder.FindAllStringSubmatch(route.ReplaceAllString(s.text, ""), 10) {
			replaced := slices.Contains(keys, m[1]) || slices.Contains(keys, m[1][strings.LastIndex(m[1], ".")+1:]) // YAML nests the key
			if !replaced && find(generatedDirs, m[2])+find(remote, m[1]) == "" {
				p.addGuess(m[2], s.name, "${"+propertyVariable(m[1]))
			}
		}
	}
}

// reportUnkept warns about files that no volume keeps. add and more are the beginning and the end of the fix.
func (p *project) reportUnkept(what string, files []string, add, more string) {
	fix := add + " " + p.volumesFix(p.newVolume("/data")) + " and move each path to /data"
	if slices.Contains(mountedPaths(p.spec), "/data") {
		fix = strings.TrimSuffix(add, "add") + "move each path to the volume at /data"
	}
	if strings.Contains(strings.Join(files, ""), unknownDirectory) {
		more += ". Alternatively, find that directory in the code and add a volume there"
	}
	if files != nil {
		p.warn("no volume keeps the %s in %s, so it is lost when the container is replaced. %s%s. "+
			"If the project is live, first save the files with kontiki exec", what, errs.ClipTo(strings.Join(slices.Compact(slices.Sorted(slices.Values(files))), ", "), 300), fix, more)
	}
}

// manifestText returns the files that list the direct dependencies.
func (p *project) manifestText() (text string) {
	for name := range strings.FieldsSeq("package.json go.mod Cargo.toml Gemfile composer.json requirements.txt pyproject.toml pom.xml build.gradle build.gradle.kts") {
		text += p.read(name) + "\n"
	}
	return text
}

// isTestName reports whether a file's name has a word such as test.
func isTestName(name string) bool {
	return slices.ContainsFunc(strings.FieldsFunc(path.Base(name), func(r rune) bool { return strings.ContainsRune("._-", r) }), func(word string) bool {
		return slices.Contains([]string{"test", "tests", "tst", "testing", "testdata", "conftest", "spec"}, word)
	})
}

// nearestFiles returns the application's files that are nearest to its root, without those of tests, samples and tools.
func (p *project) nearestFiles() (names []string) {
	for dirs, listed := []string{"."}, 0; len(dirs) > 0 && listed < maxListedEntries; dirs = dirs[1:] {
		entries, _ := p.tree.ReadDir(path.Join(p.dir, dirs[0])) // the tree records the errors that matter
		listed += len(entries)
		for _, entry := range entries {
			switch name := path.Join(dirs[0], entry.Name()); {
			case strings.HasPrefix(entry.Name(), "."), Excludes(name), isAuxiliary(name), isTestName(name):
			case !entry.IsDir():
				names = append(names, name)
			case !slices.Contains(unsearchedDirs, entry.Name()):
				dirs = append(dirs, name)
			}
		}
	}
	return names
}
