package upgrade

import (
	"context"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
)

// When an interrupted upgrade is resumed, the node has already run the new version. That says nothing about whether the
// previous binary still works.
func TestCanRollBack(t *testing.T) {
	unreachable := func(context.Context, string) (NodeStatus, error) {
		return NodeStatus{}, errs.New(errs.Unavailable, "no response")
	}
	ran := func(version string) NodeStatus { return NodeStatus{Version: version, MaxLevel: 7, Level: 7} }
	for name, tt := range map[string]struct {
		old    Binary
		before NodeStatus
		level  fsm.Level
		want   bool
	}{
		"level unchanged":                                      {Binary{Version: "v1", Level: 6}, ran("v2"), 6, true},
		"level raised by the new version":                      {Binary{Version: "v1", Level: 6}, ran("v2"), 7, false},
		"node reports no version":                              {Binary{Version: "v1", Level: 6}, ran(""), 7, false},
		"neither binary nor node reports a level":              {Binary{Version: "v0"}, ran(""), 7, true},
		"neither reports a level, and it was raised":           {Binary{Version: "v0"}, ran(""), 8, false},
		"binary reports no level, and the new version has run": {Binary{Version: "v0"}, ran("v2"), 7, false},
		"binary reports no level, cluster at level 1":          {Binary{Version: "v0"}, ran("v2"), 1, true},
	} {
		w := &readiness{node: LocalNode{Inspect: unreachable}, before: tt.before, level: tt.level}
		if err := w.canRollBack(t.Context(), tt.old); (err == nil) != tt.want || err != nil && errs.CodeOf(err) != errs.UpgradePending {
			t.Errorf("%s: %v", name, err)
		}
	}
}
