package databases

import (
	"context"
	"net/http"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// Archive knows the WAL archives on all nodes and in S3; see wal.Archive.
type Archive interface {
	Status(ctx context.Context, s *fsm.State, p *fsm.Project, db fsm.Database) api.DatabaseRecovery
	Choose(ctx context.Context, s *fsm.State, p *fsm.Project, db fsm.Database, t fsm.Time) (fsm.PointInTime, fsm.DatabaseBase, error)
	CheckPromotion(ctx context.Context, s *fsm.State, p *fsm.Project, db fsm.Database, member string, position fsm.WALPosition) error
	CloneTarget(ctx context.Context, s *fsm.State, p *fsm.Project, db fsm.Database, base fsm.DatabaseBase) (volume string, err error)
}

func (s *Handlers) GetDatabaseStatus(c *rest.Call, state *fsm.State, p *fsm.Project) error {
	db, err := lookup(c, state, p)
	if err != nil {
		return err
	}
	out := api.DatabaseStatus{Database: describe(state, p, db), Recovered: []fsm.VolumeSnapshot{}}
	if g := state.GroupOf(db.Workload); g != nil && c.Replication != nil {
		out.Replication = new(c.Replication.Status(c.Request.Context(), state, g))
		out.Database.Health = out.Replication.Confirm(out.Database.Health)
	}
	if db.Mode() != "" && s.Archive != nil {
		c.ClearDeadlines() // listing a large archive takes minutes
		out.Recovery = new(s.Archive.Status(c.Request.Context(), state, p, db))
	}
	for _, v := range state.VolumeSnapshots(p.Name) {
		if r := v.Recovered; r != nil && !r.Clone && state.SameDatabase(db.Workload, r.Service, v.Volumes[0]) {
			out.Recovered = append(out.Recovered, *v)
		}
	}
	return c.Reply(http.StatusOK, out)
}

func (s *Handlers) RecoverDatabase(c *rest.Call, in api.RecoverDatabase) error {
	state, p, err := c.ViewProject()
	if err != nil {
		return err
	}
	db, err := lookup(c, state, p, fsm.EnginePostgres)
	if err != nil {
		return err
	}
	var into *fsm.Project
	var target fsm.Database
	if in.Clone != nil {
		if into, target, err = cloneTarget(c, state, db, *in.Clone); err != nil {
			return err
		}
	}
	if err := checkSupervised(db.Workload); err != nil {
		return err
	}
	if s.Archive == nil {
		return rest.NotConfigured("point-in-time recovery")
	}
	c.ClearDeadlines() // listing a large archive takes minutes
	point, base, err := s.Archive.Choose(c.Request.Context(), state, p, db, in.At)
	b := fsm.DatabaseRecover{Project: p.Name, Target: point, Volume: base.Volume}
	if b.Target.Clone = into != nil; err == nil && into != nil {
		b.Volume, err = s.Archive.CloneTarget(c.Request.Context(), state, into, target, base)
	}
	if err != nil {
		return err
	}
	result, err := c.Propose(b, c.Doc)
	if err != nil {
		return err
	}
	var created fsm.SnapshotsCreated
	if err := result.Decode(&created); err != nil {
		return err
	}
	v, err := c.Replica.State().FindSnapshot(p.Name, created.Numbers[0])
	if err != nil {
		return err
	}
	return c.Reply(http.StatusAccepted, v)
}

func checkSupervised(w *fsm.Deployment) error {
	if w.Spec.Container.Postgres == "" {
		return errs.New(errs.Conflict, "the database of project %q has no WAL archive", w.Project).
			WithHint("add `x-kontiki: {postgres: archived}` to its service in the compose file, and redeploy. Until then, use kontiki volume restore or kontiki db dump")
	}
	return nil
}

// cloneTarget returns the live database that a clone replaces, or whose preview it replaces.
func cloneTarget(c *rest.Call, state *fsm.State, source fsm.Database, t api.CloneTarget) (p *fsm.Project, db fsm.Database, err error) {
	for _, project := range []string{t.Project, source.Workload.Project} { // a denial is audited under the last project that was checked
		if err := c.MayIn(project); err != nil {
			return nil, db, err
		}
	}
	if err := state.CheckCloneTarget(t.Project); err != nil {
		return nil, db, err
	}
	if p = state.Project(t.Project); p == nil {
		return nil, db, fsm.NotFound("project", t.Project)
	}
	if db, err = state.Database(p, t.Service, fsm.EnginePostgres); err != nil {
		return nil, db, err
	}
	if t.Preview == 0 && db.Workload.ID == source.Workload.ID {
		return nil, db, errs.New(errs.Invalid, "a database cannot be cloned into itself").WithHint("to return it to an earlier time: kontiki db restore %s --at TIME", p.Name)
	}
	if err := checkSupervised(db.Workload); err != nil || t.Preview == 0 {
		return p, db, err
	}
	for w := range state.WorkloadsOf(p.Name) {
		if w.Preview && w.Live() && w.Number == t.Preview && w.Service == db.Service {
			return p, db, checkSupervised(w)
		}
	}
	return nil, db, errs.New(errs.NotFound, "project %q has no running preview #%d with its own database", p.Name, t.Preview).WithField("preview").
		WithHint("list the previews: kontiki previews %s", p.Name)
}
