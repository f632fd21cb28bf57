// Package forgetest imitates the webhook deliveries and the commit status APIs of GitHub, GitLab and Gitea, for one repository.
package forgetest

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/fsm"
)

// The repository's path, and the access token that may set its commit statuses.
const (
	Repository = "team/app"
	Token      = "an-access-token-for-tests"
)

// Providers lists the imitated providers.
var Providers = []fsm.GitProvider{fsm.GitHub, fsm.GitLab, fsm.Gitea}

// PullRequest describes an event of a pull request into main.
type PullRequest struct {
	Action         string // as GitHub names it: opened, synchronize, closed or labeled
	Number         int
	Commit, Before string
	Fork           bool
	Second         int // when it was updated
}

// Delivery returns the body of the provider's delivery, and its headers as pairs of name and value.
func (r PullRequest) Delivery(provider fsm.GitProvider, secret string) (body string, headers []string) {
	at, source, state := time.Date(2026, 3, 1, 12, 0, r.Second, 0, time.UTC), 41, "open"
	if r.Fork {
		source = 42
	}
	if r.Action == "closed" {
		state = "closed"
	}
	if provider == fsm.GitLab {
		action := map[string]string{"opened": "open", "synchronize": "update", "closed": "merge", "labeled": "approved"}[r.Action]
		return fmt.Sprintf(`{"object_kind":"merge_request","event_type":"merge_request","user":{"id":9,"username":"dev"},
			"project":{"id":41,"path_with_namespace":%q,"default_branch":"main"},
			"object_attributes":{"id":9001,"iid":%d,"action":%q,"state":%q,"title":"Add search","url":"https://git.example.org/team/app/-/merge_requests/%[2]d",
			"author_id":9,"source_branch":"search","target_branch":"main","source_project_id":%[5]d,"target_project_id":41,"updated_at":%q,"oldrev":%q,
			"last_commit":{"id":%q,"message":"Add search"}},"labels":[],"changes":{}}`, Repository, r.Number, action, map[string]string{"open": "opened", "closed": "merged"}[state],
			source, at.Format("2006-01-02 15:04:05 UTC"), r.Before, r.Commit), []string{"X-Gitlab-Event", "Merge Request Hook", "X-Gitlab-Token", secret}
	}
	action, before := r.Action, fmt.Sprintf(`"before":%q,`, r.Before)
	if provider == fsm.Gitea {
		action, before, at = strings.Replace(action, "synchronize", "synchronized", 1), "", at.In(time.FixedZone("", 3600))
	}
	body = fmt.Sprintf(`{"action":%q,%s"number":%d,"pull_request":{"id":9001,"number":%[3]d,"state":%q,"title":"Add search","user":{"id":9,"login":"dev"},
		"html_url":"https://git.example.org/team/app/pull/%[3]d","updated_at":%[5]q,"merged_at":null,"head":{"ref":"search","sha":%q,"repo":{"id":%d}},
		"base":{"ref":"main","sha":"%040[3]d","repo":{"id":41}}},"repository":{"id":41,"full_name":%[8]q,"default_branch":"main"},"sender":{"login":"dev"}}`,
		action, before, r.Number, state, at.Format(time.RFC3339), r.Commit, source, Repository)
	return body, Signed(provider, "pull_request", body, secret)
}

// Signed returns the headers of a delivery from GitHub or Gitea, as pairs of name and value.
func Signed(provider fsm.GitProvider, event, body, secret string) []string {
	mac := hmac.New(sha256.New, []byte(secret))
	_, _ = mac.Write([]byte(body)) // never fails
	signature := fmt.Sprintf("%x", mac.Sum(nil))
	headers := []string{"X-GitHub-Event", event, "X-Hub-Signature-256", "sha256=" + signature}
	if provider == fsm.Gitea { // it also sends GitHub's headers
		headers = append(headers, "X-Gitea-Event", event, "X-Gitea-Signature", signature)
	}
	return headers
}

// Status is a commit status that an API has accepted.
type Status struct {
	Commit, State, Context, Description, Ref string
	URL                                      string `json:"target_url"`
	Pipeline                                 int64  `json:"pipeline_id"`
}

// API serves the commit status endpoint of a self-hosted provider. It is safe for concurrent use.
type API struct {
	Provider fsm.GitProvider
	mu       sync.Mutex
	statuses []Status
}

// Statuses returns the accepted statuses, oldest first.
func (a *API) Statuses() []Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.statuses)
}

func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	path, authorization, states := "/api/v3/repos/team/app/statuses/", "Bearer ", []string{"error", "failure", "pending", "success"}
	switch a.Provider {
	case fsm.GitLab:
		path, states = "/api/v4/projects/team%2Fapp/statuses/", []string{"pending", "running", "success", "failed", "canceled"}
	case fsm.Gitea:
		path, authorization = "/api/v1/repos/team/app/statuses/", "token "
	}
	var s, last Status
	err := json.NewDecoder(r.Body).Decode(&s)
	commit, found := strings.CutPrefix(r.URL.EscapedPath(), path)
	for _, old := range a.statuses {
		if old.Commit == commit && old.Context == s.Context {
			last = old
		}
	}
	switch s.Commit = commit; {
	case r.Header.Get("Authorization") != authorization+Token:
		http.Error(w, `{"message":"Bad credentials"}`, http.StatusUnauthorized)
	case !found || r.Method != http.MethodPost:
		http.Error(w, `{"message":"Not Found"}`, http.StatusNotFound)
	case err != nil || !slices.Contains(states, s.State) || len(s.Description) > 140 || !fsm.ValidCommit(commit):
		http.Error(w, `{"message":"Validation Failed"}`, http.StatusUnprocessableEntity)
	case a.Provider == fsm.GitLab && last.State == s.State && (s.State == "pending" || s.State == "running"):
		http.Error(w, `{"message":"Cannot transition status via :run from :running"}`, http.StatusBadRequest)
	default:
		a.statuses = append(a.statuses, s)
		w.WriteHeader(http.StatusCreated)
	}
}
