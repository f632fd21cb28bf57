package compose

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"kontiki/errs"
)

// document is one YAML document of a compose file, with its aliases and variables expanded.
type document struct {
	model   map[string]any
	origins origins
	// replaces lists the values tagged !reset or !override, which are removed from earlier files before merging.
	replaces []keyPath
}

// decoder converts the YAML nodes of one document.
type decoder struct {
	*loader
	document
	file   string
	lookup lookup
}

// errReported is returned after a problem has been recorded, when loading cannot continue.
var errReported = errors.New("the compose file has errors")

// omitted is decoded in place of a value that is left out of the model.
type omitted struct{}

var errorLine = regexp.MustCompile(`(?:line |\bL)(\d+)`)

// parse decodes the documents of a compose file.
func (l *loader) parse(file string, content []byte, variables lookup) ([]document, error) {
	var documents []document
	for in := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var root yaml.Node
		if err := in.Decode(&root); errors.Is(err, io.EOF) {
			return documents, nil
		} else if err != nil {
			at := origin{file: file, line: 1}
			if lines := errorLine.FindAllStringSubmatch(err.Error(), -1); lines != nil {
				at.line, _ = strconv.Atoi(lines[len(lines)-1][1]) // the pattern matches only digits
			}
			l.fail(at, "check the indentation and quotes; YAML does not allow tabs", "invalid YAML: %s", strings.TrimPrefix(err.Error(), "yaml: "))
			return nil, errReported
		}
		if len(documents) > 0 && l.countFile(origin{file: file, line: root.Line}) != nil {
			return nil, errReported
		}
		l.template.addServices(root.Content[0])
		d := decoder{loader: l, document: document{origins: origins{"": {file: file, line: 1}}}, file: file, lookup: variables}
		value, err := d.value(root.Content[0], nil, 0)
		if err != nil {
			return nil, err
		}
		if value == nil {
			continue
		}
		var ok bool
		if d.model, ok = value.(map[string]any); !ok {
			return nil, d.invalid(&root, nil, `start the file with the line "services:"`, "the top level is not a mapping")
		}
		documents = append(documents, d.document)
	}
}

func (d *decoder) at(n *yaml.Node, p keyPath) origin {
	return origin{file: d.file, line: n.Line, key: strings.Join(p, ".")}
}

func (d *decoder) invalid(n *yaml.Node, p keyPath, hint, format string, args ...any) error {
	d.fail(d.at(n, p), hint, format, args...)
	return errReported
}

// spend counts values and bytes against the limits of the whole application.
func (l *loader) spend(at origin, values, size int) error {
	l.values, l.text = l.values+values, l.text+size
	if l.values <= maxValues && l.text <= maxText {
		return nil
	}
	l.fail(at, "remove nested aliases, or split the application", "the application expands to more than %d values or %d MiB", maxValues, maxText>>20)
	return errReported
}

func (d *decoder) value(n *yaml.Node, p keyPath, depth int) (any, error) {
	if err := d.spend(origin{file: d.file, line: n.Line}, 1, 0); err != nil {
		return nil, err
	}
	if depth > maxDepth {
		return nil, d.invalid(n, nil, "check for an alias that refers to its own anchor", "values are nested more than %d deep", maxDepth)
	}
	if n.Kind == yaml.SequenceNode && len(n.Content) > maxEntries || len(n.Content) > 2*maxEntries {
		return nil, d.invalid(n, p, "shorten the list or mapping", "the list or mapping has more than %d entries", maxEntries)
	}
	if n.Tag == "!reset" || n.Tag == "!override" {
		d.replaces = append(d.replaces, p)
	}
	switch {
	case n.Tag == "!reset":
		return omitted{}, nil
	case n.Kind == yaml.AliasNode:
		return d.value(n.Alias, p, depth+1)
	case n.Kind == yaml.MappingNode:
		return d.mapping(n, p, depth)
	case n.Kind != yaml.SequenceNode:
		return d.scalar(n, p)
	}
	list := []any{}
	for _, item := range n.Content {
		at := p.with(strconv.Itoa(len(list)))
		if err := d.record(item, at); err != nil {
			return nil, err
		}
		value, err := d.value(item, at, depth+1)
		if err != nil {
			return nil, err
		}
		if value != (omitted{}) {
			list = append(list, value)
		}
	}
	return list, nil
}

// record notes the line of a path.
func (d *decoder) record(n *yaml.Node, p keyPath) error {
	id, at := p.id(), origin{file: d.file, line: n.Line}
	d.document.origins[id] = at
	return d.spend(at, 0, len(id))
}

// mapping decodes a mapping. Its own keys win over merged ones, and an earlier merged mapping wins over a later one.
func (d *decoder) mapping(n *yaml.Node, p keyPath, depth int) (any, error) {
	out := map[string]any{}
	return out, d.fill(out, map[string]bool{}, n, p, depth)
}

// fill adds the entries of n to out, except for the keys in taken.
func (d *decoder) fill(out map[string]any, taken map[string]bool, n *yaml.Node, p keyPath, depth int) error {
	var merged []*yaml.Node
	lines := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key, node := resolveAlias(pair[0]), pair[1]
		if err := d.spend(origin{file: d.file, line: key.Line}, 1, 0); err != nil {
			return err
		}
		if first, twice := lines[key.Value]; twice || key.Kind != yaml.ScalarNode {
			hint := "remove the duplicate key"
			if key.ShortTag() == "!!merge" {
				hint = "merge several anchors with one list, such as <<: [*first, *second]"
			}
			return d.invalid(key, p, hint, "invalid or duplicate key %q, first used at line %d", errs.Clip(key.Value), first)
		}
		lines[key.Value] = key.Line
		if key.ShortTag() == "!!merge" {
			if merged = []*yaml.Node{node}; resolveAlias(node).Kind == yaml.SequenceNode {
				merged = resolveAlias(node).Content
			}
			continue
		}
		if taken[key.Value] {
			continue
		}
		taken[key.Value] = true
		at := p.with(key.Value)
		if len(p) == 0 && strings.HasPrefix(key.Value, "x-") && key.Value != extension {
			continue // skip top-level x- keys: they only hold YAML anchors, which are decoded where they are used
		}
		if err := d.record(key, at); err != nil {
			return err
		}
		value, err := d.value(node, at, depth+1)
		if err != nil {
			return err
		}
		if value != (omitted{}) {
			out[key.Value] = value
		}
	}
	for _, m := range merged {
		if m = resolveAlias(m); m.Kind != yaml.MappingNode || depth > maxDepth {
			return d.invalid(m, p, "the merge key requires an alias of a mapping, such as <<: *defaults", "invalid merge key (<<)")
		}
		if err := d.spend(origin{file: d.file, line: m.Line}, 1, 0); err != nil {
			return err
		}
		if err := d.fill(out, taken, m, p, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func (d *decoder) scalar(n *yaml.Node, p keyPath) (any, error) {
	if err := d.spend(origin{file: d.file, line: n.Line}, 0, len(n.Value)); err != nil {
		return nil, err
	}
	plain := *n
	if plain.Tag == "!override" {
		plain.Tag, plain.Style = "", plain.Style&^yaml.TaggedStyle
	}
	var value any
	if err := plain.Decode(&value); err != nil {
		return nil, d.invalid(n, p, "put the value in quotes", "invalid value")
	}
	switch value.(type) {
	case nil, bool, int, float64:
		return value, nil
	}
	if p.is("services.*.volumes.*.content") { // like Coolify, do not expand variables in inline file content
		return n.Value, nil
	}
	return d.interpolate(n, p)
}

func (d *decoder) interpolate(n *yaml.Node, p keyPath) (any, error) {
	e := expansion{lookup: d.lookup, fallback: d.templateValue, requiredDefaults: d.template != nil}
	if d.Partial && len(p) > 3 && p[0] == "services" && (p[2] == "ports" || p[2] == extension && p[3] == "routes") {
		e.lookup = func(name string) (string, bool) {
			if _, given := d.Variables[name]; !given {
				d.app.exposing = sortedSet(append(d.app.exposing, name))
			}
			return d.lookup(name)
		}
	}
	if err := e.expand(n.Value, 0); err != nil {
		return nil, d.invalid(n, p, "write ${NAME}, ${NAME:-default} or ${NAME:?error}, and $$ for a dollar sign", "%v", err)
	}
	at := d.at(n, p)
	if d.use(p, e.used) > maxEntries || len(d.app.Generated) > maxGenerated {
		return nil, d.invalid(n, p, "reduce the number of ${...} variables in the compose file", "too many variables: more than %d variables in one key, or more than %d generated variables", maxEntries, maxGenerated)
	}
	if err := d.spend(at, 0, e.out.Len()); err != nil {
		return nil, err
	}
	if d.Partial {
		return d.partialValue(p, &e), nil
	}
	for _, missing := range []struct {
		names []string
		set   map[string]origin
	}{{e.unset, d.unset}, {e.required, d.required}} {
		for _, name := range missing.names {
			if _, known := missing.set[name]; !known {
				missing.set[name] = at
			}
		}
	}
	return e.out.String(), nil
}

// use records that the value at p comes from variables. The variables are recorded under the enclosing service key,
// such as command. It returns the number of variables recorded for that key.
func (d *decoder) use(p keyPath, variables map[string]string) int {
	if len(variables) == 0 || len(variables) > maxEntries {
		return len(variables)
	}
	for name, value := range variables {
		d.noteUse(name, value)
	}
	depth := 3
	if len(p) > 3 && (p[2] == "build" || p[2] == "volumes") {
		depth = 4
	}
	id := p[:min(len(p), depth)].id()
	at := d.document.origins[id]
	for name := range variables {
		if !slices.Contains(at.variables, name) {
			at.variables = append(at.variables, name)
		}
	}
	d.document.origins[id] = at
	return len(at.variables)
}

// partialValue returns a placeholder for a value whose variables are not set locally but may be set on the cluster.
func (d *decoder) partialValue(p keyPath, e *expansion) any {
	if len(e.unset)+len(e.required) == 0 {
		return e.out.String()
	}
	if len(p) > 2 && (p[0] == "services" || p[0] == "jobs") {
		switch p[2] {
		case "image":
			return "named-by-a-variable"
		case "environment", "command", "entrypoint", "labels":
			return e.out.String() + "x"
		case "build", "healthcheck", "pre_start":
			if slices.ContainsFunc(p[3:], func(key string) bool { return slices.Contains([]string{"args", "test", "command", "environment"}, key) }) {
				return e.out.String() + "x"
			}
		}
	}
	d.app.Incomplete = true
	if p.is("services.*.volumes.*.source") { // return a placeholder, because the long syntax requires a source
		return "/unknown"
	}
	return omitted{}
}
