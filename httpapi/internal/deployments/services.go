package deployments

import (
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/deploy"
	"kontiki/internal/reconcile/placement"
)

// selectedServices decodes the body of a restart, stop or start.
func selectedServices(c *rest.Call) ([]string, error) {
	var in api.ServiceSelection
	if err := c.DecodeJSON(&in); err != nil {
		return nil, err
	}
	return in.Services, checkServiceCount(len(in.Services), 0)
}

// serviceUpdates decodes the body of an update of services.
func serviceUpdates(c *rest.Call) (in api.UpdateServices, err error) {
	if err := c.DecodeJSON(&in); err != nil {
		return in, err
	}
	return in, checkServiceCount(len(in.Services), 1)
}

func checkServiceCount(n, least int) error {
	if n < least || n > fsm.MaxServices {
		return errs.New(errs.Invalid, "invalid number of services in the request: %d", n).WithField("services").WithHint("specify between %d and %d services", least, fsm.MaxServices)
	}
	return nil
}

func (s *Handlers) Restart(c *rest.Call) error {
	services, err := selectedServices(c)
	if err != nil {
		return err
	}
	return s.operate(c, fsm.ProjectRestart{ID: fsm.NewID(), Project: c.Param("project"), Services: services}, fsm.OperationRestart, fsm.NamedServices(services))
}

func (s *Handlers) Start(c *rest.Call) error {
	services, err := selectedServices(c)
	if err != nil {
		return err
	}
	return s.operate(c, fsm.ProjectStart{ID: fsm.NewID(), Project: c.Param("project"), Services: services}, fsm.OperationStart, fsm.NamedServices(services))
}

func (s *Handlers) Stop(c *rest.Call) error {
	services, err := selectedServices(c)
	if err != nil {
		return err
	}
	if _, err := c.Propose(fsm.ProjectStop{Project: c.Param("project"), Services: services}, c.Doc); err != nil {
		return err
	}
	return c.CurrentProject(http.StatusOK, c.Param("project"))
}

func (s *Handlers) UpdateServices(c *rest.Call) error {
	in, err := serviceUpdates(c)
	if err != nil {
		return err
	}
	return s.operate(c, fsm.ProjectConfigure{ID: fsm.NewID(), Project: c.Param("project"), Services: in.Services, From: in.From}, fsm.OperationUpdate, in.Services)
}

// operate commits the command of an operation, and responds with its deployment and the warnings of its plan.
func (s *Handlers) operate(c *rest.Call, b fsm.Body, op fsm.Operation, updates []fsm.ServiceUpdate) error {
	var warnings []string
	state := c.Replica.State()
	if p := state.Project(c.Param("project")); p != nil {
		if d, err := state.Derive(p, op, updates); err == nil && d != nil { // ignore an error here: Apply returns the same error
			warnings = deploy.Warnings(operationChanges(state, d, s.Hosts(c.Request.Context())))
		}
	}
	result, err := c.Propose(b, c.Doc)
	if err != nil {
		return err
	}
	return s.created(c, result, warnings)
}

func (s *Handlers) PlanServices(c *rest.Call) error {
	in, err := serviceUpdates(c)
	if err != nil {
		return err
	}
	if err := c.CatchUp(); err != nil { // a stale state could show the last deployment as still in progress
		return err
	}
	state, p, err := c.ViewProject()
	if err != nil {
		return err
	}
	d, err := state.Derive(p, fsm.OperationUpdate, in.Services)
	if err != nil {
		return err
	}
	if d == nil {
		live := deploy.Planned(state.ActiveOf(p))
		return c.Reply(http.StatusOK, api.Plan{Project: p.Name, Number: live.Number, Nodes: []string{}, Compared: true, Replaces: &live})
	}
	hosts := s.Hosts(c.Request.Context())
	plan := deploy.Redeployment(d).Plan(state, hosts)
	plan.Changes = operationChanges(state, d, hosts)
	return c.Reply(http.StatusOK, plan)
}

func operationChanges(state *fsm.State, d *fsm.Deployment, hosts map[string]placement.Host) []api.PlanChange {
	return slices.Concat(deploy.OperationChanges(state, d), deploy.DataOutsideVolumes(state, d.Project, state.ReplacedServices(d), hosts), deploy.RemovedReplicaData(state, d, hosts))
}
