package snapshotter

import (
	"context"
	"io"
	"net/http"
	"slices"
	"time"

	"kontiki/internal/engine"
	"kontiki/internal/peer"
)

const (
	// pauseRecovery is how long the clients of a paused service may need after it has resumed, for example to reconnect.
	pauseRecovery = 5 * time.Second
	// silentSkip is how long a node is not asked after it let a query time out. Otherwise, every check would wait for it again.
	silentSkip = 30 * time.Second
	pausesPath = "/pauses"
)

// pauseQuery asks a node whether it has recently paused a container of a project. It has a duration instead of a time, because
// the nodes' clocks may differ.
type pauseQuery struct {
	Project string        `json:"project"`
	Within  time.Duration `json:"within"`
}

// PausedSince reports whether a snapshot or backup on any node can explain a failed health check of the project that began at the
// given time. It asks the nodes that store the project's volumes, so the result does not depend on the leader. A node that does
// not respond counts as not pausing, so that its failure does not prevent repairs.
func (m *Snapshotter) PausedSince(ctx context.Context, project string, since time.Time) bool {
	q := pauseQuery{Project: project, Within: time.Since(since.Add(-pauseRecovery))}
	if m.pausedHere(q) {
		return true
	}
	s := m.Replica.State()
	var nodes []string
	for _, r := range s.Volumes(s.Project(project)) {
		if n := s.Node(r.Node); n != nil && n.ID != m.Node && !n.State.Unreachable() && !slices.Contains(nodes, n.ID) {
			nodes = append(nodes, n.ID)
		}
	}
	results := make(chan bool, len(nodes))
	for _, node := range nodes {
		go func() { results <- m.pausedOn(ctx, node, q) }()
	}
	for range nodes {
		if <-results {
			return true
		}
	}
	return false
}

func (m *Snapshotter) pausedOn(ctx context.Context, node string, q pauseQuery) (paused bool) {
	if at, found := m.silent.Load(node); found && time.Since(at.(time.Time)) < silentSkip {
		return false
	}
	began := time.Now()
	err := m.Peers.Do(ctx, node, peer.Call{Method: http.MethodPost, Path: pausesPath, In: q, Within: peer.Timeout}, &paused)
	if err != nil && time.Since(began) >= peer.Timeout {
		m.silent.Store(node, time.Now())
	}
	return err == nil && paused
}

func (m *Snapshotter) pausedHere(q pauseQuery) bool {
	return m.Engine != nil && m.Engine.PausedSince(q.Project, time.Now().Add(-q.Within))
}

// scanBetweenSwitches is like Engine.ScanVolumes, but first saves the databases' memory, and its pause waits until no import is replacing the content of one of the project's databases.
func (m *Snapshotter) scanBetweenSwitches(ctx context.Context, project string, names, pausing []string, maxPause time.Duration, session engine.ScanSession) error {
	m.saveMemories(ctx, project, pausing)
	return m.Engine.ScanVolumes(ctx, project, names, pausing, maxPause, func(in io.Writer, out io.Reader, pause engine.Pause) error {
		return session(in, out, func(during func() error) (time.Duration, error) {
			release, err := m.Switches.Shared(ctx, project, nil)
			if err != nil {
				return 0, err
			}
			defer release()
			return pause(during)
		})
	})
}
