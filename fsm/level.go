package fsm

import (
	"cmp"
	"reflect"
	"strconv"
	"strings"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// Level is a cluster's feature level, which determines what the log may contain and what its entries mean. It is part
// of the state, and the cluster.level command raises it once every member supports the new level. An entry is
// interpreted at the level in effect at its index, whichever version applies it. docs/operations/upgrade.md lists the
// levels, and docs/DEVELOPMENT-WORKFLOW.md explains how to add one.
//
// Each addition is marked where it is defined: a new command with registerAt, a new field of a command's body with the tag
// `level:"n"`, and other changes to Apply by asking State.Has for a feature. Below its level, such a command is unknown and such
// a field is dropped, exactly as in the earlier version. Command.Needs prevents the command or field from being proposed too
// early, unless the tag is `level:"n,optional"`: that marks a field whose absence means the same below its level.
type Level int

// The levels.
const (
	// Level1 is the level of version 0.1.0, which predates levels.
	Level1 Level = 1
	// Level2 adds levels, the second format of entries and snapshots, and errors that are stored by code and arguments.
	Level2 Level = 2
	// Level3 adds more settings for projects, builds and containers.
	Level3 Level = 3
	// Level4 adds image identities, engine platforms, and the data in images' volumes.
	Level4 Level = 4
	// Level5 adds HTTPS: certificates, and ingress rules for a deployment's requests.
	Level5 Level = 5
	// Level6 adds users with roles, limited tokens, alert history and notification channels.
	Level6 Level = 6
	// Level7 adds automatic backups, node address changes and rotation of the cluster's CA.
	Level7 Level = 7
	// Level8 adds services, project networks, jobs, volume snapshots and failover, pull request previews, and single sign-on.
	// docs/operations/upgrade.md has the full list.
	Level8 Level = 8
	// Level9 adds the volume trash, snapshots by default, snapshot lineage, and one workflow for restores and failovers.
	// docs/operations/upgrade.md has the full list.
	Level9 Level = 9
	// LevelNewest is the highest level that this version supports.
	LevelNewest = Level9
)

// Format returns the version of the entry and snapshot format at the level.
func (l Level) Format() int {
	if !l.Has(feature.Format2) {
		return 1
	}
	return 2
}

// Level returns the cluster's current level, which is Level1 until a command raises it.
func (s *State) Level() Level {
	if c := s.Cluster(); c != nil {
		return max(c.Level, Level1)
	}
	return Level1
}

// Level returns the cluster's current level.
func (f *FSM) Level() Level { return f.State().Level() }

// level returns the level at which the current command is applied.
func (t *tx) level() Level { return t.state().Level() }

// Has reports whether the level includes a feature.
func (l Level) Has(f feature.Feature) bool { return l >= Level(f) }

// Has reports whether the cluster's current level includes a feature.
func (s *State) Has(f feature.Feature) bool { return s.Level().Has(f) }

func (t *tx) has(f feature.Feature) bool { return t.state().Has(f) }

// UpgradePending returns the error for an operation that requires a higher level than the cluster's. waiting lists the
// nodes that still run an older version; it is empty if all nodes are upgraded but the level has not been raised yet.
func UpgradePending(needs, has Level, waiting []string) *errs.Error {
	err := errs.New(errs.UpgradePending, "this operation requires feature level %d, but the cluster is at level %d", needs, has)
	if len(waiting) == 0 {
		return err.WithHint("all nodes are upgraded. New features are enabled automatically after ten minutes; to enable them now, run `kontiki upgrade --finish`")
	}
	return err.WithHint("upgrade kontiki on %s, then check `kontiki upgrade`", join(waiting))
}

func join(names []string) string {
	text := ""
	for i, n := range names {
		switch {
		case i == 0:
		case i == len(names)-1:
			text += " and "
		default:
			text += ", "
		}
		text += n
	}
	return text
}

// Demanding is implemented by command bodies whose required level cannot be derived from field tags, such as a value
// that older levels reject.
type Demanding interface {
	// Needs returns the lowest level that accepts the body, or 0 for any.
	Needs() Level
}

// needs returns the lowest level at which the body can be proposed, based on its kind and the fields that are set, or 0
// for any.
func needs(body Body) Level {
	level := handlers[body.Kind()].level
	if b, is := body.(Demanding); is {
		level = max(level, b.Needs())
	}
	if level = max(level, levelOfFields(body)); level <= Level1 {
		return 0
	}
	return level
}

// Needs returns the lowest level that accepts the spec, or 0 for any. A node checks it before reporting a spec that it
// read from a project file.
func (s Spec) Needs() Level {
	return max(levelOfEnv(s.Env), levelOfDomains(s.Domains), levelOfFields(s))
}

// levelOfFields returns the highest level among the fields of v that are set and not optional, or 0.
func levelOfFields(v any) (level Level) {
	visitFields(reflect.ValueOf(v), func(value reflect.Value, field reflect.StructField) {
		if !value.IsZero() && !strings.HasSuffix(field.Tag.Get("level"), optionalLevel) {
			level = max(level, levelOf(field))
		}
	})
	return level
}

// decodeBody decodes a command's body. A top-level field that the level lacks may have any type, because the earlier version
// ignores it. The fields up to Level8 are always checked, as in version 0.3.0.
func decodeBody[T Body](encoded []byte, level Level) (body T, err error) {
	var fields map[string]cbor.RawMessage
	if err = decode(encoded, &body); err == nil || decode(encoded, &fields) != nil {
		return body, err
	}
	all := len(fields)
	for _, field := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		if levelOf(field) > max(level, Level8) {
			delete(fields, cborKey(field))
		}
	}
	if len(fields) == all {
		return body, err
	}
	var known T
	err = decode(encode(fields), &known)
	return known, err
}

// cborKey returns a field's key in CBOR.
func cborKey(field reflect.StructField) string {
	name, _, _ := strings.Cut(cmp.Or(field.Tag.Get("cbor"), field.Tag.Get("json")), ",")
	return cmp.Or(name, field.Name)
}

// dropLater clears the fields that do not exist at the level, just as a version of that level ignores unknown fields.
// body is a pointer to a command's body.
func dropLater(body any, level Level) {
	if level == LevelNewest {
		return
	}
	visit(reflect.ValueOf(body).Elem(), func(field reflect.Value, of Level) {
		if of > level {
			field.SetZero()
		}
	})
}

// visit calls f for every field in v, at any depth, that has a level tag. Map values are visited as copies, which are
// stored back if v is settable.
func visit(v reflect.Value, f func(field reflect.Value, of Level)) {
	visitFields(v, func(value reflect.Value, field reflect.StructField) { f(value, levelOf(field)) })
}

func visitFields(v reflect.Value, f func(reflect.Value, reflect.StructField)) {
	if !tagged(v.Type()) {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			visitFields(v.Elem(), f)
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			visitFields(v.Index(i), f)
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			value := reflect.New(v.Type().Elem()).Elem()
			value.Set(v.MapIndex(key))
			visitFields(value, f)
			if v.CanSet() {
				v.SetMapIndex(key, value)
			}
		}
	case reflect.Struct:
		for _, field := range taggedFields(v.Type()) {
			value := v.FieldByIndex(field.Index)
			if levelOf(field) > 0 {
				f(value, field)
			}
			visitFields(value, f)
		}
	}
}

var fieldsByType sync.Map // caches the result of taggedFields, by reflect.Type

// taggedFields returns the fields of a struct that have a level, or contain one that has.
func taggedFields(t reflect.Type) (fields []reflect.StructField) {
	if known, ok := fieldsByType.Load(t); ok {
		return known.([]reflect.StructField)
	}
	for field := range t.Fields() {
		if levelOf(field) > 0 || tagged(field.Type) {
			fields = append(fields, field)
		}
	}
	fieldsByType.Store(t, fields)
	return fields
}

const optionalLevel = ",optional"

// levelOf returns the level in a field's tag, or 0 if it has none.
func levelOf(field reflect.StructField) Level {
	tag := field.Tag.Get("level")
	if tag == "" {
		return 0
	}
	n, err := strconv.Atoi(strings.TrimSuffix(tag, optionalLevel))
	if err != nil || Level(n) <= Level1 || Level(n) > LevelNewest {
		panic("fsm: " + field.Name + " has an unknown level: " + tag) // cannot happen: a test checks the tags of every kind of command
	}
	return Level(n)
}

var taggedTypes sync.Map // caches the result of tagged, by reflect.Type

// tagged reports whether a type has fields with a level, at any depth.
func tagged(t reflect.Type) bool {
	if known, ok := taggedTypes.Load(t); ok {
		return known.(bool)
	}
	found := hasTags(t, map[reflect.Type]bool{})
	taggedTypes.Store(t, found)
	return found
}

func hasTags(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return hasTags(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			if levelOf(field) > 0 || hasTags(field.Type, seen) {
				return true
			}
		}
	}
	return false
}
