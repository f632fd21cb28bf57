package upgrade

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"kontiki/api"
	"kontiki/fsm"
)

// clusterOf builds a cluster status from one code per node: L is the leader, F a follower and l a learner. The suffix !
// means unreachable, and ~ means not ready.
func clusterOf(nodes ...string) (g api.ClusterStatus) {
	roles := map[byte]string{'L': api.RoleLeader, 'F': api.RoleFollower, 'l': api.RoleLearner}
	for i, text := range nodes {
		id := "n" + string(rune('1'+i))
		p := api.Peer{ID: id, Version: "v1", APIAddr: id + ":7400", Role: roles[text[0]], Reachable: !strings.HasSuffix(text, "!")}
		state := api.UpgradingNode{ID: id, Level: 6, Ready: 1000}
		if strings.HasSuffix(text, "~") {
			state.Ready = 0
		}
		if p.Role == api.RoleLeader {
			g.Leader = id
		}
		g.Peers, g.Upgrade.Nodes = append(g.Peers, p), append(g.Upgrade.Nodes, state)
	}
	return g
}

func TestTheLeaderIsUpgradedLast(t *testing.T) {
	g := clusterOf("L", "F", "l", "F")
	g.Peers[1].Version = "v2"
	var got []string
	for _, step := range order(g, Binary{Version: "v2"}) {
		if step.Updated {
			step.Node += "+"
		}
		got = append(got, step.Node)
	}
	if text := strings.Join(got, " "); text != "n3 n2+ n4 n1" {
		t.Errorf("the order is %s", text)
	}
}

// A restart is refused if it loses a quorum that would survive with all other nodes up.
func TestRestartThatLosesQuorumIsRefused(t *testing.T) {
	for _, tt := range []struct {
		nodes  string
		result string
	}{
		{"F L F", resultOK}, {"L F F", resultWarning /* the leader is upgraded last */}, {"F L F!", resultRefused}, {"F L F~", resultRefused}, {"F L F! F F", resultWarning}, {"F L F! F! F", resultRefused},
		{"l L F!", resultWarning}, {"F L! F!", resultWarning /* the quorum is already lost */}, {"L", resultOK}, {"F L", resultOK}, {"F L l!", resultWarning},
	} {
		p := &Plan{Binary: Binary{Version: "v2"}, Node: "n1", status: NodeStatus{ClusterStatus: clusterOf(strings.Fields(tt.nodes)...)}}
		p.checkNodes()
		if got := p.Checks[0]; got.Result != tt.result {
			t.Errorf("%s: %+v", tt.nodes, got)
		}
	}
}

func TestBinaryMustSupportTheClusterLevel(t *testing.T) {
	for _, tt := range []struct {
		level, nodeSupports fsm.Level
		result              string
	}{{6, 6, resultOK}, {7, 7, resultOK}, {8, 8, resultRefused}, {0, 7, resultOK}, {0, 8, resultRefused}, {0, 0, resultRefused}} {
		p := &Plan{Binary: Binary{Version: "v2", Level: 7}, Level: tt.level, status: NodeStatus{MaxLevel: tt.nodeSupports}}
		p.checkLevel()
		if got := p.Checks[0]; got.Result != tt.result || (got.Hint != "") != (tt.result == resultRefused) {
			t.Errorf("level %d, node supports %d: %+v", tt.level, tt.nodeSupports, got)
		}
	}
}

func TestANodeThatMissesOneStatusRequestIsNotDown(t *testing.T) {
	for misses, want := range map[int]bool{1: false, 100: true} {
		u, p := &Upgrader{}, &Plan{}
		u.Node.Inspect = func(context.Context, string) (NodeStatus, error) {
			if misses--; misses >= 0 {
				return NodeStatus{ClusterStatus: clusterOf("L", "F", "F!")}, nil
			}
			return NodeStatus{ClusterStatus: clusterOf("L", "F", "F")}, nil
		}
		var err error
		synctest.Test(t, func(t *testing.T) { err = u.queryNode(t.Context(), "data", p) })
		if down := downNodes(p.status.ClusterStatus, ""); err != nil || (len(down) > 0) != want {
			t.Errorf("the nodes %v are down, want any: %t; the error is %v", down, want, err)
		}
	}
}
