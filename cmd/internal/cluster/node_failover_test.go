package cluster

import (
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestAFailoverPlanNamesTheVolumesThatLoseWrites(t *testing.T) {
	plan := fsm.FailoverPlan{Project: "shop", Volumes: []string{"db", "uploads"}, Snapshot: &fsm.VolumeSnapshot{}, Replays: []fsm.Replay{{Volume: "db"}}}
	if text := renderFailover("n1", []fsm.FailoverPlan{plan}); !strings.Contains(text, "later writes to uploads are lost") {
		t.Error(text)
	}
}
