package forge

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/forge/forgetest"
	"kontiki/internal/secret/credential"
)

var commit = strings.Repeat("a", 40)

func TestParsePullRequestEvent(t *testing.T) {
	for _, provider := range forgetest.Providers {
		for _, in := range []forgetest.PullRequest{{Action: "opened"}, {Action: "synchronize", Fork: true}, {Action: "closed"}, {Action: "labeled"}} {
			in.Number, in.Commit, in.Second = 7, commit, 5
			body, _ := in.Delivery(provider, "")
			e, err := parsePullRequest(provider, []byte(body))
			want := fsm.PullRequestInfo{Provider: provider, Number: 7, Title: "Add search", Author: "dev", URL: e.URL, Branch: "search", Commit: commit, Fork: in.Fork,
				UpdatedAt: fsm.TimeOf(time.Date(2026, 3, 1, 12, 0, 5, 0, time.UTC))}
			if err != nil || e.PullRequestInfo != want || e.URL == "" || e.Closed != (in.Action == "closed") || e.Relevant() == (in.Action == "labeled") || e.Target != "main" || e.DefaultBranch != "main" {
				t.Errorf("%s, %s: %+v, %v", provider, in.Action, e, err)
			}
		}
	}
}

func TestUnknownOriginCountsAsFork(t *testing.T) {
	for _, head := range []string{`{"ref":"x","repo":null}`, `{"ref":"refs/pull/7/head","repo":{"id":1}}`, `{"repo":{"id":1}}`} {
		if e, err := parsePullRequest(fsm.Gitea, []byte(`{"pull_request":{"base":{"repo":{"id":1}},"head":`+head+`}}`)); err != nil || !e.Fork {
			t.Errorf("%s: %+v, %v", head, e, err)
		}
	}
	if e, err := parsePullRequest(fsm.GitLab, []byte(`{"object_attributes":{"source_project_id":null}}`)); err != nil || !e.Fork {
		t.Errorf("%+v, %v", e, err)
	}
}

func TestEventIsForItsRepository(t *testing.T) {
	for url, want := range map[string]bool{"https://git.example.org/Team/App.git": true, "git@git.example.org:team/app.git": true, "ssh://git@git.example.org:2222/team/app": true,
		"https://example.org/gitea/team/app/": true, "https://git.example.org/myteam/app": false, "https://git.example.org/team/app2": false} {
		if (PullRequestEvent{Repository: "team/app"}).IsFor(url) != want {
			t.Errorf("%s: want %t", url, want)
		}
	}
}

func FuzzParsePullRequestEvent(f *testing.F) {
	for _, provider := range forgetest.Providers {
		body, _ := forgetest.PullRequest{Action: "opened", Number: 1, Commit: commit}.Delivery(provider, "")
		f.Add(strings.NewReplacer("Add search", `\u001b[2J\u202e`+strings.Repeat("é", 200), "https:", "javascript:").Replace(body), provider == fsm.GitLab)
	}
	f.Fuzz(func(t *testing.T, body string, gitlab bool) {
		e, err := parsePullRequest(map[bool]fsm.GitProvider{true: fsm.GitLab, false: fsm.GitHub}[gitlab], []byte(body))
		for _, text := range []string{e.Title, e.Author, e.Branch, e.URL} {
			if err == nil && (!fsm.Printable(text) || len(text) > fsm.MaxPullRequestText || e.URL != "" && !strings.HasPrefix(strings.ToLower(e.URL), "http")) {
				t.Errorf("%+v", e)
			}
		}
	})
}

// The requests are only built, never sent.
func TestStatusRequestURL(t *testing.T) {
	for _, tt := range []struct {
		provider             fsm.GitProvider
		gitURL, server, want string
	}{
		{fsm.GitHub, "git@github.com:team/app.git", "github.com", "api.github.com/repos/team/app"},
		{fsm.GitHub, "acme@acme.ghe.com:team/app.git", "acme.ghe.com", "api.acme.ghe.com/repos/team/app"},
		{fsm.GitHub, "https://git.example.org/team/app", "git.example.org:443", "git.example.org/api/v3/repos/team/app"},
		{fsm.GitLab, "https://git.example.org/a/b/app.git", "git.example.org", "git.example.org/api/v4/projects/a%2Fb%2Fapp"},
		{fsm.Gitea, "https://example.org:3000/gitea/team/app.git", "example.org:3000", "example.org:3000/gitea/api/v1/repos/team/app"},
	} {
		r, err := StatusRequest(t.Context(), tt.gitURL, credential.Credential{Server: tt.server}, fsm.CommitStatus{Provider: tt.provider, Commit: commit}, Status{}, Pipeline{})
		if err != nil || r.URL.String() != "https://"+tt.want+"/statuses/"+commit {
			t.Errorf("%s: %+v, %v", tt.gitURL, r, err)
		}
	}
}

func TestCheckStatusResponse(t *testing.T) {
	for _, tt := range []struct {
		status int
		header http.Header
		body   string
		want   errs.Code
		delay  time.Duration
	}{
		{status: 201},
		{status: 400, body: `{"message":"Cannot transition status via :enqueue from :pending"}`},
		{status: 403, header: http.Header{"X-Ratelimit-Remaining": {"0"}, "X-Ratelimit-Reset": {"1090"}}, want: errs.Unavailable, delay: 90 * time.Second},
		{status: 403, body: `{"message":"You have exceeded a secondary rate limit."}`, want: errs.Unavailable, delay: time.Minute},
		{status: 429, header: http.Header{"Retry-After": {"99999"}}, want: errs.Unavailable, delay: time.Hour},
		{status: 409, want: errs.Unavailable}, {status: 502, want: errs.Unavailable},
		{status: 301, want: errs.Invalid}, {status: 401, want: errs.Invalid}, {status: 403, want: errs.Invalid}, {status: 404, want: errs.Invalid}, {status: 422, want: errs.Invalid},
	} {
		delay, err := CheckStatusResponse(tt.status, tt.header, []byte(tt.body), time.Unix(1000, 0))
		if (err == nil) != (tt.want == "") || err != nil && errs.CodeOf(err) != tt.want || delay != tt.delay {
			t.Errorf("%+v: %s, %v", tt, delay, err)
		}
	}
}
