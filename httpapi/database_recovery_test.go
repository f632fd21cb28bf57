package httpapi_test

import (
	"context"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/httpapi/internal/databases"
)

// firstSnapshot is an archive in which every database can be recovered from snapshot 1.
type firstSnapshot struct{ databases.Archive }

func (firstSnapshot) Choose(_ context.Context, s *fsm.State, p *fsm.Project, db fsm.Database, t fsm.Time) (fsm.PointInTime, fsm.DatabaseBase, error) {
	return fsm.PointInTime{Service: db.Service, Base: 1, Time: t}, s.VolumeSnapshot(p.Name, 1).Bases[0], nil
}

func (firstSnapshot) CloneTarget(context.Context, *fsm.State, *fsm.Project, fsm.Database, fsm.DatabaseBase) (string, error) {
	return "theirs", nil
}

func TestCloneRequiresAnOperatorOfBothProjects(t *testing.T) {
	g, ctx := current(t, 1, func(d *httpapi.Deps) { d.WALArchive = firstSnapshot{} }), t.Context()
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Container.Postgres = []fsm.Volume{{Name: "data", Path: "/var/lib/postgresql/data"}}, fsm.PostgresArchived
	g.DeployImage(t, "shop", "n1", spec)
	g.DeployImage(t, "staging", "n1", spec)
	g.must(t, fsm.SnapshotCreate{Project: "shop"})
	g.must(t, fsm.SnapshotReport{Ref: g.State().VolumeSnapshot("shop", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64),
		Bases: []fsm.DatabaseBase{{Volume: "data", Archive: "a", Timeline: 1, Time: 1}}})
	clone := func(token string, into api.CloneTarget) (fsm.VolumeSnapshot, error) {
		return g.client(t, token, 0).RecoverDatabase(ctx, "shop", "", api.RecoverDatabase{At: 2, Clone: &into})
	}
	both, staging := g.limited(t, "both", in(fsm.Operator, "shop", "staging")), api.CloneTarget{Project: "staging"}
	for _, c := range []struct {
		token string
		into  api.CloneTarget
		code  errs.Code
	}{
		{g.limited(t, "source", in(fsm.Operator, "shop")), staging, errs.NotFound},
		{g.limited(t, "deploys-target", in(fsm.Operator, "shop"), in(fsm.Deployer, "staging")), staging, errs.Forbidden},
		{g.limited(t, "deploys-source", in(fsm.Deployer, "shop"), in(fsm.Operator, "staging")), staging, errs.Forbidden},
		{both, api.CloneTarget{Project: "shop"}, errs.Invalid},
		{both, api.CloneTarget{Project: "shop", Preview: 9}, errs.NotFound},
		{adminSecret, api.CloneTarget{Project: "pr7--shop"}, errs.Forbidden}, // not known to come from the project's own repository
	} {
		_, err := clone(c.token, c.into)
		wantCode(t, err, c.code)
	}
	if v, err := clone(both, staging); err != nil || v.Number != 2 || !v.Recovered.Clone || v.Volumes[0] != "theirs" {
		t.Errorf("the clone is %+v, %v", v, err)
	}
}
