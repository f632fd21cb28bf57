package fsm

import (
	"maps"
	"slices"

	"kontiki/errs"
)

// Body is the content of a command: one struct per kind.
type Body interface {
	// Kind returns the command's kind.
	Kind() Kind
}

// NewCommand returns a command with a new ID and the current local time. actor is the requester.
func NewCommand(body Body, actor string) Command {
	return Command{ID: NewID(), Kind: body.Kind(), Time: Now(), Actor: actor, Body: encode(withoutDeprecated(body)), Needs: needs(body)}
}

// NodeActor returns the actor name for a node's own reports and decisions.
func NodeActor(node string) string { return "node:" + node }

// handler applies the commands of one kind.
type handler struct {
	apply   func(t *tx, cmd Command) (answer any, object string, err error)
	audited bool
	level   Level // the level that introduced the kind
}

var handlers = map[Kind]handler{}

// register registers a kind of command that every version supports. apply must validate everything before it changes
// anything. It returns the result (nil for none), or an error if the command is rejected. object returns the name of the
// affected object, for the audit log.
func register[T Body](audited bool, apply func(t *tx, cmd Command, b T) (any, error), object func(b T) string) {
	registerAt(Level1, audited, apply, object)
}

// registerAt is like register for a kind that was introduced at the given level.
func registerAt[T Body](level Level, audited bool, apply func(t *tx, cmd Command, b T) (any, error), object func(b T) string) {
	var zero T
	handlers[zero.Kind()] = handler{level: level, audited: audited, apply: func(t *tx, cmd Command) (any, string, error) {
		b, err := decodeBody[T](cmd.Body, t.level())
		if err != nil {
			return nil, "", err
		}
		dropLater(&b, t.level())
		t.changes = t.changesOf(b)
		answer, err := apply(t, cmd, b)
		return answer, object(b), err
	}}
}

// Kinds lists every kind this version knows, sorted.
func Kinds() []Kind {
	return slices.Sorted(maps.Keys(handlers))
}

// lists maps object types to the CLI commands that list them.
var lists = map[string]string{"project": "projects", "deployment": "deployments", "node": "peers", "token": "token list", "credential": "credential list", "user": "user list", "channel": "channel list", "backup": "backup list"}

// NotFound returns the error for a missing object. what is its type, such as "node", and name is its name or ID.
func NotFound(what, name string) *errs.Error {
	err := errs.New(errs.NotFound, "%s %q not found", what, clip(name))
	if list := lists[what]; list != "" {
		return err.WithHint("list them with: kontiki %s", list)
	}
	return err
}

func notFound(what, name string) error { return NotFound(what, name) }
