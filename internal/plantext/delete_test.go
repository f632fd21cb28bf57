package plantext

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/api"
)

func TestADeletionWarnsOfVolumesOnAnUnreachableNode(t *testing.T) {
	for name, c := range map[string]struct {
		volume   api.DeletedVolume
		snapshot uint64
		want     string
	}{
		"with a copy":       {api.DeletedVolume{Unreachable: true, Snapshot: 1, SnapshotAt: 1000}, 1, "loses its writes after 1970-01-01T00:00:01Z (snapshot 1) unless node n2 returns}"},
		"with newer data":   {api.DeletedVolume{Unreachable: true, Snapshot: 1, CanFailOver: true}, 1, "first run: kontiki node failover n2 shop"},
		"with snapshots":    {api.DeletedVolume{Unreachable: true}, 1, "first export a snapshot"},
		"without snapshots": {api.DeletedVolume{Unreachable: true}, 0, "returns}"},
		"with WAL":          {api.DeletedVolume{Unreachable: true, WALArchived: true}, 0, "delete the archived WAL"},
		"stale":             {api.DeletedVolume{Unreachable: true, Stale: true}, 1, ""},
		"reachable":         {api.DeletedVolume{}, 1, ""},
	} {
		c.volume.Node = "n2"
		text := fmt.Sprint(ProjectDelete(api.Project{Name: "shop", LastSnapshot: c.snapshot}, api.VolumeDeletePlan{Items: []api.DeletedVolume{c.volume}}))
		if !strings.Contains(text, c.want) || strings.Count(text, "unless node n2 returns") != min(1, len(c.want)) {
			t.Errorf("%s: %s", name, text)
		}
	}
}

func TestADeletionWarnsACallerWhoCannotUndoIt(t *testing.T) {
	for _, limited := range []bool{false, true} {
		text := fmt.Sprint(ProjectDelete(api.Project{Name: "shop"}, api.VolumeDeletePlan{Items: []api.DeletedVolume{{Name: "data"}}, Limited: limited}))
		if strings.Contains(text, "you cannot undo this") != limited {
			t.Errorf("with limited %t: %s", limited, text)
		}
	}
}
