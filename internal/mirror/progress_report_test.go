package mirror

import (
	"testing"

	"kontiki/fsm"
)

// Mirror progress is committed so that history can be pruned. Progress over the reports themselves is not, so an idle
// cluster writes nothing.
func TestNextReport(t *testing.T) {
	streaming := func(applied uint64) Status {
		return Status{State: StateStreaming, Applied: applied}
	}
	known := func(applied, at uint64) *fsm.Mirrored {
		return &fsm.Mirrored{Applied: applied, ModifyIndex: at}
	}
	for name, tt := range map[string]struct {
		known  *fsm.Mirrored
		status Status
		want   fsm.MirrorReport
		due    bool
	}{
		"not registered yet":              {nil, Status{State: StateConnecting}, fsm.MirrorReport{}, true},
		"it has advanced":                 {known(5, 6), streaming(9), fsm.MirrorReport{Applied: 9}, true},
		"nothing but the report happened": {known(5, 6), streaming(6), fsm.MirrorReport{Applied: 6}, false},
		// An entry committed before a report but mirrored after it is reported, even if nothing else happens.
		"an entry came between":   {known(0, 9), streaming(9), fsm.MirrorReport{Applied: 9}, true},
		"that entry was reported": {known(9, 10), streaming(10), fsm.MirrorReport{Applied: 10}, false},
		"nothing happened":        {known(5, 6), streaming(5), fsm.MirrorReport{Applied: 5}, false},
		"it was emptied":          {known(5, 6), streaming(0), fsm.MirrorReport{Reset: true}, true},
		"its position is unknown": {known(5, 6), Status{State: StateConnecting}, fsm.MirrorReport{}, false},
		"it must not be written":  {known(5, 6), Status{State: StateStopped, Applied: 99}, fsm.MirrorReport{}, false},
	} {
		if got, due := nextReport(tt.known, tt.status); due != tt.due || due && got != tt.want {
			t.Errorf("%s: %+v, %v", name, got, due)
		}
	}
}
