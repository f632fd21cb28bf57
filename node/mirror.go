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

// MirrorConfig says where the state is mirrored to.
type MirrorConfig struct {
	DSN      string // of a PostgreSQL database, "" for no mirror
	Password string // in place of one in DSN, "" for none
}

// Check refuses a connection string that cannot be read; the error is of code Invalid and shows no password.
func (c MirrorConfig) Check() error {
	m, err := mirror.Open(mirror.Config{DSN: c.DSN, Password: c.Password})
	if err == nil {
		m.Close()
	}
	return err
}

// How often the mirror's progress is told to the cluster, and looked at for that: then it is told too when so many entries
// are new, for with that much going on much waits. An idle cluster tells nothing.
const (
	reportMirror = 5 * time.Second
	lookAtMirror = time.Second
	manyEntries  = 200
)

// mirroring is what a node does for the mirror: while it leads it writes it, and it reads history from it at any time.
type mirroring struct {
	n *Node
	*mirror.Mirror

	mu     sync.Mutex // guards what follows: when verification set something right last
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

// lead writes the mirror and tells the cluster how far it is, until ctx ends.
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

// tell commits a report. One that comes to nothing is made again: nothing but the length of history depends on it.
func (m *mirroring) tell(ctx context.Context, cmd fsm.Command) {
	_, err := m.n.cluster.Propose(ctx, cmd)
	if err != nil && ctx.Err() == nil {
		m.n.cfg.Logger.Warn("the mirror's progress cannot be reported", "error", err)
	}
}

// mirrorReport gives what the cluster is to be told of the mirror, and whether it has to be: that there is one, that it has
// more than was told, but for the entry that told it, or that it has less than the cluster believes. What was committed in
// one entry with a report is told with the next one.
func mirrorReport(known *fsm.Mirrored, s mirror.Status) (b fsm.MirrorReport, due bool) {
	reading := s.State == mirror.StateStreaming || s.State == mirror.StateCatchingUp
	switch {
	case known == nil:
		return fsm.MirrorReport{Applied: s.Applied}, true
	case !reading:
		return b, false // how far it is has yet to be read
	case s.Applied < known.Applied:
		return fsm.MirrorReport{Applied: s.Applied, Reset: true}, true
	}
	told := known.Applied
	if known.ModifyIndex == told+1 { // nothing came between what was told and the telling
		told = known.ModifyIndex
	}
	return fsm.MirrorReport{Applied: s.Applied}, s.Applied > told
}

// look gives the writer's status, and remembers when something was set right last.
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

// status is the mirror's part of the leader's account; nil without one.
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

// apiMirror is what the API asks; nil without a mirror.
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

// verifyMirror and rebuildMirror work on the node that leads.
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
