package forge

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/secret/credential"
)

// Pipeline is the GitLab pipeline to which a status is attached. A merge request shows only its head pipeline, and a status for
// the source branch would create another one and replace it.
type Pipeline struct {
	ID       int64
	SHA, Ref string // for merged results, the SHA is that of the merge commit
	// Outdated is set instead if the merge request has a newer commit.
	Outdated bool `json:"-"`
}

// PipelineRequest returns the request whose response ParsePipeline reads, or nil if the status is not for a merge request.
func PipelineRequest(ctx context.Context, gitURL string, c credential.Credential, of fsm.CommitStatus) (*http.Request, error) {
	if of.Provider != fsm.GitLab || of.PullRequest == 0 {
		return nil, nil
	}
	return apiRequest(ctx, http.MethodGet, gitURL, c, of.Provider, fmt.Sprintf("/merge_requests/%d", of.PullRequest), nil)
}

// ParsePipeline returns the pipeline of the commit in a merge request. It reports false if the commit has none yet. A pipeline in
// a fork cannot be changed, and is returned as the zero value.
func ParsePipeline(mergeRequest []byte, commit string) (p Pipeline, found bool) {
	var in struct {
		SHA     string
		Project int64 `json:"project_id"`
		Head    *struct {
			Pipeline
			Project int64 `json:"project_id"`
		} `json:"head_pipeline"`
	}
	switch err := json.Unmarshal(mergeRequest, &in); {
	case err != nil || !fsm.ValidCommit(in.SHA):
		return p, true
	case in.SHA != commit:
		return Pipeline{Outdated: true}, true
	case in.Head == nil:
		return p, false
	case in.Head.Project != in.Project || !fsm.ValidCommit(in.Head.SHA):
		return p, true
	case in.Head.SHA != commit && !strings.HasSuffix(in.Head.Ref, "/merge") && !strings.HasSuffix(in.Head.Ref, "/train"): // an earlier commit's
		return p, false
	}
	return in.Head.Pipeline, true
}
