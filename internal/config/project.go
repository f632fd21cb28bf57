package config

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/source"
)

// ProjectExample is the name of the example project file.
const ProjectExample = "kontiki.project.example.yaml"

// Project is a project file resolved for one environment.
type Project struct {
	Name  string
	Spec  api.Spec // environment values are not encrypted yet
	Git   *fsm.Git
	Image *fsm.Image
	// EnvFiles lists the env_file entries of all environments. They are all treated as secret.
	EnvFiles []string
}

// Reading holds the options for reading a project file.
type Reading struct {
	File        string // file name for error messages
	Environment string // the overlay to apply; "" for none
	// Lookup returns a variable from the caller's environment. If it is nil, files that use variables are rejected.
	Lookup func(name string) (string, bool)
	// EnvFile returns the content of an env_file entry. If it is nil, files that use env_file are rejected.
	EnvFile func(name string) ([]byte, error)
	// SkipLocal ignores env_file, and the entries of env that need Lookup, instead of rejecting them.
	SkipLocal bool
	// CanEncrypt reports whether the cluster has feature.CommandSecrets. It is called only if the file needs that. nil means true.
	CanEncrypt func() bool
	// Warn, if not nil, is called for likely mistakes.
	Warn func(what string)
}

// ReadProject parses a project file. Errors have code Invalid and name the file, line and key.
func ReadProject(content []byte, r Reading) (Project, error) {
	root, err := parse(r.File, content, ProjectExample)
	if err != nil {
		return Project{}, err
	}
	if err := check(r.File, projectKeys, root, ""); err != nil {
		return Project{}, err
	}
	p := Project{EnvFiles: envFiles(root, r)}
	if root, err = overlaid(root, r); err != nil {
		return Project{}, err
	}
	d := decoder{Reading: r, p: &p, secrets: map[string]string{}}
	if err := d.keys(projectKeys, root, ""); err != nil {
		return Project{}, err
	}
	if len(d.secrets) > 0 {
		maps.Copy(d.secrets, p.Spec.Env)
		p.Spec.Env = d.secrets
	}
	p.Spec.Normalize()
	return p, p.check(r.File, root)
}

// EnvFiles returns Project.EnvFiles, even if the file's other keys are invalid. It omits names that need variables.
func EnvFiles(content []byte) []string {
	root, err := parse("", content, ProjectExample)
	if err != nil {
		return nil
	}
	return envFiles(root, Reading{})
}

// ProjectName returns the project that a project file names, or "". It ignores all other keys, so their variables and env files
// need not exist.
func ProjectName(content []byte, r Reading) (string, error) {
	root, err := parse(r.File, content, ProjectExample)
	if err != nil {
		return "", err
	}
	if root, err = overlaid(root, r); err != nil {
		return "", err
	}
	var p Project
	err = (&decoder{Reading: r, p: &p}).keys([]key{*find(projectKeys, "project")}, root, "")
	return p.Name, err
}

// EnvironmentFor returns the first environment of a project file that names the project, or "".
func EnvironmentFor(content []byte, file, project string) string {
	root, err := parse(file, content, ProjectExample)
	if err != nil || root.get(keyEnvironments) == nil {
		return ""
	}
	for _, e := range root.get(keyEnvironments).entries {
		if name, err := ProjectName(content, Reading{File: file, Environment: e.key}); err == nil && name == project {
			return e.key
		}
	}
	return ""
}

var environmentName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,62}$`)

// check rejects unknown keys, even in unused environments, and expands the short forms of values.
func check(file string, keys []key, it *item, path string) error {
	for i := range it.entries {
		e := &it.entries[i]
		if userOwn(e.key) {
			continue
		}
		k, at := find(keys, e.key), join(path, e.key)
		if k == nil {
			return bad(file, e.line, at, hintFor(at, e.key, keys), "unknown key")
		}
		if k.name == keyEnvironments {
			if err := checkEnvironments(file, e.value); err != nil {
				return err
			}
			continue
		}
		if err := expandShorthand(file, k, e, at); err != nil {
			return err
		}
		if k.keys == nil {
			continue
		}
		if e.value.form != mapping {
			err := errs.From(errForm(e.value, mapping))
			return bad(file, e.line, at, err.Hint, "%s", err.Message)
		}
		if err := check(file, k.keys, e.value, at); err != nil {
			return err
		}
	}
	return nil
}

func checkEnvironments(file string, it *item) error {
	if it.form != mapping {
		return bad(file, it.line, keyEnvironments, "use a mapping with one key per environment", "is %s; expected a mapping", it.form)
	}
	for _, e := range it.entries {
		at := join(keyEnvironments, e.key)
		switch {
		case userOwn(e.key):
			continue
		case !environmentName.MatchString(e.key):
			return bad(file, e.line, at, "use lower-case letters, digits and dashes", "%q is not a valid environment name", errs.Clip(e.key))
		case e.value.form == empty:
			continue
		case e.value.form != mapping:
			return bad(file, e.line, at, "use a mapping of the settings to override", "is %s; expected a mapping", e.value.form)
		}
		if err := check(file, versionKeys(), e.value, at); err != nil {
			return err
		}
	}
	return nil
}

// fromCaller marks a variable that is listed without a value, and is read from the caller's environment.
var fromCaller = &item{form: empty}

// expandShorthand expands the string forms of image, git, build, snapshots and failover, and NAME=VALUE lists, into mappings so that overlays can be
// merged.
func expandShorthand(file string, k *key, e *entry, at string) error {
	switch {
	case k.name == "image" && k.keys == nil: // build.image is text
	case (k.name == "image" || k.name == "git" || k.name == "build" || k.name == "snapshots" || k.name == "failover") && e.value.form == scalar, k.name == keyCompose && (e.value.form == scalar || e.value.form == list):
		name := k.keys[0].name
		e.value = &item{form: mapping, line: e.line, entries: []entry{{name, e.value.line, e.value}}}
	case slices.Contains([]string{"env", "args", "labels", "sysctls"}, k.name) && e.value.form == list:
		vars := &item{form: mapping, line: e.line}
		for _, sub := range e.value.items {
			if sub.form != scalar {
				return bad(file, sub.line, at, "write NAME=VALUE", "an entry is %s; expected a string", sub.form)
			}
			name, value, given := strings.Cut(sub.text, "=")
			if i := slices.IndexFunc(vars.entries, func(e entry) bool { return e.key == name }); i >= 0 {
				return bad(file, sub.line, at, "remove one of them", "duplicate variable, first set at line %d", vars.entries[i].line)
			}
			v := fromCaller
			if given {
				v = &item{form: scalar, line: sub.line, text: value}
			}
			vars.entries = append(vars.entries, entry{name, sub.line, v})
		}
		e.value = vars
	}
	return nil
}

// envFiles returns the env_file entries at the top level and in all environments. It skips file names that refer to
// unset variables, because those are an error only in the selected environment.
func envFiles(root *item, r Reading) (files []string) {
	levels := []*item{root}
	if all := root.get(keyEnvironments); all != nil {
		for _, e := range all.entries {
			levels = append(levels, e.value)
		}
	}
	for _, level := range levels {
		it := level.get(keyEnvFile)
		if it == nil {
			continue
		}
		for _, one := range append([]*item{it}, it.items...) {
			if name, err := interpolate(one.text, r.Lookup); err == nil && one.form == scalar {
				files = append(files, name)
			}
		}
	}
	return files
}

// overlaid merges the selected environment's overlay into root.
func overlaid(root *item, r Reading) (*item, error) {
	if r.Environment == "" {
		return root, nil
	}
	var known []string
	if all := root.get(keyEnvironments); all != nil {
		for _, e := range all.entries {
			if e.key == r.Environment && !userOwn(e.key) {
				return merged(root, e.value), nil
			}
			if !userOwn(e.key) {
				known = append(known, e.key)
			}
		}
	}
	hint := "the file defines no environments"
	if len(known) > 0 {
		hint = "use one of the environments that the file defines: " + strings.Join(known, ", ")
	}
	return nil, bad(r.File, 1, keyEnvironments, hint, "environment %q is not defined", errs.Clip(r.Environment))
}

// merged merges over into base. Mappings are merged by key; other values are replaced.
func merged(base, over *item) *item {
	if over.form == empty && over != fromCaller {
		return base
	}
	if base == nil || base.form != mapping || over.form != mapping {
		return over
	}
	out := &item{form: mapping, line: over.line, entries: slices.Clone(base.entries)}
	for _, e := range over.entries {
		i := slices.IndexFunc(out.entries, func(b entry) bool { return b.key == e.key })
		if i < 0 {
			out.entries = append(out.entries, e)
			continue
		}
		out.entries[i] = entry{e.key, e.line, merged(out.entries[i].value, e.value)}
	}
	return out
}

// check validates the project as a deployment. Errors name the line in the file.
func (p *Project) check(file string, root *item) error {
	switch {
	case p.Git != nil && p.Image != nil:
		return bad(file, root.get("image").line, "image", "remove one of them", "git and image cannot both be set")
	case p.Image != nil && p.Spec.Compose != nil:
		return bad(file, root.get("image").line, "image", "remove one of them", "compose and image cannot both be set")
	case p.Git != nil && p.Git.URL == "":
		return bad(file, root.get("git").line, "git.url", "set the repository's URL", "is missing")
	case p.Image != nil && p.Image.Reference == "":
		return bad(file, root.get("image").line, "image.reference", "set the image reference", "is missing")
	}
	if p.Name != "" {
		if err := fsm.CheckName("project", p.Name); err != nil {
			return at(file, root, "project", err)
		}
	}
	if s := p.Spec.Snapshots; s != nil && s.Hook == nil {
		s.Off = false // an empty policy means the same, and older servers reject this field
	}
	if access := root.get("access"); access != nil && (p.Spec.Edge == nil || p.Spec.Edge.Access == nil || !p.Spec.Edge.Access.Restricted()) {
		return bad(file, access.line, "access", `list the allowed users or networks, or remove "access" to make the project public`, "must list at least one user or network; otherwise the project would be public")
	}
	if err := cmp.Or(p.Spec.WithDefaults().Validate(), source.CheckWatch(p.Spec.Watch)); err != nil {
		return at(file, root, errs.From(err).Field, err)
	}
	return nil
}

// at adds a file position to a field error: the field's line, or that of its nearest parent in the file.
func at(file string, root *item, field string, err error) error {
	if field == "resources.milli_cpu" {
		field = "resources.cpus"
	}
	line, it := 1, root
	for part := range strings.FieldsFuncSeq(field, func(r rune) bool { return r == '.' || r == '[' }) {
		if it.form != mapping || it.get(part) == nil {
			break
		}
		it = it.get(part)
		line = it.line
	}
	e := errs.From(err)
	return bad(file, line, field, e.Hint, "%s", strings.TrimPrefix(e.Message, fmt.Sprintf("%s: ", field)))
}
