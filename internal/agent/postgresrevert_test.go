package agent

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/failover"
	"kontiki/internal/database/supervisor"
	"kontiki/internal/engine"
)

// fakeMember is a supervisor whose report a test sets.
type fakeMember struct {
	anyPostgres
	mu     sync.Mutex
	report failover.Report
}

func (m *fakeMember) set(r failover.Report) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.report = r
}

func (m *fakeMember) FindSupervisor(ctx context.Context, _ *fsm.Deployment) (engine.Supervisor, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	body, err := json.Marshal(m.report)
	return engine.Supervisor{Client: supervisor.NewClient(func(context.Context) (net.Conn, error) {
		client, server := net.Pipe()
		context.AfterFunc(ctx, func() { _ = server.Close() }) // a request that is cancelled during the dial leaves an idle connection
		go func() {
			defer server.Close()
			if _, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
				fmt.Fprintf(server, "HTTP/1.0 200 OK\r\n\r\n%s", body)
			}
		}()
		return client, nil
	}, "token")}, err
}

// revert is a failed update of a database whose primary is on n1. It runs the waits of each node's repairs, without the work.
type revert struct {
	*fsmtest.Replicated
	t       *testing.T
	members map[string]*fakeMember
	mu      sync.Mutex
	began   []string // the nodes whose repairs have begun, once for each
}

// startRevert cancels an update at the report for which at returns true.
func startRevert(t *testing.T, at func(*fsm.Deployment, fsm.StepReport) bool) *revert {
	x := &revert{Replicated: fsmtest.NewReplicated(t, 3), t: t, members: map[string]*fakeMember{}}
	for _, node := range []string{"n1", "n2", "n3"} {
		x.members[node] = &fakeMember{report: failover.Report{Ready: true}}
	}
	x.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	x.Protect("n2", "n3")
	id := x.Create()
	x.Advance(id, fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "2"), at)
	x.Must(t, fsm.DeploymentCancel{ID: id})
	return x
}

func afterAllMembers(w *fsm.Deployment, _ fsm.StepReport) bool {
	return w.Phase == fsm.PhaseHealthCheck
}

func (x *revert) run() {
	for node, member := range x.members {
		a := databaseAgent(x.Replicated, node)
		a.cfg.Apps.Postgres = member
		for r := range x.State().PendingRepairs(node) {
			d := x.State().Deployment(r.Deployment)
			if d == nil || !d.Replicated() {
				continue
			}
			go func() {
				if a.awaitRevertTurn(x.t.Context(), r) != nil {
					return
				}
				x.mu.Lock()
				x.began = append(x.began, node)
				x.mu.Unlock()
				report := fsm.RepairReport{ID: r.ID, Node: node, Attempt: r.Attempt}
				if r.Kind == fsm.RepairPlace {
					a.awaitRevertedMember(x.t.Context(), d)
					report.Instance.Node = node
				}
				if err := a.propose(x.t.Context(), report); err != nil && x.t.Context().Err() == nil {
					x.t.Error(err)
				}
			}()
		}
	}
}

// want compares the nodes that have begun their cleanup or placement, a third of switchoverWait later.
func (x *revert) want(when, nodes string) {
	x.t.Helper()
	pass(switchoverWait / 3)
	synctest.Wait()
	x.mu.Lock()
	defer x.mu.Unlock()
	if got := strings.Join(slices.Compact(slices.Sorted(slices.Values(x.began))), " "); got != nodes {
		x.t.Fatalf("%s, the nodes %q have begun, want %q", when, got, nodes)
	}
}

func TestAFailedUpdateIsRevertedOneMemberAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, ready := startRevert(t, afterAllMembers), failover.Report{Role: failover.Standby, Ready: true}
		x.members["n2"].set(failover.Report{})
		x.run()
		pass(2 * switchoverWait)
		x.want("while the first standby starts", "n2")
		x.members["n3"].set(failover.Report{})
		x.members["n2"].set(ready)
		x.want("while the second standby starts", "n2 n3")
		x.members["n3"].set(ready)
		x.want("before the switchover", "n2 n3")
		x.Fence()
		x.want("during the switchover", "n2 n3")
		x.members["n1"].set(failover.Report{Role: failover.Rewinding})
		x.Promote("n2")
		pass(10 * switchoverWait)
		x.want("while the former primary rewinds", "n2 n3")
		x.members["n1"].set(ready)
		x.want("at the end", "n1 n2 n3")
	})
}

func TestTheMemberThatFailedAnUpdateIsRevertedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := startRevert(t, func(w *fsm.Deployment, next fsm.StepReport) bool {
			return w.Phase == fsm.PhaseCopyingFiles && next.Node == "n3"
		})
		x.members["n3"].set(failover.Report{}) // n1 still has its container
		x.run()
		x.want("while n2 has the only standby", "n1 n3")
		x.members["n3"].set(failover.Report{Ready: true})
		x.want("at the end", "n1 n2 n3")
	})
}

func TestOnlyALongOutageEndsTheOrderOfARevert(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := startRevert(t, afterAllMembers)
		x.Fence()
		x.run()
		x.want("during a failover", "")
		pass(switchoverWait)
		x.want("without a primary", "n1 n2 n3")
	})
}

func TestAMemberThatIsDownIsRevertedOutOfTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := startRevert(t, afterAllMembers)
		x.members["n1"].set(failover.Report{})
		x.members["n2"].set(failover.Report{}) // it cannot become ready without the primary
		x.run()
		x.want("at first", "n2")
		x.want("with the primary down", "n1 n2")
	})
}

func TestAMemberThatIsNoLongerReadyIsNotHealthy(t *testing.T) {
	r := fsmtest.NewReplicated(t, 3)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	db, a := startDatabase(r, fsm.PostgresReplicated, "2"), databaseAgent(r, "n2")
	a.cfg.Apps.Containers = unreadyMember{}
	started := time.Now()
	a.checks.pass(db.ID, started)
	if failed, err := a.checkTimes(t.Context(), db, started, started); !isStillStarting(failed) || err != nil {
		t.Errorf("the checks return %v, %v", failed, err)
	}
}

type unreadyMember struct{ apps }

func (unreadyMember) CheckContainer(context.Context, *fsm.Deployment) (bool, error) {
	return false, young{errs.New(errs.Unhealthy, "the standby is not streaming")}
}

func TestAnUpdateWaitsForARewind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, member, done := fsmtest.NewReplicated(t, 3), &fakeMember{report: failover.Report{Role: failover.Rewinding}}, make(chan error, 1)
		r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
		r.Protect("n2", "n3")
		db, a := startDatabase(r, fsm.PostgresReplicated, "2"), databaseAgent(r, "n2")
		a.cfg.Apps.Postgres = member
		go func() { done <- a.awaitTurn(t.Context(), db, nil, &stepLog{logger: a.cfg.Logger}) }()
		if pass(3 * switchoverWait); len(done) > 0 {
			t.Fatalf("the node proceeds during the rewind: %v", <-done)
		}
		member.set(failover.Report{})
		if pass(rewindSilence / 2); len(done) > 0 {
			t.Fatalf("the node proceeds after a failed report: %v", <-done)
		}
		member.set(failover.Report{Role: failover.Standby})
		if pass(2 * memberPoll); len(done) == 0 || <-done != nil {
			t.Fatal("the node does not proceed after the rewind")
		}
	})
}
