package detect

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// possibleVolumes returns the mounts that may hold data whose directory is unknown: those in the application, those that something
// refers to, and those at a usual place for data, to which a stored variable may point.
func (p *project) possibleVolumes(sources []sourceFile) (dirs []string) {
	for _, dir := range mountedPaths(p.spec) {
		if !slices.Contains(p.spec.Container.Runtime.Tmpfs, dir) &&
			(within(dir, appDir) || isFreeDirectory(dir) || within(dir, "/home") || p.mayReferTo([]string{dir}, sources, appDir, p.commands())) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// mayBeKept reports whether a file is temporary, or is on one of the project's volumes.
func (p *project) mayBeKept(file string) bool {
	if !path.IsAbs(file) {
		file = path.Join(appDir, file)
	}
	return within(file, "/tmp") || slices.ContainsFunc(mountedPaths(p.spec), func(dir string) bool { return within(file, dir) })
}

// maxPathSearches limits how many lines cause a search of all sources. The files of later ones count as not kept.
const maxPathSearches = 20

// mayBeKeptBy is like mayBeKept for a literal in a line of source, which may be only a part of the path, or a default.
func (p *project) mayBeKeptBy(sources []sourceFile, file, line string) bool {
	prefix := pathPrefix(file, line)
	if prefix != "" {
		file = strings.TrimPrefix(file, "/")
	}
	inInstance := strings.Contains(line, "SQLALCHEMY_DATABASE_URI") && !path.IsAbs(file) && p.mayBeKept("instance/"+file) // as in Flask-SQLAlchemy 3
	if kept := inInstance || p.mayBeKept(file); kept || prefix == "" && find(`(?i)(env|join|resolve|\bdir|\+|[%}]/)`, line) == "" {
		return kept
	}
	if p.pathSearches++; len(mountedPaths(p.spec)) == 0 || p.pathSearches > maxPathSearches {
		return false
	}
	definition := definitionOf(sources, prefix)
	named := findAll(`["']([\w./-]*[a-z][\w./-]*)["']`, definition)
	parts := strings.Split(path.Join(append(named, findAll(`["'\x60}]([\w./-]+)`, line)...)...), "/")
	variable := find(`(?i)(env)`, line+definition) != ""
	return slices.ContainsFunc(p.possibleVolumes(sources), func(dir string) bool {
		if dir == appDir || !within(dir, appDir) {
			return named == nil || variable || p.mayReferTo([]string{dir}, sources, appDir, p.commands())
		}
		forUploads := slices.ContainsFunc(p.stores, func(s store) bool { return s.what == uploadData && s.dir == dir })
		return named == nil && !forUploads || slices.Contains(parts, path.Base(dir))
	})
}

const unknownDirectory = "in an unknown directory"

// describePath names a file that a line of a source file has. After a prefix, a leading slash does not make the path absolute.
func describePath(file, line, source string) string {
	switch prefix := pathPrefix(file, line); {
	case prefix == "" || !path.IsAbs(file):
	case prefix == "__DIR__" || prefix == "__dirname":
		file = path.Join(path.Dir(source), file)
	default:
		return file[1:] + " " + unknownDirectory + " (" + find(`^([\w$]+)`, prefix) + " in " + source + ")"
	}
	return file + " (" + source + ")"
}

// pathPrefix returns the name or the call that a line of source joins a file to, or "".
func pathPrefix(file, line string) string {
	const name = `([\w$]+(?:\([^()]{0,40}\))?)`
	file = regexp.QuoteMeta(file)
	return find(name+` ?[.+] ?["'\x60]`+file, line) + find(`(?:[jJ]oin|resolve)\([\w.]*?`+name+`, ?["'\x60]`+file, line) + find(`\{[\w.]*?`+name+`\}/`+file, line)
}

// definitionOf returns the expressions that the sources assign to a variable or constant.
func definitionOf(sources []sourceFile, name string) string {
	var all []string
	for _, s := range sources {
		if name != "" && s.hasAny(name) {
			quoted := regexp.QuoteMeta(name)
			all = append(all, findAll(`(?:define\(["']`+quoted+`["'],|(?:^|[ .])`+quoted+` ?:?=)([^=].*)`, s.text)...)
		}
	}
	return strings.Join(all, "\n")
}
