// Package forge speaks the formats of GitHub, GitLab, Gitea and Azure DevOps: it verifies and parses their webhook
// deliveries, and builds commit status requests. It keeps no state and opens no connections.
package forge

import (
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"

	"kontiki/fsm"
)

// PullRequestEvent is a webhook delivery about a pull request.
type PullRequestEvent struct {
	fsm.PullRequestInfo
	Action string
	Closed bool
	Before string // the previous head commit; "" if the delivery does not name it
	// Repository is the target repository's path, such as team/app. Target is the branch to merge into, and DefaultBranch
	// is that repository's default branch.
	Repository, Target, DefaultBranch string
}

// Relevant reports whether the event's action can change the pull request's state, head commit or target branch.
func (e PullRequestEvent) Relevant() bool {
	return slices.Contains([]string{"opened", "reopened", "synchronize", "synchronized", "edited", "closed", // GitHub and Gitea
		"open", "reopen", "update", "close", "merge"}, e.Action)
}

// IsFor reports whether the event is about the repository at gitURL. A webhook of an organization also receives the events of
// other repositories, whose pull requests have the same numbers.
func (e PullRequestEvent) IsFor(gitURL string) bool {
	return e.Repository != "" && isRepository(gitURL, e.Repository)
}

// isRepository reports whether gitURL ends with the repository's path. The server may be installed below a path of its own.
func isRepository(gitURL, path string) bool {
	return strings.HasSuffix(strings.ToLower("/"+repositoryPath(gitURL)), strings.ToLower("/"+path))
}

// repositoryPath returns the path of a repository URL in any of git's forms, without ".git" and outer slashes.
func repositoryPath(gitURL string) string {
	path := gitURL
	if u, err := url.Parse(gitURL); err == nil && strings.Contains(gitURL, "://") {
		path = u.Path
	} else if _, after, scp := strings.Cut(gitURL, ":"); scp {
		path = after
	}
	return strings.Trim(strings.TrimSuffix(strings.Trim(path, "/"), ".git"), "/")
}

// parsePullRequest parses the JSON body of a verified delivery. It ignores unknown fields.
func parsePullRequest(provider fsm.GitProvider, body []byte) (PullRequestEvent, error) {
	parse := parseGitHub
	if provider == fsm.GitLab {
		parse = parseGitLab
	}
	e, err := parse(body)
	if err != nil {
		return e, invalidPayload(err)
	}
	e.Provider, e.Title, e.Author, e.Branch = provider, plain(e.Title), plain(e.Author), plain(e.Branch)
	if u, err := url.Parse(e.URL); err != nil || u.Scheme != "https" && u.Scheme != "http" || plain(e.URL) != e.URL {
		e.URL = ""
	}
	if !fsm.ValidCommit(e.Before) {
		e.Before = ""
	}
	return e, nil
}

// plain makes text that anyone may have written safe to store and print.
func plain(text string) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) {
			return ' '
		}
		return r
	}, text)
	return strings.ToValidUTF8(text[:min(len(text), fsm.MaxPullRequestText)], "")
}

// parseGitHub parses an event of GitHub or of Gitea, which uses the same fields.
func parseGitHub(body []byte) (PullRequestEvent, error) {
	type branch struct {
		Ref, SHA string
		Repo     struct{ ID int64 } // null if the repository was deleted
	}
	var in struct {
		Action, Before string
		PullRequest    struct {
			Number       int
			State, Title string
			URL          string    `json:"html_url"`
			UpdatedAt    time.Time `json:"updated_at"`
			User         struct{ Login string }
			Head, Base   branch
		} `json:"pull_request"`
		Repository struct {
			FullName      string `json:"full_name"`
			DefaultBranch string `json:"default_branch"`
		}
	}
	err := json.Unmarshal(body, &in)
	r := in.PullRequest
	// With Gitea's AGit workflow, anyone who can read the repository can open a pull request inside it. Its head is not a branch.
	fork := r.Head.Repo.ID == 0 || r.Head.Repo.ID != r.Base.Repo.ID || r.Head.Ref == "" || strings.HasPrefix(r.Head.Ref, "refs/")
	return PullRequestEvent{Action: in.Action, Closed: r.State == "closed" || in.Action == "closed", Before: in.Before,
		Repository: in.Repository.FullName, Target: r.Base.Ref, DefaultBranch: in.Repository.DefaultBranch,
		Number: r.Number, Title: r.Title, Author: r.User.Login, URL: r.URL, Branch: r.Head.Ref, Commit: r.Head.SHA,
		Fork: fork, UpdatedAt: fsm.TimeOf(r.UpdatedAt)}, err
}

func parseGitLab(body []byte) (PullRequestEvent, error) {
	var in struct {
		User struct {
			ID       int64
			Username string
		}
		Project struct {
			Path          string `json:"path_with_namespace"`
			DefaultBranch string `json:"default_branch"`
		}
		Attributes struct {
			IID                               int
			Action, State, Title, URL, Oldrev string
			AuthorID                          int64               `json:"author_id"`
			SourceBranch                      string              `json:"source_branch"`
			TargetBranch                      string              `json:"target_branch"`
			SourceProject                     int64               `json:"source_project_id"`
			TargetProject                     int64               `json:"target_project_id"`
			UpdatedAt                         string              `json:"updated_at"`
			LastCommit                        struct{ ID string } `json:"last_commit"`
		} `json:"object_attributes"`
	}
	if err := json.Unmarshal(body, &in); err != nil {
		return PullRequestEvent{}, err
	}
	r := in.Attributes
	e := PullRequestEvent{Action: r.Action, Closed: r.State == "closed" || r.State == "merged", Before: r.Oldrev,
		Repository: in.Project.Path, Target: r.TargetBranch, DefaultBranch: in.Project.DefaultBranch,
		Number: r.IID, Title: r.Title, URL: r.URL, Branch: r.SourceBranch, Commit: r.LastCommit.ID,
		Fork: r.SourceProject == 0 || r.SourceProject != r.TargetProject}
	if in.User.ID == r.AuthorID { // the event names only the user who caused it
		e.Author = in.User.Username
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02 15:04:05 UTC", "2006-01-02 15:04:05 -0700"} { // depends on the version
		if at, err := time.Parse(layout, r.UpdatedAt); err == nil {
			e.UpdatedAt = fsm.TimeOf(at)
		}
	}
	return e, nil
}
