package dashboard

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// jobRow is a job and its runs, newest first.
type jobRow struct {
	api.Job
	History []runRow
	CanStop bool // false if a service has the job's name, because a request to stop that name stops the service
}

// runRow is one run of a job.
type runRow struct {
	fsm.JobRun
	State string // CSS class
}

var runStates = map[fsm.JobRunStatus]string{fsm.JobPending: "queued", fsm.JobSucceeded: "done", fsm.JobMissed: "warning"}

func jobRowOf(j api.Job) jobRow {
	row := jobRow{Job: j}
	for _, r := range j.Runs {
		row.History = append(row.History, runRow{JobRun: r, State: cmp.Or(runStates[r.Status], string(r.Status))})
	}
	return row
}

// Next describes when the job runs next.
func (j jobRow) Next() string {
	switch {
	case j.Stopped:
		return "stopped"
	case j.Suspended:
		return "suspended"
	case j.NextRun == 0:
		return "not scheduled"
	}
	return j.NextRun.Std().Format("2 Jan 15:04 UTC")
}

// jobsRefresh returns the refresh interval of a page that shows the jobs. The page must poll, because the deployment
// event stream does not report job runs.
func jobsRefresh(jobs ...jobRow) time.Duration {
	for _, j := range jobs {
		if slices.ContainsFunc(j.Runs, func(r fsm.JobRun) bool { return !r.Finished() }) {
			return 2 * time.Second
		}
	}
	return time.Minute
}

func (v *request) readJobs(p *projectPage) error {
	jobs, err := v.api.Jobs(v.Context(), v.project())
	if err != nil {
		return err
	}
	for _, j := range jobs.Items {
		row := jobRowOf(j)
		row.CanStop = !j.Suspended && !slices.ContainsFunc(p.Services, func(s liveService) bool {
			return !s.OneShot && (j.Name == cmp.Or(s.Name, "web") || j.Name == cmp.Or(s.Name, p.Name))
		})
		p.Jobs = append(p.Jobs, row)
	}
	return nil
}

// jobPage shows a job's history and the output of one run.
type jobPage struct {
	jobRow
	Run       *runRow // the selected run, by default the newest; nil if there is none
	Lines     []logRow
	Truncated bool
	Silent    map[string]string // why a node's output is missing, by node
}

func runURL(v *request, run uint64) string {
	return fmt.Sprintf("%s/jobs/%s?run=%d", projectURL(v), url.PathEscape(v.PathValue("job")), run)
}

func job(v *request) (view, error) {
	found, err := v.api.Job(v.Context(), v.project(), v.PathValue("job"))
	if err != nil {
		return view{}, err
	}
	p, number := jobPage{jobRow: jobRowOf(found)}, v.URL.Query().Get("run")
	if i := slices.IndexFunc(p.History, func(r runRow) bool { return number == "" || strconv.FormatUint(r.Number, 10) == number }); i >= 0 {
		p.Run = &p.History[i]
	} else if number != "" {
		return view{}, errs.New(errs.NotFound, "job %s has no run %q", found.Name, errs.Clip(number)).WithHint("only the last %d runs are kept", fsm.KeepJobRuns)
	}
	if p.Run != nil && p.Run.Node != "" {
		var lines []api.LogLine
		_, more, err := v.readLogs(logQuery{project: found.Project, run: p.Run.ID}, maxParts, func(part api.ProjectLogs) error {
			lines, p.Silent = append(lines, part.Lines...), part.Silent
			if cut := len(lines) - shownLines; cut > 0 {
				lines, p.Truncated = slices.Clone(lines[cut:]), true
			}
			return nil
		})
		if err != nil {
			return view{}, err
		}
		p.Lines, p.Truncated = logRows(lines, nil, ""), p.Truncated || more
	}
	return view{name: "job", title: "Job " + found.Name, data: &p, events: projectEvents(found.Project), refresh: jobsRefresh(p.jobRow)}, nil
}

func runJob(v *request) (string, error) {
	run, err := v.api.RunJob(v.Context(), v.project(), v.PathValue("job"))
	return runURL(v, run.Number), err
}

func cancelJobRun(v *request) (string, error) {
	run, err := parseNumber("run", v.PostForm.Get("run"))
	if err != nil {
		return "", err
	}
	return runURL(v, run), errOf(v.api.CancelJobRun(v.Context(), v.project(), v.PathValue("job"), run))
}
