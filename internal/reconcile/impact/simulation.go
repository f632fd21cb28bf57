package impact

import (
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/reconcile"
	"kontiki/internal/reconcile/placement"
)

// maxPasses limits the planner's passes for each timeout. Two or three are enough to place every replica.
const maxPasses = 8

// simulation runs the planner against a fork of the state machine. Reachable nodes start every replica that they are
// ordered to start.
type simulation struct {
	machine *fsm.FSM
	hosts   map[string]placement.Host
	now     fsm.Time
	down    []string // the unreachable nodes
	// placedAfter is the time after the failure at which each deployment first got a new replica.
	placedAfter map[string]fsm.Millis
}

// timeouts returns the sorted times after the failure at which the leader acts.
func (x *simulation) timeouts() []fsm.Millis {
	s := x.machine.State()
	all := []fsm.Millis{s.Settings().NodeAway, s.Settings().NodeLost}
	for _, node := range x.down {
		for _, lease := range s.Lease(node).Projects {
			all = append(all, lease+fsm.LeaseMargin)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// advance runs passes until nothing is left to place, with the unreachable nodes silent for the given time.
func (x *simulation) advance(silence fsm.Millis) {
	o := reconcile.Observation{Now: x.now + fsm.Time(silence), Silent: x.silent(silence), Hosts: x.hosts}
	o.LeaseSilent = o.Silent
	for range maxPasses {
		decisions := reconcile.Plan(x.machine.State(), o)
		x.apply(decisions, o.Now)
		x.completeFailovers(o.Now)
		reports := x.startReplicas(silence)
		x.apply(reports, o.Now)
		if len(reports) == 0 && !slices.ContainsFunc(decisions, changesPlacement) {
			return
		}
	}
}

// changesPlacement reports whether the next pass may place replicas as a result of the command.
func changesPlacement(b fsm.Body) bool {
	switch b.(type) {
	case fsm.NodeStatus, fsm.DeploymentFail:
		return true
	}
	return false
}

// completeFailovers reports that reachable nodes have written the volumes that fail over to them.
func (x *simulation) completeFailovers(at fsm.Time) {
	var reports []fsm.Body
	for p := range x.machine.State().Projects("") {
		if f := p.Failover; f.Active() && !slices.Contains(x.down, f.To) {
			reports = append(reports, fsm.FailoverReport{Project: p.Name, ID: f.ID})
		}
	}
	x.apply(reports, at)
}

// startReplicas returns a successful report for each placement that is pending on a reachable node.
func (x *simulation) startReplicas(silence fsm.Millis) (reports []fsm.Body) {
	s := x.machine.State()
	for n := range s.Nodes() {
		for r := range s.PendingRepairs(n.ID) {
			if r.Kind != fsm.RepairPlace || slices.Contains(x.down, n.ID) {
				continue
			}
			reports = append(reports, fsm.RepairReport{ID: r.ID, Node: n.ID, Attempt: r.Attempt, Instance: fsm.Instance{Node: n.ID}})
			if _, placed := x.placedAfter[r.Deployment]; !placed {
				x.placedAfter[r.Deployment] = silence
			}
		}
	}
	return reports
}

// apply applies the commands to the fork. Like the leader, it ignores those that the state machine rejects.
func (x *simulation) apply(bodies []fsm.Body, at fsm.Time) {
	for batch := range slices.Chunk(bodies, fsm.MaxEntryCommands) {
		encoded := make([][]byte, len(batch))
		for i, b := range batch {
			if start, ok := b.(fsm.FailoverStart); ok {
				start.ID = fsm.NewID() // the planner leaves that to the proposer
				b = start
			}
			cmd := fsm.NewCommand(b, "simulation")
			cmd.Time = at
			encoded[i] = cmd.Encode()
		}
		x.machine.Apply(x.machine.Applied()+1, 1, x.machine.State().Level().EncodeEntry(encoded))
	}
}

// silent returns how long each node has been unreachable.
func (x *simulation) silent(silence fsm.Millis) map[string]time.Duration {
	all := map[string]time.Duration{}
	for n := range x.machine.State().Nodes() {
		all[n.ID] = 0
	}
	for _, id := range x.down {
		all[id] = silence.Std()
	}
	return all
}
