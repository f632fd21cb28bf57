package mirror

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/loop"
)

// The mirror's progress is checked every progressInterval and committed to the Raft log every reportInterval. It is
// committed sooner once the mirror has advanced by reportEntries log entries, because the cluster must retain history
// until then. An idle cluster commits nothing.
const (
	reportInterval   = 5 * time.Second
	progressInterval = time.Second
	reportEntries    = 200
)

// Reporter runs a Mirror on the leader, records its progress in the state, and describes it for the API. All exported
// fields are required.
type Reporter struct {
	Mirror  *Mirror
	Node    string // this node's ID
	State   func() *fsm.State
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	Logger  *slog.Logger

	mu         sync.Mutex // guards the fields below, which track when verification last repaired something
	repaired   uint64
	repairedAt time.Time
}

// Lead writes the mirror and commits its progress until ctx is cancelled.
func (r *Reporter) Lead(ctx context.Context, term uint64) {
	var wg sync.WaitGroup
	wg.Go(func() { r.Mirror.Run(ctx, term) })
	wg.Go(func() { r.report(ctx, term) })
	wg.Wait()
}

func (r *Reporter) report(ctx context.Context, term uint64) {
	lastReport := time.Time{}
	for range loop.Every(ctx, progressInterval) {
		status := r.observe()
		known := r.State().Mirror()
		b, due := nextReport(known, status)
		if due && (time.Since(lastReport) > reportInterval || known != nil && b.Applied > known.Applied+reportEntries) {
			lastReport = time.Now()
			cmd := fsm.NewCommand(b, fsm.NodeActor(r.Node))
			cmd.Term = term
			r.commit(ctx, cmd)
		}
	}
}

// commit commits a progress report. A failed report is repeated later; it affects only how much history is retained.
func (r *Reporter) commit(ctx context.Context, cmd fsm.Command) {
	_, err := r.Propose(ctx, cmd)
	if err != nil && ctx.Err() == nil {
		r.Logger.Warn("failed to report the PostgreSQL mirror's progress", "error", err)
	}
}

// nextReport returns the next progress report and whether it is due. known is the progress recorded in the state. A
// report is due if none is recorded yet, or if the mirror is behind the recorded position or has advanced past it. The
// log entry of the previous report does not count as an advance; other commands in that entry are covered by the next
// report.
func nextReport(known *fsm.Mirrored, s Status) (b fsm.MirrorReport, due bool) {
	reading := s.State == StateStreaming || s.State == StateCatchingUp
	switch {
	case known == nil:
		return fsm.MirrorReport{Applied: s.Applied}, true
	case !reading:
		return b, false // the mirror's position has not been read yet
	case s.Applied < known.Applied:
		return fsm.MirrorReport{Applied: s.Applied, Reset: true}, true
	}
	reported := known.Applied
	if known.ModifyIndex == reported+1 { // the only new entry is the report itself
		reported = known.ModifyIndex
	}
	return fsm.MirrorReport{Applied: s.Applied}, s.Applied > reported
}

// observe returns the writer's status and records when verification last repaired something.
func (r *Reporter) observe() Status {
	s := r.Mirror.Status()
	r.mu.Lock()
	defer r.mu.Unlock()
	if repaired := s.Verified.Repaired(); repaired > r.repaired {
		r.repairedAt = time.Now()
	}
	r.repaired = s.Verified.Repaired()
	return s
}

// Status returns the mirror's part of the leader status, or nil if there is no mirror.
func (r *Reporter) Status() *api.MirrorStatus {
	if r == nil {
		return nil
	}
	s := r.observe()
	r.mu.Lock()
	repairedAt := r.repairedAt
	r.mu.Unlock()
	out := &api.MirrorStatus{State: string(s.State), Node: r.Node, Life: s.Life, Applied: s.Applied, HistoryFrom: s.HistoryFrom,
		LagEntries: s.LagEntries, LagSeconds: s.LagSeconds, Rows: s.Rows, RowsPerSecond: s.PerSecond,
		Transactions: s.Transactions, Failures: s.Failures,
		Verified: &api.MirrorVerified{Passes: s.Verified.Passes, At: fsm.TimeOf(s.Verified.At), Took: fsm.Millis(s.Verified.Took * 1000), Rows: s.Verified.Rows,
			Found: fsm.TimeOf(repairedAt), MirrorVerification: api.MirrorVerification(s.Verified.Verification)}}
	if e := s.LastError; e != nil {
		out.LastError = &api.MirrorError{Error: *errs.New(e.Code, "%s", e.Message).WithHint("%s", e.Hint), At: fsm.TimeOf(e.At)}
	}
	return out
}
