package harness

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// The API treats a project as a linearizable register: at any time it either exists with a value or does not exist.
// Every operation takes effect at one point between its request and its response, and all nodes see operations in log
// order.

// RegisterCall is a client's request.
type RegisterCall struct {
	Kind    string // create, set, delete or read
	Project string
	Value   string // to create or set
}

// RegisterResponse is the outcome of a RegisterCall.
type RegisterResponse struct {
	End   string // done, exists, missing or unknown
	Value string // the value read
	Index uint64 // log index of the write, or an index that the response reflects
}

const (
	WasDone    = "done"
	WasThere   = "exists"
	WasMissing = "missing"
	WasUnknown = "unknown" // may take effect at any time after the request, or never
)

// register models a project. Positions are doubled log indexes: 2i for the write at index i, and 2i+1 for a read after
// all writes up to i.
type register struct {
	there    bool
	value    string
	position uint64
}

var ProjectModel = porcupine.Model{
	Partition: byProject,
	Init:      func() any { return register{} },
	Step: func(state, in, out any) (bool, any) {
		return state.(register).step(in.(RegisterCall), out.(RegisterResponse))
	},
	DescribeOperation: func(in, out any) string { return fmt.Sprintf("%+v: %+v", in, out) },
	DescribeState:     func(state any) string { return fmt.Sprintf("%+v", state) },
}

func byProject(all []porcupine.Operation) (parts [][]porcupine.Operation) {
	numbers := map[string]int{}
	for _, o := range all {
		project := o.Input.(RegisterCall).Project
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
func (r register) step(in RegisterCall, out RegisterResponse) (bool, register) {
	if out.End != WasUnknown {
		position := 2 * out.Index
		if in.Kind == "read" {
			position++
		}
		if position < r.position {
			return false, r
		}
		r.position = position
	}
	switch {
	case in.Kind == "read" && out.End == WasDone:
		return r.there && r.value == out.Value, r
	case in.Kind == "create" && r.there:
		return out.End == WasThere || out.End == WasUnknown, r
	case in.Kind != "create" && !r.there:
		return out.End == WasMissing || out.End == WasUnknown, r
	case out.End != WasDone && out.End != WasUnknown:
		return false, r
	}
	r.there, r.value = in.Kind != "delete", in.Value
	return true, r
}

// checkLinearizable fails the test unless each project's history is linearizable.
func checkLinearizable(t *testing.T, history []porcupine.Operation) {
	t.Helper()
	result, info := porcupine.CheckOperationsVerbose(ProjectModel, history, 10*time.Minute)
	if result == porcupine.Ok {
		return
	}
	picture, err := os.CreateTemp("", "kontiki-history-*.html") // kept for inspection
	if err == nil {
		err = errors.Join(porcupine.Visualize(ProjectModel, info, picture), picture.Close())
	}
	if err != nil {
		t.Fatalf("no order of the clients' %d operations explains their answers (%s), and it cannot be shown: %v", len(history), result, err)
	}
	t.Errorf("no order of the clients' %d operations explains their answers (%s): see %s", len(history), result, picture.Name())
}
