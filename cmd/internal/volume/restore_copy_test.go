package volume

import (
	"testing"

	"kontiki/fsm"
)

func TestOnlyASnapshotOfTheRestoredDataCounts(t *testing.T) {
	r, both := restored{node: "n1", volumes: []string{"a", "b"}, snapshot: 7}, []string{"a", "b"}
	for name, c := range map[string]struct {
		fsm.VolumeSnapshot
		want bool
	}{
		"after the restore":   {fsm.VolumeSnapshot{Node: "n1", Volumes: both, Status: fsm.SnapshotPending}, true},
		"the restored one":    {fsm.VolumeSnapshot{Node: "n2", Number: 7, Volumes: both}, true},
		"with a hook's dump":  {fsm.VolumeSnapshot{Node: "n1", Volumes: both[:1], Omitted: both[1:]}, true},
		"of another replica":  {fsm.VolumeSnapshot{Node: "n2", Volumes: both}, false},
		"of the earlier data": {fsm.VolumeSnapshot{Node: "n1", Volumes: both, Discarded: both[1:]}, false},
		"of one volume":       {fsm.VolumeSnapshot{Node: "n1", Volumes: both[:1]}, false},
		"failed":              {fsm.VolumeSnapshot{Node: "n1", Volumes: both, Status: fsm.SnapshotFailed}, false},
	} {
		if r.in(c.VolumeSnapshot) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}
