package node

import (
	"context"
	"net/http"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/mirror"
	"kontiki/internal/reconcile"
)

var _ httpapi.Mirror = (*mirroring)(nil)

// MirrorConfig configures the PostgreSQL mirror.
type MirrorConfig struct {
	DSN      string // PostgreSQL connection string; "" disables the mirror
	Password string // overrides the password in DSN
}

// Check validates the connection string. Its error has the code errs.Invalid and never contains the password.
func (c MirrorConfig) Check() error {
	m, err := mirror.Open(mirror.Config{DSN: c.DSN, Password: c.Password})
	if err == nil {
		m.Close()
	}
	return err
}

// The mirror's progress is checked every lookAtMirror and committed every reportMirror. After manyEntries new entries
// it is committed early, because history is retained until then. An idle cluster commits nothing.
const (
	reportMirror = 5 * time.Second
	lookAtMirror = time.Second
	manyEntries  = 200
)

// mirroring writes the mirror while this node is the leader, and reads history from it on any node.
type mirroring struct {
	n *Node
	*mirror.Mirror

	mu     sync.Mutex // guards the fields below, which track when verification last repaired something
	mended uint64
	found  time.Time
}

func (n *Node) openMirror() error {
	if n.cfg.Mirror.DSN == "" {
		return nil
	}
	m, err := mirror.Open(mirror.Config{DSN: n.cfg.Mirror.DSN, Password: n.cfg.Mirror.Password, Node: n.ID(), Source: n.fsm, Logger: n.cfg.Logger})
	if err != nil {
		return err
	}
	n.onClose(m.Close)
	n.mirror = &mirroring{n: n, Mirror: m}
	return nil
}

// lead writes the mirror and commits its progress until ctx is cancelled.
func (m *mirroring) lead(ctx context.Context, term uint64) {
	var wg sync.WaitGroup
	wg.Go(func() { m.Run(ctx, term) })
	wg.Go(func() { m.report(ctx, term) })
	wg.Wait()
}

func (m *mirroring) report(ctx context.Context, term uint64) {
	tick := time.NewTicker(lookAtMirror)
	defer tick.Stop()
	told := time.Time{}
	for ctx.Err() == nil {
		status := m.look()
		known := m.n.fsm.State().Mirror()
		b, due := mirrorReport(known, status)
		if due && (time.Since(told) > reportMirror || known != nil && b.Applied > known.Applied+manyEntries) {
			told = time.Now()
			cmd := fsm.NewCommand(b, fsm.NodeActor(m.n.ID()))
			cmd.Term = term
			m.tell(ctx, cmd)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// tell commits a progress report. A failed report is repeated later; it affects only how much history is retained.
func (m *mirroring) tell(ctx context.Context, cmd fsm.Command) {
	_, err := m.n.cluster.Propose(ctx, cmd)
	if err != nil && ctx.Err() == nil {
		m.n.cfg.Logger.Warn("failed to report the mirror's progress", "error", err)
	}
}

// mirrorReport returns the next progress report and whether it is due. It is due if the mirror is not registered yet,
// has advanced by more than the previous report's own entry, or is behind the recorded position. Commands that share a
// log entry with a report are covered by the next report.
func mirrorReport(known *fsm.Mirrored, s mirror.Status) (b fsm.MirrorReport, due bool) {
	reading := s.State == mirror.StateStreaming || s.State == mirror.StateCatchingUp
	switch {
	case known == nil:
		return fsm.MirrorReport{Applied: s.Applied}, true
	case !reading:
		return b, false // its position has not been read yet
	case s.Applied < known.Applied:
		return fsm.MirrorReport{Applied: s.Applied, Reset: true}, true
	}
	told := known.Applied
	if known.ModifyIndex == told+1 { // the only new entry is the report itself
		told = known.ModifyIndex
	}
	return fsm.MirrorReport{Applied: s.Applied}, s.Applied > told
}

// look returns the writer's status and records when verification last repaired something.
func (m *mirroring) look() mirror.Status {
	s := m.Mirror.Status()
	m.mu.Lock()
	defer m.mu.Unlock()
	if mended := s.Verified.Mended(); mended > m.mended {
		m.found = time.Now()
	}
	m.mended = s.Verified.Mended()
	return s
}

// status returns the mirror's part of the leader status, or nil if there is no mirror.
func (m *mirroring) status() *api.MirrorStatus {
	if m == nil {
		return nil
	}
	s := m.look()
	m.mu.Lock()
	found := m.found
	m.mu.Unlock()
	out := &api.MirrorStatus{State: string(s.State), Node: m.n.ID(), Life: s.Life, Applied: s.Applied, HistoryFrom: s.HistoryFrom,
		MirrorNumbers: api.MirrorNumbers{LagEntries: s.LagEntries, LagSeconds: s.LagSeconds, Rows: s.Rows, RowsPerSecond: s.PerSecond,
			Transactions: s.Transactions, Failures: s.Failures},
		Verified: &api.MirrorVerified{Passes: s.Verified.Passes, At: timeOf(s.Verified.At), Took: seconds(s.Verified.Took), Rows: s.Verified.Rows,
			Found: timeOf(found), MirrorVerification: api.MirrorVerification(s.Verified.Verification)}}
	if e := s.LastError; e != nil {
		out.LastError = &api.MirrorError{Error: *errs.New(e.Code, "%s", e.Message).WithHint("%s", e.Hint), At: timeOf(e.At)}
	}
	return out
}

func seconds(s float64) fsm.Millis { return fsm.Millis(s * 1000) }

// apiMirror returns the mirror for the API, or nil if there is none.
func (n *Node) apiMirror() httpapi.Mirror {
	if n.mirror == nil {
		return nil
	}
	return n.mirror
}

// Verify implements httpapi.Mirror.
func (m *mirroring) Verify(ctx context.Context) (api.MirrorVerification, error) {
	return askLeader(ctx, m.n, http.MethodPost, "/mirror/verify", func(*reconcile.Loop) (api.MirrorVerification, error) { return m.n.verifyMirror(ctx) })
}

// Rebuild implements httpapi.Mirror.
func (m *mirroring) Rebuild(ctx context.Context) (api.MirrorRebuilt, error) {
	return askLeader(ctx, m.n, http.MethodPost, "/mirror/rebuild", func(*reconcile.Loop) (api.MirrorRebuilt, error) { return m.n.rebuildMirror(ctx) })
}

// Past implements httpapi.Mirror.
func (m *mirroring) Past(ctx context.Context, q httpapi.PastQuery) ([]fsm.Deployment, error) {
	return m.History(ctx, mirror.HistoryQuery(q))
}

// verifyMirror and rebuildMirror run on the leader.
func (n *Node) verifyMirror(ctx context.Context) (out api.MirrorVerification, err error) {
	if n.mirror == nil {
		return out, n.noMirror()
	}
	found, err := n.mirror.Mirror.Verify(ctx)
	return api.MirrorVerification(found), err
}

func (n *Node) rebuildMirror(ctx context.Context) (out api.MirrorRebuilt, err error) {
	if n.mirror == nil {
		return out, n.noMirror()
	}
	done, err := n.mirror.Mirror.Rebuild(ctx)
	return api.MirrorRebuilt{Applied: done.Applied, Rows: done.Rows, Took: seconds(done.Took)}, err
}

func (n *Node) noMirror() error {
	return errs.New(errs.Unavailable, "the leader, node %q, is not configured with a mirror", n.ID()).WithHint("start every node with the same --postgres")
}
