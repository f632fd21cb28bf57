package reconcile

import (
	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// Plan returns the commands that move the cluster toward its desired state. It is deterministic, and once the commands
// are applied, calling Plan with the same observation does not return them again.
func Plan(s *fsm.State, o Observation) []fsm.Body { return plan(s, o).out }

// schedule runs the steps that choose nodes. Each choice adds to the load that the later ones see.
func (p *planner) schedule() {
	p.planRunning()
	p.placeBuilt()
	p.startQueued()
	p.planOnDemand()
	p.planPlacement()
}

// plan runs all planning steps and returns the planner with their results.
func plan(s *fsm.State, o Observation) *planner {
	p := &planner{s: s, o: o, settings: s.Settings(), load: map[string]int{}}
	for n := range s.Nodes() {
		p.nodes = append(p.nodes, n)
	}
	p.planNodes()
	p.planStalledSnapshots()
	p.planFailoverCancellations()
	p.planVolumeFailovers()
	p.schedule()
	p.planRepairs()
	p.planHealth()
	p.planRollbacks()
	p.planLeaving()
	r := p.removals()
	p.planDrains(r)
	p.planEngines(r)
	p.planBalance(r)
	p.planSharedFolders()
	p.planReturn()
	if o.Scope == nil || p.orphansReported() {
		r.complete = true
		p.planRetention(r)
		p.planBlobs(r)
		p.planOrphans(r)
	}
	r.flush()
	return p
}

// orphansReported reports whether any new report lists an orphan.
func (p *planner) orphansReported() bool {
	for _, r := range p.o.Inventories {
		if len(r.Zombies) > 0 {
			return true
		}
	}
	return false
}

type planner struct {
	s        *fsm.State
	o        Observation
	settings fsm.Settings
	nodes    []*fsm.Node
	load     map[string]int // builds per node, including those that this plan starts
	index
	out      []fsm.Body
	heldBack []fsm.RepairOrder // removals that wait for an operator
}

func (p *planner) emit(b fsm.Body) { p.out = append(p.out, b) }

func (p *planner) node(id string) *fsm.Node {
	for _, n := range p.nodes {
		if n.ID == id {
			return n
		}
	}
	return nil
}

func (p *planner) ready(id string) bool {
	n := p.node(id)
	return n != nil && n.State == fsm.NodeReady
}

// planRunning checks every running deployment for missing content, lost nodes, and failed or stuck steps.
func (p *planner) planRunning() {
	building := map[string]bool{} // numbered deployments that hold a build slot
	for d := range p.s.DeploymentsIn(fsm.StatusRunning) {
		if d.WaitingFor != "" && (d.Phase == fsm.PhaseBuilding || d.Stopped) {
			continue // it is waiting for the scheduler or other services; its nodes are checked once it starts
		}
		if failure := p.missingContent(d); failure != nil {
			p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: *failure})
			continue
		}
		if d.RoleIn(d.Phase) == fsm.RoleBuilder && !building[d.CreatedBy()] {
			p.load[d.Builder]++ // a deployment occupies a build slot only until it is built
			building[d.CreatedBy()] = true
		}
		if p.dropAbsentMembers(d) {
			continue
		}
		if d.Immovable() || d.HasUnmanagedData() && d.RoleIn(d.Phase) == fsm.RoleTarget && !d.AwaitsPlacement() {
			p.planImmovable(d)
		} else if !p.reassign(d) {
			p.planSteps(d)
		}
	}
}

// scheduler returns the scheduler for all placement decisions of this plan.
func (p *planner) scheduler() *placement.Scheduler {
	if p.sched == nil {
		p.sched = &placement.Scheduler{State: p.s, Nodes: p.nodes, Hosts: p.o.Hosts}
	}
	return p.sched
}
