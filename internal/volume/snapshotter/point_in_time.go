package snapshotter

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/database/replay"
	"kontiki/internal/engine"
)

// recoverDatabase is like scan for a snapshot of a point in time. It stages the base and its WAL, lets PostgreSQL replay that, and
// stores the stage. Each attempt has its own stage, which no operation in the state needs, so it is swept afterwards.
func (m *Snapshotter) recoverDatabase(ctx context.Context, v *fsm.VolumeSnapshot, _ time.Time, done func(fsm.SnapshotReport)) error {
	s, target := m.Replica.State(), *v.Recovered
	from, err := s.FindSnapshot(v.Project, target.Base)
	if err != nil {
		return err
	}
	db, err := s.Database(s.Project(v.Project), target.Service)
	if err != nil {
		return err
	}
	if m.Databases == nil {
		return errs.New(errs.NoEngine, "node %s cannot run databases", m.Node)
	}
	r, err := m.Databases.Archive.Recovery(ctx, v.Project, target)
	if err != nil {
		return err
	}
	key, err := m.Key(ctx, v.Project)
	if err != nil {
		return err
	}
	if err := m.Databases.FetchImage(ctx, db.Workload); err != nil { // that of a stopped database may have been pruned
		return err
	}
	stage := engine.Stage{Project: v.Project, ID: fsm.NewID()}
	return m.withStage(ctx, v.Project, stage.ID, []string{r.Base.Volume}, func(w *stageWriter) error {
		err := w.stage(ctx, from)
		if errs.CodeOf(err) == errs.Digest {
			from, r, err = w.stageEarlier(ctx, r, err)
		}
		if err != nil {
			return err
		}
		if err := w.replay(ctx, db.Workload, r, replay.Request{Clone: target.Clone, Rename: v.Volumes[0]}); err != nil {
			return err
		}
		return m.Databases.Stages.ScanStage(ctx, stage, func(in io.Writer, out io.Reader, pause engine.Pause) error {
			result, err := m.Store.NewBuilder(key, from.Root).Create(ctx, in, out, pause)
			if err == nil {
				done(fsm.SnapshotReport{Ref: v.Ref(), Root: result.Root, Size: result.Size, Sizes: result.Sizes, Initialized: result.Initialized, Added: result.Added})
			}
			return err
		})
	})
}

// Inspect starts psql on a temporary copy of a database in a snapshot. c has psql's arguments.
func (m *Snapshotter) Inspect(ctx context.Context, w *fsm.Deployment, number uint64, c api.ExecCommand) (engine.Process, error) {
	s := m.Replica.State()
	v, err := s.FindSnapshot(w.Project, number)
	if err != nil {
		return nil, err
	}
	base, found := s.Base(v, w)
	if r := v.Recovered; r != nil && (r.Service == w.Service || !r.Clone && s.SameDatabase(w, r.Service, v.Volumes[0])) {
		base.Volume, found = v.Volumes[0], true
	}
	if !found || !v.Restorable() || m.Databases == nil {
		return nil, errs.New(errs.Conflict, "snapshot %d has no copy of the database that can be inspected", number).WithHint("recover one: kontiki db restore %s --at TIME", w.Project)
	}
	env, err := m.Secrets.Env(ctx, w.Spec.Env)
	if err != nil {
		return nil, err
	}
	if err := m.Databases.FetchImage(ctx, w); err != nil {
		return nil, err
	}
	user := cmp.Or(env["POSTGRES_USER"], "postgres")
	c.Env = slices.Concat([]string{"PGUSER=" + user, "PGDATABASE=" + cmp.Or(env[fsm.DatabaseNameVariable], env["POSTGRES_DB"], user)}, c.Env)
	stage := engine.Stage{Project: w.Project, ID: fsm.NewID()}
	writer, err := m.Engine.OpenStage(ctx, stage)
	if err != nil {
		return nil, err
	}
	p := &inspection{release: func() { writer.Close(); m.stages.Store(stage, true) }}
	if err = (&stageWriter{StageWriter: writer, m: m, project: w.Project, id: stage.ID, volumes: []string{base.Volume}}).stage(ctx, v); err == nil {
		p.Process, err = m.Databases.Stages.StartOnStage(ctx, w, stage, c, replay.Request{Volume: base.Volume, Inspect: true, Args: c.Args}.CommandLine)
	}
	if err != nil {
		p.release()
		return nil, err
	}
	return p, nil
}

// inspection is a process whose stage is swept once it is closed.
type inspection struct {
	engine.Process
	release func()
}

// Close implements engine.Process.
func (p *inspection) Close() error {
	defer p.release()
	return p.Process.Close()
}
