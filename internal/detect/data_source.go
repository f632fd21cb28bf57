package detect

import (
	"path"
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
	searchedExtensions = strings.Fields(".js .mjs .cjs .ts .py .rb .php .go .rs .java .prisma .properties .yaml .yml .toml")
	// unsearchedDirs hold files for browsers, or generated ones.
	unsearchedDirs = strings.Fields("static assets images img dist target migrations locales")
)

// sqliteFile matches the path of a database in a string or a URL.
const sqliteFile = `(?:["'\x60](?:file:)?|sqlite3?:(?:///?)?)([\w./-]{0,100}\w\.(?:db|sqlite3?))(?:["'\x60?]|\s*$)`

// findOtherData looks for SQLite and uploads in a project whose framework has no known settings for them.
func (p *project) findOtherData() {
	if p.output != "" || slices.ContainsFunc(p.names, func(name string) bool { return slices.Contains([]string{"Django", "Rails", "Laravel", "Strapi"}, name) }) {
		return
	}
	var sources []string
	committed := false
	for _, name := range p.nearestFiles() {
		switch ext := extension(name); {
		case slices.Contains(searchedExtensions, ext):
			sources = append(sources, name)
		case !committed && (ext == ".db" || strings.HasPrefix(ext, ".sqlite")) && string(p.head(name, 16)) == "SQLite format 3\x00":
			// It gets no volume, which would hide later versions of a database that is only read.
			p.addStore(store{what: sqliteData, dir: path.Dir(name), file: path.Base(name), setting: "the database's path", hasCode: true})
			committed = true
		}
	}
	sources = sources[:min(len(sources), maxSearchedFiles)]
	if p.findUploads(sources); !committed {
		p.reportNamedDatabases(sources)
	}
}

// reportNamedDatabases warns about the SQLite files that the sources name and no volume keeps. It adds no volume, because the
// application decides what a relative path is relative to.
func (p *project) reportNamedDatabases(sources []string) {
	if _, elsewhere := p.spec.Env["DATABASE_URL"]; elsewhere || p.spec.Container.ImageVolumes == fsm.ImageVolumesFresh {
		return
	}
	manifests := strings.Join([]string{p.read("package.json"), p.read("go.mod"), p.read("Cargo.toml"), p.read("Gemfile")}, "\n")
	hasDriver := slices.ContainsFunc(findAll(`((?:sqlite|libsql).*)`, manifests), func(line string) bool { return !strings.HasSuffix(line, "// indirect") })
	var found []string
	for _, name := range sources {
		text := string(p.head(name, 64<<10))
		if !hasDriver && !strings.Contains(strings.ToLower(text), "sqlite") {
			continue
		}
		lines := findAll(`^[ \t]*([^\s#/*].*\.(?:db|sqlite3?)(?:["'\x60?].*|\r?))$`, text) // without comments
		for _, line := range lines[:min(len(lines), 20)] {
			if file := find(sqliteFile, line); file != "" && !isTestName(file) && !p.mayBeKept(file, line) {
				found = append(found, file+" ("+name+")")
			}
		}
	}
	if found != nil {
		p.warn("no volume keeps the SQLite data in %s, so it is lost when the container is replaced. Unless production uses another database, "+
			"add volumes: [\"data:/data\"] to kontiki.yaml and move each path to /data. If the project is live, first save the files with kontiki exec",
			errs.ClipTo(strings.Join(slices.Compact(slices.Sorted(slices.Values(found))), ", "), 300))
	}
}

// mayBeKept reports whether a database that a line of source names is temporary, or may be on one of the project's volumes.
func (p *project) mayBeKept(file, line string) bool {
	mounted := mountedPaths(p.spec)
	computed := find(`(?i)(env|join|resolve|\bdir|\+)`, line) != "" // the literal is only a part of the path, or a default
	if !path.IsAbs(file) {
		file = path.Join(appDir, file)
	}
	return within(file, "/tmp") || len(mounted) > 0 && computed || slices.ContainsFunc(mounted, func(dir string) bool { return within(file, dir) })
}

// isTestName reports whether a file's name has a word such as test.
func isTestName(name string) bool {
	return slices.ContainsFunc(strings.FieldsFunc(path.Base(name), func(r rune) bool { return strings.ContainsRune("._-", r) }), func(word string) bool {
		return slices.Contains([]string{"test", "tests", "testing", "testdata", "conftest", "spec"}, word)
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
