package rest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"kontiki/errs"
)

// checkValues rejects input that encoding/json would silently alter: duplicate keys and unpaired surrogates. doc must
// be valid JSON in UTF-8.
func checkValues(doc []byte) error {
	if at := loneSurrogate(doc); at >= 0 {
		return errs.New(errs.InvalidJSON, `the body contains an unpaired surrogate (%s) at offset %d`, doc[at:at+6], at).
			WithHint(`write the character itself, or both halves of the surrogate pair, as in \ud83d\ude00`)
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

// checkDuplicateKeys rejects duplicate keys in an object. doc must be valid JSON.
func checkDuplicateKeys(doc []byte) error {
	dec := json.NewDecoder(bytes.NewReader(doc))
	dec.UseNumber()
	levels := []level{{index: -1}}
	for {
		token, err := dec.Token()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return errs.New(errs.InvalidJSON, "failed to read the body: %w", err)
		}
		if token == json.Delim('}') || token == json.Delim(']') {
			levels = levels[:len(levels)-1]
			continue
		}
		at := &levels[len(levels)-1]
		if at.key {
			at.name, _ = token.(string)
			if at.key = false; at.seen[at.name] {
				twice := errs.Clip(pathOf(levels[1:]))
				return errs.New(errs.InvalidJSON, "duplicate field %s", twice).WithField(twice).WithHint("specify each field only once")
			}
			at.seen[at.name] = true
			continue
		}
		at.index++
		at.key = at.seen != nil
		switch token {
		case json.Delim('{'):
			levels = append(levels, level{seen: map[string]bool{}, key: true})
		case json.Delim('['):
			levels = append(levels, level{index: -1})
		}
	}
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
