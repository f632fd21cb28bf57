package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"kontiki/api"
	"kontiki/fsm"
)

func jobPath(project, job string) string {
	return projectPath(project) + "/jobs/" + url.PathEscape(job)
}

// Jobs lists a project's jobs with their next scheduled times and their recent runs.
func (c *Client) Jobs(ctx context.Context, project string) (api.Jobs, error) {
	return get[api.Jobs](ctx, c, projectPath(project)+"/jobs", nil)
}

// Job returns one job of a project. To read the output of a run, pass its ID to ProjectLogs in LogFilter.Run.
func (c *Client) Job(ctx context.Context, project, job string) (api.Job, error) {
	return get[api.Job](ctx, c, jobPath(project, job), nil)
}

// RunJob starts a run of a job now, and returns it without waiting. It returns errs.Conflict if an earlier run has not
// finished and the job does not queue its runs.
func (c *Client) RunJob(ctx context.Context, project, job string) (fsm.JobRun, error) {
	return send[fsm.JobRun](ctx, c, http.MethodPost, jobPath(project, job)+"/runs", nil)
}

// CancelJobRun cancels a pending run or stops a running one, and returns the job.
func (c *Client) CancelJobRun(ctx context.Context, project, job string, number uint64) (api.Job, error) {
	return send[api.Job](ctx, c, http.MethodPost, jobPath(project, job)+"/runs/"+strconv.FormatUint(number, 10)+"/cancel", nil)
}
