package detect

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// store is a place in the container where a framework writes data that must outlive the container.
type store struct {
	what    string // such as "the SQLite database"
	dir     string // absolute
	file    string // the name of a database in dir; "" if the data is the whole directory
	setting string // the setting that selects the place
	unless  string // a variable that may select another place, or ""
	base    string // the name in the code of an unknown directory that dir is relative to, or ""
	driver  bool   // unless selects the kind of database, and may select SQLite
	hasCode bool   // a volume at dir would hide the code of later deployments
	unused  bool   // nothing appears to write there, so only a live project's existing volume is kept
	guessed bool   // the place was found by searching the code, which is too uncertain to add a volume
}

// codeExtensions are those of the files that must come from the image, not from a volume.
var codeExtensions = strings.Fields(".py .rb .rake .php .js .mjs .ts .sh .sql .erb .html .css .yml .yaml .toml")

// addStore records a store whose dir is absolute, or relative to the application.
func (p *project) addStore(s store) {
	root := appDir
	if p.workspace != "" {
		root = path.Join(appDir, relative(p.workspace, p.dir))
	}
	if !path.IsAbs(s.dir) {
		s.dir = path.Join(root, s.dir)
	}
	s.dir = path.Clean(s.dir)
	name, inApp := strings.CutPrefix(s.dir, root+"/")
	_, overridden := p.spec.Env[s.unless]
	switch {
	case overridden && !s.driver:
		p.former = append(slices.Clip(p.former), s)
		return
	case !plainWord.MatchString(path.Join(s.dir, s.file)), len(s.dir) > 100, len(p.stores) >= 8, within(s.dir, "/tmp"), within(s.dir, "/dev"):
		return
	case overridden: // its value is encrypted
		p.because("if %s is sqlite, %s needs a volume: %s must name a file on one, or the data is lost when the container is replaced", s.unless, s.what, s.setting)
		return
	case inApp:
		s.hasCode = s.hasCode || p.holdsCode(name)
	default: // the image's own directories are left alone
		s.hasCode = !isFreeDirectory(s.dir)
	}
	if !slices.ContainsFunc(p.stores, func(o store) bool { return o.dir == s.dir && o.what == s.what && (!s.hasCode || o.file == s.file) }) {
		p.stores = append(slices.Clip(p.stores), s)
	}
}

// isFreeDirectory reports whether an absolute path is a usual place for data that the base images and the generated build do not use.
func isFreeDirectory(dir string) bool {
	const (
		usual = `^(/(?:data|srv|mnt|storage|media|uploads|(?:var|opt)/[^/]+))(?:/|$)`
		used  = `^(/var/(?:lib|local|opt)$|(?:/var/(?:backups|cache|lock|log|mail|run|spool|tmp|www)|/var/lib/(?:apache2|apt|dpkg|pam|php)|/opt/(?:bundle|java|node|venv|yarn[^/]*))(?:/|$))`
	)
	return find(usual, dir) != "" && find(used, dir) == ""
}

// holdsCode reports whether a directory has code, or may have some.
func (p *project) holdsCode(dir string) (found bool) {
	if p.stat(dir) == nil {
		return false
	}
	err := fs.WalkDir(p.tree, path.Join(p.dir, dir), func(name string, entry fs.DirEntry, err error) error {
		if found = err == nil && !entry.IsDir() && slices.Contains(codeExtensions, extension(name)); found {
			return fs.SkipAll
		}
		return err
	})
	return found || err != nil
}

// within reports whether name is dir or is below it.
func within(name, dir string) bool { return strings.HasPrefix(name+"/", path.Clean(dir)+"/") }

// Live describes the deployment that a plan replaces.
type Live struct {
	Project      string
	ImageVolumes []string // the VOLUME paths whose data it keeps
	Unmounted    []string // the VOLUME paths whose data the project still has from earlier deployments
}

// Replacing returns the plan for a project that is live. Such a project gets no new volume, because that would change where and
// how it is deployed, and would start without the files in its container.
func (p *Plan) Replacing(live Live) *Plan {
	next := *p
	next.live = &live
	next.placeData()
	return &next
}

// WithVariables returns the plan for a project that has the named variables, which the client does not know when it detects.
func (p *Plan) WithVariables(names []string) *Plan {
	next := *p
	next.variables = names
	next.placeData()
	return &next
}

// mountedPaths returns the paths in the container at which the settings mount something.
func mountedPaths(spec fsm.Spec) []string {
	c := spec.Container
	mounted := slices.Clone(c.Runtime.Tmpfs)
	for _, v := range c.NamedVolumes() {
		mounted = append(mounted, v.Path)
	}
	for _, m := range c.Options().Mounts {
		mounted = append(mounted, m.Target)
	}
	return mounted
}

// placeData decides which stores get a volume, and adds the reasons and warnings to those of the detector.
func (p *Plan) placeData() {
	c := p.spec.Container
	p.Reasons, p.Warnings, p.volumes = slices.Clone(p.detected.reasons), slices.Clone(p.detected.warnings), nil
	mounted := mountedPaths(p.spec)
	single := (p.spec.Replicas == 1 || p.spec.Replicas == fsm.ReplicasAuto) && !p.HasServices()
	for _, s := range slices.SortedStableFunc(slices.Values(slices.Concat(p.recipe.stores, p.recipe.former)), func(a, b store) int { return strings.Compare(a.dir, b.dir) }) {
		covers := func(dir string) bool { return within(s.dir, dir) }
		switch {
		case p.Output != "", c.ImageVolumes == fsm.ImageVolumesFresh, slices.ContainsFunc(mounted, covers), s.unused && p.liveVolume(s) == "":
			continue
		case slices.Contains(p.recipe.former, s) || !s.driver && slices.Contains(p.variables, s.unless):
			// Without its volume, the deployment would be refused.
			if dir := p.liveVolume(s); single && dir != "" && !slices.Contains(p.volumes, dir) {
				p.volumes = append(p.volumes, dir)
				p.Reasons = append(p.Reasons, fmt.Sprintf("the volume at %s is kept, although %s is set", dir, s.unless))
			}
			continue
		case slices.ContainsFunc(p.volumes, covers):
		case single && p.liveVolume(s) != "":
			p.volumes = append(p.volumes, p.liveVolume(s))
		case single && p.live != nil && !s.hasCode && !s.guessed && slices.Contains(p.live.Unmounted, s.dir):
			p.volumes = append(p.volumes, s.dir)
			p.Warnings = append(p.Warnings, fmt.Sprintf("the volume at %s is mounted again with its earlier data, and without the files that the live containers have written there. "+
				"To leave it unmounted, set image_volumes: fresh in kontiki.yaml", s.dir))
		case single && p.live == nil && !s.hasCode && !s.guessed:
			p.volumes = append(p.volumes, s.dir)
		default:
			p.Warnings = append(p.Warnings, p.dataWarning(s))
			continue
		}
		p.Reasons = append(p.Reasons, fmt.Sprintf("a volume keeps %s in %s (%s)", s.what, s.dir, s.setting))
	}
}

// liveVolume returns the path of the live deployment's image volume that holds a store, or "".
func (p *Plan) liveVolume(s store) string {
	if p.live != nil {
		if i := slices.IndexFunc(p.live.ImageVolumes, func(dir string) bool { return within(s.dir, dir) }); i >= 0 {
			return p.live.ImageVolumes[i]
		}
	}
	return ""
}

// CheckSharedData returns an error if the processes of a Procfile would start without the data in the live container's volume.
// An image's volume belongs to one service, so they need a named one.
func (p *Plan) CheckSharedData() error {
	for _, s := range p.recipe.stores {
		dir, c := p.liveVolume(s), p.spec.Container
		if dir != "" && c.ImageVolumes != fsm.ImageVolumesFresh && !slices.ContainsFunc(c.NamedVolumes(), func(v fsm.Volume) bool { return v.Path == dir }) {
			return errs.New(errs.Conflict, "the deployment would start without the existing data: the processes of a Procfile cannot share the image's volume at %s", dir).WithField("volumes").
				WithHint("add volumes: [\"%s:%s\"] to kontiki.yaml, and move the data with kontiki volume export and kontiki volume import%s", volumeName(dir, p.spec, nil), dir, p.repeatRelease(". Then "))
		}
	}
	return nil
}

// repeatRelease returns the prefix and the step that follows an import, or "" if there is no release command.
func (p *Plan) repeatRelease(prefix string) string {
	if p.Release == "" && len(p.spec.Container.Release) == 0 {
		return ""
	}
	return prefix + fsm.RepeatRelease(p.HasServices())
}

// volumeName suggests a name for a volume at dir. It is not the name of a volume at another path in the spec, in the fix of a
// warning, or in others, which have the form NAME or NAME:PATH.
func volumeName(dir string, spec fsm.Spec, warnings []string, others ...string) string {
	var volumes []string
	for _, v := range spec.Container.NamedVolumes() {
		volumes = append(volumes, v.Name+":"+v.Path)
	}
	taken := map[string]bool{}
	for _, volume := range slices.Concat(volumes, others, findAll(`"(\w+:/[^"]+)"[,\]]`, strings.Join(warnings, "\n"))) {
		name, at, _ := strings.Cut(volume, ":")
		if at == dir { // a path can have only one volume
			return name
		}
		taken[name] = true
	}
	base := cmp.Or(find(`^([a-z]{2,20})$`, path.Base(dir)), "files")
	name := base
	for n := 2; taken[name]; n++ {
		name = base + strconv.Itoa(n)
	}
	return name
}

// dataWarning says that a store has no volume, and how to add one. For a live project, the steps preserve the current files.
// With set -C, repeating the first step later cannot replace the archive with the new container's empty data.
func (p *Plan) dataWarning(s store) string {
	problem := fmt.Sprintf("no volume keeps %s in %s, so the data is lost when the container is replaced", s.what, path.Join(s.dir, s.file))
	if s.unless != "" {
		problem = "unless " + s.unless + " is set, " + problem
	}
	name, data := volumeName(s.dir, p.spec, p.Warnings), volumeName("/data", p.spec, p.Warnings)
	add := func(name, dir string) string {
		return fmt.Sprintf("add volumes: [\"%s:%s\"] to kontiki.yaml", name, dir)
	}
	target := path.Join("/data", s.file)
	if s.file == "" {
		target = "/data/uploads"
	}
	switch {
	case p.spec.Replicas != 1 && p.spec.Replicas != fsm.ReplicasAuto:
		return problem + ", and each replica has its own copy. Use a database server or object storage, or one replica with a volume"
	case p.live == nil && s.hasCode && s.guessed:
		return fmt.Sprintf("%s. To keep it, %s and set %s to %s. If the files are public, the application must also serve that directory", problem, add(data, "/data"), s.setting, target)
	case p.live == nil && s.hasCode:
		return fmt.Sprintf("%s. A volume there would hide code, so %s and set %s to %s", problem, add(data, "/data"), s.setting, target)
	case p.live == nil, p.liveVolume(s) != "":
		return fmt.Sprintf("%s. To keep it, %s", problem, add(name, s.dir))
	}
	project, container := p.live.Project, p.live.Project
	if p.HasServices() {
		container += "/" + p.Processes[0].Name
	}
	problem += ", including by this deployment. To keep it: "
	archive := s.archive(project)
	if !s.hasCode {
		return problem + fmt.Sprintf("(1) before you deploy, run (set -C && kontiki exec %[1]s -- tar -cC %[2]s . >%[6]s); (2) %[4]s and deploy; (3) run kontiki volume import %[5]s %[3]s %[6]s",
			container, s.dir, name, add(name, s.dir), project, archive) + p.repeatRelease("; (4) ")
	}
	save, unpack := fmt.Sprintf("sh -c 'cd %s && tar -c %s*'", s.dir, s.file), "tar -xC /data" // the pattern includes the write-ahead log
	if s.file == "" {
		save, unpack = "tar -cC "+s.dir+" .", "tar -x --one-top-level=uploads -C /data"
	}
	return problem + fmt.Sprintf("(1) before you deploy, run (set -C && kontiki exec %[1]s -- %[2]s >%[7]s); (2) %[3]s and deploy; (3) run kontiki exec -i %[1]s -- %[4]s <%[7]s; (4) set %[5]s to %[6]s and deploy",
		container, save, add(data, "/data"), unpack, s.setting, target, archive)
}

// archive suggests where to save a store. Each has its own file, outside the source, which the next deployment could publish.
func (s store) archive(project string) string {
	name := s.dir
	if s.hasCode {
		name = path.Join(name, s.file)
	}
	return "~/" + project + strings.ReplaceAll(name, "/", "-") + ".tar"
}
