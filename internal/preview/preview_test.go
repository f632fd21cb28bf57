package preview

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/fault"
	"kontiki/internal/forge/forgetest"
	"kontiki/internal/secret/credential"
)

// cluster has the project app, with previews and commit statuses. Requests go to a handler, without a network.
type cluster struct {
	*fsmtest.Log
	t       *testing.T
	api     *forgetest.API
	handler http.Handler
	token   string
	term    uint64
}

func newCluster(t *testing.T, provider fsm.GitProvider) *cluster {
	c := &cluster{Log: fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:7401", APIAddr: "n1:7400", IngressAddr: "n1:80"}),
		t: t, api: &forgetest.API{Provider: provider}, token: forgetest.Token}
	c.handler = c.api
	box := fsm.Sealed{Key: "k1", Box: []byte("sealed")}
	c.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.ProjectCreate{Name: "app"},
		fsm.CredentialSet{Name: "forge", Type: fsm.CredentialGit, Server: "git.example.org", Username: "kontiki", Secret: box},
		fsm.ProjectHook{Project: "app", Hook: &fsm.Hook{Secret: box, Git: fsm.Git{URL: "https://git.example.org/team/app.git"}, StatusCredential: "forge"}},
		fsm.PreviewsEnable{Project: "app", Settings: fsm.PreviewSettings{Max: 1, Expiry: 60_000}})
	return c
}

// lead runs a new leader for a span of virtual time.
func (c *cluster) lead(span time.Duration) {
	c.term++
	c.Lead(c.term)
	ctx, cancel := context.WithTimeout(c.t.Context(), span)
	defer cancel()
	m := Manager{Node: "n1", State: c.State, Changed: c.Changed, Propose: c.Propose, Logger: slog.New(slog.DiscardHandler),
		Credential: func(context.Context, string) (credential.Credential, error) {
			return credential.Credential{Server: "git.example.org", Secret: c.token}, nil
		},
		Send: func(r *http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			c.handler.ServeHTTP(w, r)
			return w.Result(), nil
		}}
	m.Lead(ctx, c.term)
}

func (c *cluster) open(number int, commit string, fork bool) string {
	id := fsm.NewID()
	c.Must(c.t, fsm.PullRequestUpdate{ID: id, Project: "app",
		Info: fsm.PullRequestInfo{Provider: c.api.Provider, Number: number, Branch: "search", Commit: strings.Repeat(commit, 40), Fork: fork, UpdatedAt: fsm.Now()}})
	return id
}

// want compares the accepted statuses, each as the commit's first character and the state.
func (c *cluster) want(want string) {
	c.t.Helper()
	var got []string
	for _, s := range c.api.Statuses() {
		got = append(got, s.Commit[:1]+":"+s.State)
	}
	if strings.Join(got, " ") != want {
		c.t.Errorf("%s has the statuses %q, want %q", c.api.Provider, got, want)
	}
}

func TestStatusesFollowPullRequests(t *testing.T) {
	for provider, want := range map[fsm.GitProvider]string{
		fsm.GitHub: "a:pending b:pending c:pending a:failure c:error d:pending b:pending",
		fsm.Gitea:  "a:pending b:pending c:pending a:failure c:error d:pending b:pending",
		fsm.GitLab: "a:running b:pending c:pending a:failed c:canceled d:pending b:running",
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, provider)
			first := c.open(1, "a", false)
			c.open(2, "b", false) // waits for a free slot
			c.open(3, "c", true)
			c.lead(5 * time.Second)
			c.Must(t, fsm.DeploymentFail{ID: first, Phase: fsm.PhaseQueued, Failure: fsm.Failure{Message: "private output"}})
			c.open(3, "d", true)
			c.lead(70 * time.Second) // the first preview expires
			c.want(want)
			if s := c.State(); s.Project("pr1--app") != nil || s.Project("pr2--app") == nil || s.Project("pr3--app") != nil {
				t.Errorf("the pull requests are %+v", s.Project("app").Previews.PullRequests)
			}
			for _, s := range c.api.Statuses() {
				if s.Context != "kontiki/app/preview" || strings.Contains(s.Description, "private") || (s.Ref != "") != (provider == fsm.GitLab) {
					t.Errorf("%+v", s)
				}
			}
		})
	}
}

func TestStatusSurvivesALeaderChange(t *testing.T) {
	for _, tt := range []struct {
		point    string
		provider fsm.GitProvider
		want     string
	}{{"preview.status.before", fsm.GitHub, "a:pending"}, {"preview.status.after", fsm.GitHub, "a:pending a:pending"}, {"preview.status.after", fsm.GitLab, "a:running"}} {
		dir := t.TempDir()
		if err := fault.Arm(tt.point+"=error", dir); err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, tt.provider)
			c.Must(t, fsm.HookPush{ID: fsm.NewID(), Project: "app", Delivery: "1", Ref: "main", Commit: strings.Repeat("a", 40), Provider: tt.provider})
			c.lead(time.Second / 2)
			c.lead(5 * time.Second)
			c.lead(5 * time.Second)
			c.want(tt.want)
			if p := c.State().Project("app"); p.CommitStatusError != "" || p.CommitStatuses[0].Reported == "" {
				t.Errorf("%+v", p)
			}
		})
		if _, err := os.Stat(filepath.Join(dir, tt.point+".fired")); err != nil {
			t.Error(err)
		}
	}
	if err := fault.Arm("", ""); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyTemporaryErrorsAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, requests := newCluster(t, fsm.GitHub), 0
		c.handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if requests++; requests == 1 {
				w.Header().Set("Retry-After", "30")
				w.WriteHeader(http.StatusTooManyRequests)
				return
			}
			c.api.ServeHTTP(w, r)
		})
		c.open(1, "a", true)
		c.lead(40 * time.Second)
		c.want("a:pending")
		c.token = "expired"
		c.open(2, "b", true)
		c.lead(time.Minute)
		if problem := c.State().Project("app").CommitStatusError; requests != 3 || !strings.Contains(problem, "401") {
			t.Errorf("%d requests, error %q", requests, problem)
		}
	})
}

func TestGitLabStatusJoinsTheMergeRequestsPipeline(t *testing.T) {
	a, merge := strings.Repeat("a", 40), strings.Repeat("e", 40)
	head := func(sha, ref string, project int) string {
		return fmt.Sprintf(`{"sha":%q,"project_id":41,"head_pipeline":{"id":7,"sha":%q,"ref":%q,"project_id":%d}}`, a, sha, ref, project)
	}
	none := fmt.Sprintf(`{"sha":%q,"project_id":41,"head_pipeline":null}`, a)
	for name, tt := range map[string]struct {
		responses []string // the last one repeats
		want      forgetest.Status
	}{
		"created late":   {[]string{none, none, head(a, "refs/merge-requests/1/head", 41)}, forgetest.Status{Commit: a, Ref: "refs/merge-requests/1/head", Pipeline: 7}},
		"merged results": {[]string{head(merge, "refs/merge-requests/1/merge", 41)}, forgetest.Status{Commit: merge, Ref: "refs/merge-requests/1/merge", Pipeline: 7}},
		"in a fork":      {[]string{head(a, "search", 42)}, forgetest.Status{Commit: a, Ref: "search"}},
		"after a push":   {[]string{head(merge, "search", 41), head(a, "search", 41)}, forgetest.Status{Commit: a, Ref: "search", Pipeline: 7}},
		"no CI":          {[]string{none}, forgetest.Status{Commit: a, Ref: "search"}},
		"newer commit":   {[]string{fmt.Sprintf(`{"sha":%q}`, merge)}, forgetest.Status{Commit: a}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, requests := newCluster(t, fsm.GitLab), 0
			c.handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.EscapedPath() != "/api/v4/projects/team%2Fapp/merge_requests/1" {
					c.api.ServeHTTP(w, r)
					return
				}
				fmt.Fprint(w, tt.responses[min(requests, len(tt.responses)-1)])
				requests++
			})
			c.open(1, "a", false)
			c.lead(30 * time.Second)
			if got := c.api.Statuses(); len(got) != 1 || got[0].Commit != tt.want.Commit || got[0].Ref != tt.want.Ref || got[0].Pipeline != tt.want.Pipeline {
				t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
			}
		})
	}
}
