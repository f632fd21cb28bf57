package consensus

import (
	"math"
	"testing"

	"github.com/anishathalye/porcupine"

	"kontiki/systemtest/harness"
)

// Each history covers one project and lists the request times, response times and responses.
func TestInvalidHistoriesAreRejected(t *testing.T) {
	op := func(call, end int64, kind, value string, out harness.RegisterResponse) porcupine.Operation {
		return porcupine.Operation{Input: harness.RegisterCall{Kind: kind, Project: "p", Value: value}, Output: out, Call: call, Return: end}
	}
	created := op(0, 1, "create", "a", harness.RegisterResponse{End: harness.WasDone, Value: "", Index: 10})
	lost := func(call int64, kind, value string) porcupine.Operation {
		return op(call, math.MaxInt64, kind, value, harness.RegisterResponse{End: harness.WasUnknown})
	}
	for _, row := range []struct {
		name    string
		history []porcupine.Operation
		ok      bool
	}{
		{"one after the other", []porcupine.Operation{created, op(2, 3, "set", "b", harness.RegisterResponse{End: harness.WasDone, Value: "", Index: 11}), op(4, 5, "read", "", harness.RegisterResponse{End: harness.WasDone, Value: "b", Index: 11}),
			op(6, 7, "delete", "", harness.RegisterResponse{End: harness.WasDone, Value: "", Index: 12}), op(8, 9, "read", "", harness.RegisterResponse{End: harness.WasMissing, Value: "", Index: 12})}, true},
		{"an acknowledged write is lost", []porcupine.Operation{created, op(2, 3, "set", "b", harness.RegisterResponse{End: harness.WasDone, Value: "", Index: 11}), op(4, 5, "read", "", harness.RegisterResponse{End: harness.WasDone, Value: "a", Index: 11})}, false},
		{"an acknowledged project is lost", []porcupine.Operation{created, op(2, 3, "read", "", harness.RegisterResponse{End: harness.WasMissing, Value: "", Index: 10})}, false},
		{"a read beside a write sees it or not", []porcupine.Operation{created, op(2, 9, "set", "b", harness.RegisterResponse{End: harness.WasDone, Value: "", Index: 11}), op(3, 4, "read", "", harness.RegisterResponse{End: harness.WasDone, Value: "a", Index: 10}),
			op(5, 6, "read", "", harness.RegisterResponse{End: harness.WasDone, Value: "b", Index: 11})}, true},
		{"a later read sees less", []porcupine.Operation{created, op(2, 9, "set", "b", harness.RegisterResponse{End: harness.WasDone, Value: "", Index: 11}), op(3, 4, "read", "", harness.RegisterResponse{End: harness.WasDone, Value: "b", Index: 11}),
			op(5, 6, "read", "", harness.RegisterResponse{End: harness.WasDone, Value: "a", Index: 11})}, false},
		{"a node that has applied a write shows what was before", []porcupine.Operation{created, op(2, 9, "set", "b", harness.RegisterResponse{End: harness.WasDone, Value: "", Index: 11}),
			op(3, 8, "read", "", harness.RegisterResponse{End: harness.WasDone, Value: "a", Index: 11})}, false},
		{"the same project is created twice", []porcupine.Operation{created, op(0, 3, "create", "b", harness.RegisterResponse{End: harness.WasDone, Value: "", Index: 11})}, false},
		{"one of two creates is refused", []porcupine.Operation{created, op(0, 3, "create", "b", harness.RegisterResponse{End: harness.WasThere, Value: "", Index: 11})}, true},
		{"a project is refused that is not there", []porcupine.Operation{op(0, 3, "create", "b", harness.RegisterResponse{End: harness.WasThere, Value: "", Index: 9})}, false},
		{"a write of unknown outcome was done", []porcupine.Operation{created, lost(2, "set", "b"), op(6, 7, "read", "", harness.RegisterResponse{End: harness.WasDone, Value: "b", Index: 12})}, true},
		{"a write of unknown outcome was not done", []porcupine.Operation{created, lost(2, "set", "b"), op(6, 7, "read", "", harness.RegisterResponse{End: harness.WasDone, Value: "a", Index: 12})}, true},
		{"a write of unknown outcome was done twice", []porcupine.Operation{created, lost(2, "set", "b"), op(4, 5, "read", "", harness.RegisterResponse{End: harness.WasDone, Value: "b", Index: 11}),
			op(6, 7, "set", "c", harness.RegisterResponse{End: harness.WasDone, Value: "", Index: 12}), op(8, 9, "read", "", harness.RegisterResponse{End: harness.WasDone, Value: "b", Index: 13})}, false},
		{"a write was done before it was asked for", []porcupine.Operation{created, op(2, 3, "read", "", harness.RegisterResponse{End: harness.WasDone, Value: "b", Index: 11}), lost(4, "set", "b")}, false},
	} {
		if got := porcupine.CheckOperations(harness.ProjectModel, row.history); got != row.ok {
			t.Errorf("%s: %v, should be %v", row.name, got, row.ok)
		}
	}
}
