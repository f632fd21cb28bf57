package statecheck

import (
	"log/slog"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
)

func TestCompareHashes(t *testing.T) {
	three := []string{"n1", "n2", "n3"}
	for name, c := range map[string]struct {
		voters []string
		hashes map[string]string
		want   verdict
	}{
		"all equal":               {three, map[string]string{"n1": "a", "n2": "a", "n3": "a"}, verdict{majority: "a"}},
		"one differs":             {three, map[string]string{"n1": "a", "n2": "b", "n3": "a"}, verdict{majority: "a", differ: []string{"n2"}}},
		"one does not respond":    {three, map[string]string{"n1": "a", "n3": "a"}, verdict{majority: "a"}},
		"two do not respond":      {three, map[string]string{"n1": "a"}, verdict{}},
		"two respond and differ":  {three, map[string]string{"n1": "a", "n2": "b"}, verdict{split: true}},
		"all differ":              {three, map[string]string{"n1": "a", "n2": "b", "n3": "c"}, verdict{split: true}},
		"of two voters":           {three[:2], map[string]string{"n1": "a", "n2": "b"}, verdict{split: true}},
		"non-voters differ":       {three[:1], map[string]string{"n1": "a", "n4": "b", "n3": "c"}, verdict{majority: "a", differ: []string{"n3", "n4"}}},
		"non-voters do not count": {three, map[string]string{"n1": "a", "n2": "b", "n4": "b", "n5": "b"}, verdict{split: true}},
		"none responds":           {three, nil, verdict{}},
	} {
		if diff := cmp.Diff(c.want, compare(c.voters, c.hashes), cmp.AllowUnexported(verdict{})); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

// A node whose state has diverged does not regain its vote by failing to respond to a check.
func TestUnresponsiveDivergedNodeStaysExcluded(t *testing.T) {
	c := &Checker{Logger: slog.New(slog.DiscardHandler)}
	for _, what := range []string{api.StateReplacing, api.StateAgain} {
		c.change(func(check *api.StateCheck) { check.Differ = map[string]string{"n3": what} })
		hashes := map[string]string{"n1": "a", "n2": "a"}
		c.record(api.Hashes{Index: 7, Hashes: hashes}, compare([]string{"n1", "n2"}, hashes))
		if !c.Excluded("n3") {
			t.Errorf("%s: it votes again", what)
		}
		hashes["n3"] = "a"
		c.record(api.Hashes{Index: 8, Hashes: hashes}, compare([]string{"n1", "n2"}, hashes))
		if c.Excluded("n3") {
			t.Errorf("%s: the node's state matches, but it is still excluded", what)
		}
	}
}
