package node

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/pki"
)

func TestHowFarAnUpgradeIs(t *testing.T) {
	says := func(level fsm.Level, ready time.Duration) *cluster.Status {
		return &cluster.Status{Level: level, Ready: ready}
	}
	const steady = 10 * time.Minute
	for _, tt := range []struct {
		name         string
		level        fsm.Level
		said         []*cluster.Status
		newest, next fsm.Level
		in           time.Duration
		lacks        []string
	}{
		{"nothing is new", 1, []*cluster.Status{says(0, steady), says(0, steady)}, 1, 0, 0, []string{"", ""}},
		{"and one is silent", 1, []*cluster.Status{says(0, steady), nil}, 1, 0, 0, []string{"", ""}},
		{"one is updated", 1, []*cluster.Status{says(2, steady), says(0, steady)}, 2, 0, 0, []string{"", "update"}},
		{"a silent one holds it back", 1, []*cluster.Status{says(2, steady), nil, says(2, 0)}, 2, 0, 0, []string{"", "contact", "time"}},
		{"all follow since a moment ago", 1, []*cluster.Status{says(2, steady), says(2, 4*time.Minute)}, 2, 2, 6 * time.Minute, []string{"", "time"}},
		{"all follow, and one is not ready", 1, []*cluster.Status{says(2, steady), says(2, 0)}, 2, 2, steady, []string{"", "time"}},
		{"all are steady", 1, []*cluster.Status{says(2, steady), says(2, 2*steady)}, 2, 2, 0, []string{"", ""}},
		{"they follow different levels", 1, []*cluster.Status{says(3, steady), says(2, steady)}, 3, 2, 0, []string{"", "update"}},
		{"it is done", 2, []*cluster.Status{says(2, 0), says(2, steady)}, 2, 0, 0, []string{"", ""}},
		{"one does not follow the cluster any more", 2, []*cluster.Status{says(2, steady), says(0, steady)}, 2, 0, 0, []string{"", ""}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			peers, lacks := make([]api.Peer, len(tt.said)), []string(nil)
			for i := range peers {
				peers[i].ID = fmt.Sprint("n", i+1)
			}
			up := upgrading(tt.level, peers, tt.said, steady)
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

// admit creates the data directory of a node that has joined but not started.
func admit(t *testing.T, c *client.Client, seed *started, id string) Config {
	t.Helper()
	tok, err := c.CreateJoinToken(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	cfg := config(filepath.Join(t.TempDir(), id))
	if _, err := Join(t.Context(), JoinOptions{Config: cfg, NodeID: id, URL: "https://" + seed.api, Token: tok.Token}); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// oldCluster starts a cluster at the first level.
func oldCluster(t *testing.T) (*started, InitResult) {
	t.Helper()
	cfg := config(filepath.Join(t.TempDir(), "n1"))
	made, err := Init(t.Context(), InitOptions{Config: cfg, NodeID: "n1", Level: fsm.Level1})
	if err != nil {
		t.Fatal(err)
	}
	return start(t, cfg), made
}

func TestTheLevelRisesWhenTheLastNodeIsThere(t *testing.T) {
	n1, made := oldCluster(t)
	c := dial(t, made.Token, n1)
	all := []Config{n1.cfg, admit(t, c, n1, "n2"), admit(t, c, n1, "n3")}
	if err := n1.stop(); err != nil {
		t.Fatal(err)
	}
	for i := range all {
		all[i].Steady = 100 * time.Millisecond // set only now that the first node is no longer alone
	}
	n1, n2 := start(t, all[0]), start(t, all[1])
	asked := dial(t, made.Token, n2)
	await(t, "two nodes that are steady", func() error {
		up, err := asked.Upgrade(t.Context())
		if err != nil || up.Level != fsm.Level1 || up.Newest != fsm.LevelNewest || up.Next != 0 {
			t.Fatalf("%+v %v", up, err)
		}
		if silent := up.Lacking(api.LacksContact); len(up.Lacking(api.LacksTime)) > 0 || len(silent) != 1 || silent[0] != "n3" {
			return fmt.Errorf("%+v", up)
		}
		return nil
	})
	if _, err := asked.FinishUpgrade(t.Context()); errs.CodeOf(err) != errs.UpgradePending || !strings.Contains(errs.From(err).Hint, "start n3") {
		t.Errorf("with a node that never started: %v", err)
	}
	n3 := start(t, all[2])
	for _, n := range []*started{n1, n2, n3} {
		await(t, "the newest level on "+n.ID(), func() error {
			if l := n.fsm.Level(); l != fsm.LevelNewest {
				return fmt.Errorf("it is at %d", l)
			}
			return nil
		})
	}
}

// Losing the leader does not reset a node's ready time, so a cluster with flapping leadership can still raise its
// level.
func TestANodeStaysReadyWithoutALeader(t *testing.T) {
	n1, made := oldCluster(t)
	n2 := join(t, dial(t, made.Token, n1), n1, "n2")
	await(t, "two voters, and n1 to be ready for users", func() error {
		if v := n1.voters(); v != 2 || n1.readyFor() == 0 {
			return fmt.Errorf("%d vote, it is ready for %s", v, n1.readyFor())
		}
		return nil
	})
	since := n1.ready.since.Load()
	if err := n2.stop(); err != nil {
		t.Fatal(err)
	}
	await(t, "no leader", func() error {
		if n1.Ready() == nil {
			return fmt.Errorf("it is ready for writes")
		}
		return nil
	})
	if n1.noteReady(); since == nil || n1.ready.since.Load() != since {
		t.Errorf("it was ready since %v, and now since %v", since, n1.ready.since.Load())
	}
}

func TestAnUpgradeIsFinishedThroughAnyNode(t *testing.T) {
	n1, made := oldCluster(t)
	n2 := start(t, admit(t, dial(t, made.Token, n1), n1, "n2"))
	c := dial(t, made.Token, n2)
	for range 2 { // the second time there is nothing to do
		up, err := c.FinishUpgrade(t.Context())
		if err != nil || up.Level != fsm.LevelNewest || up.Pending() || up.Next != 0 {
			t.Fatalf("%+v %v", up, err)
		}
	}
}

// A new cluster is at the newest level, and refuses a joining node of an earlier version without using up its token.
func TestAnEarlierVersionIsToldAtTheDoor(t *testing.T) {
	cfg, made := initNode(t, "n1")
	n1 := start(t, cfg)
	if l := n1.fsm.Level(); l != fsm.LevelNewest {
		t.Fatalf("a new cluster is at level %d", l)
	}
	c := dial(t, made.Token, n1)
	tok, err := c.CreateJoinToken(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	request := joinRequest(t, "n2", tok.Token)
	for _, level := range []fsm.Level{0, fsm.LevelNewest - 1} {
		request.Level = level
		if _, err := c.Join(t.Context(), request); errs.CodeOf(err) != errs.Conflict || !strings.Contains(errs.From(err).Hint, "install the version that node n1 runs") {
			t.Errorf("level %d: %v", level, err)
		}
	}
	request.Level = fsm.LevelNewest
	if _, err := c.Join(t.Context(), request); err != nil {
		t.Error(err)
	}
}

// joinRequest returns a node's request to join.
func joinRequest(t *testing.T, id, token string) api.JoinRequest {
	t.Helper()
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	csr, err := pki.NewCSR(key, id)
	if err != nil {
		t.Fatal(err)
	}
	return api.JoinRequest{Token: token, CSR: csr, Node: api.JoinNode{ID: id, ClusterAddr: freeAddr(), APIAddr: freeAddr(), IngressAddr: freeAddr()}}
}
