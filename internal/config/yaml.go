package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"kontiki/errs"
	"kontiki/internal/base/textfile"
)

// Limits on a document's size, including after alias expansion.
const (
	maxNodes    = 20_000
	maxNesting  = 32
	maxFileSize = 64 << 10 // bytes
)

// form is the type of a YAML node.
type form string

const (
	scalar  form = "a single value"
	mapping form = "a mapping"
	list    form = "a list"
	empty   form = "empty"
)

// item is a YAML node with its line number.
type item struct {
	form    form
	line    int
	text    string  // a scalar's text as it was written
	entries []entry // a mapping's entries in file order
	items   []*item // a list's items
}

type entry struct {
	key   string
	line  int
	value *item
}

func (it *item) get(key string) *item {
	for _, e := range it.entries {
		if e.key == key {
			return e.value
		}
	}
	return nil
}

// userOwn reports whether a key is an extension that Kontiki ignores.
func userOwn(key string) bool { return strings.HasPrefix(key, "x-") }

// bad returns an error for a position in a file.
func bad(file string, line int, key, hint, format string, args ...any) error {
	where := fmt.Sprintf("%s:%d", file, line)
	if key != "" {
		where += ":" + key
	}
	e := errs.New(errs.Invalid, "%s: %w", where, fmt.Errorf(format, args...)).WithField(key)
	e.Hint = hint
	return e
}

// parse parses a document whose root is a mapping. An empty document is an empty mapping.
func parse(file string, content []byte, example string) (*item, error) {
	if len(content) > maxFileSize {
		return nil, bad(file, 1, "", "make the file shorter", "the file is longer than %d bytes", maxFileSize)
	}
	content, err := textfile.Decode(file, content)
	if err != nil {
		return nil, err
	}
	documents, err := loadDocuments(content)
	if err != nil {
		return nil, syntaxError(file, content, err, example)
	}
	b, root := &builder{file: file}, &item{form: mapping, line: 1}
	for i, body := range slices.DeleteFunc(documents, isNull) {
		if i > 0 {
			return nil, bad(file, body.Line, "", "keep only one YAML document", "the file has several YAML documents")
		}
		if root, err = b.build(body, 0); err != nil {
			return nil, err
		}
		if root.form != mapping {
			return nil, bad(file, root.line, "", "use the form key: value", "the top level is not a mapping")
		}
	}
	return root, nil
}

// syntaxError rewords a parser error. The result never quotes the document, which may contain secrets.
func syntaxError(file string, content []byte, err error, example string) error {
	e := &yaml.LoadError{Message: "invalid YAML"}
	errors.As(err, &e)
	lines := strings.Split(strings.TrimRight(string(content), "\n"), "\n")
	line := min(max(1, e.Mark.Line), len(lines)) // the end of the file has no line of its own
	switch {
	case strings.HasPrefix(e.Message, "unknown anchor"):
		return bad(file, line, "", "quote a string that begins with *, or define the anchor &name before the alias *name", "an alias (*) refers to an undefined anchor")
	case strings.Contains(e.Message, "Unicode character escape"):
		return bad(file, line, "", "use the character itself instead of an escape sequence", "invalid \\u escape sequence")
	case strings.Contains(e.ContextMsg, "quoted scalar") || strings.Contains(e.ContextMsg, "simple key") || strings.Contains(e.ContextMsg, "flow") && e.Mark.Column == 1:
		line = min(line, e.ContextMark.Line) // where the unfinished string, key or collection begins
	case strings.HasPrefix(e.Message, "mapping values") && line > 1 && strings.Count(lines[line-1]+" ", ": ") == 1:
		line-- // this key continues the text of the line above, which probably lacks its colon
	}
	return bad(file, line, "", "see the example: "+example, "%s", e.Message)
}

func isNull(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && n.Style == 0 && n.ShortTag() == "!!null"
}

// builder converts the parser's tree to items. Aliases are expanded at each use and count toward the limits, which also ends
// an alias that refers to itself.
type builder struct {
	file  string
	nodes int
}

func (b *builder) build(n *yaml.Node, depth int) (*item, error) {
	it := &item{line: n.Line}
	switch b.nodes++; {
	case b.nodes > maxNodes || depth > maxNesting:
		return nil, bad(b.file, n.Line, "", "remove values or reduce the nesting", "the file has too many values")
	case n.Style&yaml.TaggedStyle != 0 || n.Tag == "!":
		return nil, bad(b.file, n.Line, "", "use only plain YAML keys, values and lists", "tag is not supported")
	case n.Kind == yaml.AliasNode:
		return b.build(n.Alias, depth+1)
	case n.Kind == yaml.MappingNode:
		return b.mapping(it, n, depth)
	case n.Kind == yaml.SequenceNode:
		it.form = list
		for _, v := range n.Content {
			sub, err := b.build(v, depth+1)
			if err != nil {
				return nil, err
			}
			it.items = append(it.items, sub)
		}
	case isNull(n):
		it.form = empty
	default:
		it.form, it.text = scalar, scalarText(n)
	}
	return it, nil
}

func (b *builder) mapping(it *item, n *yaml.Node, depth int) (*item, error) {
	it.form = mapping
	if n.Style != yaml.FlowStyle {
		it.line = n.Content[0].Line // not the line of its anchor
	}
	var merged []*item
	for pair := range slices.Chunk(n.Content, 2) {
		key, name := pair[0], scalarText(pair[0])
		if key.Kind != yaml.ScalarNode || key.Style&yaml.TaggedStyle != 0 {
			return nil, bad(b.file, key.Line, "", "use the form key: value", "complex YAML keys are not supported")
		}
		value, err := b.build(pair[1], depth+1)
		if err != nil {
			return nil, err
		}
		if name == "<<" && key.Style == 0 {
			merged = append(merged, value)
			continue
		}
		if i := slices.IndexFunc(it.entries, func(e entry) bool { return e.key == name }); i >= 0 {
			return nil, bad(b.file, key.Line, name, "remove one of them", "duplicate key, first set at line %d", it.entries[i].line)
		}
		it.entries = append(it.entries, entry{name, key.Line, value})
	}
	for _, m := range merged {
		if err := b.merge(it, m); err != nil {
			return nil, err
		}
	}
	return it, nil
}

// merge adds the keys that "<<" refers to, unless the mapping sets them itself.
func (b *builder) merge(it, from *item) error {
	if from.form == list {
		for _, f := range from.items {
			if err := b.merge(it, f); err != nil {
				return err
			}
		}
		return nil
	}
	if from.form != mapping {
		return bad(b.file, from.line, "<<", "the merge key requires an alias of a mapping, such as <<: *defaults", "is %s; expected a mapping", from.form)
	}
	for _, e := range from.entries {
		if it.get(e.key) == nil {
			it.entries = append(it.entries, e)
		}
	}
	return nil
}
