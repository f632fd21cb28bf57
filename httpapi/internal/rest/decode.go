package rest

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// DecodeJSON decodes the body into out, a pointer to a struct. It rejects unknown fields (naming their full path),
// duplicate keys, trailing data and values of the wrong type. Fields that the body omits keep their value in out.
func (c *Call) DecodeJSON(out any) error {
	raw, err := c.readJSON()
	if err != nil {
		return err
	}
	return c.Decode(raw, out)
}

// Decode is like DecodeJSON, for a document that has already been read.
func (c *Call) Decode(raw []byte, out any) error {
	doc, err := singleDocument(raw)
	if err != nil {
		return err
	}
	if err := checkFields(doc, reflect.TypeOf(out).Elem(), ""); err != nil {
		return err
	}
	c.Doc = doc
	if err := json.Unmarshal(doc, out); err != nil {
		return errs.New(errs.InvalidJSON, "invalid request body: %w", err)
	}
	return nil
}

// SentJSON is a JSON document as received. It marshals to a canonical form, so that equivalent documents compare equal.
type SentJSON []byte

// MarshalJSON implements json.Marshaler.
func (d SentJSON) MarshalJSON() ([]byte, error) {
	if len(d) == 0 {
		return []byte("null"), nil
	}
	var content any
	if err := json.Unmarshal(d, &content); err != nil {
		return nil, err
	}
	return json.Marshal(content)
}

// readJSON checks that the Content-Type is JSON and reads the complete body.
func (c *Call) readJSON() ([]byte, error) {
	r := c.Request
	media, args, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	charset := strings.ToLower(args["charset"])
	if err != nil || media != api.ContentTypeJSON || charset != "" && charset != "utf-8" {
		return nil, errs.New(errs.UnsupportedType, "unsupported Content-Type %q", errs.Clip(r.Header.Get("Content-Type"))).
			WithField("Content-Type").WithHint("send application/json in UTF-8")
	}
	tooLarge := func() error {
		return errs.New(errs.TooLarge, "the body is larger than the limit of %d bytes", MaxJSON).WithHint("send a smaller request")
	}
	if r.ContentLength > MaxJSON {
		return nil, tooLarge()
	}
	c.ReadWithin(JSONTimeout)
	raw, err := io.ReadAll(io.LimitReader(r.Body, MaxJSON+1))
	if err != nil {
		return nil, BodyReadError(r, int64(len(raw)), err)
	}
	if len(raw) > MaxJSON {
		return nil, tooLarge()
	}
	return raw, nil
}

// BodyReadError returns the error for a truncated request body.
func BodyReadError(r *http.Request, n int64, err error) error {
	if r.ContentLength > 0 {
		return errs.New(errs.Invalid, "the body ended after %d of %d bytes: %w", n, r.ContentLength, err).WithHint("retry the request")
	}
	return errs.New(errs.Invalid, "the body ended too early, after %d bytes: %w", n, err).WithHint("retry the request")
}

var unmarshaler = reflect.TypeFor[json.Unmarshaler]()

// checkFields checks doc against the type t and returns an error that names the first mismatch.
func checkFields(doc []byte, t reflect.Type, path string) error {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	own := reflect.PointerTo(t).Implements(unmarshaler)
	if t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Struct && !own {
		return checkElements(doc, t, path)
	}
	if t.Kind() != reflect.Struct || own {
		return checkLeaf(doc, t, path)
	}
	fields := fieldsOf(t)
	return eachField(doc, path, func(name, path string, value json.RawMessage) error {
		ft, ok := fields[name]
		if !ok {
			if err := forbidden(t, name, path); err != nil {
				return err
			}
			return UnknownName("field", name, path, slices.Sorted(maps.Keys(fields)))
		}
		return checkFields(value, ft, path)
	})
}

// checkElements checks each element of a JSON array against the element type of t.
func checkElements(doc json.RawMessage, t reflect.Type, path string) error {
	var elements []json.RawMessage
	if err := json.Unmarshal(doc, &elements); err != nil {
		return checkLeaf(doc, t, path)
	}
	for i, element := range elements {
		at := fmt.Sprintf("%s[%d]", path, i)
		if err := hostPath(t.Elem(), element, at); err != nil {
			return err
		}
		if err := checkFields(element, t.Elem(), at); err != nil {
			return err
		}
	}
	return nil
}

var fieldsByType sync.Map // caches the result of fieldsOf, by reflect.Type

// fieldsOf returns the types of a struct's fields, by their JSON names. The caller must not modify the result.
func fieldsOf(t reflect.Type) map[string]reflect.Type {
	if known, ok := fieldsByType.Load(t); ok {
		return known.(map[string]reflect.Type)
	}
	fields := map[string]reflect.Type{}
	collectFields(t, fields)
	fieldsByType.Store(t, fields)
	return fields
}

// collectFields adds the JSON field names of a struct, including those of embedded structs, to fields.
func collectFields(t reflect.Type, fields map[string]reflect.Type) {
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case name == "-" || !f.IsExported():
		case f.Anonymous && name == "":
			collectFields(f.Type, fields)
		default:
			fields[name] = f.Type
		}
	}
}

// eachField calls visit for each member of doc, which must be a JSON object.
func eachField(doc json.RawMessage, path string, visit func(name, path string, value json.RawMessage) error) error {
	dec := jsontext.NewDecoder(bytes.NewBuffer(doc)) // it reads a bytes.Buffer in place
	if open, err := dec.ReadToken(); err != nil || open.Kind() != '{' {
		return errs.New(errs.InvalidJSON, "%s must be an object", orBody(path)).WithField(path)
	}
	for dec.PeekKind() != '}' {
		token, err := dec.ReadToken()
		if err != nil {
			return errs.New(errs.InvalidJSON, "failed to read the body: %w", err)
		}
		name := token.String()
		value, err := dec.ReadValue()
		if err != nil {
			return errs.New(errs.InvalidJSON, "failed to read the body: %w", err)
		}
		if err := visit(name, within(path, name), json.RawMessage(value)); err != nil {
			return err
		}
	}
	return nil
}

func orBody(path string) string {
	if path == "" {
		return "the body"
	}
	return path
}

// checkLeaf decodes a non-struct value on its own, so that an error can name its path.
func checkLeaf(doc json.RawMessage, t reflect.Type, path string) error {
	err := json.Unmarshal(doc, reflect.New(t).Interface())
	var coded *errs.Error
	var wrong *json.UnmarshalTypeError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &coded):
		return coded.WithField(path)
	case t == reflect.TypeFor[fsm.Millis]() || t == reflect.TypeFor[*fsm.Millis]():
		return errs.New(errs.InvalidJSON, "%s must be a duration, got %s", path, errs.Clip(string(doc))).WithField(path).
			WithHint(`send a string with a unit, such as "30s" or "5m"`)
	case errors.As(err, &wrong):
		return errs.New(errs.InvalidJSON, "%s must be %s, not a JSON %s", path, describe(wrong.Type), wrong.Value).WithField(path)
	}
	return errs.New(errs.InvalidJSON, "%s is not valid: %w", path, err).WithField(path)
}

// describe returns the name of a Go type in JSON terms.
func describe(t reflect.Type) string {
	switch t.Kind() {
	case reflect.String:
		return "a string"
	case reflect.Bool:
		return "true or false"
	case reflect.Slice, reflect.Array:
		return "an array"
	case reflect.Map, reflect.Struct:
		return "an object"
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return "a non-negative integer"
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return "an integer"
	}
	return "a different type"
}

// CheckName validates a name and attributes any error to the request's field.
func CheckName(field, what, name string) error {
	if err := fsm.CheckName(what, name); err != nil {
		return errs.From(err).WithField(field)
	}
	return nil
}
