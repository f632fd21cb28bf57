package sim

import (
	"context"
	"fmt"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
)

// This file is the part of an engine that runs jobs.

func (e nodeEngine) CreateJob(ctx context.Context, d *fsm.Deployment, run string, index uint64, _ []string, _ map[string]string) (id string, err error) {
	id = containerID(fsm.NewID())
	return id, e.do(ctx, func() error {
		c, err := e.create(id, d)
		if err == nil {
			c.job = &engine.JobContainer{ID: id, Run: run, Index: index}
		}
		return err
	})
}

// StartJob checks that no run starts twice, and that a scheduled time has at most one run.
func (e nodeEngine) StartJob(ctx context.Context, id string) error {
	c := e.lookUp(id)
	if c == nil {
		return errs.New(errs.NotFound, "no such container")
	}
	return e.start(ctx, c, func() {
		occasion := c.job.Run
		if r := e.ledger.state.JobRun(occasion); r != nil && r.ScheduledAt != 0 {
			occasion = r.ScheduledAt.Std().String()
		}
		if first := e.jobRuns[occasion]; first != "" {
			e.w.fatalf("%s runs the job for %s, and so did %s", c, occasion, first)
		}
		e.jobRuns[occasion], c.taskEnd = fmt.Sprint(c), time.Now().Add(time.Duration(1+len(e.jobRuns)%3*4)*time.Second)
		e.w.tally.count("job runs")
	})
}

func (e nodeEngine) WaitJob(ctx context.Context, id string, _ time.Duration) (failure string, err error) {
	err = e.wait(ctx, id, func(c *container) error {
		if c.stopped {
			failure = "exited with code 137"
		}
		return nil
	})
	return failure, err
}

func (e nodeEngine) JobContainers(ctx context.Context) (all []engine.JobContainer, err error) {
	err = e.do(ctx, func() error {
		for _, c := range e.local() {
			if c.job != nil {
				all = append(all, *c.job)
			}
		}
		return nil
	})
	return all, err
}

func (e nodeEngine) RemoveJob(ctx context.Context, id string) error {
	return e.do(ctx, func() error { e.remove(id); return nil })
}
