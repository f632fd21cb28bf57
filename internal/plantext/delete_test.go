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
		"with snapshots":    {api.DeletedVolume{Unreachable: true}, 1, "first run: kontiki node failover n2 shop"},
		"without snapshots": {api.DeletedVolume{Unreachable: true}, 0, "only if it returns"},
		"with a standby":    {api.DeletedVolume{Unreachable: true, Standbys: []string{"n3"}}, 1, ""},
		"stale":             {api.DeletedVolume{Unreachable: true, Stale: true}, 1, ""},
		"reachable":         {api.DeletedVolume{}, 1, ""},
	} {
		c.volume.Node = "n2"
		text := fmt.Sprint(ProjectDelete(api.Project{Name: "shop", LastSnapshot: c.snapshot}, api.VolumeDeletePlan{Items: []api.DeletedVolume{c.volume, c.volume}}))
		if !strings.Contains(text, c.want) || strings.Count(text, "n2 is unreachable") != min(1, len(c.want)) {
			t.Errorf("%s: %s", name, text)
		}
	}
}
