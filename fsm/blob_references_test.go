package fsm

import "testing"

// The state remembers the blobs that it has referred to, even after their deployment is pruned.
func TestRetiredBlobsAreRemembered(t *testing.T) {
	m := three(t)
	d := m.activate(1, "blog")
	m.ok(BlobHeld{Digest: digest("stray"), Size: 1, Node: "n1"})
	known := m.state().Remembered()
	if !known[digest(d)] || known[digest("stray")] {
		t.Errorf("remembered: %v", known)
	}
	m.ok(ProjectDelete{Name: "blog"})
	if known := m.state().Remembered(); !known[digest(d)] || known[digest("stray")] {
		t.Errorf("remembered after the project is deleted: %v", known)
	}
}
