package compose

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/override"

	"kontiki/errs"
)

// The functions in this file work on compose-go's untyped model: nested map[string]any and []any.

// child returns the mapping at a key of a mapping, or nil.
func child(parent any, key string) map[string]any {
	m, _ := parent.(map[string]any)
	value, _ := m[key].(map[string]any)
	return value
}

// items returns the list at a key of a mapping, or nil.
func items(parent any, key string) []any {
	m, _ := parent.(map[string]any)
	list, _ := m[key].([]any)
	return list
}

// texts returns a string or a list of strings as a slice.
func texts(value any) (out []string) {
	if text, ok := value.(string); ok {
		return []string{text}
	}
	list, _ := value.([]any)
	for _, item := range list {
		out = append(out, fmt.Sprint(item))
	}
	return out
}

// remove deletes the value at a path of mappings.
func remove(model map[string]any, p keyPath) {
	for ; len(p) > 1; p = p[1:] {
		model = child(model, p[0])
	}
	if len(p) == 1 {
		delete(model, p[0])
	}
}

// clone returns a deep copy of a value, and adds its size to values and bytes.
func clone(value any, values, bytes *int) any {
	*values++
	switch v := value.(type) {
	case string:
		*bytes += len(v)
	case []any:
		out := make([]any, len(v))
		for i, item := range v {
			out[i] = clone(item, values, bytes)
		}
		return out
	case map[string]any:
		out := make(map[string]any, len(v))
		for key, item := range v {
			*bytes += len(key)
			out[key] = clone(item, values, bytes)
		}
		return out
	}
	return value
}

// join resolves a path in a compose file against dir. It keeps absolute paths, home directories, URLs and a trailing slash.
func join(dir, name string) string {
	if name == "" || path.IsAbs(name) || name[0] == '~' || isRemote(name) {
		return name
	}
	if !strings.HasSuffix(name, "/") {
		return path.Join(dir, name)
	}
	return path.Join(dir, name) + "/"
}

func isRemote(name string) bool {
	return strings.Contains(name, "://") || strings.HasPrefix(name, "git@") || strings.HasPrefix(name, "github.com/")
}

// resolve rewrites a document so that it can be merged with files from other directories. It makes paths relative to
// the tree's root, and fills in the variables that are listed without a value.
func (l *loader) resolve(d *document, s scope) {
	rebase := func(parent any, key string) {
		if m, ok := parent.(map[string]any); ok {
			if name, ok := m[key].(string); ok {
				m[key] = join(s.dir, name)
			}
		}
	}
	for _, kind := range []string{"configs", "secrets"} {
		for name, object := range child(d.model, kind) {
			rebase(object, "file")
			if fields, _ := object.(map[string]any); fields["environment"] != nil {
				put(&l.objectVariables, keyPath{kind, name}.id(), s.variables)
			}
		}
	}
	for _, secret := range child(d.model, "secrets") {
		l.collectSecret(secret, "file")
	}
	for name := range child(d.model, "services") {
		service, p := child(d.model["services"], name), keyPath{"services", name}
		rebase(service["build"], "context")
		rebase(service["extends"], "file")
		for _, file := range items(service, "env_file") {
			rebase(file, "path")
			l.collectSecret(file, "path")
		}
		for i, file := range texts(service["label_file"]) {
			items(service, "label_file")[i] = join(s.dir, file)
		}
		for i, item := range items(service, "volumes") {
			mount := item.(map[string]any)
			if mount["type"] == "bind" {
				rebase(mount, "source")
			}
			// Merging changes list indexes, so identify a mount by its target, which is unique.
			d.origins[p.with("volumes", path.Clean(fmt.Sprint(mount["target"]))).id()] = d.origins[p.with("volumes", strconv.Itoa(i)).id()]
		}
		l.passThrough(service, "environment", s.variables)
		for _, hook := range items(service, "pre_start") {
			l.passThrough(hook.(map[string]any), "environment", s.variables)
		}
		if passed := l.passThrough(child(service, "build"), "args", s.variables); len(passed) > 0 {
			at := d.origins[p.with("build", "args").id()]
			at.variables = append(at.variables, passed...)
			d.origins[p.with("build", "args").id()] = at
		}
	}
}

// passThrough converts a list of variables to a mapping, and looks up those without a value. It returns the names that it found.
func (l *loader) passThrough(parent map[string]any, key string, variables lookup) (found []string) {
	env := child(parent, key)
	if list := items(parent, key); list != nil {
		env = map[string]any{}
		for _, entry := range texts(list) {
			name, value, ok := strings.Cut(entry, "=")
			if env[name] = nil; ok {
				env[name] = value
			}
		}
		parent[key] = env
	}
	for name, value := range env {
		if value != nil && !l.template.declaresURL(name, fmt.Sprint(value)) {
			continue
		}
		value, ok := variables(name)
		if !ok {
			value, ok = l.templateValue(name)
		}
		if ok {
			env[name], found = value, append(found, name)
			l.noteUse(name, value)
		} else if env[name] == nil {
			l.valueless = append(l.valueless, name)
		}
	}
	return found
}

// include merges a document over the applications that it includes.
func (l *loader) include(d *document, s scope) error {
	all := document{model: map[string]any{}, origins: origins{}}
	for i, item := range items(d.model, "include") {
		at := d.origins.find(keyPath{"include", strconv.Itoa(i)})
		entry, _ := item.(map[string]any)
		paths := func(key string) (out []string) {
			for _, name := range texts(entry[key]) {
				out = append(out, join(s.dir, name))
			}
			return out
		}
		files := paths("path")
		if len(files) == 0 || slices.ContainsFunc(files, isRemote) {
			l.fail(at, "copy the file into the deployed folder, and update the include's path", "included files must be inside the deployed folder or repository")
			return errReported
		}
		inner := scope{dir: path.Dir(files[0]), including: s.including}
		if dirs := paths("project_directory"); len(dirs) > 0 {
			inner.dir = path.Clean(dirs[0])
		}
		var err error
		if inner.variables, err = l.withEnvFiles(at, s.variables, paths("env_file"), inner.dir); err != nil {
			return err
		}
		included, err := l.mergeFiles(at, files, inner)
		if err != nil {
			return err
		}
		if err := l.merge(&all, included); err != nil {
			return err
		}
	}
	if d.model["include"] == nil {
		return nil
	}
	delete(d.model, "include")
	err := l.merge(&all, *d)
	d.model, d.origins = all.model, all.origins
	return err
}

// extend replaces a service of the document with the result of its extends key.
func (l *loader) extend(d *document, name string, s scope, depth int) error {
	service, p := child(d.model["services"], name), keyPath{"services", name}
	extends := child(service, "extends")
	if extends == nil {
		return nil
	}
	at, baseName := d.origins.find(p.with("extends")), fmt.Sprint(extends["service"])
	if depth > maxDepth {
		l.fail(at, "remove one of the extends keys", "circular extends, or an extends chain of more than %d services", maxDepth)
		return errReported
	}
	from := d
	if file, ok := extends["file"].(string); ok {
		s = scope{dir: path.Dir(file), variables: s.variables}
		documents, err := l.documents(at, path.Clean(file), s)
		if err != nil {
			return err
		}
		from = &document{model: map[string]any{}, origins: origins{}}
		for _, other := range documents {
			if err := l.merge(from, other); err != nil {
				return err
			}
		}
	}
	if !slices.Contains(slices.Collect(maps.Keys(child(from.model, "services"))), baseName) {
		l.fail(at, "check the service name and the file in the extends key", "service %q is not defined", errs.Clip(baseName))
		return errReported
	}
	if err := l.extend(from, baseName, s, depth+1); err != nil {
		return err
	}
	var values, bytes int
	base := clone(child(from.model["services"], baseName), &values, &bytes).(map[string]any)
	if err := l.spend(at, values, bytes); err != nil {
		return err
	}
	for _, replaced := range d.replaces {
		if len(replaced) > 2 && slices.Equal(replaced[:2], p) {
			remove(base, replaced[2:])
		}
	}
	merged, err := override.ExtendService(base, service)
	if err != nil {
		l.fail(at, referenceHint, "%v", err)
		return errReported
	}
	delete(merged, "extends")
	child(d.model, "services")[name] = merged
	inherited := from.origins.moved(keyPath{"services", baseName}, p)
	inherited.add(d.origins.moved(p, p))
	maps.Copy(d.origins, inherited)
	return nil
}
