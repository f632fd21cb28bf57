package detect

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
)

// optionDefault is a constant, or the default of a command-line option.
type optionDefault struct {
	file, name, value string // name is in lowercase, with underscores
	flag, variable    string // these override the value; "" if there is none
}

// rustDefaults returns the constants and clap's defaults, except those that the project overrides.
func (p *project) rustDefaults(sources []sourceFile) (all []optionDefault) {
	const (
		constant = `\b(?:const|static) (\w+): [^=\n]+=\s*([^;]+);`
		field    = `#\[(?:arg|clap|structopt)\(((?:"[^"]*"|[^"\]])*)\)\]\s*(?:#\[.*\s*)*(?:pub(?:\(\w+\))? )?(\w+):`
		builder  = `\A(?:new|with_name)\("([\w-]+)"\)([^;]*)`
	)
	var constants, options []optionDefault
	option := func(file, name, text string) {
		d := optionDefault{file: file, name: name, value: find(`\bdefault_value\w*(?: = |\()([^\n]+)`, text), variable: find(`\benv(?: = |\()"(\w+)"`, text)}
		if find(`(?:^|[ ,.])(long)(?:[,(]| =|$)`, text) != "" {
			d.flag = "--" + cmp.Or(find(`\blong(?: = |\()"([\w-]+)"`, text), strings.ReplaceAll(name, "_", "-"))
		}
		if d.variable == "" && find(`(?:^|, ?)(env)(?:,|$)`, text) != "" {
			d.variable = strings.ToUpper(name)
		}
		options = append(options, d)
	}
	for _, s := range sources {
		if extension(s.name) != ".rs" {
			continue
		}
		for _, m := range regexp.MustCompile(constant).FindAllStringSubmatch(s.text, 50) {
			constants = append(constants, optionDefault{file: s.name, name: m[1], value: m[2]})
		}
		for _, m := range regexp.MustCompile(field).FindAllStringSubmatch(s.text, 50) {
			option(s.name, m[2], m[1])
		}
		for _, argument := range strings.SplitN(s.text, "Arg::", 50)[1:] {
			if m := regexp.MustCompile(builder).FindStringSubmatch(argument); m != nil {
				option(s.name, m[1], m[2])
			}
		}
	}
	for i, d := range options {
		name := find(`\A(?:\w+::)*([A-Z_]+)\b`, d.value)
		if j := slices.IndexFunc(constants, func(c optionDefault) bool { return c.name == name }); j >= 0 {
			options[i].value = constants[j].value
			constants = slices.Delete(constants, j, j+1)
		}
	}
	for _, d := range append(options, constants...) {
		_, set := p.spec.Env[d.variable]
		if !set && d.value != "" && (d.flag == "" || !strings.Contains(p.start, d.flag)) {
			d.name = strings.ToLower(strings.ReplaceAll(d.name, "-", "_"))
			all = append(all, d)
		}
	}
	return all
}

// rustStrings returns the first value of each constant that is a single word, by NAME and by FILE:NAME.
func rustStrings(sources []sourceFile) map[string]string {
	constant, values := regexp.MustCompile(`\b(?:const|static) (\w+): [^=\n]+=\s*"(\w+)";`), map[string]string{}
	for _, s := range sources {
		for _, m := range constant.FindAllStringSubmatch(s.text, maxMatches) {
			for _, key := range []string{m[1], s.name + ":" + m[1]} {
				values[key] = cmp.Or(values[key], m[2])
			}
		}
	}
	return values
}

// reportRustDataFiles warns about the variables whose default is a data file that the source lacks, if the code writes files.
func (p *project) reportRustDataFiles(sources []sourceFile) {
	const lookup = `\bvar(?:_os)?\((?:\w+::)*(?:"(\w+)"|(\w+))\)[^;"]{0,80}?\.unwrap_or[^;",]{0,60}` + dataFile
	sources = slices.DeleteFunc(slices.Clone(sources), func(s sourceFile) bool { return extension(s.name) != ".rs" })
	if !slices.ContainsFunc(sources, func(s sourceFile) bool {
		return s.hasAny("OpenOptions", "File::create", "File::options", "fs::write", "Writer::from_path")
	}) {
		return
	}
	var found, assignments []string
	constants := rustStrings(sources)
	for _, s := range sources {
		for _, m := range regexp.MustCompile(lookup).FindAllStringSubmatch(s.text, 10) {
			variable, file := cmp.Or(m[1], constants[s.name+":"+m[2]], constants[m[2]]), m[3]
			if _, set := p.spec.Env[variable]; !set && variable != "" && !p.has(file) && !p.mayBeKept(file) && !strings.Contains(p.start, variable+"=") &&
				find(`(?i)(conf|settings|secret|credential|key|cache|te?mp|(?:\b|_)logs?(?:\b|_))`, variable+" "+file) == "" {
				found, assignments = append(found, file+" ("+s.name+")"), append(assignments, variable+"=/data/"+path.Base(file))
			}
		}
	}
	p.reportUnkept("data", found, "If you have not done so, add", ", by setting "+errs.ClipTo(strings.Join(slices.Compact(assignments), " and "), 300)+" with kontiki env set")
}

// reportRustListener warns about a default address or port that requests do not reach.
func (p *project) reportRustListener(sources []sourceFile) {
	const (
		listener = `^((?:(?:default|http|server|web|listen|bind|socket)_)*(?:addr|address|bind|listen|host|ip|interface|port))$`
		loopback = `\A[\w:(\[ ]*?("localhost|"127\.0\.0\.1|LOCALHOST|127, ?0, ?0, ?1)`
	)
	if !strings.HasPrefix(p.start, "bin/") || p.startFrom == "build.start" || slices.ContainsFunc(p.warnings, func(w string) bool { return strings.Contains(w, "requests") }) {
		return
	}
	overridable := slices.ContainsFunc(sources, func(s sourceFile) bool {
		return find(`(\bvar\("\w*(?:HOST|ADDR|BIND|LISTEN)|0\.0\.0\.0)`, s.text) != ""
	})
	expected := strconv.Itoa(cmp.Or(p.spec.Container.Port, p.port, defaultPort))
	start, file := p.start, ""
	for _, d := range p.rustDefaults(sources) {
		if find(listener, d.name) == "" {
			continue
		}
		local, port := find(loopback, d.value) != "", find(`\A(?:"[\w.:\[\]]*:|"?)(\d{2,5})(?:[",)]|$)`, d.value)
		if !local && (port == "" || port == expected) || slices.Contains(databasePorts, port) || d.variable == "PORT" {
			continue
		}
		value := "0.0.0.0"
		if strings.HasSuffix(d.name, "port") {
			value = "$PORT"
		} else if port != "" {
			value += ":$PORT"
		}
		switch {
		case d.flag != "":
			start, file = start+" "+d.flag+" "+value, d.file
		case d.variable != "":
			start, file = d.variable+"="+value+" "+start, d.file
		case local && !overridable:
			p.warn(loopbackWarning, d.file)
			p.portUnknown = false
			return
		}
	}
	if file != "" {
		p.warn("by default, %s listens on an address that receives no requests. Set build.start in kontiki.yaml to: %s", file, start)
		p.portUnknown = false
	}
}

// findDefaultData records the directories for data that constants and options name.
func (p *project) findDefaultData(defaults []optionDefault) {
	const data = `^(?:default_)?((?:data|storage|store|state|uploads?|db|database)(?:_?(?:dir|directory|folder|path|root))?)$`
	for _, d := range defaults {
		dir := find(`\A(?:[\w:]+\()?"(?:file://)?([\w./-]+)"`, d.value)
		isPath := strings.Contains(dir, "/") || strings.Contains(d.value, "file://") || find(`(dir|folder|path|root)`, d.name) != ""
		if find(data, d.name) == "" || !isPath || path.Ext(strings.TrimLeft(path.Base(dir), ".")) != "" || dir == "" {
			continue
		}
		if d.flag+d.variable == "" && path.IsAbs(dir) && find(`^/(var|srv|opt|mnt|home|data)\b`, dir) == "" { // probably the path of a URL
			continue
		}
		p.addStore(store{what: "the application's files", dir: dir, setting: cmp.Or(d.variable, d.flag, strings.ToUpper(d.name)) + " in " + d.file, unless: d.variable, guessed: true})
	}
}
