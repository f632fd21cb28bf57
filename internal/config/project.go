package config

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// ProjectExample shows the project file's form.
const ProjectExample = "kontiki.project.example.yaml"

// Project is what a project file says of one environment.
type Project struct {
	Name  string
	Spec  api.Spec // its env is in clear
	Git   *fsm.Git
	Image *fsm.Image
	// EnvFiles are the files that env_file names, those of other environments too: all of them are secret.
	EnvFiles []string
}

// Reading is how a project file is read.
type Reading struct {
	File        string // its name, for messages
	Environment string // whose overlay is used; "" for none
	// Lookup gives a variable of the environment of whoever reads; nil refuses files that want one.
	Lookup func(name string) (string, bool)
	// EnvFile gives the content of a file that env_file names; nil refuses files that name one.
	EnvFile func(name string) ([]byte, error)
	// Warn, when not nil, is told what is probably meant otherwise.
	Warn func(what string)
}

// ReadProject reads a project file. The errors are of code Invalid and name file, line and key.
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
	if err := (&decoder{Reading: r, p: &p}).keys(projectKeys, root, ""); err != nil {
		return Project{}, err
	}
	return p, p.check(r.File, root)
}

var environmentName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,62}$`)

// check refuses unknown keys everywhere, in environments that are not used too, and brings the short forms of values
// into the long ones.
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
		if err := lengthen(file, k, e, at); err != nil {
			return err
		}
		if k.keys == nil {
			continue
		}
		if e.value.form != mapping {
			err := errs.From(errForm(e.value, mapping))
			return bad(file, e.line, at, cmp.Or(misformed[plain(at)], err.Hint), "%s", err.Message)
		}
		if err := check(file, k.keys, e.value, at); err != nil {
			return err
		}
	}
	return nil
}

func checkEnvironments(file string, it *item) error {
	if it.form != mapping {
		return bad(file, it.line, keyEnvironments, "write the environments' names as keys", "is %s", it.form)
	}
	for _, e := range it.entries {
		at := join(keyEnvironments, e.key)
		switch {
		case userOwn(e.key):
			continue
		case !environmentName.MatchString(e.key):
			return bad(file, e.line, at, "use small letters, digits and dashes", "%q cannot be the name of an environment", errs.Clip(e.key))
		case e.value.form == empty:
			continue
		case e.value.form != mapping:
			return bad(file, e.line, at, "write what differs as keys", "is %s", e.value.form)
		}
		if err := check(file, versionKeys(), e.value, at); err != nil {
			return err
		}
	}
	return nil
}

// fromCaller is the value of a variable that is named without one.
var fromCaller = &item{form: empty}

// lengthen makes image: text and git: text into keys, and lists of NAME=VALUE into names and values, so that all that
// is to be merged is a mapping.
func lengthen(file string, k *key, e *entry, at string) error {
	switch {
	case (k.name == "image" || k.name == "git") && e.value.form == scalar:
		name := k.keys[0].name
		e.value = &item{form: mapping, line: e.line, entries: []entry{{name, e.value.line, e.value}}}
	case (k.name == "env" || k.name == "args") && e.value.form == list:
		vars := &item{form: mapping, line: e.line}
		for _, sub := range e.value.items {
			if sub.form != scalar {
				return bad(file, sub.line, at, "write NAME=VALUE", "is %s", sub.form)
			}
			name, value, given := strings.Cut(sub.text, "=")
			if i := slices.IndexFunc(vars.entries, func(e entry) bool { return e.key == name }); i >= 0 {
				return bad(file, sub.line, at, "keep one of the two", "a variable stands twice, first at line %d", vars.entries[i].line)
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

// envFiles gives what env_file names at the top and in all environments, but for names with variables that are not set:
// the environment that is used has none.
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

// overlaid puts the overlay of the environment over the rest.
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
	hint := "it has none"
	if len(known) > 0 {
		hint = "it has: " + strings.Join(known, ", ")
	}
	return nil, bad(r.File, 1, keyEnvironments, hint, "there is no environment %q", errs.Clip(r.Environment))
}

// merged gives base with over: maps key by key, all else replaced.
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

// check holds the whole to what a deployment may be, and says where it is not.
func (p *Project) check(file string, root *item) error {
	switch {
	case p.Git != nil && p.Image != nil:
		return bad(file, root.get("image").line, "image", "keep one of the two", "a version is made from git or from an image, not from both")
	case p.Git != nil && p.Git.URL == "":
		return bad(file, root.get("git").line, "git.url", "give the repository's address", "is missing")
	case p.Image != nil && p.Image.Reference == "":
		return bad(file, root.get("image").line, "image.reference", "give the image", "is missing")
	}
	if p.Name != "" {
		if err := fsm.CheckName("project", p.Name); err != nil {
			return at(file, root, "project", err)
		}
	}
	if access := root.get("access"); access != nil && (p.Spec.Edge == nil || p.Spec.Edge.Access == nil || !p.Spec.Edge.Access.Restricted()) {
		return bad(file, access.line, "access", "name users or networks, or leave access out to admit everybody", "names neither a user nor a network, so everybody could use the project")
	}
	if err := p.Spec.Over(fsm.DefaultSpec()).Validate(); err != nil {
		return at(file, root, errs.From(err).Field, err)
	}
	return nil
}

// at says of an error about a field which line of the file is meant: that of the field, or of the innermost key that
// is there.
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
