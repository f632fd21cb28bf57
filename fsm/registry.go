package fsm

import (
	"slices"

	"kontiki/errs"
)

// Body is the content of a command: one struct per kind.
type Body interface {
	// Kind is the command's kind.
	Kind() Kind
}

// NewCommand makes a command with a fresh ID and the local clock's time. actor is who asks.
func NewCommand(body Body, actor string) Command {
	return Command{ID: NewID(), Kind: body.Kind(), Time: Now(), Actor: actor, Body: encode(withoutDeprecated(body)), Needs: needs(body)}
}

// NodeActor is the actor of what a node reports or decides by itself.
func NodeActor(node string) string { return "node:" + node }

// handler applies the commands of one kind.
type handler struct {
	apply   func(t *tx, cmd Command) (answer any, object string, err error)
	audited bool
	level   Level // from which on the kind is known
}

var handlers = map[Kind]handler{}

// register makes a kind known that every version has. apply checks everything before it changes anything; it returns the answer (nil for
// none) or why the command is refused. object names what an audited command is about.
func register[T Body](audited bool, apply func(t *tx, cmd Command, b T) (any, error), object func(b T) string) {
	registerAt(Level1, audited, apply, object)
}

// registerAt is register for a kind that there is from a level on.
func registerAt[T Body](level Level, audited bool, apply func(t *tx, cmd Command, b T) (any, error), object func(b T) string) {
	var zero T
	handlers[zero.Kind()] = handler{level: level, audited: audited, apply: func(t *tx, cmd Command) (any, string, error) {
		var b T
		if err := decode(cmd.Body, &b); err != nil {
			return nil, "", err
		}
		dropLater(&b, t.level())
		answer, err := apply(t, cmd, b)
		return answer, object(b), err
	}}
}

// Kinds lists every kind this version knows, sorted.
func Kinds() []Kind {
	var kinds []Kind
	for k := range handlers {
		kinds = append(kinds, k)
	}
	slices.Sort(kinds)
	return kinds
}

// lists are the commands that show what there is.
var lists = map[string]string{"project": "projects", "deployment": "deployments", "node": "peers", "token": "token list", "credential": "credential list", "user": "user list", "channel": "channel list", "backup": "backup list"}

// NotFound makes the error for an object that is not there: what it would be, such as a node, and its name or ID.
func NotFound(what, name string) *errs.Error {
	err := errs.New(errs.NotFound, "there is no %s %q", what, clip(name))
	if list := lists[what]; list != "" {
		err.Hint = "see what there is: kontiki " + list
	}
	return err
}

func notFound(what, name string) error { return NotFound(what, name) }
