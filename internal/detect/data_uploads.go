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

// Each pattern matches the expression that names a directory of uploads.
const (
	uploadSetting  = `(?i)upload(?:s|ed)?[\w.-]{0,12}(?:folder|dir|directory|dest|location)["'\]]*[ \t]*(?::=|=>|[=:])[ \t]*(.+)`
	storageSetting = `(?:STORAGE|\bSTORE)_(?:PATH|DIR|ROOT|FOLDER)["'\]]*[ \t]*(?::=|=>|[=:])[ \t]*(.+)`
	multerOption   = `\bdest(?:ination)?\s*(?::\s*|[:(](?s:.{0,200}?)\(\s*null\s*,\s*)((?:["'\x60]|path\.|__dirname|process\.).*|[\w.]+\s*[,)}])`
	// diskWrite is a call that writes to the disk, or a variable for a directory. It counts only if the path has the word upload.
	diskWrite = `(?i)(?:(?:move_uploaded_file|SaveUploadedFile|\.save|\.mv|writeFile\w*|createWriteStream|(?:os\.|File::)create|mkdir\w*|makedirs|create_dir\w*|File\.(?:open|write)|Paths\.get)\(|` +
		`(?:dir|directory|folder)[ \t]*:?=)(.*upload.*)`
	// uploadPath counts like diskWrite. A literal that starts with a slash is probably a URL.
	uploadPath = `(?i)uploads?_?path["'\]]*[ \t]*:?=[ \t]*((?:["'][^/]|[^"'\s]).*)`
	// uploadLiteral counts like diskWrite. These directories tell a path from a URL, whatever the rest of the name is.
	uploadLiteral = `(?i)upload\w*[ \t]*:?=[ \t]*(["']/(?:opt|var|srv|mnt|home|usr)/.*)`
)

// uploadSave matches a call that always moves an uploaded file to the disk, wherever that is.
const uploadSave = `(move_uploaded_file\(|SaveUploadedFile\(|\.mv\(|\$\w*(?:[fF]ile|[iI]mage|[pP]hoto|[uU]pload)->move\()`

// symfonyUploads matches the directory of uploads in one of Symfony's parameters.
const symfonyUploads = `%kernel\.project_dir%/((?:[\w-]+/)*?[\w-]*upload[\w-]*)`

// conditionalPath matches "variable ? path :", on one line or several. The path that follows applies if the variable is not set.
const conditionalPath = `(process\.env\.\w+)\s*\?\s[^:;]{1,200}:\s`

// notAPath matches the literals of an expression that are not part of a path: a sentence, and the condition that selects a path.
const notAPath = `["']\w+ \w[^"']*["']|[\w$.]+ ?[=!]==? ?["'][\w-]*["'] ?\? ?`

// findUploads records the directories that the sources store uploaded files in.
func (p *project) findUploads(sources []sourceFile) {
	known, saves := false, ""
	for _, source := range sources {
		name, text, lower := source.name, source.text, strings.ToLower(source.text)
		if !strings.Contains(lower, "upload") && !strings.Contains(lower, "multer") && !source.hasAny("STORAGE_", "STORE_") {
			continue
		}
		if find(`(?:^|/)((?:lang|languages|translations|i18n)/|messages[\w-]*\.properties$)`, name) != "" { // a label looks like a setting
			continue
		}
		text = regexp.MustCompile(conditionalPath).ReplaceAllString(text, "$1 || ")
		if find(uploadSave, text) != "" {
			saves = cmp.Or(saves, name)
			known = p.findIgnoredUploads(source) || known
		}
		for _, dir := range regexp.MustCompile(symfonyUploads).FindAllStringSubmatch(text, 10) {
			known = true
			p.addStore(store{what: uploadData, dir: dir[1], setting: "the upload directory in " + name, guessed: true})
		}
		if expression := find(storageSetting, text); expression != "" && find(`(?i)(s3|azure|firebase|bucket|gcs|supabase|cloud)`, text) == "" {
			if s, ok := uploadStore(name, expression, true); ok && (saves == name || strings.Contains(text, "STORAGE_")) {
				known = known || saves == name
				p.addStore(s)
			}
		}
		named := findAll(uploadSetting, text)
		if strings.Contains(lower, "multer") {
			options := findAll(multerOption, text)
			for _, option := range options[:min(len(options), 10)] {
				if variable := find(`\A(\w+)\s*[,)}]\z`, option); variable != "" {
					named = append(named, findAll(`\b(?:const|let|var) `+variable+` = (.*)`, text)...)
				} else {
					named = append(named, option)
				}
			}
		}
		all := slices.Concat(named, findAll(diskWrite, text), findAll(uploadPath, text), findAll(uploadLiteral, text))
		for i, expression := range all[:min(len(all), 10)] {
			if s, ok := uploadStore(name, expression, i < len(named)); ok {
				known = true
				p.addStore(s)
			}
		}
	}
	forUploads := func(dir string) bool {
		return find(`(?i)^(db|databases?|sqlite|config|cache|logs?)$`, path.Base(dir)) == ""
	}
	if saves != "" && !known && !slices.ContainsFunc(p.possibleVolumes(sources), forUploads) && p.spec.Container.ImageVolumes != fsm.ImageVolumesFresh {
		hint := ""
		if dirs := findAll(`^/?((?:[\w-]+/)*?(?:uploads?|attachments))(?:/.*)?$`, p.read(".gitignore")); dirs != nil {
			hint = ". The .gitignore file suggests " + errs.ClipTo(strings.Join(slices.Compact(slices.Sorted(slices.Values(dirs))), ", "), 200)
		}
		p.warn("%s saves uploaded files, and no volume keeps them, so they are lost when the container is replaced. Add their directory to volumes in kontiki.yaml, "+
			"as in [\"uploads:/app/DIRECTORY\"]%s. If the project is live, first save the files with kontiki exec", saves, hint)
	}
}

// findIgnoredUploads records the nested directories that Git ignores and a file that saves uploads names, and reports whether it
// uses one as a path. Unlike the code, .gitignore has their complete paths.
func (p *project) findIgnoredUploads(source sourceFile) (found bool) {
	for _, dir := range p.ignoredSubdirectories() {
		name := `["'/]` + path.Base(dir) + `["'/]`
		isPath := find(`(?i)((?:dir|path|folder).*`+name+`)`, source.text) != ""
		if found = found || isPath; isPath || find(`(?i)([(,] ?`+name+`)`, source.text) != "" { // an argument may be something else
			p.addStore(store{what: uploadData, dir: dir, setting: "the upload directory in " + source.name, guessed: true})
		}
	}
	return found
}

// reportExecutableUploads warns about PHP code that saves uploads in the document root, and shows no sign of restricting their type.
func (p *project) reportExecutableUploads(sources []sourceFile) {
	const checks = `(?i)(in_array|getimagesize|exif_imagetype|image/|allowed_?(?:ext|type|mime)|["'|(]\.?(?:jpe?g|png|pdf)["'|)])`
	saves := slices.IndexFunc(sources, func(s sourceFile) bool { return s.hasAny("move_uploaded_file(") && find(checks, s.text) == "" })
	if saves < 0 || p.documentRoot == "" {
		return
	}
	root := path.Join(appDir, p.documentRoot)
	for _, s := range p.stores {
		dir, served := strings.CutPrefix(s.dir, root+"/")
		rules := path.Join(p.documentRoot, ".htaccess")
		if s.what == uploadData && served && !strings.Contains(p.read(rules), dir) && !p.has(path.Join(p.documentRoot, dir, ".htaccess")) {
			p.warn("%s does not appear to check the type of uploaded files, so a visitor could upload a PHP file to %s and run it. "+
				"Accept only the extensions that you need, and add this line to %s: RedirectMatch 404 ^/%s/.*\\.php", sources[saves].name, dir, rules, dir)
			return
		}
	}
}

// uploadStore evaluates an expression in a source file. If named is false, only a path with the word upload counts.
func uploadStore(file, expression string, named bool) (s store, ok bool) {
	if slices.Contains([]string{".properties", ".yaml", ".yml"}, extension(file)) { // values need no quotes
		expression = `"` + strings.Trim(expression, `"'`)
	}
	expression = regexp.MustCompile(notAPath).ReplaceAllString(expression, "")
	if extension(file) == ".php" {
		expression = joinPHPPath(expression)
	}
	if extension(file) == ".py" { // pathlib's operator
		expression = regexp.MustCompile(`(\w)["'] / ["']`).ReplaceAllString(expression, "$1/")
	}
	for _, literals := range findAll(`((?:["'][\w./-]+["']\s*,\s*)*["'\x60][\w./-]+:?)`, expression) {
		parts := slices.DeleteFunc(findAll(`([\w./-]+:?)`, literals), func(part string) bool { return part != ".." && part == strings.ToUpper(part) })
		before, _, _ := strings.Cut(expression, literals)
		hasBase := find(`(?i)((?:join|resolve|get)\(.*,|[+./])\s*[f(]?$`, before) != ""
		if hasBase && len(parts) > 0 { // after a base, /.. is its parent
			parts[0] = strings.TrimLeft(parts[0], "/")
		}
		dir := path.Join(parts...)
		if upTo := find(`(?i)^((?:.*?/)??[\w-]*upload[\w-]*)(?:/|$)`, dir); upTo != "" {
			dir = upTo
		} else if !named || dir == "" || strings.Contains(dir, ":") {
			continue
		}
		s = store{what: uploadData, dir: dir, setting: "the upload directory in " + file, guessed: true,
			unless: find(`(?i:env)[\w.]*?[.(\[]["']?([A-Z][A-Z_]+)\b`, expression)}
		switch {
		case hasBase && find(`(__dirname|meta\.dirname|__DIR__|root_path)`, before) != "", !hasBase && !path.IsAbs(dir) && extension(file) == ".php":
			s.dir = path.Join(path.Dir(file), dir)
		case hasBase && find(`(process\.cwd|os\.getcwd)\(\), *$`, before) != "":
			s.dir = path.Join(".", dir)
		case hasBase: // the directory is unknown, so the fix is to set another one
			s.dir, s.hasCode, s.base = path.Join(".", path.Join("/", dir)), true, find(`(\w+)\W*$`, before)
		}
		return s, true
	}
	return store{}, false
}

// joinPHPPath rewrites the calls of dirname and the separators in an expression, so that a path is one literal after its base.
func joinPHPPath(expression string) string {
	parent := regexp.MustCompile(`dirname\(__DIR__((?: \. '/\.\.')*)(?:, ?(\d))?\)`)
	expression = strings.NewReplacer("dirname(__FILE__)", "__DIR__", "DIRECTORY_SEPARATOR", "'/'").Replace(expression)
	for range 4 { // the calls may be nested
		if m := parent.FindStringSubmatch(expression); m != nil {
			expression = strings.Replace(expression, m[0], "__DIR__"+m[1]+strings.Repeat(" . '/..'", numbers(cmp.Or(m[2], "1"))[0]), 1)
		}
	}
	return regexp.MustCompile(`([\w./])["'] ?\. ?["']`).ReplaceAllString(expression, "$1")
}
