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

// ReadFlat reads a flat YAML file that has only the given keys, each with a scalar value. example names a sample file
// for hints. Errors have code Invalid and name the file, line and key.
func ReadFlat(file string, keys []string, example string) (map[string]Value, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, errs.New(errs.Invalid, "read configuration: %w", err).WithHint("specify an existing file with --config")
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
		case e.value.form == mapping || e.value.form == list:
			return nil, bad(file, e.line, e.key, "write it as key: value", "not a single value")
		}
		found[e.key] = Value{Text: e.value.text, Origin: fmt.Sprintf("%s:%d:%s", file, e.line, e.key)}
	}
	return found, nil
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
	return "the keys are: " + strings.Join(keys, ", ")
}

// SplitList splits a value at commas and spaces.
func SplitList(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == ',' || r == ' ' })
}
