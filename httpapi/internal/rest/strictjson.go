package rest

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"kontiki/errs"
)

// singleDocument checks that raw is exactly one JSON document in UTF-8. It also rejects what encoding/json would silently
// alter: duplicate keys and unpaired surrogates.
func singleDocument(raw []byte) (SentJSON, error) {
	bad := func(format string, args ...any) error { return errs.New(errs.InvalidJSON, format, args...) }
	switch {
	case jsontext.Value(raw).IsValid():
		return raw, nil
	case len(bytes.TrimSpace(raw)) == 0:
		return nil, bad("the body is empty; expected a JSON object")
	case !utf8.Valid(raw):
		return nil, bad("the body contains invalid UTF-8 at offset %d", firstInvalid(raw))
	case json.Valid(raw):
		return nil, lossyError(raw)
	}
	dec := json.NewDecoder(bytes.NewReader(raw)) // decode the input to get a precise error
	var doc json.RawMessage
	if err := dec.Decode(&doc); err != nil {
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			return nil, bad("the body contains invalid JSON at offset %d: %w", syntax.Offset, err)
		}
		return nil, bad("the JSON body is truncated at offset %d", len(raw))
	}
	return nil, bad("unexpected data after the JSON document at offset %d", dec.InputOffset())
}

// firstInvalid returns the offset of the first byte that is not valid UTF-8.
func firstInvalid(raw []byte) int {
	at := 0
	for at < len(raw) {
		r, size := utf8.DecodeRune(raw[at:])
		if r == utf8.RuneError && size == 1 {
			return at
		}
		at += size
	}
	return at
}

// lossyError describes the first duplicate key or unpaired surrogate in a document that is otherwise valid.
func lossyError(doc []byte) error {
	dec := jsontext.NewDecoder(bytes.NewBuffer(doc))
	var err error
	for err == nil {
		_, err = dec.ReadToken()
	}
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return errs.New(errs.InvalidJSON, "failed to read the body: %w", err)
	}
	if errors.Is(err, jsontext.ErrDuplicateName) {
		twice := errs.Clip(pathOf(syntax.JSONPointer, dec))
		return errs.New(errs.InvalidJSON, "duplicate field %s", twice).WithField(twice).WithHint("specify each field only once")
	}
	escape := doc[syntax.ByteOffset:]
	return errs.New(errs.InvalidJSON, `the body contains an unpaired surrogate (%s) at offset %d`, escape[:min(6, len(escape))], syntax.ByteOffset).
		WithHint(`write the character itself, or both halves of the surrogate pair, as in \ud83d\ude00`)
}

// pathOf converts a pointer to the decoder's position to a path such as spec.volumes[1].path.
func pathOf(at jsontext.Pointer, dec *jsontext.Decoder) string {
	var path strings.Builder
	depth := 0
	for name := range at.Tokens() {
		depth++
		switch kind, _ := dec.StackIndex(depth); {
		case kind == '[':
			fmt.Fprintf(&path, "[%s]", name)
		case path.Len() > 0:
			path.WriteString("." + name)
		default:
			path.WriteString(name)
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
