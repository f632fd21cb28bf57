package config

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"

	"go.yaml.in/yaml/v4"
)

// Releases up to 0.3.0 accepted some text that the YAML library rejects or reads differently, such as {addr: :80}, {port:80},
// a tab after a list's dash, and JSON's escapes. Those files must keep their meaning. Each such character is therefore
// masked: it is moved to an unassigned Unicode plane, where the parser treats it as a letter, and moved back afterwards.
const maskPlane = 0xD0000

// maxReparsed limits the bytes that are parsed again after a repair, because each repair takes another pass.
const maxReparsed = 4 << 20

var (
	// unreadable matches control characters, line separators that YAML 1.1 treats as newlines, and JSON's additional escapes.
	// It also matches an escaped backslash, so that its second half cannot begin an escape.
	unreadable   = regexp.MustCompile(`[\x01-\x08\x0b-\x1f\x7f-\x9f\x{2028}\x{2029}\x{fffe}\x{ffff}]|\\[\\/]|\\u[dD][89abAB][[:xdigit:]]{2}\\u[dD][c-fC-F][[:xdigit:]]{2}`)
	maskedEscape = regexp.MustCompile(`\x{D005C}(/|u(....)\x{D005C}u(....))`)
)

// loadDocuments returns the root node of each document. The values of its scalars must be read with scalarText.
func loadDocuments(content []byte) (roots []*yaml.Node, err error) {
	content = unreadable.ReplaceAllFunc(content, func(found []byte) []byte {
		if string(found) == `\\` {
			return found
		}
		return bytes.Map(func(r rune) rune {
			if r == '\\' || found[0] != '\\' {
				return maskPlane + r
			}
			return r
		}, found)
	})
	for reparsed := 0; reparsed <= maxReparsed; reparsed += len(content) {
		lines := strings.SplitAfter(string(content), "\n")
		roots, err = decodeAll(content)
		var syntax *yaml.LoadError
		if edited := errors.As(err, &syntax) && repair(lines, syntax) || separateKey(lines, roots...); !edited {
			return roots, err
		}
		content = []byte(strings.Join(lines, ""))
	}
	return nil, &yaml.LoadError{Message: "too many values are not valid YAML: quote them, and put a space after each key's colon"}
}

func decodeAll(content []byte) (roots []*yaml.Node, err error) {
	for in := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var doc yaml.Node
		if err := in.Decode(&doc); errors.Is(err, io.EOF) {
			return roots, nil
		} else if err != nil {
			return nil, err
		}
		roots = append(roots, doc.Content[0])
	}
}

// repair masks or replaces the character that caused an error. It returns false if the error stands.
func repair(lines []string, e *yaml.LoadError) bool {
	if n := e.ContextMark.Line - 1; n > 0 && n < len(lines) && strings.Contains(e.ContextMsg, "simple key") && strings.HasSuffix(strings.TrimSpace(lines[n-1]), ":") {
		lines[n] = " " + lines[n] // a value on the line after its key, without indentation
		return true
	}
	if e.Mark.Line < 1 || e.Mark.Line > len(lines) {
		return false
	}
	line, at := []rune(lines[e.Mark.Line-1]), e.Mark.Column-1
	if at < 0 || at >= len(line) || at == 0 && strings.TrimSpace(string(line)) != "" {
		return false
	}
	in := func(context string) bool { return strings.Contains(e.ContextMsg, context) }
	switch c := line[at]; {
	case c == '%', c == '?', c == ':' && in("flow"), c == ']' && in("flow mapping"), c == '}' && in("flow sequence"),
		(c == ',' || c == '}') && in("block node"), c == '\t' && in("block scalar"):
		line[at] += maskPlane
	case (c == '[' || c == '{') && in("flow") && line[at-1] == ':':
		line = slices.Insert(line, at, ' ')
	case c == '\t' && (at == 0 || line[at-1] == ' '):
		line = slices.Delete(line, at, at+1)
	case c == '\t':
		line[at] = ' '
	default:
		return false
	}
	lines[e.Mark.Line-1] = string(line)
	return true
}

// keyWithColon matches an unquoted key up to the colon that ends it in {port:80}. The colon of a URL does not.
var keyWithColon = regexp.MustCompile(`^(?:[^:]|:/)*:[^/]`)

// separateKey edits the first place where the parser has misjudged a colon in a flow collection: {port:80} is a key with a
// value, and [done:] is a list of one string. It returns false if there is none.
func separateKey(lines []string, nodes ...*yaml.Node) bool {
	replaceColon := func(key *yaml.Node, before, with string) bool {
		line := []rune(lines[key.Line-1])
		at := min(key.Column-1, len(line))
		rest, found := strings.CutPrefix(string(line[at:]), before+":")
		if found = found && key.Kind == yaml.ScalarNode && key.Style == 0; found {
			lines[key.Line-1] = string(line[:at]) + before + with + rest
		}
		return found
	}
	for _, n := range nodes {
		for i, c := range n.Content {
			switch {
			case n.Style != yaml.FlowStyle:
			case n.Kind == yaml.MappingNode && i%2 == 0:
				if key := keyWithColon.FindString(c.Value); key != "" && replaceColon(c, key[:strings.LastIndex(key[:len(key)-1], ":")], ": ") {
					return true
				}
			case n.Kind == yaml.SequenceNode && c.Kind == yaml.MappingNode && len(c.Content) == 2 && c.Column == c.Content[0].Column:
				if isNull(c.Content[1]) && c.Content[1].Value == "" && replaceColon(c.Content[0], c.Content[0].Value, string(rune(maskPlane+':'))) {
					return true
				}
			}
		}
		if separateKey(lines, n.Content...) {
			return true
		}
	}
	return false
}

// scalarText returns a scalar's value without masks.
func scalarText(n *yaml.Node) string {
	text := n.Value
	if n.Style == yaml.DoubleQuotedStyle {
		text = maskedEscape.ReplaceAllStringFunc(text, func(escape string) string {
			halves := maskedEscape.FindStringSubmatch(escape)
			high, _ := strconv.ParseUint(halves[2], 16, 16)
			low, _ := strconv.ParseUint(halves[3], 16, 16)
			if high == 0 {
				return "/"
			}
			return string(utf16.DecodeRune(rune(high), rune(low)))
		})
	}
	return strings.Map(func(r rune) rune {
		if r&^0xffff == maskPlane {
			return r - maskPlane
		}
		return r
	}, text)
}
