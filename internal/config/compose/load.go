package compose

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/interpolation"
	composego "github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/override"
	"github.com/compose-spec/compose-go/v2/schema"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/transform"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/compose-spec/compose-go/v2/validation"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/textfile"
	"kontiki/internal/config"
	"kontiki/internal/source"
)

// loader is the state of one Load call.
type loader struct {
	routeRequired bool     // the route could not be inferred
	disabled      []string // the services that no active profile enables
	omit          []string // services with 0 replicas that are not converted

	Options
	tree     Tree
	app      *App
	problems []problem
	origins  origins // file and line of each key in the merged model
	reading  string  // the file being loaded

	variables       lookup              // variables used to interpolate the main files
	used            map[string][]string // the distinct values of each interpolated variable, which differ between includes; see noteUse
	unset, required map[string]origin   // the variables that were missing, with their first use
	objectVariables map[string]lookup   // by key path, the variables of the file that defines a config or secret
	template        *coolify            // nil unless a file is a Coolify template

	files, values, text, ports, merged int      // running totals, checked against the input limits
	valueless                          []string // names under environment or args that have no value and match no variable
}

// scope is what a compose file's paths and variables are resolved against.
type scope struct {
	dir       string
	variables lookup
	including []string // chain of files that include or extend this one, to detect cycles
}

// load returns the merged project, or nil after recording a problem.
func (l *loader) load() *types.Project {
	dir := "."
	if len(l.Files) > 0 {
		dir = path.Dir(l.Files[0])
	}
	variables, err := l.withEnvFiles(origin{file: ".env"}, l.projectVariable, nil, dir)
	if err != nil {
		return nil
	}
	l.app.EnvFile = path.Join(dir, ".env")
	l.app.HasEnvFile = l.hasSecret(l.app.EnvFile)
	l.variables = func(name string) (string, bool) {
		value, ok := variables(name)
		if !ok && name == "COMPOSE_PROJECT_NAME" {
			return l.Project, true
		}
		if !ok && name == "PWD" {
			return ".", true
		}
		return value, ok
	}
	l.app.Files = l.Files
	if named, _ := variables("COMPOSE_FILE"); len(l.Files) == 0 && named != "" {
		l.app.Files = strings.Split(named, ":")
		dir = path.Dir(l.app.Files[0])
	} else if len(l.Files) == 0 {
		l.app.Files = source.FindCompose(func(name string) bool { _, err := fs.Stat(l.tree, name); return err == nil })
	}
	if len(l.app.Files) == 0 {
		l.fail(origin{file: "compose.yaml"}, "create the compose file, or specify another one with -f", "no compose file found")
		return nil
	}
	l.noteProductionFile()
	model, err := l.mergeFiles(origin{}, l.app.Files, scope{dir: dir, variables: l.variables})
	if err != nil || len(l.required) > 0 {
		return nil
	}
	return l.project(model.model, model.origins)
}

// defaultEnvFile returns the path of the .env file beside the first compose file.
func (l *loader) defaultEnvFile() string { return path.Join(path.Dir(l.app.Files[0]), ".env") }

// projectVariable looks up one of the project's variables, and records the reference.
func (l *loader) projectVariable(name string) (string, bool) {
	if l.app.Referenced != nil {
		l.app.Referenced[name] = true
	}
	value, ok := l.Variables[name]
	return value, ok
}

// mergeFiles merges compose files in order. from is the position of the key that lists the files, if any. Relative
// paths in the result start at the tree's root.
func (l *loader) mergeFiles(from origin, files []string, s scope) (document, error) {
	all := document{model: map[string]any{}, origins: origins{}}
	for _, file := range files {
		file = path.Clean(file)
		documents, err := l.documents(from, file, s)
		if err != nil {
			return all, err
		}
		inner := s
		inner.including = append(slices.Clip(s.including), file)
		for _, d := range documents {
			if err := l.include(&d, inner); err != nil {
				return all, err
			}
			for _, name := range slices.Sorted(maps.Keys(child(d.model, "services"))) {
				if err := l.extend(&d, name, inner, 0); err != nil {
					return all, err
				}
			}
			if err := l.merge(&all, d); err != nil {
				return all, err
			}
		}
	}
	for _, service := range child(all.model, "services") {
		if build := child(service, "build"); build != nil && build["context"] == nil {
			build["context"] = s.dir
		}
	}
	return all, nil
}

// merge merges d over base.
func (l *loader) merge(base *document, d document) (err error) {
	for _, name := range slices.Sorted(maps.Keys(child(d.model, "services"))) {
		a, b := child(base.model["services"], name), child(d.model["services"], name)
		replaced := slices.ContainsFunc(d.replaces, func(p keyPath) bool {
			return slices.Equal(p, keyPath{"services", name}) || slices.Equal(p, keyPath{"services"})
		})
		if !replaced && (collides(a, b) || collides(b, a)) {
			if err := l.serviceBecomesJob(d.origins.find(keyPath{"services", name}), name); err != nil {
				return err
			}
		}
	}
	for _, p := range d.replaces {
		remove(base.model, p)
	}
	base.origins.add(d.origins)
	if l.merged += len(base.origins); l.merged > maxMerged { // count the whole model, because each merge traverses all of it
		l.fail(d.origins.find(nil), "reduce the number of compose files", "the compose files are too large to merge")
		return errReported
	}
	if base.model, err = override.Merge(base.model, d.model); err == nil {
		base.model, err = override.EnforceUnicity(base.model)
	}
	return l.rejected(base.origins, err)
}

// documents reads one compose file, validates it, and converts it to the long syntax.
func (l *loader) documents(from origin, file string, s scope) ([]document, error) {
	if from.file == "" {
		from.file = file
	}
	if slices.Contains(s.including, file) {
		l.fail(from, "remove the circular include", "%s includes itself", file)
		return nil, errReported
	}
	content, err := l.read(from, file, maxFileSize)
	if err != nil {
		return nil, err
	}
	l.reading, l.app.Inputs.Files = file, append(l.app.Inputs.Files, file)
	l.app.Inputs.Definitions = append(l.app.Inputs.Definitions, file)
	if content, err = textfile.Decode(file, content); err != nil {
		message, hint := hintOf(err)
		l.fail(from, hint, "%s", message)
		return nil, errReported
	}
	l.detectTemplate(content)
	documents, err := l.parse(file, content, s.variables)
	if err != nil {
		return nil, err
	}
	for i := range documents {
		if err := l.canonical(&documents[i], s); err != nil {
			return nil, err
		}
	}
	return documents, nil
}

func (l *loader) canonical(d *document, s scope) (err error) {
	if err := l.jobsAsServices(d); err != nil {
		return err
	}
	if name := topLevelService(d.model); name != "" {
		l.fail(d.origins.find(keyPath{name}), `add the top-level key services and indent the services below it, then declare each named volume under the top-level key volumes`,
			"a service must be below the key services; version 1 of the compose file format is not supported")
		return errReported
	}
	services := child(d.model, "services")
	if len(services) > 4*fsm.MaxServices { // allow more than the limit here, because profiles may disable some services
		l.fail(d.origins.find(keyPath{"services"}), "split the application into several projects", "the application has more than %d services", fsm.MaxServices)
		return errReported
	}
	for name, service := range services {
		if err := l.countPorts(d.origins.find(keyPath{"services", name, "ports"}), items(service, "ports")); err != nil {
			return err
		}
		l.fromTemplate(service)
	}
	casts := composego.ToOptions(&types.ConfigDetails{}, nil).Interpolate.TypeCastMapping
	d.model, err = interpolation.Interpolate(d.model, interpolation.Options{TypeCastMapping: casts, // only converts types; variables are already expanded
		LookupValue: func(string) (string, bool) { return "", false },
		Substitute:  func(text string, _ template.Mapping) (string, error) { return text, nil }})
	if err == nil {
		d.model, err = override.EnforceUnicity(d.model)
	}
	if err == nil {
		err = validateJobs(child(d.model, "services"))
	}
	if err == nil {
		err = validateSchema(d.model)
	}
	if err == nil {
		err = l.longSyntax(d)
	}
	if err != nil {
		return l.rejected(d.origins, err)
	}
	d.model = composego.OmitEmpty(d.model)
	l.resolve(d, s)
	return nil
}

// topLevelService returns the first top-level key that defines a service, if the model has no key services.
func topLevelService(model map[string]any) string {
	if _, ok := model["services"]; ok {
		return ""
	}
	for _, key := range slices.Sorted(maps.Keys(model)) {
		service := child(model, key)
		if (service["image"] != nil || service["build"] != nil) && schema.Validate(map[string]any{key: map[string]any{}}) != nil {
			return key
		}
	}
	return ""
}

// validateSchema is like schema.Validate, which returns any one of several errors. It returns that of the first service and
// key, or else of the first top-level key.
func validateSchema(model map[string]any) error {
	failed := schema.Validate(model)
	if failed == nil {
		return nil
	}
	services := child(model, "services")
	for _, name := range slices.Sorted(maps.Keys(services)) {
		service := child(services, name)
		for _, key := range slices.Sorted(maps.Keys(service)) {
			if err := schema.Validate(map[string]any{"services": map[string]any{name: map[string]any{key: service[key]}}}); err != nil {
				return err
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(model)) {
		if err := schema.Validate(map[string]any{key: model[key]}); err != nil {
			return err
		}
	}
	return failed
}

// longSyntax converts the document to the long syntax. Each key of a service is converted separately, because
// compose-go's errors do not always name the key.
func (l *loader) longSyntax(d *document) (err error) {
	services := child(d.model, "services")
	delete(d.model, "services")
	for _, name := range slices.Sorted(maps.Keys(services)) {
		service := child(services, name)
		for _, key := range slices.Sorted(maps.Keys(service)) {
			one, err := transform.Canonical(map[string]any{"services": map[string]any{name: map[string]any{key: service[key]}}}, false)
			if err != nil {
				l.fail(d.origins.find(keyPath{"services", name, key}), referenceHint, "%v", err)
				return errReported
			}
			service[key] = child(child(one, "services"), name)[key]
		}
	}
	if d.model, err = transform.Canonical(d.model, false); err == nil && services != nil {
		d.model["services"] = services
	}
	return err
}

var portRange = regexp.MustCompile(`(\d+)-(\d+)`)

// countPorts limits the ports before compose-go expands their ranges.
func (l *loader) countPorts(at origin, ports []any) error {
	for _, port := range ports {
		text, _ := port.(string)
		size := 1
		for _, m := range portRange.FindAllStringSubmatch(text, -1) {
			first, _ := strconv.ParseUint(m[1], 10, 16) // invalid ports are reported later
			last, _ := strconv.ParseUint(m[2], 10, 16)
			size = max(size, int(last)-int(first)+1)
		}
		if l.ports += size; l.ports > maxPorts {
			l.fail(at, "publish fewer ports, or use network_mode: host", "the application has more than %d ports", maxPorts)
			return errReported
		}
	}
	return nil
}

// project selects the enabled services, checks their keys, and decodes the model.
func (l *loader) project(model map[string]any, all origins) *types.Project {
	l.origins = all
	profiles := l.selectProfiles(child(model, "services"))
	if at := l.origins.find(keyPath{"services"}); len(child(model, "services")) == 0 {
		if len(profiles) == 0 {
			l.fail(at, "define a service", "the application has no services")
		} else {
			l.fail(at, "enable profiles with --profile or the variable COMPOSE_PROFILES", "no service is enabled; the profiles are: %s", errs.ClipTo(strings.Join(profiles, ", "), 200))
		}
		return nil
	}
	l.checkKeys(model, nil, "", l.origins)
	l.declareVolumes(model)
	model["name"] = cmp.Or(l.Project, "project")
	model, err := transform.SetDefaultValues(model)
	if err == nil {
		err = validation.Validate(model)
	}
	hooks := takeHooks(model)
	if err == nil {
		model, err = composego.Normalize(model, nil)
	}
	var project *types.Project
	if err == nil {
		for name, list := range hooks {
			child(child(model, "services"), name)["pre_start"] = list
		}
		project, err = composego.ModelToProject(model, &composego.Options{Profiles: []string{"*"}, SkipResolveEnvironment: true, SkipResolveLabels: true}, types.ConfigDetails{})
	}
	if l.rejected(l.origins, err) != nil {
		return nil
	}
	return project
}

// takeHooks removes the services' pre_start hooks and returns them, so that Normalize does not copy each service's settings into
// them.
func takeHooks(model map[string]any) map[string]any {
	hooks := map[string]any{}
	for name := range child(model, "services") {
		if service := child(child(model, "services"), name); service["pre_start"] != nil {
			hooks[name] = service["pre_start"]
			delete(service, "pre_start")
		}
	}
	return hooks
}

// selectProfiles removes the services that no active profile enables, and optional dependencies on them.
// It returns the profiles of all services.
func (l *loader) selectProfiles(services map[string]any) (known []string) {
	active := l.Profiles
	if named, _ := l.variables("COMPOSE_PROFILES"); len(active) == 0 && named != "" {
		active = strings.Split(strings.ReplaceAll(named, " ", ""), ",")
	}
	for _, name := range slices.Sorted(maps.Keys(services)) {
		profiles := texts(child(services, name)["profiles"])
		known = append(known, profiles...)
		if len(profiles) > 0 && !slices.ContainsFunc(active, func(p string) bool { return p == "*" || slices.Contains(profiles, p) }) {
			l.note(l.origins.find(keyPath{"services", name}), "the service is not deployed; enable it with --profile %s", profiles[0])
			l.disabled = append(l.disabled, name)
			delete(services, name)
		}
	}
	for _, profile := range l.Profiles {
		if profile != "*" && !slices.Contains(known, profile) {
			l.fail(l.origins.find(nil), "check the spelling of the profile name", "no service has the profile %q", errs.Clip(profile))
		}
	}
	for _, service := range services {
		maps.DeleteFunc(child(service, "depends_on"), func(name string, dependency any) bool {
			return services[name] == nil && dependency.(map[string]any)["required"] == false
		})
	}
	return sortedSet(known)
}

const unknownKeyHint = "check the key's spelling and indentation, or prefix it with x-"

// renamedKeys maps the service keys of the version 1 format to their successors.
var renamedKeys = map[string]string{"dockerfile": "build.dockerfile", "log_driver": "logging.driver", "log_opt": "logging.options", "net": "network_mode"}

const referenceHint = "see the Compose file reference at https://docs.docker.com/reference/compose-file/"

var (
	mentionedPath    = regexp.MustCompile(`\b(?:services|jobs|volumes|networks|secrets|configs|include)(?:[.\[][\w.\[\]-]+)?`)
	mentionedService = regexp.MustCompile(`service "?([\w.-]+)`)
	undefinedObject  = regexp.MustCompile(`refers to undefined (volume|network|secret|config) `)
	unknownKey       = regexp.MustCompile(`^(.*?) ?additional propert(?:y|ies) '([^']*)'.* not allowed$`)
)

// rejected records a compose-go error as a problem at the key that the error mentions. It returns nil if err is nil.
func (l *loader) rejected(all origins, err error) error {
	if err == nil || errors.Is(err, errReported) {
		return err
	}
	message := strings.TrimSuffix(strings.Join(strings.Fields(err.Error()), " "), ": invalid compose project")
	split := func(text string) keyPath {
		return strings.FieldsFunc(text, func(r rune) bool { return r == '.' || r == '[' || r == ']' })
	}
	p, hint := split(mentionedPath.FindString(message)), referenceHint
	if m := mentionedService.FindStringSubmatch(message); m != nil && len(p) < 2 {
		p = keyPath{"services", m[1]}
	}
	if m := unknownKey.FindStringSubmatch(message); m != nil {
		p, message, hint = split(m[1]).with(m[2]), "unknown key", unknownKeyHint
	}
	if key, ok := strings.CutSuffix(message, " false schema"); ok {
		p, message, hint = split(key), "unknown key", unknownKeyHint
	}
	if hint == unknownKeyHint && len(p) == 3 && renamedKeys[p[2]] != "" {
		hint = "this key is from version 1 of the compose file format; use " + renamedKeys[p[2]] + " instead"
	}
	if strings.Contains(message, "depends on undefined service") {
		p, hint = p.with("depends_on"), "define that service, or enable its profile"
	}
	if m := undefinedObject.FindStringSubmatch(message); m != nil {
		p, hint = p.with(m[1]+"s"), "declare it under the top-level key "+m[1]+"s"
		if m[1] == "volume" && strings.Contains(message, "/") {
			hint = "a volume's name cannot contain a slash; to mount a folder, start the path with ./ or /"
		}
	}
	if _, cause, ok := strings.Cut(message, "failed to cast to expected type: "); ok {
		message, hint = cause, "use the type that this key expects: a number or a boolean"
	}
	at := all.find(p)
	l.fail(at, hint, "%s", strings.TrimLeft(strings.TrimPrefix(message, at.key), ": "))
	return errReported
}

// inTree reports whether a clean path is inside the tree.
func inTree(name string) bool { return fs.ValidPath(name) && !strings.HasPrefix(name, "~") }

func (l *loader) countFile(at origin) error {
	if l.files++; l.files > maxFiles {
		l.fail(at, "reduce the number of referenced files", "the compose file references more than %d files", maxFiles)
		return errReported
	}
	return nil
}

// read returns the content of a file of the tree. at is the position of the key that refers to the file.
func (l *loader) read(at origin, name string, limit int) ([]byte, error) {
	if err := l.countFile(at); err != nil {
		return nil, err
	}
	if !inTree(name) {
		l.fail(at, "move the file into the deployed folder, or deploy a parent folder and choose the compose file with -f", "%s is outside the deployed folder or repository", name)
		return nil, errReported
	}
	content, err := readRegular(l.tree, name, limit+1)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		l.fail(at, l.withExample("create the file, and check that .kontikiignore does not exclude it", name), "%s does not exist", name)
	case err != nil:
		l.fail(at, "use a regular file; symbolic links must stay inside the deployed folder or repository", "cannot read %s", name)
	case len(content) > limit:
		l.fail(at, "make the file smaller", "%s is larger than %d KiB", name, limit>>10)
	default:
		return content, l.spend(at, 0, len(content))
	}
	return nil, errReported
}

func readRegular(tree fs.FS, name string, limit int) ([]byte, error) {
	if info, err := fs.Stat(tree, name); err != nil || !info.Mode().IsRegular() { // opening a FIFO would block
		return nil, cmp.Or(err, fs.ErrInvalid)
	}
	f, err := tree.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, int64(limit)))
}

// readSecret returns the content of an env file or secret.
func (l *loader) readSecret(at origin, name string) ([]byte, error) {
	if !l.Promoted {
		return l.readSealed(at, name)
	}
	if !l.hasSecret(name) {
		message, hint := hintOf(NoOwnFile(name))
		l.fail(at, hint, "%s", message)
		return nil, errReported
	}
	return []byte(l.Variables[FileVariable(name)]), nil
}

// readSealed returns the content of an env file, config or secret. The CLI sends such files as sealed variables; see FileVariable.
func (l *loader) readSealed(at origin, name string) ([]byte, error) {
	if content, ok := l.Variables[SourceFileVariable(name)]; ok {
		return []byte(content), nil
	}
	if content, ok := l.Variables[FileVariable(name)]; ok && !l.inSource(name) { // a git push inherits the variable from an earlier deployment, but a file in the source takes precedence
		return []byte(content), nil
	}
	content, err := l.read(at, name, MaxSealedFile)
	if err == nil {
		l.app.Inputs.Secret = append(l.app.Inputs.Secret, name)
		put(&l.app.SecretFiles, name, string(content))
	}
	return content, err
}

// hasSecret reports whether readSecret would find the file.
func (l *loader) hasSecret(name string) bool {
	if l.Promoted && l.inSource(name) && !slices.Contains(l.app.Inputs.Foreign, name) {
		l.app.Inputs.Foreign = append(l.app.Inputs.Foreign, name)
	}
	_, sent := l.Variables[FileVariable(name)]
	return sent || !l.Promoted && l.inSource(name)
}

// inSource reports whether the tree has a file, even one that cannot be read.
func (l *loader) inSource(name string) bool {
	if !inTree(name) {
		return false
	}
	info, err := fs.Stat(l.tree, name)
	return err == nil && !info.IsDir() || err != nil && !errors.Is(err, fs.ErrNotExist)
}

// envFile parses an env file of the tree.
func (l *loader) envFile(at origin, name string, variables lookup, earlier map[string]string) (map[string]string, error) {
	content, err := l.readSecret(at, name)
	if err != nil {
		return nil, err
	}
	env, err := config.ParseComposeEnvFile(name, content, variables, earlier, func(warning string) {
		if !l.Partial {
			l.app.Warnings = append(l.app.Warnings, warning)
		}
	})
	if err != nil {
		l.app.Incomplete = l.Partial // with partial variables, the cause may be a variable that is set only on the cluster
		message, hint := hintOf(err)
		l.fail(at, hint, "%s", message)
		return nil, errReported
	}
	size := 0
	for _, value := range env {
		size += len(value)
	}
	return env, l.spend(at, len(env), size)
}

// withEnvFiles returns a lookup function that tries variables first and then the given env files. If files is empty, it
// uses the .env file in dir.
func (l *loader) withEnvFiles(at origin, variables lookup, files []string, dir string) (lookup, error) {
	if name := path.Join(dir, ".env"); len(files) == 0 && l.hasSecret(name) {
		files = []string{name}
	}
	defaults := map[string]string{}
	all := func(name string) (string, bool) {
		if value, ok := variables(name); ok {
			return value, true
		}
		value, ok := defaults[name]
		return value, ok
	}
	for _, name := range files {
		env, err := l.envFile(at, name, all, nil)
		if err != nil {
			return nil, err
		}
		maps.Copy(defaults, env)
	}
	return all, nil
}
