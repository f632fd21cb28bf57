package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"kontiki/errs"
)

// checkValues rejects input that encoding/json would silently alter: duplicate keys and unpaired surrogates. doc must
// be valid JSON in UTF-8.
func checkValues(doc []byte) error {
	if at := loneSurrogate(doc); at >= 0 {
		return errs.New(errs.InvalidJSON, `the body contains an unpaired surrogate (%s) at offset %d`, doc[at:at+6], at).
			WithHint(`write the character itself, or both halves, as in \ud83d\ude00`)
	}
	return checkDuplicateKeys(doc)
}

// level is an object or array that is being read. An unauthenticated client can nest ten thousand of them, so each
// level holds only its own path segment, and the full path is built only for an error.
type level struct {
	seen  map[string]bool // the keys of an object, nil in an array
	key   bool            // the next token is a key
	name  string          // current field
	index int             // current element
}

// checkDuplicateKeys rejects duplicate keys in an object. doc must be valid JSON, so only its strings and delimiters
// need to be recognized. That is several times faster than json.Decoder.Token, and every write request is checked.
func checkDuplicateKeys(doc []byte) error {
	levels := make([]level, 1, 8)
	for i := 0; i < len(doc); i++ {
		switch at := &levels[len(levels)-1]; doc[i] {
		case '{':
			levels = append(levels, level{seen: map[string]bool{}, key: true})
		case '[':
			levels = append(levels, level{})
		case '}', ']':
			levels = levels[:len(levels)-1]
		case ',':
			at.index, at.key = at.index+1, at.seen != nil
		case '"':
			start := i
			for i++; doc[i] != '"'; i++ {
				if doc[i] == '\\' {
					i++
				}
			}
			if !at.key {
				continue
			}
			if at.name, at.key = unquote(doc[start:i+1]), false; at.seen[at.name] {
				twice := errs.Clip(pathOf(levels[1:]))
				return errs.New(errs.InvalidJSON, "duplicate field %s", twice).WithField(twice).WithHint("remove one of them")
			}
			at.seen[at.name] = true
		}
	}
	return nil
}

// unquote returns the value of a valid JSON string.
func unquote(quoted []byte) string {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return string(quoted[1 : len(quoted)-1])
	}
	var s string
	_ = json.Unmarshal(quoted, &s) // cannot fail for a valid string
	return s
}

// pathOf returns the path of the current value, such as spec.volumes[1].path.
func pathOf(levels []level) string {
	var path strings.Builder
	for _, l := range levels {
		switch {
		case l.seen == nil:
			fmt.Fprintf(&path, "[%d]", l.index)
		case path.Len() > 0:
			path.WriteString("." + l.name)
		default:
			path.WriteString(l.name)
		}
	}
	return path.String()
}

// within returns the path of the field name in the object at path.
func within(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

// loneSurrogate returns the offset of the first escape that is an unpaired surrogate, or -1. doc must be valid JSON.
func loneSurrogate(doc []byte) int {
	for at := 0; at < len(doc); at++ {
		if doc[at] != '\\' {
			continue
		}
		unit := escaped(doc[at:])
		switch {
		case unit < 0xd800 || unit > 0xdfff:
			at++ // skip the escaped character, which may be a backslash
		case unit < 0xdc00 && escaped(doc[at+6:])&^0x3ff == 0xdc00:
			at += 11
		default:
			return at
		}
	}
	return -1
}

// escaped returns the value of the Unicode escape at the start of text, or 0 if there is none.
func escaped(text []byte) uint64 {
	if len(text) < 6 || text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	unit, _ := strconv.ParseUint(string(text[2:6]), 16, 16) // cannot fail: valid JSON has four hex digits here
	return unit
}
