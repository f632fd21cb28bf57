package preview

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/forge"
	"kontiki/internal/secret/credential"
)

const (
	sendTimeout      = 20 * time.Second
	maxResponseSize  = 4 << 20 // a merge request includes its description
	pipelineAttempts = 5
	pipelineDelay    = 2 * time.Second
	maxRetryDelay    = 5 * time.Minute
	// maxAttempts limits the attempts for one status, to about an hour, because later statuses wait for it.
	maxAttempts = 20
)

// report sends the project's statuses in order until none is left or ctx is done.
func (m *Manager) report(ctx context.Context, term uint64, project string) {
	for attempt := 1; ctx.Err() == nil; attempt++ {
		s := m.State()
		p := s.Project(project)
		r, found := nextReport(s, p)
		if !found {
			return
		}
		delay, err := m.send(ctx, s, p, r)
		retry := errs.CodeOf(err) == errs.Unavailable && attempt < maxAttempts
		if ctx.Err() != nil {
			return
		}
		outcome := fsm.CommitStatusReport{Project: project, Of: r.of}
		if !retry {
			outcome.Reported, outcome.Final, attempt = r.key, r.final, 0
		}
		if err != nil {
			m.Logger.Warn("cannot report a commit status", "project", project, "commit", r.of.Commit, "error", err)
			outcome.Error = errs.ClipTo(errs.Line(errs.From(err).Message), fsm.MaxAlertText/2)
		}
		if !retry || outcome.Error != p.CommitStatusError {
			if err := m.commit(ctx, term, outcome); err != nil {
				m.Logger.Warn("cannot record a commit status", "project", project, "commit", r.of.Commit, "error", err)
				delay, retry = max(delay, maxDelay), true
			}
		}
		if retry {
			delay = max(delay, backoff.Exponential(time.Second, max(attempt, 1), maxRetryDelay))
		}
		// Always pause, because the local state may not show the outcome yet, and git servers limit bursts of writes.
		if backoff.For(ctx, max(delay, minDelay)) != nil {
			return
		}
	}
}

func (m *Manager) commit(ctx context.Context, term uint64, outcome fsm.CommitStatusReport) error {
	if err := fault.Point("preview.status.after"); err != nil {
		return err
	}
	return m.propose(ctx, term, fsm.NewCommand(outcome, fsm.NodeActor(m.Node)))
}

// send sends one status. It returns errs.Unavailable if it should be retried, with the delay that the server requested.
func (m *Manager) send(ctx context.Context, s *fsm.State, p *fsm.Project, r report) (time.Duration, error) {
	// The credential may have been replaced with one for another server, or limited to other projects.
	if err := s.CheckStatusCredential(p.Name, *p.Hook); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	c, err := m.Credential(ctx, p.Hook.StatusCredential)
	if err == nil {
		err = fault.Point("preview.status.before")
	}
	if err != nil {
		return 0, errs.New(errs.Unavailable, "cannot read the credential %s: %w", p.Hook.StatusCredential, err)
	}
	pipeline, delay, err := m.pipeline(ctx, p.Hook.Git.URL, c, r.of)
	if err != nil {
		return delay, err
	}
	request, err := forge.StatusRequest(ctx, p.Hook.Git.URL, c, r.of, r.Status, pipeline)
	if err != nil {
		return 0, err
	}
	_, delay, err = m.call(request)
	return delay, err
}

// pipeline returns the GitLab pipeline to which a status belongs, or the zero value. GitLab sends a merge request's event before it
// has created the pipeline, so the first status of a commit waits for one briefly.
func (m *Manager) pipeline(ctx context.Context, gitURL string, c credential.Credential, of fsm.CommitStatus) (forge.Pipeline, time.Duration, error) {
	for attempt := 1; ; attempt++ {
		request, err := forge.PipelineRequest(ctx, gitURL, c, of)
		if request == nil {
			return forge.Pipeline{}, 0, err
		}
		body, delay, err := m.call(request)
		if errs.CodeOf(err) == errs.Unavailable {
			return forge.Pipeline{}, delay, err
		} // after any other error, the status itself shows whether the token is usable
		p, found := forge.ParsePipeline(body, of.Commit)
		if found || of.Reported != "" || attempt == pipelineAttempts || backoff.For(ctx, pipelineDelay) != nil {
			return p, 0, nil
		}
	}
}

// call sends a request to the git server's API and returns the response's body. It fails like send.
func (m *Manager) call(request *http.Request) ([]byte, time.Duration, error) {
	response, err := m.Send(request)
	if blocked := new(errs.Error); errors.As(err, &blocked) {
		return nil, 0, blocked
	}
	if e := new(url.Error); errors.As(err, &e) {
		err = e.Err
	}
	if err != nil {
		return nil, 0, errs.New(errs.Unavailable, "cannot reach %s: %w", request.URL.Host, err)
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(response.Body, maxResponseSize)) // the status code is enough if the body is cut off
	delay, err := forge.CheckStatusResponse(response.StatusCode, response.Header, body, time.Now())
	return body, delay, err
}
