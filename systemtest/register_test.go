package systemtest

import (
	"errors"
	"fmt"
	"math"
	"os"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// The API treats a project as a linearizable register: at any time it either exists with a value or does not exist.
// Every operation takes effect at one point between its request and its response, and all nodes see operations in log
// order.

// registerCall is a client's request.
type registerCall struct {
	kind    string // create, set, delete or read
	project string
	value   string // to create or set
}

// registerAnswer is the outcome of a registerCall.
type registerAnswer struct {
	end   string // done, exists, missing or unknown
	value string // the value read
	index uint64 // log index of the write, or an index that the response reflects
}

const (
	wasDone    = "done"
	wasThere   = "exists"
	wasMissing = "missing"
	wasUnknown = "unknown" // may take effect at any time after the request, or never
)

// register models a project. Positions are doubled log indexes: 2i for the write at index i, and 2i+1 for a read after
// all writes up to i.
type register struct {
	there    bool
	value    string
	position uint64
}

var projectModel = porcupine.Model{
	Partition: byProject,
	Init:      func() any { return register{} },
	Step: func(state, in, out any) (bool, any) {
		return state.(register).step(in.(registerCall), out.(registerAnswer))
	},
	DescribeOperation: func(in, out any) string { return fmt.Sprintf("%+v: %+v", in, out) },
	DescribeState:     func(state any) string { return fmt.Sprintf("%+v", state) },
}

func byProject(all []porcupine.Operation) (parts [][]porcupine.Operation) {
	numbers := map[string]int{}
	for _, o := range all {
		project := o.Input.(registerCall).project
		n, ok := numbers[project]
		if !ok {
			n = len(parts)
			numbers[project] = n
			parts = append(parts, nil)
		}
		parts[n] = append(parts[n], o)
	}
	return parts
}

// step reports whether the response is valid for the register, and returns the next state.
func (r register) step(in registerCall, out registerAnswer) (bool, register) {
	if out.end != wasUnknown {
		position := 2 * out.index
		if in.kind == "read" {
			position++
		}
		if position < r.position {
			return false, r
		}
		r.position = position
	}
	switch {
	case in.kind == "read" && out.end == wasDone:
		return r.there && r.value == out.value, r
	case in.kind == "create" && r.there:
		return out.end == wasThere || out.end == wasUnknown, r
	case in.kind != "create" && !r.there:
		return out.end == wasMissing || out.end == wasUnknown, r
	case out.end != wasDone && out.end != wasUnknown:
		return false, r
	}
	r.there, r.value = in.kind != "delete", in.value
	return true, r
}

// checkLinearizable fails the test unless each project's history is linearizable.
func checkLinearizable(t *testing.T, history []porcupine.Operation) {
	t.Helper()
	result, info := porcupine.CheckOperationsVerbose(projectModel, history, 10*time.Minute)
	if result == porcupine.Ok {
		return
	}
	picture, err := os.CreateTemp("", "kontiki-history-*.html") // kept for inspection
	if err == nil {
		err = errors.Join(porcupine.Visualize(projectModel, info, picture), picture.Close())
	}
	if err != nil {
		t.Fatalf("no order of the clients' %d operations explains their answers (%s), and it cannot be shown: %v", len(history), result, err)
	}
	t.Errorf("no order of the clients' %d operations explains their answers (%s): see %s", len(history), result, picture.Name())
}

// Each history covers one project and lists the request times, response times and responses.
func TestInvalidHistoriesAreRejected(t *testing.T) {
	op := func(call, end int64, kind, value string, out registerAnswer) porcupine.Operation {
		return porcupine.Operation{Input: registerCall{kind, "p", value}, Output: out, Call: call, Return: end}
	}
	created := op(0, 1, "create", "a", registerAnswer{wasDone, "", 10})
	lost := func(call int64, kind, value string) porcupine.Operation {
		return op(call, math.MaxInt64, kind, value, registerAnswer{end: wasUnknown})
	}
	for _, row := range []struct {
		name    string
		history []porcupine.Operation
		ok      bool
	}{
		{"one after the other", []porcupine.Operation{created, op(2, 3, "set", "b", registerAnswer{wasDone, "", 11}), op(4, 5, "read", "", registerAnswer{wasDone, "b", 11}),
			op(6, 7, "delete", "", registerAnswer{wasDone, "", 12}), op(8, 9, "read", "", registerAnswer{wasMissing, "", 12})}, true},
		{"an acknowledged write is lost", []porcupine.Operation{created, op(2, 3, "set", "b", registerAnswer{wasDone, "", 11}), op(4, 5, "read", "", registerAnswer{wasDone, "a", 11})}, false},
		{"an acknowledged project is lost", []porcupine.Operation{created, op(2, 3, "read", "", registerAnswer{wasMissing, "", 10})}, false},
		{"a read beside a write sees it or not", []porcupine.Operation{created, op(2, 9, "set", "b", registerAnswer{wasDone, "", 11}), op(3, 4, "read", "", registerAnswer{wasDone, "a", 10}),
			op(5, 6, "read", "", registerAnswer{wasDone, "b", 11})}, true},
		{"a later read sees less", []porcupine.Operation{created, op(2, 9, "set", "b", registerAnswer{wasDone, "", 11}), op(3, 4, "read", "", registerAnswer{wasDone, "b", 11}),
			op(5, 6, "read", "", registerAnswer{wasDone, "a", 11})}, false},
		{"a node that has applied a write shows what was before", []porcupine.Operation{created, op(2, 9, "set", "b", registerAnswer{wasDone, "", 11}),
			op(3, 8, "read", "", registerAnswer{wasDone, "a", 11})}, false},
		{"the same project is created twice", []porcupine.Operation{created, op(0, 3, "create", "b", registerAnswer{wasDone, "", 11})}, false},
		{"one of two creates is refused", []porcupine.Operation{created, op(0, 3, "create", "b", registerAnswer{wasThere, "", 11})}, true},
		{"a project is refused that is not there", []porcupine.Operation{op(0, 3, "create", "b", registerAnswer{wasThere, "", 9})}, false},
		{"a write of unknown outcome was done", []porcupine.Operation{created, lost(2, "set", "b"), op(6, 7, "read", "", registerAnswer{wasDone, "b", 12})}, true},
		{"a write of unknown outcome was not done", []porcupine.Operation{created, lost(2, "set", "b"), op(6, 7, "read", "", registerAnswer{wasDone, "a", 12})}, true},
		{"a write of unknown outcome was done twice", []porcupine.Operation{created, lost(2, "set", "b"), op(4, 5, "read", "", registerAnswer{wasDone, "b", 11}),
			op(6, 7, "set", "c", registerAnswer{wasDone, "", 12}), op(8, 9, "read", "", registerAnswer{wasDone, "b", 13})}, false},
		{"a write was done before it was asked for", []porcupine.Operation{created, op(2, 3, "read", "", registerAnswer{wasDone, "b", 11}), lost(4, "set", "b")}, false},
	} {
		if got := porcupine.CheckOperations(projectModel, row.history); got != row.ok {
			t.Errorf("%s: %v, should be %v", row.name, got, row.ok)
		}
	}
}
