package httpapi_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
)

func TestLateAndForeignPushesAreIgnored(t *testing.T) {
	var head atomic.Pointer[string]
	g := newGroup(t, 2, func(d *httpapi.Deps) {
		d.BranchHead = func(context.Context, string, fsm.Git) (string, error) {
			if *head.Load() == "limited" {
				return "", errs.New(errs.GitFailed, "too many requests")
			}
			if *head.Load() == "down" {
				return "", errs.New(errs.Unavailable, "connection refused")
			}
			return strings.Repeat(*head.Load(), 40), nil
		}
	})
	g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.ProjectCreate{Name: "app"})
	if _, err := g.client(t, adminSecret, 0).SetHook(t.Context(), "app", api.HookSet{Git: fsm.Git{URL: "https://git.example.org/team/app.git", Ref: "main"}, Secret: hookSecret}); err != nil {
		t.Fatal(err)
	}
	for i, tt := range []struct {
		name, repository, before, after, head string
		want                                  int
	}{
		{"the first push", "team/app", "0", "a", "down", http.StatusAccepted},
		{"another repository", "team/other", "a", "f", "a", http.StatusOK},
		{"another repository, while the server is down", "team/other", "a", "f", "down", http.StatusOK},
		{"a push that overtook two", "team/app", "c", "d", "d", http.StatusAccepted},
		{"the first late push", "team/app", "a", "b", "d", http.StatusOK},
		{"the second late push, before the next one arrives", "team/app", "b", "c", "e", http.StatusOK},
		{"a late push, while the server is down", "team/app", "b", "c", "down", http.StatusServiceUnavailable},
		{"a late push, during a rate limit", "team/app", "b", "c", "limited", http.StatusServiceUnavailable},
		{"the next push needs no check", "Team/App", "d", "e", "down", http.StatusAccepted},
		{"a forced push back", "team/app", "e", "b", "b", http.StatusAccepted},
		{"a renamed repository", "team/shop", "b", "1", "1", http.StatusAccepted},
		{"after a lost delivery, from a lagging server", "team/app", "2", "3", "2", http.StatusAccepted},
	} {
		head.Store(&tt.head)
		body := fmt.Sprintf(`{"ref":"refs/heads/main","before":%q,"after":%q,"repository":{"full_name":%q}}`, strings.Repeat(tt.before, 40), strings.Repeat(tt.after, 40), tt.repository)
		status, answer, e := g.deliver(t, i%2, "app", body, github(body, strconv.Itoa(i))...)
		if status != tt.want || (answer.Deployment != "") != (tt.want == http.StatusAccepted) {
			t.Errorf("%s: got %d %+v %+v, want %d", tt.name, status, answer, e, tt.want)
		}
	}
}

func TestAPushIsDeployedAfterItsSenderGivesUp(t *testing.T) {
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	commit := strings.Repeat("a", 40)
	g := newGroup(t, 1, func(d *httpapi.Deps) {
		d.BranchHead = func(ctx context.Context, _ string, _ fsm.Git) (string, error) {
			giveUp()
			return commit, ctx.Err()
		}
	})
	g.must(t, fsm.ProjectCreate{Name: "app"})
	if _, err := g.client(t, adminSecret, 0).SetHook(t.Context(), "app", api.HookSet{Git: fsm.Git{URL: "https://git.example.org/team/app.git", Ref: "main"}, Secret: hookSecret}); err != nil {
		t.Fatal(err)
	}
	body := fmt.Sprintf(`{"ref":"refs/heads/main","after":%q,"repository":{"full_name":"team/renamed"}}`, commit)
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, g.replicas[0].url+"/hooks/app", strings.NewReader(body))
	for header := range slices.Chunk(github(body, "1"), 2) {
		r.Header.Set(header[0], header[1])
	}
	w := httptest.NewRecorder()
	g.replicas[0].http.Config.Handler.ServeHTTP(w, r)
	if w.Code != http.StatusAccepted || ctx.Err() == nil {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}
