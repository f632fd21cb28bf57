package fsm

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"pgregory.net/rapid"
)

// hostile is a world that also generates commands that no node of this version sends.
type hostile struct {
	world
	supported Level // highest level of the released version that also applies the commands
}

// entry returns a log entry with several commands. A few entries are corrupt.
func (w *hostile) entry() []byte {
	var group [][]byte
	for range rapid.SampledFrom([]int{1, 1, 1, 2, 5}).Draw(w.T, "commands") {
		group = append(group, w.one())
	}
	entry := EncodeEntry(group)
	if rapid.IntRange(0, 60).Draw(w.T, "damaged") == 0 {
		entry[rapid.IntRange(2, len(entry)-1).Draw(w.T, "byte")] ^= 4 // the first two bytes identify the format
	}
	return entry
}

// one returns an encoded command.
func (w *hostile) one() []byte {
	switch rapid.IntRange(0, 15).Draw(w.T, "hostile") {
	case 0:
		b := w.command().Encode()
		return b[:rapid.IntRange(0, len(b)).Draw(w.T, "cut")]
	case 1, 2:
		b := w.atLevel()
		c := w.stamp(b)
		c.Body = w.changed(b)
		return c.Encode()
	case 3:
		c := w.stamp(w.atLevel())
		c.Kind = rapid.SampledFrom(kindsAt(w.f.Level())).Draw(w.T, "kind")
		return c.Encode()
	case 4:
		c := w.stamp(ProjectCreate{Name: "later"})
		c.Kind, c.Optional = w.laterKind(), true
		return c.Encode()
	case 5:
		return w.stamp(w.unusual()).Encode()
	case 6, 7:
		return w.stamp(w.later(w.atLevel())).Encode()
	case 8:
		c := w.stamp(w.atLevel())
		c.Term = rapid.Uint64Range(1, 3).Draw(w.T, "term")
		return c.Encode()
	case 9, 10, 11:
		c := w.stamp(w.atLevel())
		if w.f.Level() >= Level6 {
			c.Caller = &Caller{Token: "t1", Via: "api", Address: "192.0.2.1", Request: c.ID}
		}
		return c.Encode()
	}
	return w.command().Encode()
}

// kindsAt returns the kinds of commands that a level has, except the one that raises it.
func kindsAt(level Level) []Kind {
	return slices.DeleteFunc(Kinds(), func(k Kind) bool {
		return handlers[k].level > level || k == ClusterLevel{}.Kind() || strings.HasPrefix(string(k), "test.")
	})
}

// everyKind returns an entry with a command of each kind of the cluster's level; most have the body of another kind.
func (w *hostile) everyKind() []byte {
	var group [][]byte
	for _, k := range kindsAt(w.f.Level()) {
		c := w.stamp(w.atLevel())
		c.Kind = k
		group = append(group, c.Encode())
	}
	return EncodeEntry(group)
}

// laterKind returns a kind that the cluster's level does not have.
func (w *hostile) laterKind() Kind {
	kinds := []Kind{"never.heard"}
	for _, k := range Kinds() {
		if handlers[k].level > w.f.Level() {
			kinds = append(kinds, k)
		}
	}
	return rapid.SampledFrom(kinds).Draw(w.T, "later kind")
}

// unusual returns commands that the other worlds do not generate.
func (w *hostile) unusual() Body {
	id := rapid.SampledFrom([]string{"t1", "t2", "", "t\x00"}).Draw(w.T, "token")
	switch rapid.IntRange(0, 3).Draw(w.T, "unusual") {
	case 0:
		return initial()
	case 1:
		return TokenRevoke{ID: id}
	}
	role := rapid.SampledFrom([]string{"admin", "deploy", "read", "king"}).Draw(w.T, "role")
	return TokenCreate{Token: Token{ID: id, Name: "ci", Role: role, Hash: []byte("hash of " + id)}}
}

// changed encodes a body with one field changed, removed or added. It skips fields of later levels, because this
// version rejects a value of the wrong type there, while the released version ignores it.
func (w *hostile) changed(b Body) []byte {
	var fields map[string]any
	err := decode(encode(b), &fields)
	for field := range reflect.TypeOf(b).Fields() {
		if levelOf(field) > w.supported {
			name, _, _ := strings.Cut(cmp.Or(field.Tag.Get("cbor"), field.Tag.Get("json"), field.Name), ",")
			delete(fields, name)
		}
	}
	if err != nil || rapid.IntRange(0, 9).Draw(w.T, "garbage") == 0 {
		return rapid.SliceOfN(rapid.Byte(), 0, 20).Draw(w.T, "body")
	}
	names := append(slices.Sorted(maps.Keys(fields)), "never_heard")
	name := rapid.SampledFrom(names).Draw(w.T, "field")
	values := []any{nil, "", "x", "../..", "\x00", strings.Repeat("long ", 1000), -1, 0, 1 << 62, 1.5, true, []byte("b"), []any{"a", "a"}, []any{},
		map[string]any{"a": "b"}, map[string]any{}, fields[rapid.SampledFrom(names).Draw(w.T, "of")]}
	if i := rapid.IntRange(0, len(values)).Draw(w.T, "value"); i < len(values) {
		fields[name] = values[i]
	} else {
		delete(fields, name)
	}
	return encode(fields)
}

// later returns a body in which all fields above the cluster's level are set.
func (w *hostile) later(b Body) Body {
	p := reflect.New(reflect.TypeOf(b))
	p.Elem().Set(reflect.ValueOf(b))
	visit(p.Elem(), func(field reflect.Value, of Level) {
		if of > w.f.Level() {
			fillValue(field, 3)
		}
	})
	return p.Elem().Interface().(Body)
}

// fillValue sets a value and its contents to non-zero values, down to the given depth.
func fillValue(v reflect.Value, depth int) {
	if depth == 0 || !v.CanSet() {
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString("later")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(1)
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(1)
	case reflect.Float32, reflect.Float64:
		v.SetFloat(1)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillValue(v.Elem(), depth-1)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillValue(v.Index(0), depth-1)
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fillValue(key, depth-1)
		fillValue(value, depth-1)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case reflect.Struct:
		for _, field := range v.Fields() {
			fillValue(field, depth-1)
		}
	}
}
