package forge

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/secret/credential"
)

// State is the state of a commit status.
type State string

// The states, as GitLab names them.
const (
	Pending  State = "pending"
	Running  State = "running"
	Success  State = "success"
	Failed   State = "failed"
	Canceled State = "canceled"
)

// githubStates translates a State for GitHub and Gitea.
var githubStates = map[State]string{Pending: "pending", Running: "pending", Success: "success", Failed: "failure", Canceled: "error"}

// Status is a commit status, which the git server displays next to the commit.
type Status struct {
	State       State
	Context     string // a later status replaces the one with the same context
	Description string // at most 140 characters, which is GitHub's limit
	URL         string // "" for none
}

// StatusRequest returns the request that sets the status of a commit in the repository at gitURL. Only GitLab uses the pipeline,
// which may be the zero value.
func StatusRequest(ctx context.Context, gitURL string, c credential.Credential, of fsm.CommitStatus, s Status, in Pipeline) (*http.Request, error) {
	body := struct {
		State       string `json:"state"`
		Context     string `json:"context"`
		Description string `json:"description"`
		URL         string `json:"target_url,omitempty"`
		Ref         string `json:"ref,omitempty"`
		Pipeline    int64  `json:"pipeline_id,omitempty"`
	}{State: githubStates[s.State], Context: s.Context, Description: s.Description, URL: s.URL}
	if of.Provider == fsm.GitLab {
		// Without a ref, GitLab uses the commit's newest pipeline or a branch that contains the commit, and finds neither for a fork.
		switch body.State = string(s.State); {
		case in.ID != 0:
			body.Pipeline, body.Ref, of.Commit = in.ID, in.Ref, in.SHA
		case of.Branch == "":
			body.Ref = fmt.Sprintf("refs/merge-requests/%d/head", of.PullRequest)
		case !in.Outdated:
			body.Ref = of.Branch
		}
	}
	encoded, _ := json.Marshal(body) // strings and numbers always encode
	return apiRequest(ctx, http.MethodPost, gitURL, c, of.Provider, "/statuses/"+of.Commit, encoded)
}

// apiRequest returns a request for a path below the repository at gitURL, in the provider's API. It goes to the credential's server,
// or to its subdomain "api" for github.com and GHE.com.
func apiRequest(ctx context.Context, method, gitURL string, c credential.Credential, provider fsm.GitProvider, path string, body []byte) (*http.Request, error) {
	server, repository := strings.TrimSuffix(strings.ToLower(c.Server), ":443"), repositoryPath(gitURL)
	// The last two elements are the owner and the name. Any others are the path at which the server is installed.
	parts := strings.Split(repository, "/")
	for i := range parts {
		parts[i] = url.PathEscape(parts[i])
	}
	split := max(0, len(parts)-2)
	root, repo := strings.Join(append([]string{server}, parts[:split]...), "/"), "/repos/"+strings.Join(parts[split:], "/")
	address, authorization := root+"/api/v3"+repo, "Bearer "
	switch {
	case provider == fsm.GitLab:
		address = server + "/api/v4/projects/" + url.PathEscape(repository)
	case provider == fsm.Gitea:
		address, authorization = root+"/api/v1"+repo, "token "
	case server == "github.com" || strings.HasSuffix(server, ".ghe.com"):
		address = "api." + server + repo
	}
	r, err := http.NewRequestWithContext(ctx, method, "https://"+address+path, bytes.NewReader(body))
	if err != nil {
		return nil, errs.New(errs.Invalid, "invalid URL for a commit status: %w", err)
	}
	r.Header.Set("Authorization", authorization+strings.TrimSpace(c.Secret))
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Accept", "application/json")
	r.Header.Set("User-Agent", "Kontiki")
	return r, nil
}

// CheckStatusResponse returns nil if the git server has the status. The error is errs.Unavailable if the request should be
// retried, after at least the returned delay. It contains nothing from the body, which the server may fill with anything.
func CheckStatusResponse(code int, h http.Header, body []byte, now time.Time) (time.Duration, error) {
	failed := func(c errs.Code, advice string) error {
		return errs.New(c, "the git server responded with HTTP %d: %s", code, advice)
	}
	exhausted := h.Get("X-RateLimit-Remaining") == "0"
	switch {
	case code >= 200 && code < 300:
		return 0, nil
	case code == http.StatusBadRequest && bytes.Contains(body, []byte("Cannot transition status")): // GitLab rejects a repeated state
		return 0, nil
	case code == http.StatusTooManyRequests, code == http.StatusForbidden && (exhausted || h.Get("Retry-After") != "" || bytes.Contains(body, []byte("rate limit"))):
		delay := time.Minute
		if seconds, err := strconv.ParseUint(h.Get("Retry-After"), 10, 31); err == nil {
			delay = time.Duration(seconds) * time.Second
		} else if reset, err := strconv.ParseInt(h.Get("X-RateLimit-Reset"), 10, 40); err == nil && exhausted {
			delay = time.Unix(reset, 0).Sub(now)
		}
		return min(max(delay, 0), time.Hour), failed(errs.Unavailable, "rate limit exceeded; the commit status will be sent again")
	case code >= 500, code == http.StatusConflict, code == http.StatusRequestTimeout: // GitLab returns 409 during another update of the commit
		return 0, failed(errs.Unavailable, "the commit status will be sent again")
	case code == http.StatusUnauthorized:
		return 0, failed(errs.Invalid, "the access token is invalid or has expired; replace it with kontiki credential set")
	case code == http.StatusForbidden, code == http.StatusNotFound:
		return 0, failed(errs.Invalid, "check that the access token has permission to write commit statuses in the repository")
	case code < 400:
		return 0, failed(errs.Invalid, "redirects are not followed; if the repository has moved, update the webhook")
	}
	return 0, failed(errs.Invalid, "the commit status was rejected")
}
