package volumes

import (
	"net/http"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

func (s *Handlers) PlanFailover(c *rest.Call, state *fsm.State) error {
	node, scheduler := c.Param("id"), s.scheduler(c, state)
	out := api.FailoverPlans{Items: []fsm.FailoverPlan{}, Reachable: state.CheckUnreachable(node) != nil}
	switch project, number := c.Query["project"], c.Query["snapshot"]; {
	case project != "":
		p := state.Project(project)
		if p == nil {
			return fsm.NotFound("project", project)
		}
		snapshot, err := strconv.ParseUint(number, 10, 64)
		if err != nil && number != "" {
			return errs.New(errs.Invalid, "invalid snapshot number %q", errs.Clip(number)).WithField("snapshot").WithHint("list the snapshots with: kontiki volume snapshots %s", p.Name)
		}
		out.Items = append(out.Items, scheduler.PlanFailover(p, node, c.Query["to"], snapshot))
	case number != "" || c.Query["to"] != "":
		return errs.New(errs.Invalid, "a target node or a snapshot can only be specified together with a project").WithField("project").WithHint("add the project parameter to the request")
	default:
		for _, plan := range state.PlanFailovers(node) {
			plan = scheduler.PlanFailover(state.Project(plan.Project), node, "", 0)
			scheduler.Promise(plan.To, plan.Snapshot, plan.Volumes)
			out.Items = append(out.Items, plan)
		}
	}
	if state.Node(node) == nil && (len(out.Items) == 0 || len(out.Items[0].Volumes) == 0) { // the volumes of a removed node can still fail over
		if state.Removed(node) {
			return errs.New(errs.NotFound, "node %s was removed, and no service uses a volume that it had", node).WithHint("to restore unused volumes, see: kontiki volume list")
		}
		return fsm.NotFound("node", node)
	}
	for _, plan := range out.Items {
		out.Wait = max(out.Wait, plan.Wait(fsm.Now()))
	}
	return c.Reply(http.StatusOK, out)
}

func (s *Handlers) StartFailover(c *rest.Call, in api.StartFailover) error {
	if in.From == "" {
		return errs.New(errs.Invalid, "the from field is required: specify the node that failed").WithField("from").WithHint("list the nodes with: kontiki peers")
	}
	if in.Confirm != in.From {
		return errs.New(errs.Invalid, "a failover requires confirmation that the failed node is powered off").WithField("confirm").WithHint("enter %s to confirm", errs.Clip(in.From))
	}
	project, state := c.Param("project"), c.Replica.State()
	if p := state.Project(project); p != nil && in.To == "" {
		in.To = s.scheduler(c, state).PlanFailover(p, in.From, "", in.Snapshot).To
	}
	if _, err := c.Propose(fsm.FailoverStart{ID: fsm.NewID(), Project: project, From: in.From, To: in.To, Snapshot: in.Snapshot, PlanDigest: in.PlanDigest}, c.Doc); err != nil {
		return err
	}
	p := c.Replica.State().Project(project)
	if p == nil || p.Failover == nil {
		return fsm.NotFound("project", project)
	}
	return c.Reply(http.StatusAccepted, p.Failover)
}
