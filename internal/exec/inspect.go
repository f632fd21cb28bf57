package exec

import (
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
)

// selectInspection returns the request for a session with a copy of a database. It chooses a ready node that has the service's
// image, so the database need not be running.
func selectInspection(s *fsm.State, project, service string) (Request, error) {
	p := s.Project(project)
	if p == nil {
		return Request{}, fsm.NotFound("project", project)
	}
	db, err := s.Database(p, service, fsm.EnginePostgres)
	if err != nil {
		return Request{}, err
	}
	nodes := s.RecoveryNodes(db.Workload)
	if len(nodes) == 0 {
		return Request{}, errs.New(errs.Conflict, "no node that runs the database is ready").WithHint("check the project: kontiki status %s", project)
	}
	return Request{Kind: DatabaseInspect, Workload: db.Workload, Node: slices.Min(nodes)}, nil
}
