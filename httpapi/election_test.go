package httpapi_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/httpapi"
)

// acceptsArchives is a snapshot store that accepts any archive.
type acceptsArchives struct{}

func (acceptsArchives) Import(_ context.Context, _, _ string, _ *int, archive io.Reader, start func(string) error) error {
	if _, err := io.Copy(io.Discard, archive); err != nil {
		return err
	}
	return start("sha256:" + strings.Repeat("ab", 32))
}

func (acceptsArchives) Export(context.Context, *fsm.VolumeSnapshot, string, bool, func() io.Writer) error {
	return nil
}

// caughtUp reports that every member of a database has no lag.
type caughtUp struct{}

func (caughtUp) Status(_ context.Context, _ *fsm.State, g *fsm.DatabaseGroup) (r api.Replication) {
	for _, m := range g.Members {
		if m.Name != g.Primary && g.Routed() != nil {
			member := api.ReplicationMember{Lag: new(uint64)}
			member.Name, member.Node, member.State = m.Name, m.Node, m.State
			r.Members = append(r.Members, member)
		}
	}
	return r
}

func (caughtUp) Blocked(context.Context, *fsm.State, []*fsm.DatabaseGroup) api.Replications {
	return nil
}

func (caughtUp) PlanPromotion(context.Context, *fsm.DatabaseGroup) (fsm.DatabaseAcceptLoss, fsm.WALPosition, error) {
	return fsm.DatabaseAcceptLoss{}, fsm.WALPosition{}, nil
}

// losingFirstResponse returns a client of a node whose first response is replaced with an error, and the number of requests.
func losingFirstResponse(t *testing.T, log *fsmtest.Log) (*client.Client, *atomic.Int32) {
	var requests atomic.Int32
	node := httpapi.New(httpapi.Deps{Replica: only{log}, Node: newGroup(t, 1, nil).replicas[0],
		VolumeArchives: acceptsArchives{}, Replication: caughtUp{}})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 1 {
			node.ServeHTTP(httptest.NewRecorder(), r)
			w.WriteHeader(http.StatusGatewayTimeout)
			return
		}
		node.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	c, err := client.New(client.Config{Addresses: []string{server.URL}, Token: adminSecret})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c, &requests
}

// A handler's own checks must not refuse a retry because of what the first attempt did.
func TestARetryGetsTheResultOfItsFirstAttempt(t *testing.T) {
	for name, request := range map[string]func(c *client.Client) error{
		"import": func(c *client.Client) error {
			_, err := c.ImportVolume(t.Context(), "shop", "data", api.ImportVolume{}, strings.NewReader("archive"))
			return err
		},
		"switchover": func(c *client.Client) error {
			_, err := c.SwitchOver(t.Context(), "shop", "db", api.Switchover{To: "n2"})
			return err
		},
	} {
		r := fsmtest.NewReplicated(t, 3)
		r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
		r.Protect("n2", "n3")
		c, requests := losingFirstResponse(t, r.Log)
		if err := request(c); err != nil || requests.Load() != 2 {
			t.Errorf("%s after %d requests: %v", name, requests.Load(), err)
		}
		wantCode(t, request(c), errs.Conflict) // a new request has a new key
	}
}

// electing is a leader that is unknown at the first request.
type electing struct {
	*leaderAccount
	asked atomic.Bool
}

func (l *electing) Status(ctx context.Context) (api.LeaderStatus, error) {
	if !l.asked.Swap(true) {
		return api.LeaderStatus{}, errs.New(errs.NoLeader, "no known leader")
	}
	return l.leaderAccount.Status(ctx)
}

func TestTheLeadersStatusIsAwaitedDuringAnElection(t *testing.T) {
	g := newGroup(t, 1, func(d *httpapi.Deps) { d.Monitor = &electing{leaderAccount: twoNodesReport()} })
	if status, err := g.client(t, adminSecret, 0).Mirror(t.Context()); err != nil || status.Unknown != "" {
		t.Errorf("the status is %+v: %v", status, err)
	}
}

func TestANewProjectIsFoundDuringAnElection(t *testing.T) {
	g := newGroup(t, 2, func(d *httpapi.Deps) {
		d.Renew = func(context.Context) error { return errs.New(errs.NoLeader, "no contact with a leader") }
	})
	behind := g.replicas[1]
	behind.hold(true)
	g.must(t, fsm.ProjectCreate{Name: "shop"})
	go func() {
		select {
		case <-behind.waits:
			behind.hold(false)
		case <-t.Context().Done():
		}
	}()
	if _, err := g.client(t, adminSecret, 1).Project(t.Context(), "shop"); err != nil {
		t.Error(err)
	}
}
