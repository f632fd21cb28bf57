package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"

	"kontiki/errs"
	"kontiki/internal/base/textfile"
)

// Limits on a document's size, including after alias expansion. The YAML parser needs quadratic time and memory for
// some documents, so tokens are counted before parsing.
const (
	maxNodes    = 20_000
	maxTokens   = 10_000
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

// quoted matches the document text that parser errors quote, which may be a secret.
var quoted = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// parse parses a document whose root is a mapping. An empty document is an empty mapping.
//
// Compose files are read with Docker Compose's parser instead. That one implements YAML 1.1, and rejects files that every version
// of Kontiki accepts, such as JSON with an escaped slash or surrogate pair.
func parse(file string, content []byte, example string) (*item, error) {
	hint := "see the example: " + example
	if len(content) > maxFileSize {
		return nil, bad(file, 1, "", "make the file shorter", "the file is longer than %d bytes", maxFileSize)
	}
	content, err := textfile.Decode(file, content)
	if err != nil {
		return nil, err
	}
	tokens := lexer.Tokenize(string(content))
	if line := limitError(tokens); line > 0 {
		return nil, bad(file, line, "", "remove values or reduce the nesting", "the file has too many values")
	}
	if i := slices.IndexFunc(tokens, replaced); i >= 0 {
		return nil, bad(file, tokens[i].Position.Line, "", "use the character itself instead of an escape sequence", "invalid \\u escape sequence")
	}
	tree, err := parser.Parse(tokens, 0, parser.AllowDuplicateMapKey())
	if err != nil {
		if syntax, ok := errors.AsType[*yaml.SyntaxError](err); ok && syntax.Token != nil {
			return nil, bad(file, syntax.Token.Position.Line, "", hint, "%s", quoted.ReplaceAllString(syntax.Message, "…"))
		}
		return nil, bad(file, 1, "", hint, "%w", err)
	}
	b := &builder{file: file, anchors: map[string]ast.Node{}, within: map[string]bool{}}
	root := &item{form: mapping, line: 1}
	seen := false
	for _, doc := range tree.Docs {
		if doc.Body == nil || doc.Body.Type() == ast.CommentType || doc.Body.Type() == ast.NullType {
			continue
		}
		if seen {
			return nil, bad(file, lineOf(doc.Body), "", "keep only one YAML document", "the file has several YAML documents")
		}
		seen = true
		if root, err = b.build(doc.Body, 0); err != nil {
			return nil, err
		}
		if root.form != mapping {
			return nil, bad(file, root.line, "", "use the form key: value", "the top level is not a mapping")
		}
	}
	return root, nil
}

// replaced reports whether the lexer substituted U+FFFD for an invalid escape, such as half of a surrogate pair.
func replaced(t *token.Token) bool {
	return t.Type == token.DoubleQuoteType && strings.Count(t.Value, "\ufffd") > strings.Count(t.Origin, "\ufffd")
}

// limitError returns the line at which a document exceeds the token or nesting limit, or 0 if it does not.
func limitError(tokens token.Tokens) int {
	brackets := 0
	var columns []int // columns of the enclosing lists and keys
	for i, t := range tokens {
		at := t
		switch t.Type {
		case token.SequenceStartType, token.MappingStartType:
			brackets++
			at = nil
		case token.SequenceEndType, token.MappingEndType:
			brackets = max(0, brackets-1)
			at = nil
		case token.MappingValueType:
			if i > 0 {
				at = tokens[i-1] // measure the indentation of the key, not of the colon
			}
		case token.SequenceEntryType, token.MappingKeyType:
		default:
			at = nil
		}
		if at != nil {
			for len(columns) > 0 && columns[len(columns)-1] >= at.Position.Column {
				columns = columns[:len(columns)-1]
			}
			columns = append(columns, at.Position.Column)
		}
		if i >= maxTokens || brackets > maxNesting || len(columns) > maxNesting {
			return t.Position.Line
		}
	}
	return 0
}

// builder converts the parser's tree to items. Aliases are expanded at each use and count toward the node limit.
type builder struct {
	file    string
	anchors map[string]ast.Node
	within  map[string]bool // anchors that are being built
	nodes   int
}

func lineOf(n ast.Node) int {
	if t := n.GetToken(); t != nil && t.Position != nil {
		return t.Position.Line
	}
	return 1
}

func (b *builder) build(n ast.Node, depth int) (*item, error) {
	if b.nodes++; b.nodes > maxNodes || depth > maxNesting {
		return nil, bad(b.file, lineOf(n), "", "remove values or reduce the nesting", "the file has too many values")
	}
	it := &item{line: lineOf(n)}
	switch n := n.(type) {
	case *ast.TagNode: // matched first, because the library's TagNode would also match as a scalar
	case ast.MapNode:
		return b.mapping(it, n, depth)
	case *ast.SequenceNode:
		it.form = list
		for _, v := range n.Values {
			sub, err := b.build(v, depth+1)
			if err != nil {
				return nil, err
			}
			it.items = append(it.items, sub)
		}
		return it, nil
	case *ast.AnchorNode:
		b.anchors[n.Name.GetToken().Value] = n.Value
		return b.build(n.Value, depth+1)
	case *ast.AliasNode:
		return b.alias(n, depth)
	case *ast.NullNode:
		it.form = empty
		return it, nil
	case *ast.LiteralNode:
		it.form, it.text = scalar, n.Value.Value
		return it, nil
	case ast.ScalarNode:
		it.form, it.text = scalar, n.GetToken().Value
		return it, nil
	}
	return nil, bad(b.file, it.line, "", "use only plain YAML keys, values and lists", "%s is not supported", strings.ToLower(n.Type().String()))
}

func (b *builder) alias(n *ast.AliasNode, depth int) (*item, error) {
	name := n.Value.GetToken().Value
	value, ok := b.anchors[name]
	if !ok || b.within[name] {
		return nil, bad(b.file, lineOf(n), "", "quote a string that begins with *, or define the anchor &name before the alias *name", "an alias (*) refers to an undefined anchor")
	}
	b.within[name] = true
	defer delete(b.within, name)
	return b.build(value, depth+1)
}

func (b *builder) mapping(it *item, n ast.MapNode, depth int) (*item, error) {
	it.form = mapping
	var merged []*item
	for entries := n.MapRange(); entries.Next(); {
		kv := entries.KeyValue()
		if kv.Key.Type() == ast.MappingKeyType {
			return nil, bad(b.file, lineOf(kv), "", "use the form key: value", "complex YAML keys are not supported")
		}
		key, line := kv.Key.GetToken().Value, lineOf(kv.Key)
		value, err := b.build(kv.Value, depth+1)
		if err != nil {
			return nil, err
		}
		if kv.Key.IsMergeKey() {
			merged = append(merged, value)
			continue
		}
		if i := slices.IndexFunc(it.entries, func(e entry) bool { return e.key == key }); i >= 0 {
			return nil, bad(b.file, line, key, "remove one of them", "duplicate key, first set at line %d", it.entries[i].line)
		}
		it.entries = append(it.entries, entry{key, line, value})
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
