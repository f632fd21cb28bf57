package cluster

import (
	"testing"

	"github.com/hashicorp/raft"
)

// A log that is deleted from index 0 behaves like a new one.
func TestMemoryLogIsEmptiedFromZero(t *testing.T) {
	l := NewMemoryStore().log
	if err := l.StoreLogs([]*raft.Log{{Index: 5}, {Index: 6}}); err != nil {
		t.Fatal(err)
	}
	if err := l.DeleteRange(0, 6); err != nil {
		t.Fatal(err)
	}
	first, _ := l.FirstIndex() // in memory it always succeeds
	last, _ := l.LastIndex()
	if first != 0 || last != 0 {
		t.Errorf("an empty log has entries from %d to %d", first, last)
	}
}
