package snapshotter

import (
	"context"
	"io"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/database/dump"
)

const (
	saveTimeout = 2 * time.Minute
	// blockingSaveBytes is the largest server whose clients wait for the save before a snapshot.
	blockingSaveBytes = 256 << 20
)

// SaveMemory makes a Redis or Valkey workload that is about to be stopped write its changes to its volume.
func (m *Snapshotter) SaveMemory(ctx context.Context, w *fsm.Deployment) {
	m.saveMemory(ctx, w, 0)
}

// saveMemories precedes a snapshot of the volumes.
func (m *Snapshotter) saveMemories(ctx context.Context, project string, volumes []string) {
	if len(volumes) == 0 {
		return
	}
	s := m.Replica.State()
	p := s.Project(project)
	if p == nil {
		return
	}
	for _, w := range s.WorkloadsOn(p, m.Node) {
		if !w.Stopped && slices.ContainsFunc(w.Spec.Container.Volumes, func(v fsm.Volume) bool { return slices.Contains(volumes, v.Name) }) {
			m.saveMemory(ctx, w, blockingSaveBytes)
		}
	}
}

// saveMemory does nothing unless w runs Redis or Valkey. With their default settings, these servers keep up to an hour of changes only in
// memory, which a snapshot lacks and a stop loses if it ends in a kill. A failure is only logged, because older data is better than no
// snapshot. Attached databases have an append-only file.
func (m *Snapshotter) saveMemory(ctx context.Context, w *fsm.Deployment, maxBytes int) {
	if w.DatabaseEngine() != fsm.EngineRedis || w.Attached != "" || !w.HasVolumes() {
		return
	}
	timeout := saveTimeout
	if deadline, ok := ctx.Deadline(); ok { // a server that hangs must still be replaced
		timeout = min(timeout, time.Until(deadline)/4)
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	server, err := dump.ServerOf(limited, w, m.Engine, io.Discard, m.Secrets.Env)
	if err == nil {
		err = server.SaveRedis(limited, maxBytes)
	}
	if err != nil && ctx.Err() == nil {
		m.Logger.Warn("cannot save the changes that a database has only in memory", "project", w.Project, "service", w.Service, "error", err)
	}
}
