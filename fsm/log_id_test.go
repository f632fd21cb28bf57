package fsm

import "testing"

func TestALogIDIdentifiesALog(t *testing.T) {
	remember := func(f *FSM, index uint64, id string) string {
		f.memory.remember(remembered{Key: keyOf(id), Index: index})
		return f.LogID()
	}
	own, other, trimmed := New(), New(), New()
	if id := own.LogID(); id != "" {
		t.Errorf("an empty log has the ID %q", id)
	}
	shared := remember(own, 1, "shared")
	remember(other, 1, "shared")
	second := remember(own, 2, "own")
	remember(trimmed, 2, "in the same entry as a dropped result")
	for id, want := range map[string]bool{shared: false, second: false, remember(other, 2, "other"): true, remember(other, 3, "own"): true, "": false, "2.00": false} {
		if own.Lacks(id) != want {
			t.Errorf("Lacks(%q) is not %t", id, want)
		}
	}
	if trimmed.Lacks(shared) || trimmed.Lacks(second) {
		t.Error("a dropped result counts as missing from the log")
	}
}
