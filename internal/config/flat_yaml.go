package config

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"

	"kontiki/errs"
)

// Value is a configured value and its origin for error messages: a flag, an environment variable or file:line:key.
type Value struct{ Text, Origin string }

// ReadFlat reads a flat YAML file that has only the given keys, each with a scalar value. The keys in lists may also
// have a list, or a mapping for name=value pairs; their items are joined with commas. example names a sample file for
// hints. Errors have code Invalid and name the file, line and key.
func ReadFlat(file string, keys []string, example string, lists ...string) (map[string]Value, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, errs.New(errs.Invalid, "failed to read configuration: %w", err).WithHint("specify an existing file with --config")
	}
	root, err := parse(file, content, example)
	if err != nil {
		return nil, err
	}
	found := map[string]Value{}
	for _, e := range root.entries {
		switch {
		case userOwn(e.key):
			continue
		case !slices.Contains(keys, e.key):
			return nil, bad(file, e.line, e.key, unknownHint(e.key, keys), "unknown key")
		}
		text, flat := flatten(e.value)
		if !flat || (e.value.form == mapping || e.value.form == list) && !slices.Contains(lists, e.key) {
			return nil, bad(file, e.line, e.key, "use the form key: value", "expected a single value")
		}
		found[e.key] = Value{Text: text, Origin: fmt.Sprintf("%s:%d:%s", file, e.line, e.key)}
	}
	return found, nil
}

// flatten returns a scalar's text, or the comma-separated items of a list or mapping. flat is false if they are nested.
func flatten(it *item) (text string, flat bool) {
	var all []string
	flat = true
	for _, sub := range it.items {
		all, flat = append(all, sub.text), flat && sub.form == scalar
	}
	for _, e := range it.entries {
		all, flat = append(all, e.key+"="+e.value.text), flat && e.value.form == scalar
	}
	return it.text + strings.Join(all, ","), flat
}

// WriteFlat encodes key-value pairs, in order, in the format that ReadFlat reads.
func WriteFlat(pairs ...[2]string) ([]byte, error) {
	var all yaml.MapSlice
	for _, p := range pairs {
		all = append(all, yaml.MapItem{Key: p[0], Value: p[1]})
	}
	return yaml.Marshal(all)
}

func unknownHint(key string, keys []string) string {
	if near := errs.Nearest(key, keys); near != "" {
		return fmt.Sprintf("did you mean %s?", near)
	}
	return "valid keys are: " + strings.Join(keys, ", ")
}
