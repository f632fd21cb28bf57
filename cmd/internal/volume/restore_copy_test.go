package volume

import (
	"testing"

	"kontiki/fsm"
)

func TestOnlyASnapshotOfTheRestoredDataCounts(t *testing.T) {
	both := []string{"a", "b"}
	r := restored{node: "n1", volumes: both, snapshot: 3, after: 7, since: 100}
	for name, c := range map[string]struct {
		fsm.VolumeSnapshot
		want bool
	}{
		"after the restore":    {fsm.VolumeSnapshot{Node: "n1", Number: 8, CreatedAt: 100, Volumes: both, Status: fsm.SnapshotPending}, true},
		"the restored one":     {fsm.VolumeSnapshot{Node: "n2", Number: 3, Volumes: both}, true},
		"of the replaced data": {fsm.VolumeSnapshot{Node: "n1", Number: 7, CreatedAt: 100, Volumes: both}, false},
		"before the restore":   {fsm.VolumeSnapshot{Node: "n1", Number: 8, CreatedAt: 99, Volumes: both}, false},
		"with a hook's dump":   {fsm.VolumeSnapshot{Node: "n1", Number: 8, CreatedAt: 100, Volumes: both[:1], Omitted: both[1:]}, false},
		"of another replica":   {fsm.VolumeSnapshot{Node: "n2", Number: 8, CreatedAt: 100, Volumes: both}, false},
		"discarded since":      {fsm.VolumeSnapshot{Node: "n1", Number: 8, CreatedAt: 100, Volumes: both, Discarded: both[1:]}, false},
		"failed":               {fsm.VolumeSnapshot{Node: "n1", Number: 8, CreatedAt: 100, Volumes: both, Status: fsm.SnapshotFailed}, false},
	} {
		if r.in(c.VolumeSnapshot) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}
