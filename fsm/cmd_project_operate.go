package fsm

import (
	"slices"
	"strings"

	"kontiki/errs"
)

// ProjectRestart queues a deployment that replaces the containers of some services, or of all running services if Services is
// empty. Its result is a DeploymentCreated.
type ProjectRestart struct {
	ID       string   `cbor:"id"` // ULID of the new deployment, chosen by the proposer
	Project  string   `cbor:"project"`
	Services []string `cbor:"services,omitempty"`
}

// Kind implements Body.
func (ProjectRestart) Kind() Kind { return "project.restart" }

// ProjectStart queues a deployment that starts some stopped services, or all if Services is empty. Its result is a
// DeploymentCreated, which names the live deployment if none of them is stopped. It starts stopped jobs at once.
type ProjectStart struct {
	ID       string   `cbor:"id"` // ULID of the new deployment, chosen by the proposer
	Project  string   `cbor:"project"`
	Services []string `cbor:"services,omitempty"`
}

// Kind implements Body.
func (ProjectStart) Kind() Kind { return "project.start" }

// ProjectConfigure queues a deployment that changes the replica counts or other settings of some services. Its result is a
// DeploymentCreated, which names the live deployment if nothing changes.
type ProjectConfigure struct {
	ID       string          `cbor:"id"` // ULID of the new deployment, chosen by the proposer
	Project  string          `cbor:"project"`
	Services []ServiceUpdate `cbor:"services"`
	// From, if set, is the ID of the deployment that must still be live.
	From string `cbor:"from,omitempty"`
}

// Kind implements Body.
func (ProjectConfigure) Kind() Kind { return "project.configure" }

func init() {
	registerAt(Level8, true, func(t *tx, cmd Command, b ProjectRestart) (any, error) {
		return t.operate(cmd, OperationRestart, ProjectConfigure{ID: b.ID, Project: b.Project, Services: NamedServices(b.Services)})
	}, func(b ProjectRestart) string { return b.Project })
	registerAt(Level8, true, applyProjectStart, func(b ProjectStart) string { return b.Project })
	registerAt(Level8, true, func(t *tx, cmd Command, b ProjectConfigure) (any, error) {
		return t.operate(cmd, OperationUpdate, b)
	}, func(b ProjectConfigure) string { return b.Project })
}

func applyProjectStart(t *tx, cmd Command, b ProjectStart) (any, error) {
	s := t.state()
	if err := s.checkRestoredVariables(b.Project); err != nil {
		return nil, err
	}
	services, jobs := s.splitJobs(b.Project, b.Services)
	var created DeploymentCreated
	if len(services) == 0 && len(jobs) > 0 {
		live := s.ActiveOf(s.Project(b.Project))
		created = DeploymentCreated{ID: live.ID, Number: live.Number, Unchanged: true}
	} else {
		result, err := t.operate(cmd, OperationStart, ProjectConfigure{ID: b.ID, Project: b.Project, Services: NamedServices(services)})
		if err != nil {
			return nil, err
		}
		created, _ = result.(DeploymentCreated)
	}
	created.StartedJobs = t.setJobsStopped(b.Project, false, func(job string) bool { return len(b.Services) == 0 || slices.Contains(jobs, job) })
	return created, nil
}

// operate queues the deployment that an operation derives from the live one.
func (t *tx) operate(cmd Command, op Operation, b ProjectConfigure) (any, error) {
	s := t.state()
	if err := checkNewID(s, b.ID); err != nil {
		return nil, err
	}
	p := s.Project(b.Project)
	if p == nil {
		return nil, notFound("project", b.Project)
	}
	if b.From != "" && b.From != p.Active {
		return nil, errs.New(errs.Conflict, "deployment %s is no longer live", clip(b.From)).WithField("from").
			WithHint("review the project's current settings and try again")
	}
	d, err := s.Derive(p, op, b.Services)
	if err != nil {
		return nil, err
	}
	if d == nil {
		return DeploymentCreated{ID: p.Active, Number: s.ActiveOf(p).Number, Unchanged: true}, nil
	}
	older, err := t.checkQueue(p.Name)
	if err != nil {
		return nil, err
	}
	d.ID = b.ID
	t.enqueue(d, cmd.Actor, older, eventQueuedOperation, d.OperationSummary())
	return DeploymentCreated{ID: d.ID, Number: d.Number}, nil
}

func (b ProjectRestart) changes(*State) []string { return selection(b.Services) }

func (b ProjectStart) changes(*State) []string { return selection(b.Services) }

// selection describes the services that a command applies to, for the audit log.
func selection(services []string) []string {
	if len(services) == 0 || slices.Contains(services, "") {
		return []string{"all services"}
	}
	return []string{strings.Join(services, ", ")}
}

func (b ProjectConfigure) changes(s *State) (out []string) {
	live := s.ActiveOf(s.Project(b.Project))
	if live == nil {
		return nil
	}
	updates, _ := s.effective(live, OperationUpdate, b.Services) // ignore the error: applying the command reports it
	for _, u := range updates {
		prefix := strings.TrimLeft(u.Name+" ", " ")
		if u.Replicas != nil {
			out = append(out, transition(prefix+"replicas", s.ReplicasOf(live, u.Name).text(), u.Replicas.text()))
		}
		out = append(out, labelled(prefix+"changed", s.EditedKeys(live, u)))
	}
	return out
}
