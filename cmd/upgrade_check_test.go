package cmd

import (
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/node"
)

// groupOf builds a cluster status from one code per node: L is the leader, F a follower and l a learner. The suffix !
// means unreachable, and ~ means not ready.
func groupOf(nodes ...string) (g api.ClusterStatus) {
	roles := map[byte]string{'L': api.RoleLeader, 'F': api.RoleFollower, 'l': api.RoleLearner}
	for i, text := range nodes {
		id := "n" + string(rune('1'+i))
		p := api.Peer{Node: fsm.Node{ID: id, Version: "v1", APIAddr: id + ":7400"}, Role: roles[text[0]], Reachable: !strings.HasSuffix(text, "!")}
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

func TestTheLeaderGoesLast(t *testing.T) {
	g := groupOf("L", "F", "l", "F")
	g.Peers[1].Version = "v2"
	var got []string
	for _, turn := range order(g, program{Version: "v2"}) {
		if turn.Updated {
			turn.Node += "+"
		}
		got = append(got, turn.Node)
	}
	if text := strings.Join(got, " "); text != "n3 n2+ n4 n1" {
		t.Errorf("the order is %s", text)
	}
}

// A restart is refused if it loses a quorum that would survive with all other nodes up.
func TestWhenARestartCostsTheMajority(t *testing.T) {
	for _, tt := range []struct {
		nodes  string
		result string
	}{
		{"F L F", resultOK}, {"L F F", resultWarning /* it goes last */}, {"F L F!", resultRefused}, {"F L F~", resultRefused}, {"F L F! F F", resultWarning}, {"F L F! F! F", resultRefused},
		{"l L F!", resultWarning}, {"F L! F!", resultWarning /* there is none to lose */}, {"L", resultOK}, {"F L", resultOK}, {"F L l!", resultWarning},
	} {
		p := &upgradePlan{Binary: program{Version: "v2"}, Node: "n1", standing: node.Standing{Group: groupOf(strings.Fields(tt.nodes)...)}}
		p.checkNodes()
		if got := p.Checks[0]; got.Result != tt.result {
			t.Errorf("%s: %+v", tt.nodes, got)
		}
	}
}

func TestWhichLevelsABinaryTakesOver(t *testing.T) {
	for _, tt := range []struct {
		level, follows fsm.Level
		result         string
	}{{6, 6, resultOK}, {7, 7, resultOK}, {8, 8, resultRefused}, {0, 7, resultOK}, {0, 8, resultRefused}, {0, 0, resultRefused}} {
		p := &upgradePlan{Binary: program{Version: "v2", Level: 7}, Level: tt.level, standing: node.Standing{Follows: tt.follows}}
		p.checkLevel()
		if got := p.Checks[0]; got.Result != tt.result || (got.Hint != "") != (tt.result == resultRefused) {
			t.Errorf("level %d, followed up to %d: %+v", tt.level, tt.follows, got)
		}
	}
}

// Without a local node, the check queries the cluster that the CLI is configured to use.
func TestCheckFromElsewhere(t *testing.T) {
	k := &fakeCluster{t: t, group: groupOf("L", "F")}
	k.group.ID, k.group.Upgrade.Level = "C", 6
	k.run(ExitOK, "upgrade --check", "can take over cluster C", "the cluster is at level 6", "https://n2:7400/readyz?for=writes")
	k.run(ExitOK, "upgrade --check --json", `"order":[{"node":"n2"`)
	k.group.Upgrade.Level = fsm.LevelNewest + 1
	k.run(ExitFailed, "upgrade --check", "cannot take over", "install a version that supports this level")
	k.run(ExitUsage, "upgrade --installed", "--previous")
}
