package member

import (
	"context"
	"errors"
	"strings"
	"testing"

	"kontiki/cluster"
	"kontiki/fsm"
	"kontiki/internal/peer"
)

func TestCheckQuorumLost(t *testing.T) {
	group := func(voters int, ids ...string) (members []cluster.Member) {
		for i, id := range ids {
			members = append(members, cluster.Member{ID: id, Voter: i < voters})
		}
		return members
	}
	for _, tt := range []struct {
		name    string
		members []cluster.Member
		running []Survivor
		message string // "" if the quorum is lost
	}{
		{"none responds", group(3, "n1", "n2", "n3"), nil, ""},
		{"none of two", group(2, "n1", "n2"), nil, ""},
		{"one of two", group(2, "n1", "n2"), []Survivor{{Node: "n2"}}, "2 of 2"},
		{"one of three", group(3, "n1", "n2", "n3"), []Survivor{{Node: "n2", leader: "n1"}}, "2 of 3"},
		{"one of four", group(4, "n1", "n2", "n3", "n4"), []Survivor{{Node: "n2"}}, ""},
		{"two that do not vote", group(3, "n1", "n2", "n3", "n4", "n5"), []Survivor{{Node: "n4"}, {Node: "n5"}}, ""},
		{"one of two others, and this one does not vote", group(2, "n2", "n3", "n1"), []Survivor{{Node: "n2"}}, ""},
		{"one that follows an unreachable leader", group(5, "n1", "n2", "n3", "n4", "n5"), []Survivor{{Node: "n2", leader: "n3"}}, "start this node"},
		{"after an interrupted recovery", group(1, "n1"), []Survivor{{Node: "n2"}}, ""},
		{"the same, and the others have come back", group(1, "n1"), []Survivor{{Node: "n2", leader: "n3"}}, "do not start this node"},
	} {
		err := CheckQuorumLost("n1", tt.members, tt.running, "")
		if (err == nil) != (tt.message == "") || err != nil && !strings.Contains(err.Error(), tt.message) {
			t.Errorf("%s: got %v, want %q", tt.name, err, tt.message)
		}
	}
}

func TestCancelledSurveyFails(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Survivors(ctx, peer.Client{}, "n1", fsm.New().State()); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the cancellation", err)
	}
}
