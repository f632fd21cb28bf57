package member

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/cluster"
	"kontiki/fsm"
)

func TestUpgradeProgress(t *testing.T) {
	status := func(level fsm.Level, ready time.Duration) *cluster.Status {
		return &cluster.Status{Level: level, Ready: ready}
	}
	const steady = 10 * time.Minute
	for _, tt := range []struct {
		name         string
		level        fsm.Level
		statuses     []*cluster.Status
		newest, next fsm.Level
		in           time.Duration
		lacks        []string
	}{
		{"no node is updated", 1, []*cluster.Status{status(0, steady), status(0, steady)}, 1, 0, 0, []string{"", ""}},
		{"no node is updated, one is unreachable", 1, []*cluster.Status{status(0, steady), nil}, 1, 0, 0, []string{"", ""}},
		{"one is updated", 1, []*cluster.Status{status(2, steady), status(0, steady)}, 2, 0, 0, []string{"", "update"}},
		{"an unreachable node blocks the upgrade", 1, []*cluster.Status{status(2, steady), nil, status(2, 0)}, 2, 0, 0, []string{"", "contact", "time"}},
		{"all are updated, one only recently", 1, []*cluster.Status{status(2, steady), status(2, 4*time.Minute)}, 2, 2, 6 * time.Minute, []string{"", "time"}},
		{"all are updated, one is not ready", 1, []*cluster.Status{status(2, steady), status(2, 0)}, 2, 2, steady, []string{"", "time"}},
		{"all are steady", 1, []*cluster.Status{status(2, steady), status(2, 2*steady)}, 2, 2, 0, []string{"", ""}},
		{"they support different levels", 1, []*cluster.Status{status(3, steady), status(2, steady)}, 3, 2, 0, []string{"", "update"}},
		{"it is done", 2, []*cluster.Status{status(2, 0), status(2, steady)}, 2, 0, 0, []string{"", ""}},
		{"one was downgraded", 2, []*cluster.Status{status(2, steady), status(0, steady)}, 2, 0, 0, []string{"", ""}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			peers, lacks := make([]api.Peer, len(tt.statuses)), []string(nil)
			for i := range peers {
				peers[i].ID = fmt.Sprint("n", i+1)
			}
			up := upgradeProgress(tt.level, peers, tt.statuses, steady)
			for _, n := range up.Nodes {
				lacks = append(lacks, n.Lacks)
			}
			if up.Level != tt.level || up.Newest != tt.newest || up.Next != tt.next || up.In.Std() != tt.in {
				t.Errorf("%+v", up)
			}
			if diff := cmp.Diff(tt.lacks, lacks); diff != "" {
				t.Error(diff)
			}
		})
	}
}
