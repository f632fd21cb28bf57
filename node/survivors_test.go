package node

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/member"
)

// Recovery is refused if the cluster has a quorum without the node, or would have one with it.
func TestSystemRecoverIsRefusedWhileAQuorumExists(t *testing.T) {
	cfg, created := initNode(t, "n1")
	first := start(t, cfg)
	c := dial(t, created.Token, first)
	all := []*started{first}
	for i := 2; i <= 5; i++ {
		all = append(all, join(t, c, first, fmt.Sprint("n", i)))
	}
	await(t, "all to vote", func() error { return votes(first, 5) })
	stop := func(gone ...*started) {
		t.Helper()
		for _, n := range gone {
			if err := n.stop(); err != nil {
				t.Fatal(err)
			}
		}
	}
	refused := func(code errs.Code, words ...string) {
		t.Helper()
		await(t, "the advice", func() error { // it differs during an election
			_, looked := PreviewRecovery(t.Context(), RecoverOptions{DataDir: cfg.DataDir, Start: "the command that starts it"})
			_, err := Recover(t.Context(), RecoverOptions{DataDir: cfg.DataDir, Start: "the command that starts it"})
			if errs.CodeOf(looked) != code || errs.CodeOf(err) != code {
				t.Fatalf("got %v and %v, want the code %s", looked, err, code)
			}
			for _, word := range words {
				if !strings.Contains(looked.Error(), word) || !strings.Contains(err.Error(), word) {
					return fmt.Errorf("got %w and %w, want %q", looked, err, word)
				}
			}
			return nil
		})
	}
	stop(first)
	refused(errs.Conflict, "running nodes: n2, n3, n4, n5", "the command that starts it", "kontiki peers remove n1")
	stop(all[3], all[4])
	await(t, "the others to know that they have no majority", func() error {
		for _, n := range all[1:3] {
			if leader, _, _ := n.cluster.Leader(); leader != "" {
				return fmt.Errorf("%s leads", leader)
			}
		}
		return nil
	})
	refused(errs.Conflict, "3 of 5 voters", "running nodes: n2, n3", "the command that starts it")
	stop(all[2])
	silent, err := net.Listen("tcp", all[2].cfg.ClusterAddr) // accepts connections but never responds, like an overloaded node
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	found, err := PreviewRecovery(t.Context(), RecoverOptions{DataDir: cfg.DataDir})
	_ = silent.Close()
	if waited := time.Since(began); waited < member.SurveyTimeout {
		t.Errorf("it waits only %s for a TLS handshake", waited)
	}
	if err != nil || len(found.Running) != 1 || found.Running[0].Node != "n2" || found.Running[0].Index < found.Index {
		t.Fatalf("it finds %+v: %v", found, err)
	}
	if _, err := Recover(t.Context(), RecoverOptions{DataDir: cfg.DataDir}); err != nil {
		t.Fatal(err)
	}
	start(t, cfg)
	await(t, "the running former node to be rejected", func() error {
		if err := all[1].announcer.CheckRemoved(t.Context()); errs.CodeOf(err) != errs.RemovedPeer {
			return fmt.Errorf("got %w", err)
		} else if all[1].removed(err) {
			t.Errorf("the recovery makes it remove its containers: %v", err)
		}
		return nil
	})
	if err := all[1].stop(); err != nil && errs.CodeOf(err) != errs.RemovedPeer { // it may have exited by itself
		t.Error(err)
	}
	if _, err := PreviewRecovery(t.Context(), RecoverOptions{DataDir: all[2].cfg.DataDir}); errs.CodeOf(err) != errs.RemovedPeer || !strings.Contains(err.Error(), `node "n1" is still running`) {
		t.Errorf("a second node of the former cluster may be recovered: %v", err)
	}
}

// Three of five voters are lost. The other voter and a non-voter stay in the cluster, with content that only they have.
func TestSystemRecoverKeepsRunningNodes(t *testing.T) {
	cfg, created := initNode(t, "n1")
	all := []*started{start(t, cfg)}
	c := dial(t, created.Token, all[0])
	for i := 2; i <= 7; i++ {
		all = append(all, join(t, c, all[0], fmt.Sprint("n", i)))
		await(t, "the voters to be promoted", func() error { return votes(all[0], min(i, fsm.MaxVoters)) })
	}
	deploy(t, c, "hello", "before")
	stop := func(gone ...*started) {
		t.Helper()
		for _, n := range gone {
			if err := n.stop(); err != nil {
				t.Fatal(err)
			}
		}
	}
	behind, recovered, kept := all[6], all[5], all[3:5]
	stop(behind)
	if _, err := c.CreateProject(t.Context(), api.ProjectCreate{Name: "late"}); err != nil {
		t.Fatal(err)
	}
	stop(all[0], all[1])
	await(t, "a leader among the remaining voters", func() error { return errors.Join(all[2].Renew(t.Context()), recovered.Renew(t.Context())) })
	stop(all[2])
	survivors := []*started{recovered, kept[0], kept[1]}
	await(t, "the quorum to be lost", func() error {
		for _, n := range survivors {
			if leader := n.cluster.LeaderID(); leader != "" {
				return fmt.Errorf("%s follows %s", n.ID(), leader)
			}
		}
		return nil
	})
	_, err := Recover(t.Context(), RecoverOptions{DataDir: behind.cfg.DataDir, KeepRunning: true})
	if errs.CodeOf(err) != errs.Conflict || !strings.Contains(err.Error(), "more recent data") {
		t.Fatalf("recovery on a node with an older log: %v", err)
	}

	slices.SortStableFunc(survivors, func(a, b *started) int { return cmp.Compare(b.cluster.Status().Last, a.cluster.Status().Last) })
	stop(survivors[0])
	options := RecoverOptions{DataDir: survivors[0].cfg.DataDir, KeepRunning: true, MustKeep: []string{survivors[1].ID(), "n7"}}
	if _, err := Recover(t.Context(), options); errs.CodeOf(err) != errs.Conflict || !strings.Contains(err.Error(), `"n7" no longer responds`) {
		t.Fatalf("recovery without a node that the preview kept: %v", err)
	}
	options.MustKeep[1] = survivors[2].ID()
	done, err := Recover(t.Context(), options)
	if err != nil || len(done.Kept) != 2 || !slices.Equal(done.Leave, []string{"n1", "n2", "n3", "n7"}) || len(done.Missing) > 0 {
		t.Fatalf("the recovery is %+v: %v", done, err)
	}
	survivors[0] = start(t, survivors[0].cfg)
	for _, n := range survivors { // a promotion that only the leader has stored would be lost with it
		await(t, n.ID()+" to know that the kept nodes vote", func() error { return votes(n, 3) })
	}
	stop(survivors[0]) // the kept nodes have a quorum of their own
	if d := deploy(t, dial(t, created.Token, survivors[1]), "hello", "after"); d.Status != fsm.StatusActive {
		t.Fatalf("%+v", d)
	}
	for _, n := range survivors[1:] {
		if s := n.fsm.State(); s.Project("late") == nil || !s.Removed("n1") {
			t.Errorf("%s lacks the last write or the removal", n.ID())
		}
	}
}
