package snapshotter

import (
	"context"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/database/dump"
)

const (
	saveTimeout = 2 * time.Minute
	// blockingSaveBytes is the largest server whose clients wait for the save before a snapshot.
	blockingSaveBytes = 256 << 20
)

// BeforeStop precedes the planned stop of a database. It waits for an import's switch, which a stop would leave half done, and no other
// switch begins until release is called. It then makes a Redis or Valkey server write its changes to its volume, and returns why that failed.
func (m *Snapshotter) BeforeStop(ctx context.Context, w *fsm.Deployment) (release func(), unsaved error) {
	limited, cancel := limitPreparation(ctx)
	defer cancel()
	release, err := m.Switches.Shared(limited, w.Project, nil)
	if err != nil {
		m.Logger.Warn("stopping a database although an import has not finished its switch", "project", w.Project, "service", w.Service)
		release = func() {}
	}
	return release, m.saveMemory(ctx, w, 0)
}

// limitPreparation limits a step before a stop or snapshot, because a server that hangs must still be replaced.
func limitPreparation(ctx context.Context) (context.Context, context.CancelFunc) {
	timeout := saveTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/4)
	}
	return context.WithTimeout(ctx, timeout)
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
			_ = m.saveMemory(ctx, w, blockingSaveBytes) // it logs a failure, and older data is better than no snapshot
		}
	}
}

// saveMemory does nothing unless w runs Redis or Valkey. With their default settings, these servers keep up to an hour of changes only in
// memory, which a snapshot lacks and a stop loses if it ends in a kill. Attached databases have an append-only file. It logs every
// failure, but returns only that of a server that needs the save or hangs.
func (m *Snapshotter) saveMemory(ctx context.Context, w *fsm.Deployment, maxBytes int) error {
	if w.DatabaseEngine() != fsm.EngineRedis || w.Attached != "" || !w.HasVolumes() && !w.HasUnmanagedData() {
		return nil
	}
	limited, cancel := limitPreparation(ctx)
	defer cancel()
	server, err := dump.ServerOf(limited, w, m.Engine, io.Discard, m.Secrets.Env)
	unsaved := false
	if err == nil {
		unsaved, err = server.SaveRedis(limited, maxBytes)
	}
	if err != nil && ctx.Err() == nil {
		m.Logger.Warn("cannot save the changes that a database has only in memory", "project", w.Project, "service", w.Service, "error", err)
	}
	if !unsaved || limited.Err() != nil && needsNoSave.MatchString(strings.Join(w.Spec.Container.Command, " ")) {
		return nil
	}
	return err
}

// needsNoSave matches the command of a server with an append-only file, or without persistence. A server that hangs cannot be asked.
var needsNoSave = regexp.MustCompile(`--appendonly yes|--save (""|''| |$)`)

// IgnoredKeys is dump.Server.IgnoredKeys for the new container of w. It returns 0 if the image cannot tell, for example because it
// has no shell, and an error only if the check did not finish.
func (m *Snapshotter) IgnoredKeys(ctx context.Context, w *fsm.Deployment) (keys int, _ error) {
	limited, cancel := limitPreparation(ctx)
	defer cancel()
	server, err := dump.ServerOf(limited, w, m.Engine, io.Discard, m.Secrets.Env)
	if err == nil {
		keys, err = server.IgnoredKeys(limited)
	}
	if err != nil && (limited.Err() != nil || errs.Transient(err)) {
		return 0, errs.New(errs.Unavailable, "cannot check that %s has loaded its data: %w", w.DisplayName(), err)
	} else if err != nil {
		m.Logger.Warn("cannot check that a database has loaded its data", "project", w.Project, "service", w.Service, "error", err)
	}
	return keys, nil
}
