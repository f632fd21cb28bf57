package placement

import "testing"

// The API returns null if no node accepts work.
func TestNoTargetsAreNil(t *testing.T) {
	if got := IDs(nil); got != nil {
		t.Errorf("got %v", got)
	}
}
