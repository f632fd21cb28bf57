package snapshotter

import (
	"context"
	"io"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/database/dump"
)

// saveTimeout limits how long a snapshot or a stop waits for a server to write its memory to disk.
const saveTimeout = 2 * time.Minute

// SaveMemory makes a Redis or Valkey workload write its changes to its volume. With their default settings, these servers keep up to an
// hour of changes only in memory, which a snapshot lacks and a stop loses if it ends in a kill. A failure is only logged, because older
// data is better than no snapshot. Attached databases have an append-only file.
func (m *Snapshotter) SaveMemory(ctx context.Context, w *fsm.Deployment) {
	if w.DatabaseEngine() != fsm.EngineRedis || w.Attached != "" || !w.HasVolumes() {
		return
	}
	limited, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	release, err := m.Switches.Shared(limited, w.Project, nil) // an import saves too, and fails if a save is running
	if err != nil {
		return
	}
	defer release()
	server, err := dump.ServerOf(limited, w, m.Engine, io.Discard, m.Secrets.Env)
	if err == nil {
		err = server.SaveRedis(limited)
	}
	if err != nil && ctx.Err() == nil {
		m.Logger.Warn("cannot save the changes that a database has only in memory", "project", w.Project, "service", w.Service, "error", err)
	}
}

// saveMemories calls SaveMemory for the running workloads that mount one of the volumes.
func (m *Snapshotter) saveMemories(ctx context.Context, project string, volumes []string) {
	s := m.Replica.State()
	p := s.Project(project)
	if p == nil {
		return
	}
	for _, w := range s.WorkloadsOn(p, m.Node) {
		if !w.Stopped && slices.ContainsFunc(w.Spec.Container.Volumes, func(v fsm.Volume) bool { return slices.Contains(volumes, v.Name) }) {
			m.SaveMemory(ctx, w)
		}
	}
}
