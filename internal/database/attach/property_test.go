package attach_test

import (
	"math/rand/v2"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/database/attach"
)

// Whatever happens to a project, only a command that names a database changes it, and a running application has the URL of each.
func TestAnyCommandsKeepDatabasesConnected(t *testing.T) {
	for seed := range uint64(30) {
		s, random := newShop(t), rand.New(rand.NewPCG(seed, 0))
		var history []string
		for range 40 {
			before := s.State().AttachedDatabases("shop")
			id, named := fsm.NewID(), []string{"db", "redis"}[random.IntN(2)]
			b, services, changes := s.randomCommand(random, id, named, history)
			if err := s.Try(b); errs.CodeOf(err) == errs.Internal || errs.CodeOf(err) == errs.BadCommand {
				t.Fatalf("seed %d: %s: %v", seed, b.Kind(), err)
			}
			if s.State().Deployment(id) != nil {
				if d := s.run(id, services...); d.Status.InVain() {
					t.Fatalf("seed %d: %s failed: %+v", seed, b.Kind(), d.Failure)
				}
				history = append(history, id)
			}
			for _, db := range before {
				if now := s.service(db.Service); !(changes && db.Service == named) && (now == nil || now.ID != db.ID && !db.Stopped) {
					t.Fatalf("seed %d: %s replaced or removed the database %s", seed, b.Kind(), db.Service)
				}
			}
			for _, db := range s.State().AttachedDatabases("shop") {
				for _, w := range s.State().Workloads(s.live()) {
					if name := db.Variable(); w.Attached == "" && string(w.Spec.Env[name].Box) != string(db.Spec.Env[name].Box) {
						t.Fatalf("seed %d: after %s, %s does not have %s", seed, b.Kind(), w.DisplayName(), name)
					}
				}
			}
		}
	}
}

// randomCommand returns a command, the services that its build would declare, and whether it may change the named database.
func (s shop) randomCommand(random *rand.Rand, id, named string, history []string) (b fsm.Body, services []fsm.Service, changes bool) {
	compose := []fsm.Service{service("web"), service("worker")}
	switch n := random.IntN(12); n {
	case 11:
		if db, err := s.State().AttachedDatabase("shop", named); err == nil {
			rotate := s.rotateCommand(db)
			rotate.ID = id
			return rotate, nil, true
		}
	case 0, 1:
		add := s.addCommand(attach.Options{Engine: map[string]fsm.DatabaseEngine{"db": fsm.EngineMariaDB, "redis": fsm.EngineRedis}[named]})
		add.ID = id
		return add, nil, false
	case 2:
		return fsm.DatabaseRemove{ID: id, Project: "shop", Service: named}, nil, true
	case 3, 4:
		create := s.createCommand(fsm.DefaultSpec())
		create.ID, create.Preview = id, random.IntN(4) == 0
		return create, compose[:(n-3)*2], false
	case 5:
		return fsm.DeploymentRollback{ID: id, Project: "shop", Target: append(history, "")[random.IntN(len(history)+1)]}, compose, false
	case 6:
		return fsm.DeploymentRollback{ID: id, Project: "shop", Variables: true}, compose, false
	case 7:
		return fsm.ProjectConfigure{ID: id, Project: "shop", Services: []fsm.ServiceUpdate{{Name: "web", Replicas: new(fsm.Replicas(1 + random.IntN(3)))}}}, nil, false
	case 8:
		return fsm.ProjectRestart{ID: id, Project: "shop", Services: []string{[]string{"web", named}[random.IntN(2)]}}, nil, true
	case 9:
		return fsm.ProjectStop{Project: "shop", Services: []string{"web", named}[:random.IntN(3)]}, nil, false
	}
	return fsm.ProjectStart{ID: id, Project: "shop", Services: []string{named, "web"}[:random.IntN(3)]}, nil, false
}
