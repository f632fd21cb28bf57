package consensus

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
	"kontiki/systemtest/harness"
)

func TestSystemWipedNodeCannotReuseItsName(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{})
	n := c.Nodes[2]
	n.Stop(t)
	if err := os.RemoveAll(n.Data()); err != nil {
		t.Fatal(err)
	}
	harness.WantText(t, n.Refused(t, 2, n.ServerArgs()...), string(errs.NotFound), "kontiki join")

	token, err := c.Client(t).CreateJoinToken(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	n.Env = []string{"KONTIKI_JOIN_TOKEN=" + token.Token}
	join := append([]string{"join", "--json", "http://" + c.Nodes[0].APIAddr}, n.Flags()...)
	harness.WantText(t, n.Refused(t, 1, join...), string(errs.IdentityMismatch), "kontiki peers remove n3")

	// The message's advice works: the old name is removed and the machine joins under a new one.
	if err := c.Client(t).RemovePeer(t.Context(), "n3"); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "n3 to be gone, for its addresses are taken until then", 20*time.Second, func() error {
		s, err := c.Client(t).Status(t.Context())
		if err == nil && len(s.Peers) != 2 {
			err = fmt.Errorf("there are %d nodes", len(s.Peers))
		}
		return err
	})
	n.Name = "n4"
	c.Join(t, n)
	n.Start(t)
	c.AwaitReady(t, n)
	c.AwaitMembers(t)
	c.AwaitEqual(t)
}

func TestSystemRemovedNodeCannotRejoin(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{})
	n := c.Nodes[2]
	if err := c.Client(t, c.Nodes[0]).RemovePeer(t.Context(), n.Name); err != nil {
		t.Fatal(err)
	}
	if s := n.AwaitEnd(t, 20*time.Second); s.ExitCode() != 5 {
		t.Errorf("the removed node ended with %s", s)
	}
	harness.WantText(t, n.LastLines(20), "was removed from this cluster", "with a new node ID")
	harness.WantText(t, n.Refused(t, 5, n.ServerArgs()...), string(errs.RemovedPeer), "with a new node ID")
	if err := os.RemoveAll(n.Data()); err != nil {
		t.Fatal(err)
	}
	token, err := c.Client(t, c.Nodes[0]).CreateJoinToken(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	n.Env = []string{"KONTIKI_JOIN_TOKEN=" + token.Token}
	join := append([]string{"join", "--json", "http://" + c.Nodes[0].APIAddr}, n.Flags()...)
	harness.WantText(t, n.Refused(t, 5, join...), string(errs.RemovedPeer), "with a new node ID")
	c.Nodes = c.Nodes[:2]
	c.AwaitMembers(t)
	c.AwaitEqual(t)
}

func TestSystemCorruptLogIsRejected(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{})
	n := c.Nodes[2]
	n.Stop(t)
	path := n.Data("raft", "raft.db")
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	damages := map[string]func() []byte{
		"truncated": func() []byte { return whole[:len(whole)/2] },
		"emptied":   func() []byte { return nil },
		"flipped": func() []byte {
			// Corrupt every copy of a stored string, because some copies are on unused pages.
			return bytes.ReplaceAll(whole, []byte(n.ClusterAddr), []byte("9"+n.ClusterAddr[1:]))
		},
	}
	for name, damaged := range damages {
		t.Run(name, func(t *testing.T) {
			b := damaged()
			if err := os.WriteFile(path, b, 0o600); err != nil {
				t.Fatal(err)
			}
			harness.WantText(t, n.Refused(t, 1, n.ServerArgs()...), string(errs.StateCorrupt), path, "kontiki peers remove")
			if after, err := os.ReadFile(path); err != nil || len(after) != len(b) {
				t.Errorf("what was damaged has been replaced: %d bytes, %v", len(after), err)
			}
		})
	}
	t.Run("removed", func(t *testing.T) {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		harness.WantText(t, n.Refused(t, 1, n.ServerArgs()...), string(errs.StateCorrupt))
	})
	if err := os.WriteFile(path, whole, 0o600); err != nil {
		t.Fatal(err)
	}
	n.Start(t)
	c.AwaitReady(t, n)
	c.AwaitMembers(t)
	c.AwaitEqual(t)
}

// A killed init leaves a node that cannot start. The next init explains how to remove the leftovers.
func TestSystemInterruptedInit(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, point := range []string{"pki.save.before", "pki.save.after", "secret.save.before", "secret.save.after"} {
		t.Run(point, func(t *testing.T) {
			n := (&harness.Cluster{}).AddNode(t, t.TempDir(), "n1")
			n.Env = n.FaultEnv(t, map[string]string{point: "kill"})
			n.Arm(t, point)
			makeCluster := append([]string{"init", "--no-context"}, n.Flags()...)
			n.Refused(t, -1, makeCluster...) // it was killed
			n.AwaitFired(t, point)
			harness.WantText(t, n.Refused(t, 2, n.ServerArgs()...), string(errs.NotFound))
			harness.WantText(t, n.Refused(t, 2, makeCluster...), "is not empty", "remove it and try again")
			if err := os.RemoveAll(n.Data()); err != nil {
				t.Fatal(err)
			}
			n.Run(t, makeCluster...)
			harness.WantText(t, n.Refused(t, 2, makeCluster...), "is not empty", "kontiki server --data "+n.Data())
		})
	}
}
