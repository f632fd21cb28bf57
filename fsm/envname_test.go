package fsm

import (
	"testing"

	"kontiki/errs"
)

// Level3 allows variable names with dots, which some images need. Below it, the command is rejected with the original
// message.
func TestNamesWithDotsRequireTheirLevel(t *testing.T) {
	set := ProjectEnv{Project: "blog", Set: map[string]Sealed{"discovery.type": {Key: "k1", Box: []byte("box")}}}
	if n := NewCommand(set, "alice").Needs; n != Level3 {
		t.Errorf("it needs level %d", n)
	}
	m := three(t)
	m.ok(ProjectCreate{Name: "blog"})
	if err := m.refuse(errs.Invalid, set); err.Hint != "use letters, digits and underscores, not beginning with a digit, at most 255" {
		t.Errorf("below it the hint is %q", err.Hint)
	}
	m.ok(ClusterLevel{Level: Level3})
	m.ok(set)
	m.ok(ProjectEnv{Project: "blog", Unset: []string{"discovery.type"}})
}
