package jobs

import (
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/jobs/cron"
	"kontiki/internal/reconcile/placement"
)

const (
	// lateLimit is how late a run may start without counting as missed. It is much longer than an election.
	lateLimit = time.Minute
	// maxSkew is how far a job's cursor (the time up to which its schedule has been processed) may be ahead of the
	// leader's clock. Up to this limit the leader waits, so that no run is repeated. A larger difference means that a
	// wrong clock was corrected, and the schedule restarts from the current time.
	maxSkew = 3 * time.Hour
	// maxCounted limits how many missed runs are counted per schedule.
	maxCounted = 10_000
)

// planner computes the leader's commands. The zero value is ready to use.
type planner struct {
	// due caches the next scheduled time of each job. It is keyed by pointer: the state replaces a job when it changes,
	// which invalidates the entry.
	due map[*fsm.Job]fsm.Time
}

// pass returns the commands for the current time, and the time of the next pass.
func (p *planner) pass(s *fsm.State, now fsm.Time, engineDown []string) (commands []fsm.Body, next fsm.Time) {
	next = now + fsm.Time(maxDelay.Milliseconds())
	due := make(map[*fsm.Job]fsm.Time, len(p.due))
	hosts := map[string]placement.Host{}
	for _, node := range engineDown {
		hosts[node] = placement.Host{Engine: "not responding"}
	}
	scheduler := placement.New(s, hosts)
	for j := range s.Jobs() {
		ref := fsm.JobRef{Project: j.Project, Job: j.Spec.Name}
		switch node := scheduler.JobNode(j); {
		case node != "" || s.JobNeedsUpdate(j, engineDown):
			commands = append(commands, fsm.JobUpdate{JobRef: ref, EngineDown: engineDown, Node: node})
		case len(j.Spec.Schedules) == 0 || !s.JobEnabled(j):
		case j.Cursor == 0 || j.Cursor.Std().Sub(now.Std()) > maxSkew:
			commands = append(commands, fsm.JobTrigger{JobRef: ref, ID: fsm.NewID(), From: j.Cursor, To: now})
		default:
			at, known := p.due[j]
			if !known {
				at = cron.NextRun(j.Spec.Schedules, j.Cursor)
			}
			if due[j] = at; at > now {
				next = min(next, at)
			} else if at != 0 {
				commands = append(commands, trigger(ref, j, now))
			}
		}
	}
	if p.due = due; len(commands) > 0 {
		next = now
	}
	return commands, next
}

// trigger returns the command for a job that is due. The command records all missed scheduled times, and starts at most
// one run: for the first time that is not yet missed, or else to catch up on a missed one.
func trigger(ref fsm.JobRef, j *fsm.Job, now fsm.Time) fsm.JobTrigger {
	out := fsm.JobTrigger{JobRef: ref, ID: fsm.NewID(), From: j.Cursor}
	late := now.Std().Add(-lateLimit)
	var onTime, catchUp occurrence
	var beforeLast fsm.Time // the second most recent missed time; out.MissedAt is the most recent
	for _, in := range j.Spec.Schedules {
		schedule, err := cron.Parse(in)
		if err != nil {
			continue
		}
		queue := in.Concurrency == fsm.ConcurrencyQueue
		count, previous, last := between(schedule, j.Cursor.Std(), late)
		beforeLast = max(beforeLast, previous, min(last, out.MissedAt))
		out.Missed, out.MissedAt = out.Missed+count, max(out.MissedAt, last)
		if in.MissedFires != fsm.MissedFiresSkip && last > catchUp.at {
			catchUp = occurrence{last, queue}
		}
		if at := fsm.TimeOf(schedule.Next(max(j.Cursor, fsm.TimeOf(late)).Std())); at <= now && (onTime.at == 0 || at < onTime.at) {
			onTime = occurrence{at, queue}
		}
	}
	switch out.To = out.MissedAt; {
	case onTime.at != 0:
		// A run is starting on time, so no separate run is needed to catch up.
		out.To, out.Run, out.Queue = onTime.at, true, onTime.queue
	case catchUp.at != 0:
		out.Missed, out.MissedAt, out.Run, out.Queue = out.Missed-1, beforeLast, true, catchUp.queue
	}
	// A leader whose clock was behind has moved the cursor back over times that are already recorded.
	recorded := func(at fsm.Time) bool {
		return slices.ContainsFunc(j.Runs, func(r fsm.JobRun) bool { return r.ScheduledAt == at && r.StartedAt != 0 })
	}
	if recorded(out.To) {
		out.Run, out.Missed = false, 0
	}
	return out
}

// occurrence is a scheduled time, with its schedule's concurrency policy.
type occurrence struct {
	at    fsm.Time
	queue bool
}

// between counts a schedule's times in (from, to], and also returns the last two of them. It stops counting at
// maxCounted, and then reports to as the last time.
func between(s cron.Schedule, from, to time.Time) (count int, previous, last fsm.Time) {
	for at := s.Next(from); !at.IsZero() && !at.After(to); at = s.Next(at) {
		if count, previous, last = count+1, last, fsm.TimeOf(at); count == maxCounted {
			return count, last, fsm.TimeOf(to)
		}
	}
	return count, previous, last
}
