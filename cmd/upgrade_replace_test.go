package cmd

import (
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/node"
)

// When an interrupted upgrade is resumed, the node has already run the new version. That says nothing about whether the
// previous binary still works.
func TestWhetherTheEarlierBinaryMayComeBack(t *testing.T) {
	ran := func(version string) node.Standing { return node.Standing{Version: version, Follows: 7, Level: 7} }
	for name, tt := range map[string]struct {
		old    program
		before node.Standing
		level  fsm.Level
		may    bool
	}{
		"the cluster has stayed":                      {program{Version: "v1", Level: 6}, ran("v2"), 6, true},
		"the new version has run":                     {program{Version: "v1", Level: 6}, ran("v2"), 7, false},
		"the node did not say with what it ran":       {program{Version: "v1", Level: 6}, ran(""), 7, false},
		"neither binary nor node says its version":    {program{Version: "v0"}, ran(""), 7, true},
		"and the cluster has gone on":                 {program{Version: "v0"}, ran(""), 8, false},
		"a binary without a level after the new one":  {program{Version: "v0"}, ran("v2"), 7, false},
		"such a binary in a cluster that never moved": {program{Version: "v0"}, ran("v2"), 1, true},
	} {
		w := &watch{data: t.TempDir(), before: tt.before, level: tt.level}
		if err := w.mayGoBack(t.Context(), tt.old); (err == nil) != tt.may || err != nil && errs.CodeOf(err) != errs.UpgradePending {
			t.Errorf("%s: %v", name, err)
		}
	}
}
