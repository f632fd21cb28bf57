package ingress

import (
	"crypto/sha256"
	"net/http"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"kontiki/fsm"
)

func access(t *testing.T, user, password string) fsm.Access {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return fsm.Access{Users: map[string]string{user: string(hash)}}
}

// Rules are enforced on the node that receives the request, wherever the deployment runs, and also for the hosts of
// other deployments.
func TestRulesApplyAtTheReceivingNode(t *testing.T) {
	w := level5(t, "n1", "n2")
	own := access(t, "old", "pw")
	first := w.deploySpec("shop", withEdge(fsm.Edge{Access: own}), fsm.PhaseActive, "n2")
	second := w.deploySpec("shop", withEdge(fsm.Edge{}), fsm.PhaseActive, "n2")
	third := w.deploySpec("shop", withEdge(fsm.Edge{Access: access(t, "new", "pw"), Redirects: []fsm.Redirect{{From: "/old/*", To: "/new/:splat"}},
		Headers: []fsm.HeaderRule{{Path: "/*", Set: map[string]string{"X-Team": "shop"}}}}), fsm.PhaseActive, "n2")
	n := w.nodes("n1", "n2")
	for _, id := range []string{first, second, third} {
		n["n2"].site.add(id)
	}
	ask := func(host, path, user string) *http.Response {
		return n["n1"].get(t, host, func(r *http.Request) {
			r.URL.Path = path
			if user != "" {
				r.SetBasicAuth(user, "pw")
			}
		})
	}
	for _, tt := range []struct {
		host, user, want string
		status           int
	}{
		{shop, "", "", 401}, {shop, "old", "", 401}, {shop, "new", third, 200},
		{"d1--" + shop, "new", first, 200}, {"d1--" + shop, "old", "", 401},
		{"d2--" + shop, "", "", 401}, {"d2--" + shop, "old", "", 401}, {"d2--" + shop, "new", second, 200},
	} {
		res := ask(tt.host, "/", tt.user)
		if got := body(t, res); res.StatusCode != tt.status || tt.want != "" && got != tt.want {
			t.Errorf("%s for %q: %s %q", tt.host, tt.user, res.Status, got)
		}
	}
	if res := ask(shop, "/", "new"); res.Header.Get("X-Team") != "shop" {
		t.Errorf("the answer has %v", res.Header)
	}
	if n["n2"].site.last().Header.Get("Authorization") != "" {
		t.Error("the application sees the password")
	}
	if first, _ := n["n1"].lookupHost(shop); first.rules == nil {
		t.Error("the version has no rules")
	} else {
		w.deploy("other", fsm.PhaseActive, "n1")
		if again, _ := n["n1"].lookupHost(shop); again == first || again.rules != first.rules {
			t.Error("the rules are made again with each log entry")
		}
	}
	n["n1"].users.Client().CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	if res := ask(shop, "/old/a", "new"); res.StatusCode != http.StatusPermanentRedirect || res.Header.Get("Location") != "/new/a" {
		t.Errorf("a redirect is answered with %s to %q", res.Status, res.Header.Get("Location"))
	}
	p := n["n2"].prober()
	t.Cleanup(p.client.CloseIdleConnections)
	if err := p.Probe(t.Context(), w.fsm.State().Deployment(third)); err != nil {
		t.Errorf("the node's own health check: %v", err)
	}
}

// The project's current access rules apply under every host, together with the deployment's own.
func TestCurrentAccessRulesApplyToOtherDeployments(t *testing.T) {
	here, elsewhere := fsm.Access{Networks: []string{"127.0.0.0/8", "::1"}}, fsm.Access{Networks: []string{"192.0.2.0/24"}}
	old, current := access(t, "old", "pw"), access(t, "new", "pw")
	for name, tt := range map[string]struct {
		own, live fsm.Access
		want      map[string]int // status by user
	}{
		"changed password":       {old, current, map[string]int{"": 401, "old": 401, "new": 200}},
		"formerly public":        {fsm.Access{}, current, map[string]int{"": 401, "new": 200}},
		"now public":             {old, fsm.Access{}, map[string]int{"": 401, "old": 200}},
		"network removed":        {here, elsewhere, map[string]int{"": 403}},
		"network to password":    {here, current, map[string]int{"": 401, "new": 200}},
		"password to network":    {old, elsewhere, map[string]int{"old": 403}},
		"password and network":   {old, here, map[string]int{"": 401, "old": 200}},
		"own rules are stricter": {elsewhere, current, map[string]int{"new": 403}},
	} {
		t.Run(name, func(t *testing.T) {
			w := level5(t, "n1", "n2")
			first := w.deploySpec("shop", withEdge(fsm.Edge{Access: tt.own}), fsm.PhaseActive, "n2")
			n := w.nodes("n1", "n2")
			n["n2"].site.add(first)
			ask := func(node, user string) int {
				return n[node].get(t, "d1--"+shop, func(r *http.Request) {
					if user != "" {
						r.SetBasicAuth(user, "pw")
					}
				}).StatusCode
			}
			ask("n1", "old") // fills the caches of rules and passwords
			w.deploySpec("shop", withEdge(fsm.Edge{Access: tt.live}), fsm.PhaseActive, "n2")
			for user, want := range tt.want {
				for node := range n { // n1 relays to n2
					if got := ask(node, user); got != want {
						t.Errorf("user %q through %s: status %d, want %d", user, node, got, want)
					}
				}
			}
		})
	}
}

func TestAccessRulesApplyToPullRequestPreviews(t *testing.T) {
	w := level5(t, "n1")
	w.apply(fsm.ClusterLevel{Level: fsm.LevelNewest})
	w.deploySpec("shop", withEdge(fsm.Edge{Access: fsm.Access{Networks: []string{"192.0.2.0/24"}}}), fsm.PhaseActive, "n1")
	id, digest := fsm.NewID(), "sha256:"+strings.Repeat("0", 64)
	w.fsm.Must(t, fsm.ProjectHook{Project: "shop", Hook: &fsm.Hook{Secret: fsm.Sealed{Key: "k1", Box: []byte("sealed")}, Git: fsm.Git{URL: "https://git.example.org/shop.git"}}},
		fsm.PreviewsEnable{Project: "shop"},
		fsm.PullRequestUpdate{ID: id, Project: "shop", Info: fsm.PullRequestInfo{Provider: fsm.GitHub, Number: 7, Commit: strings.Repeat("a", 40), UpdatedAt: 1}},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}},
		fsm.StepReport{Deployment: id, Phase: fsm.PhasePullingSource, Attempt: 1, Node: "n1",
			Resolved: &fsm.Resolved{Commit: strings.Repeat("a", 40), Digest: digest, Format: "tar"}})
	w.runUntil(id, fsm.PhaseActive)
	n := w.nodes("n1")["n1"]
	n.site.add(id)
	for _, host := range []string{"pr7--" + shop, "d1--pr7--" + shop} {
		if got := n.get(t, host).StatusCode; got != http.StatusForbidden {
			t.Errorf("%s: status %d", host, got)
		}
	}
}

func TestMaintenance(t *testing.T) {
	w := level5(t, "n1", "n2")
	id := w.deploy("shop", fsm.PhaseActive, "n2")
	n := w.nodes("n1", "n2")
	n["n2"].site.add(id)
	pass := sha256.Sum256([]byte("let me in"))
	w.apply(fsm.ProjectMaintenance{Project: "shop", Maintenance: &fsm.Maintenance{Pass: pass[:], Page: []byte("<p>back soon")}})
	res := n["n1"].get(t, shop, func(r *http.Request) { r.Header.Set("Accept", "text/html") })
	if got := body(t, res); res.StatusCode != http.StatusServiceUnavailable || !strings.Contains(got, "back soon") || res.Header.Get("Retry-After") == "" {
		t.Errorf("users are answered %s %q", res.Status, got)
	}
	if res := n["n1"].get(t, shop, func(r *http.Request) { r.AddCookie(&http.Cookie{Name: "kontiki-pass", Value: "let me in"}) }); res.StatusCode != http.StatusOK {
		t.Errorf("an operator is answered %s", res.Status)
	}
	w.apply(fsm.ProjectMaintenance{Project: "shop"})
	if res := n["n1"].get(t, shop); res.StatusCode != http.StatusOK {
		t.Errorf("afterwards users are answered %s", res.Status)
	}
}
