package detect

import (
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// reportImageData warns about the data that a container of the stage stores outside its volumes.
func (p *project) reportImageData(dockerfile string, stage Stage) {
	mounted, bare := mountedPaths(p.spec), bareImage.MatchString(stage.base)
	if p.spec.Container.ImageVolumes == fsm.ImageVolumesFresh || p.spec.Build.Output != "" || strings.Contains(strings.Join(stage.volumes, ""), "$") {
		return
	}
	if !p.inCompose {
		p.reportComposeVolumes(dockerfile, stage)
		p.reportDocumentedVolumes(stage)
		if len(mounted) == 0 { // else a stored variable may point to a mount
			p.reportLaravelImage(stage, stage.variables, p.suggestedVolumes())
		}
	}
	p.reportDatabaseVariables(stage)
	if !bare { // the base image may declare volumes
		return
	}
	if file := stage.unkeptDatabase(p.spec); file != "" && !p.isKept(stage, file) {
		p.warn("no volume keeps %s, which the Dockerfile names, so changes to it are lost when the container is replaced. If its directory holds no code, add %s",
			file, p.volumesFix(p.newVolume(path.Dir(file))))
	}
	p.reportDataVariable(stage)
	p.reportRailsUploads(stage)
	switch {
	case p.reportUnkeptFiles(stage), len(stage.volumes) > 0:
	case len(mounted) > 0:
		p.reportDatabaseBesideMounts(dockerfile, stage)
	default:
		p.reportImageDatabase(stage)
	}
}

// suggestedVolumes returns the paths of the volumes that the warnings so far ask for.
func (p *project) suggestedVolumes() []string {
	return findAll(`"\w+:(/[^"]+)"[,\]]`, strings.Join(p.warnings, "\n"))
}

// volumesOf returns the paths that the stage or the project keeps, or that a warning already asks to keep.
func (p *project) volumesOf(stage Stage) []string {
	return slices.Concat(stage.volumes, mountedPaths(p.spec), p.suggestedVolumes())
}

// isKept reports whether an absolute path is in one of volumesOf.
func (p *project) isKept(stage Stage, name string) bool {
	return slices.ContainsFunc(p.volumesOf(stage), func(dir string) bool { return within(name, dir) })
}

// volumesFix returns the words that follow "add" in a fix, for volumes in the form NAME:PATH.
func (p *project) volumesFix(volumes ...string) string {
	list := `volumes: ["` + strings.Join(volumes, `", "`) + `"]`
	if name, _, _ := strings.Cut(volumes[0], ":"); p.inCompose {
		return list + " to the service and volumes: {" + name + ": {}} to the top level of the compose file"
	}
	return list + " to kontiki.yaml"
}

// reportDatabaseVariables warns about the first few of the project's variables that name an SQLite file outside the volumes.
func (p *project) reportDatabaseVariables(stage Stage) {
	const value = `\A(?:file:(?://)?|(?:jdbc:)?sqlite[\w+]*:(?:///|//)?)?([\w./-]*\w\.(?:db|sqlite3?))(?:\?.*)?\z`
	if strings.Contains(strings.Join(p.warnings, ""), "Laravel's SQLite") {
		return
	}
	limit := len(p.warnings) + 3
	for _, name := range slices.Sorted(maps.Keys(stage.variables)) {
		if len(p.warnings) == limit {
			return
		}
		file := find(value, stage.variables[name])
		if file == "" || find(`(?i)(host|server|addr|cache|te?mp|test|geo)`, name) != "" {
			continue
		}
		// The application decides what a path is relative to, and another base image may declare a volume outside the working directory.
		unknown := !path.IsAbs(file) && len(p.volumesOf(stage)) > 0 || !bareImage.MatchString(stage.base) && (len(stage.workdir) < 2 || !within(stage.abs(file), stage.workdir))
		if file = stage.abs(file); !unknown && !within(file, "/tmp") && !p.isKept(stage, file) {
			fix := "Set it to a path in a volume"
			if !p.isKept(stage, "/data") {
				fix = "Add " + p.volumesFix(p.newVolume("/data")) + ", and set the variable to a path in /data"
			}
			p.warn("no volume keeps the SQLite file that the variable %s names, so it is lost when the container is replaced. %s", errs.Clip(name), fix)
		}
	}
}

// relativeDatabase matches a variable and the relative path of an SQLite file. The application decides what the path is relative to.
const relativeDatabase = `(?m)^(\w+)='?(?:file:|(?:jdbc:)?sqlite[\w+]*:(?:///)?)?([\w.][\w./-]*\.(?:db|sqlite3?))(?:['?]|$)`

// selectsDatabase matches the settings of an image that replace the default database of the code.
const selectsDatabase = `(?i)(\.db\b|sqlite|postgres|mysql|mariadb|(?:db|database|pg)_?host)`

// isBelowData reports whether a store is relative to a setting that the stage points to a volume, or to one that a warning asks for.
// The setting and its variable must have the same name, as config.dataDir and DATA_DIR do.
func (p *project) isBelowData(stage Stage, s store) bool {
	return s.base != "" && slices.ContainsFunc(stage.env, func(assignment string) bool {
		name, dir, _ := strings.Cut(assignment, "=")
		return strings.EqualFold(strings.ReplaceAll(name, "_", ""), strings.ReplaceAll(s.base, "_", "")) && p.isKept(stage, dir)
	})
}

// reportDatabaseBesideMounts warns about a database file in the code, if nothing refers to the project's mounts.
func (p *project) reportDatabaseBesideMounts(dockerfile string, stage Stage) {
	commands := stage.settings() + " " + p.scriptsOf(stage)
	if !plainWord.MatchString(stage.workdir) || len(p.spec.Container.Command) > 0 || find(selectsDatabase, commands)+find(`(?i)\b(cd |ln -)`, commands) != "" || strings.Contains(dockerfile, "ln -") {
		return
	}
	if sources := p.readSources(p.nearestFiles()); !p.mayUseMount(sources, stage.workdir, commands) {
		p.reportDatabaseFiles(stage, sources)
	}
}

// reportDatabaseFiles warns about the files of SQLite, and those of Java's embedded databases unless the stage may select another one.
func (p *project) reportDatabaseFiles(stage Stage, sources []sourceFile) {
	if p.reportSQLite(sources); find(`(?i)(datasource|profiles)`, stage.settings()) == "" {
		p.reportUnkept("data", p.unkeptJavaDatabases(sources), "Unless production uses another database, add", "")
	}
}

// reportUnkeptFiles warns about the directories in which the code stores data outside the volumes, and reports whether there are any.
func (p *project) reportUnkeptFiles(stage Stage) (found bool) {
	if find(`(node|oven/bun|denoland)`, stage.base) != "" {
		p.runtimeImage = "node:"
	}
	search, sources, mounted := *p, p.readSources(p.nearestFiles()), mountedPaths(p.spec)
	remote := slices.ContainsFunc(findAll(`(?i)(\w*(?:storage|store)\w*)[= ](?:s3|redis|memcached|mongo|postgres|mysql)`, stage.settings()),
		func(name string) bool { return find(`(?i)(session|cache|queue)`, name) == "" })
	// A setting may move the data to a server, or to a volume that is not at one of the application's own paths.
	elsewhere := slices.ContainsFunc(mounted, func(dir string) bool {
		commands := stage.settings() + " " + p.scriptsOf(stage) + strings.Join(p.spec.Container.Command, " ")
		return (!within(dir, stage.abs(".")) || len(stage.workdir) < 2) && (isFreeDirectory(dir) || p.mayReferTo([]string{dir}, sources, appDir, commands))
	})
	if search.findUploads(sources); len(stage.volumes) == 0 && !remote && !elsewhere {
		search.findIgnoredData(sources)
		search.findWrittenDirectories(sources)
		if find(`(?i)(\s--?\w|data|stor|upload|\bdb)`, stage.settings()) == "" { // else the image may override them
			search.findDefaultData(search.rustDefaults(sources))
		}
		// A Go flag keeps its default unless a command passes it. Of several programs, the image may run any.
		if mains := p.glob("main.go", "cmd/*/main.go"); len(mains) == 1 && !strings.Contains(stage.Entrypoint+stage.Command, "$") {
			search.mainFile, search.start = mains[0], stage.settings()+p.scriptsOf(stage)+strings.Join(slices.Concat(p.spec.Container.Runtime.Entrypoint, p.spec.Container.Command), " ")
			search.findDefaultData(search.goFlags(sources))
		}
	}
	for _, s := range search.stores {
		// The application's directory in the image is uncertain, so a volume counts if it has the name of any part of the path.
		dir, named := relative(appDir, s.dir), func(volume string) bool { return slices.Contains(strings.Split(s.dir, "/"), path.Base(volume)) }
		if slices.ContainsFunc(p.suggestedVolumes(), func(volume string) bool { return within(stage.abs(dir), volume) }) {
			found = true
			continue
		}
		if s.unless != "" && path.IsAbs(dir) && !s.hasCode && !elsewhere && !p.isKept(stage, dir) && !strings.Contains(stage.settings()+p.scriptsOf(stage), s.unless) {
			p.warn("unless %s is set, no volume keeps %s (%s), so %s are lost when the container is replaced. Set it to a path in a volume, or add %s",
				errs.Clip(s.unless), dir, s.setting, s.what, p.volumesFix(p.newVolume(dir)))
			continue
		}
		if s.unless != "" || s.hasCode && elsewhere || p.isBelowData(stage, s) || p.isKept(stage, stage.abs(dir)) || slices.ContainsFunc(slices.Concat(stage.volumes, mounted), named) ||
			s.what != uploadData && path.Dir(stage.unkeptDatabase(p.spec)) == "/"+dir { // that has its own warning
			continue
		}
		fix := "Add a volume at its path in the container"
		if (plainWord.MatchString(stage.workdir) || stage.base == "scratch" && stage.workdir == "") && !s.hasCode && !path.IsAbs(dir) {
			fix = "Add " + p.volumesFix(p.newVolume(stage.abs(dir)))
		}
		p.warn("no volume keeps %s (%s), so %s are lost when the container is replaced. %s", dir, s.setting, s.what, fix)
		found = true
	}
	return found
}

// newVolume returns NAME:PATH for a volume at dir. others are further volumes of the same fix.
func (p *project) newVolume(dir string, others ...string) string {
	return volumeName(dir, p.spec, p.warnings, slices.Concat(p.composeNames, others)...) + ":" + dir
}

// reportImageDatabase warns about a database file in the code, or an SQLite file at a relative path in the Dockerfile, for a container without volumes.
func (p *project) reportImageDatabase(stage Stage) {
	if find(selectsDatabase, stage.settings()) == "" {
		search := *p
		for _, dir := range p.suggestedVolumes() { // reportSQLite expects the application in appDir
			if name := relative(stage.abs("."), dir); !path.IsAbs(name) {
				dir = path.Join(appDir, name)
			}
			search.spec.Container.Volumes = append(slices.Clip(search.spec.Container.Volumes), fsm.Volume{Name: "suggested", Path: dir})
		}
		search.reportDatabaseFiles(stage, p.readSources(p.nearestFiles()))
		p.warnings = search.warnings
	} else if m := regexp.MustCompile(relativeDatabase).FindStringSubmatch(strings.Join(stage.env, "\n")); m != nil && stage.unkeptDatabase(p.spec) == "" {
		if _, set := p.spec.Env[m[1]]; !set {
			p.reportUnkept("SQLite data", []string{m[2] + " (" + m[1] + " in the Dockerfile)"}, "Unless production uses another database, add", "")
		}
	}
}

// reportDataVariable warns about a variable or command-line option of the image that points to /data, if nothing is copied or mounted there.
func (p *project) reportDataVariable(stage Stage) {
	name := find(`^(\w+)=/data(?:/[\w/-]*)?$`, strings.Join(stage.env, "\n"))
	if name == "" && len(p.spec.Container.Command) == 0 {
		name = find(`\s(--?\w[\w.-]*)[= ]/data(?:/[\w/-]*)?(?:\s|$)`, stage.Entrypoint+" "+stage.Command)
	}
	inData := func(dir string) bool { return within(dir, "/data") }
	if name != "" && find(`(?i)(cache|te?mp|log)`, name) == "" && len(stage.volumes) == 0 && !slices.ContainsFunc(p.volumesOf(stage), inData) &&
		!slices.ContainsFunc(stage.copies, func(step copyStep) bool { return inData(step.to) }) {
		p.warn("no volume keeps /data (%s in the Dockerfile), so its files are lost when the container is replaced. Add %s", errs.Clip(name), p.volumesFix(p.newVolume("/data")))
	}
}

// reportComposeVolumes warns about the application's directories that only an unused compose file keeps.
func (p *project) reportComposeVolumes(dockerfile string, stage Stage) {
	files := p.glob(composeFiles...)
	files = append(files[:min(len(files), 1)], slices.DeleteFunc(p.glob("*compose[.-]prod*.y*ml", "docker/*compose*.y*ml", "deploy/*compose*.y*ml", "deployment/*compose*.y*ml"), isForDevelopment)...)
	for _, file := range files[:min(len(files), 5)] {
		dirs := p.composeVolumes(file, dockerfile, stage)
		// A setting that names another mount may have moved the data there.
		if slices.ContainsFunc(mountedPaths(p.spec), func(dir string) bool {
			return !slices.Contains(dirs, dir) && strings.Contains(Stage{variables: stage.variables}.settings()+strings.Join(p.spec.Container.Command, " "), dir)
		}) {
			return
		}
		var volumes []string
		for _, dir := range dirs {
			if !p.isKept(stage, dir) && len(volumes) < 8 {
				volumes = append(volumes, p.newVolume(dir, volumes...))
			}
		}
		if volumes != nil {
			p.warn("%s keeps data in volumes that the Dockerfile does not declare, so that data is lost when the container is replaced. Add %s, or pass -f %s",
				file, p.volumesFix(volumes...), path.Join(p.dir, file))
			return
		}
	}
}

// systemPath matches the directories that hold no data of an application.
const systemPath = `^/(bundle|gems|proc|sys|dev|run|etc|lib|usr$|usr/(?:s?bin|include|lib\w*|local|share|src)|bin|tmp|go|root|var/(?:run|log|cache|tmp|lib/docker))(?:/|$)`

// isDataMount reports whether a mount may be a directory with data, and not a file, a cache, the source or a part of the host.
// A relative source is in the folder dir.
func (p *project) isDataMount(stage Stage, dir, from, target string) bool {
	return path.Ext(strings.TrimPrefix(path.Base(target), ".")) == "" && find(rebuiltDirs, path.Base(target)) == "" && !within(stage.abs("."), target) &&
		(from[0] != '.' || !p.hasContent(path.Join(dir, from))) && find(systemPath, from) == ""
}

// composeVolumes returns the application's directories that would be managed volumes if a compose file were deployed. A service that
// is not built from the source counts if the source or the Dockerfile has the directory, because it may run a published image of it.
func (p *project) composeVolumes(file, dockerfile string, stage Stage) (dirs []string) {
	text, root, own := p.read(file), stage.abs("."), ""
	for _, service := range composeServices(text) {
		image := find(`^ +image: *["']?([^\s"']+)`, service)
		if p.buildsDockerfile(file, service) || image != "" && strings.Contains(service, ":"+root+"/") && p.isOwnImage(image, "Makefile") {
			own += service
		}
	}
	built := own
	if path.Dir(file) == "." {
		built += builtServices(text)
	}
	mounts := findAll(`^[ \t]*- ["']?([\w.~/][\w./-]*:/[\w./-]+)(?::(?:rw|z|Z))?["']?[ \t]*(?:#.*)?$`, text)
	for _, mount := range mounts[:min(len(mounts), 50)] {
		from, target, _ := strings.Cut(mount, ":")
		target = path.Clean(target)
		dir, inside := strings.CutPrefix(target, root+"/")
		switch {
		case !p.isDataMount(stage, path.Dir(file), from, target), slices.Contains(dirs, target):
		case inside && !p.holdsCode(dir) && (strings.Contains(built, mount) || p.hasDir(dir) || strings.Contains(dockerfile, target)),
			!inside && strings.Contains(own, mount) && (bareImage.MatchString(stage.base) || stage.isApache()) && find(systemPath, target) == "": // another base may declare the volume
			dirs = append(dirs, target)
		}
	}
	return dirs
}

// hasContent reports whether a path is a file, or a folder with an entry that is neither hidden nor ignored by Git.
func (p *project) hasContent(name string) bool {
	git, _ := p.tree.tree.(interface {
		GitIgnored(name string, dir bool) bool
	})
	entries, _ := p.tree.ReadDir(path.Join(p.dir, name)) // the folder may be absent
	return p.has(name) || slices.ContainsFunc(entries, func(entry fs.DirEntry) bool {
		return entry.Name()[0] != '.' && (git == nil || !git.GitIgnored(path.Join(p.dir, name, entry.Name()), entry.IsDir())) &&
			(!entry.IsDir() || strings.Count(name, "/") >= 3 || p.hasContent(path.Join(name, entry.Name())))
	})
}

// MovedData returns the sorted names of the variables that the stage points into one of volumes, and env to a path outside all of
// mounts. Both list paths in the container.
func (s Stage) MovedData(env map[string]string, volumes, mounts []string) []string {
	inside := func(name string, dirs []string) bool {
		return slices.ContainsFunc(slices.Concat(dirs, s.volumes), func(dir string) bool { return within(name, dir) })
	}
	defaults := map[string]string{}
	for _, assignment := range s.env {
		name, value, _ := strings.Cut(assignment, "=")
		defaults[name] = strings.TrimPrefix(strings.Trim(value, "'"), "file:")
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(env)), func(name string) bool {
		if !inside(defaults[name], volumes) || find(`(?i)(cache|te?mp|log|conf)`, name) != "" {
			return true
		}
		moved := find(`^(?:file:)?(\.{0,2}/[\w./-]+|[\w./-]+\.(?:db|sqlite3?))$`, env[name])
		return moved == "" || s.workdir == "" && !path.IsAbs(moved) || inside(s.abs(moved), mounts)
	})
}
