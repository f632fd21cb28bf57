package projects

import (
	"net/http"
	"slices"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/jobs/cron"
)

func (s *Handlers) ListJobs(c *rest.Call, state *fsm.State, p *fsm.Project) error {
	out := api.Jobs{Items: []api.Job{}}
	for j := range state.JobsOf(p.Name) {
		out.Items = append(out.Items, describeJob(state, j))
	}
	return c.Reply(http.StatusOK, out)
}

func (s *Handlers) GetJob(c *rest.Call, state *fsm.State) error {
	return replyJob(c, state)
}

func replyJob(c *rest.Call, state *fsm.State) error {
	j, err := state.FindJob(c.Param("project"), c.Param("job"))
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, describeJob(state, j))
}

func describeJob(state *fsm.State, j *fsm.Job) api.Job {
	out := api.Job{Project: j.Project, JobSpec: j.Spec, Suspended: !state.JobEnabled(j), Stopped: j.Stopped, LastSuccess: j.LastSuccess, Runs: append([]fsm.JobRun{}, j.Runs...)}
	slices.Reverse(out.Runs)
	if !out.Suspended {
		out.NextRun = cron.NextRun(j.Spec.Schedules, max(j.Cursor, fsm.Now()))
	}
	return out
}

func jobOf(c *rest.Call) fsm.JobRef {
	return fsm.JobRef{Project: c.Param("project"), Job: c.Param("job")}
}

func (s *Handlers) RunJob(c *rest.Call) error {
	result, err := c.Propose(fsm.JobStart{JobRef: jobOf(c), ID: fsm.NewID()}, nil)
	if err != nil {
		return err
	}
	var run fsm.JobRun
	if err := result.Decode(&run); err != nil {
		return err
	}
	return c.Reply(http.StatusCreated, run)
}

func (s *Handlers) CancelJobRun(c *rest.Call) error {
	number, err := strconv.ParseUint(c.Param("number"), 10, 64)
	if err != nil {
		return errs.New(errs.Invalid, "invalid run number %q", errs.Clip(c.Param("number"))).WithField("number")
	}
	if _, err := c.Propose(fsm.JobCancel{JobRef: jobOf(c), Number: number}, nil); err != nil {
		return err
	}
	return replyJob(c, c.Replica.State())
}
