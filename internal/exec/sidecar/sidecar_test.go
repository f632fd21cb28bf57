package sidecar

import "testing"

func TestMembersIncludeOrphansAndChildSessions(t *testing.T) {
	all := []process{
		{"1", "0", "1", "1"},     // the application
		{"31", "1", "31", "30"},  // an orphan in the session of 30
		{"30", "21", "30", "30"}, // a new session below the shell
		{"20", "0", "20", "20"},  // the shell
		{"21", "20", "21", "20"}, // its job
		{"40", "0", "40", "40"},  // another user's shell
	}
	got := ""
	for _, p := range members(all, map[string]bool{"20": true}) {
		got += p.id + " "
	}
	if got != "20 21 30 31 " {
		t.Errorf("got %s", got)
	}
}

// A process cannot hide behind its name.
func FuzzParseStat(f *testing.F) {
	f.Add("sh")
	f.Add("x) Z 1 1 1 (\n")
	f.Fuzz(func(t *testing.T, name string) {
		if p, ok := parseStat("9", "9 ("+name+") S 2 3 4 0 -1"); !ok || p != (process{"9", "2", "3", "4"}) {
			t.Errorf("got %+v, %t", p, ok)
		}
	})
}
