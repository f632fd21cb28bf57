package httpapi_test

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
)

// The readiness response says whether the node serves users or accepts writes, and which of the two was checked.
func TestReadyForUsersAndForWrites(t *testing.T) {
	g := newGroup(t, 1, nil)
	r := g.replicas[0]
	noLeader := errs.New(errs.NoLeader, "node %q does not know a leader", "n1")
	for _, row := range []struct {
		name         string
		users        *errs.Error
		writes       *errs.Error
		leader       string
		stale        bool
		forUsers     int
		forWrites    int
		says, saysOf string
	}{
		{name: "well", leader: "n1", forUsers: 200, forWrites: 200},
		{name: "without a leader", writes: noLeader, stale: true, forUsers: 200, forWrites: 503, saysOf: "not ready for writes: node"},
		{name: "stopping", users: noLeader, writes: noLeader, leader: "n1", forUsers: 503, forWrites: 503, says: "not ready for users: node", saysOf: "not ready for writes: node"},
	} {
		t.Run(row.name, func(t *testing.T) {
			r.shut.Store(row.users)
			r.notUp.Store(row.writes)
			r.leads.Store(&row.leader)
			for _, ask := range []struct {
				path, use, says string
				status          int
			}{{"/readyz", api.ForUsers, row.says, row.forUsers}, {"/readyz?for=writes", api.ForWrites, row.saysOf, row.forWrites}} {
				res := g.ask(t, "GET", ask.path, "", "Authorization", "")
				if res.StatusCode != ask.status || res.Header.Get(api.HeaderStale) == "" {
					t.Errorf("%s: %d with %v", ask.path, res.StatusCode, res.Header)
				}
				if res.StatusCode != http.StatusOK {
					if e := refusal(t, res); !strings.HasPrefix(e.Message, ask.says) || e.Code != errs.NoLeader || res.Header.Get("Retry-After") == "" {
						t.Errorf("%s: %s %q", ask.path, e.Code, e.Message)
					}
					continue
				}
				var h api.Health
				if err := json.Unmarshal([]byte(read(t, res)), &h); err != nil || h.Status != "ok" || h.For != ask.use || (h.Stale > 0) != row.stale || (h.Notice != "") != row.stale {
					t.Errorf("%s: %+v, %v", ask.path, h, err)
				}
			}
		})
	}
	for _, query := range []string{"for=reads", "for=", "for=writes&for=writes"} {
		if e := refusal(t, g.ask(t, "GET", "/readyz?"+query, "", "Authorization", "")); e.Code != errs.Invalid || e.Field != "for" {
			t.Errorf("%s: %s in %q", query, e.Code, e.Field)
		}
	}
}

// lagging returns a cluster whose second node catches up with the leader before it rejects a request.
func lagging(t *testing.T) *group {
	t.Helper()
	return newGroup(t, 2, func(d *httpapi.Deps) {
		r := d.Replica.(*replica)
		d.SetLogLevel = func(_ context.Context, _ string, l api.LogLevel) (api.LogLevel, error) { return l, nil }
		d.Renew = func(ctx context.Context) error {
			index, err := r.ReadIndex(ctx)
			if err != nil {
				return err
			}
			return r.Wait(ctx, index)
		}
	})
}

// Objects and tokens created through one node are immediately usable through the others.
func TestNodeCatchesUpBeforeRejecting(t *testing.T) {
	g := lagging(t)
	c := g.client(t, adminSecret, 0)
	behind := g.replicas[1]
	var made fsm.Deployment
	for _, row := range []struct {
		name string
		make func() error
		ask  func(ctx context.Context, c *client.Client) error
	}{
		{"token", func() error {
			g.must(t, fsm.TokenCreate{Token: fsm.Token{ID: "new", Name: "new", Role: "admin", Hash: hashOf("new-secret")}})
			return nil
		}, func(ctx context.Context, _ *client.Client) error {
			_, err := g.client(t, "new-secret", 1).Projects(ctx, client.List{})
			return err
		}},
		{"project", func() error { _, err := c.CreateProject(t.Context(), api.ProjectCreate{Name: "app"}); return err },
			func(ctx context.Context, c *client.Client) error { _, err := c.Project(ctx, "app"); return err }},
		{"deployment", func() error { made = deploySite(t, c, "hello", "x"); return nil },
			func(ctx context.Context, c *client.Client) error { _, err := c.Deployment(ctx, made.ID); return err }},
		{"deployment's logs", func() error { made = deploySite(t, c, "hello", "y"); return nil },
			func(ctx context.Context, c *client.Client) error { _, err := c.Logs(ctx, made.ID); return err }},
		{"node", func() error {
			g.must(t, fsm.JoinTokenCreate{ID: strings.Repeat("ab", 32), ExpiresAt: fsm.Now() + 3_600_000})
			g.must(t, fsm.NodeJoin{TokenID: strings.Repeat("ab", 32), Node: fsm.Node{ID: "n3", ClusterAddr: "10.0.0.3:7401", Incarnation: "i"}})
			return nil
		}, func(ctx context.Context, c *client.Client) error {
			_, err := c.SetLogLevel(ctx, "n3", api.LogLevel{Level: "info"})
			return err
		}},
		{"consistent read", func() error {
			_, err := c.CreateProject(t.Context(), api.ProjectCreate{Name: "other"})
			return err
		}, func(ctx context.Context, c *client.Client) error {
			_, err := c.Projects(client.WithConsistentReads(ctx), client.List{})
			return err
		}},
		{"webhook", func() error {
			_, err := c.SetHook(t.Context(), "app", api.HookSet{Git: fsm.Git{URL: "https://git.example.org/app.git"}, Secret: hookSecret})
			return err
		}, func(context.Context, *client.Client) error {
			body := pushBody("refs/heads/main", commitA)
			status, _, e := g.deliver(t, 1, "app", body, "X-GitHub-Event", "push", "X-GitHub-Delivery", "1", "X-Hub-Signature-256", "sha256="+sign(hookSecret, body))
			if status >= 300 {
				return errs.New(e.Code, "%s", e.Message)
			}
			return nil
		}},
		{"variable", func() error {
			g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
			_, err := c.UpdateSettings(t.Context(), map[string]any{"reveal_variables": true})
			if err == nil {
				_, err = c.ChangeEnv(t.Context(), "app", api.EnvChange{Set: map[string]string{"KEY": "new"}})
			}
			return err
		}, func(ctx context.Context, c *client.Client) error {
			_, err := c.RevealVariable(ctx, "app", "KEY")
			return err
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			behind.hold(true)
			if err := row.make(); err != nil {
				t.Fatal(err)
			}
			done := make(chan error, 1)
			go func() { done <- row.ask(t.Context(), g.client(t, adminSecret, 1)) }()
			select {
			case <-behind.waits:
			case err := <-done:
				t.Fatalf("it was answered without asking: %v", err)
			}
			behind.hold(false)
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
}

// A missing object is still not found after catching up. Without a leader, requests do not wait and no token is
// reported as invalid.
func TestRejectionIsFinal(t *testing.T) {
	g := lagging(t)
	get := func(path, token string) errs.Code {
		t.Helper()
		return refusal(t, g.ask(t, "GET", path, "", "Authorization", "Bearer "+token)).Code
	}
	if code := get("/api/projects/nothing", adminSecret); code != errs.NotFound {
		t.Errorf("an unknown project: %s", code)
	}
	if code := get("/api/projects", "bad"); code != errs.Unauthorized {
		t.Errorf("an unknown token: %s", code)
	}
	g.down.Store(errs.New(errs.NoLeader, "there is no leader"))
	if code := get("/api/projects/nothing", adminSecret); code != errs.NotFound {
		t.Errorf("an unknown project without a leader: %s", code)
	}
	if code := get("/api/projects", "bad"); code != errs.Unavailable {
		t.Errorf("an unknown token without a leader: %s", code)
	}
	g.must(t, fsm.TokenCreate{Token: fsm.Token{ID: "old", Name: "old", Role: "admin", Hash: hashOf("old")}})
	g.must(t, fsm.TokenRevoke{ID: "old"})
	if code := get("/api/projects", "old"); code != errs.Unauthorized {
		t.Errorf("a revoked token without a leader: %s", code)
	}
}
