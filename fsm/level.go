package fsm

import (
	"reflect"
	"strconv"
	"sync"

	"kontiki/errs"
)

// Level says what a cluster's log may hold and what its entries mean. The state has one, which the command cluster.level
// raises once every member follows it; an entry means what the level in the state at its index says, whatever version
// applies it. docs/OPERATIONS-GUIDE.md has the table of levels, docs/DEVELOPMENT-WORKFLOW.md how to add one.
//
// What a level adds is marked where it is: a new kind of command by registerAt, a new field of a command's body by the tag
// `level:"n"`, other behaviour of Apply by asking the state's Level. Below that level such a kind is as unknown as it is to
// the earlier version, such a field is dropped as the earlier version drops it, and Command.Needs has neither proposed.
type Level int

// The levels.
const (
	// Level1 is that of commit 112726b, which knows nothing of levels.
	Level1 Level = 1
	// Level2 brings levels: the second format of entries and snapshots, and errors that are remembered by code and arguments.
	Level2 Level = 2
	// Level3 brings what projects, builds and engines are told beyond Level2.
	Level3 Level = 3
	// Level4 brings what images and engines are known by, and the data of their volumes.
	Level4 Level = 4
	// Level5 brings HTTPS: certificates, and what the ingress does with a version's requests.
	Level5 Level = 5
	// Level6 brings people with roles, limited tokens, alerts that are remembered, and channels that tell of them.
	Level6 Level = 6
	// Level7 brings backups that the cluster makes by itself, and what it takes to move nodes and to renew the cluster's authority.
	Level7 Level = 7
	// Level8 adds recorded volumes, per-project ownership of images and certificates, sessions for tokens, and fencing after a recovery.
	Level8 Level = 8
	// LevelNewest is the highest that this version follows.
	LevelNewest = Level8
)

// Format gives the number of the form in which entries and snapshots are written at the level.
func (l Level) Format() int {
	if l < Level2 {
		return 1
	}
	return 2
}

// Level gives the level in force: Level1 until a command has raised it.
func (s *State) Level() Level {
	if c := s.Cluster(); c != nil {
		return max(c.Level, Level1)
	}
	return Level1
}

// Level gives the level in force.
func (f *FSM) Level() Level { return f.State().Level() }

// level gives the level that the command at hand is applied at.
func (t *tx) level() Level { return t.state().Level() }

// UpgradePending is the error for what takes a higher level than the cluster's. waiting are the nodes that still run an
// earlier version; there are none when only the step to the new level is left.
func UpgradePending(needs, has Level, waiting []string) *errs.Error {
	err := errs.New(errs.UpgradePending, "this takes level %d, and the cluster is at level %d", needs, has)
	if len(waiting) == 0 {
		return err.WithHint("every node is updated: the cluster goes on by itself ten minutes after that, or at once with `kontiki upgrade --finish`")
	}
	return err.WithHint("update kontiki on %s, then see `kontiki upgrade`", join(waiting))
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

// Demanding is a command's body that may hold what no field of its own tells, such as a value that was refused before a level.
type Demanding interface {
	// Needs gives the lowest level at which the body is taken, 0 for any.
	Needs() Level
}

// needs gives the lowest level at which a command with the body can be proposed: that of its kind, or of a field that is set.
// It is 0 when every level will do.
func needs(body Body) Level {
	level := handlers[body.Kind()].level
	if b, is := body.(Demanding); is {
		level = max(level, b.Needs())
	}
	visit(reflect.ValueOf(body), func(field reflect.Value, of Level) {
		if !field.IsZero() {
			level = max(level, of)
		}
	})
	if level <= Level1 {
		return 0
	}
	return level
}

// Needs gives the lowest level at which the log takes the spec, 0 for any. A node that has read one in a source's tree asks before it
// reports it.
func (s Spec) Needs() Level {
	level := levelOfEnv(s.Env)
	visit(reflect.ValueOf(s), func(field reflect.Value, of Level) {
		if !field.IsZero() {
			level = max(level, of)
		}
	})
	return level
}

// dropLater clears the fields of a command's body that a level does not have yet, as a version of that level drops what it
// does not know. body points to it.
func dropLater(body any, level Level) {
	visit(reflect.ValueOf(body).Elem(), func(field reflect.Value, of Level) {
		if of > level {
			field.SetZero()
		}
	})
}

// visit calls f for every field below v that is tagged with a level. Values of maps are visited as copies, which are put back
// when v can be changed.
func visit(v reflect.Value, f func(field reflect.Value, of Level)) {
	if !tagged(v.Type()) {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			visit(v.Elem(), f)
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			visit(v.Index(i), f)
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			value := reflect.New(v.Type().Elem()).Elem()
			value.Set(v.MapIndex(key))
			visit(value, f)
			if v.CanSet() {
				v.SetMapIndex(key, value)
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if of := levelOf(v.Type().Field(i)); of > 0 {
				f(v.Field(i), of)
			}
			visit(v.Field(i), f)
		}
	}
}

// levelOf gives the level in a field's tag, 0 without one.
func levelOf(field reflect.StructField) Level {
	tag := field.Tag.Get("level")
	if tag == "" {
		return 0
	}
	n, err := strconv.Atoi(tag)
	if err != nil || Level(n) <= Level1 || Level(n) > LevelNewest {
		panic("fsm: " + field.Name + " has no level that there is: " + tag) // every kind is looked at by a test
	}
	return Level(n)
}

var taggedTypes sync.Map // reflect.Type to bool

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
		for i := range t.NumField() {
			if levelOf(t.Field(i)) > 0 || hasTags(t.Field(i).Type, seen) {
				return true
			}
		}
	}
	return false
}
