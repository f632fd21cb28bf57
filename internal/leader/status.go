package leader

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/reconcile"
	"kontiki/internal/reconcile/placement"
)

// staleAfterPasses is the number of full passes after which a node's last report is stale.
const staleAfterPasses = 3

func (l *Leader) status(t *term) api.LeaderStatus {
	s, state := t.loop.Status(), l.Replica.State()
	out := api.LeaderStatus{Leader: l.Node, Term: s.Term, Since: t.since, Stuck: len(l.stuck(t.loop)),
		Nodes: map[string]api.NodeSummary{}, Silent: map[string]string{}, Draining: millis(s.Draining), LeaseSilent: millis(s.LeaseSilent),
		Pass: api.PassInfo{At: fsm.TimeOf(s.At), Took: fsm.Millis(s.Took.Milliseconds()), Deep: fsm.TimeOf(s.Deep), Passes: s.Passes}}
	out.Booted, out.GraceUntil = t.loop.BootGrace(t.since)
	for _, c := range s.Commands {
		out.Pass.Commands += c
	}
	l.Complete(&out)
	maxAge := staleAfterPasses * max(cmp.Or(l.FullPass, state.Settings().FullPass.Std()), time.Second)
	for node := range state.Nodes() {
		latest, reported := s.Reports[node.ID]
		reason, silent := s.Silent[node.ID]
		if silent {
			out.Pass.Errors = append(out.Pass.Errors, node.ID+": "+reason)
		}
		if node.State.Unreachable() { // the node's last report is no longer meaningful
			out.Silent[node.ID] = "the node is " + string(node.State)
			continue
		}
		if reported && time.Since(latest.At) < maxAge {
			sum := api.Summarise(latest.Report)
			sum.EngineDown = fsm.Millis(s.Hosts[node.ID].Down.Milliseconds())
			sum.Usage, sum.DiskFull = s.Hosts[node.ID].Usage, s.Hosts[node.ID].Full()
			sum.VerifiedAt = fsm.TimeOf(latest.Deep)
			out.Nodes[node.ID] = sum
			continue
		}
		out.Silent[node.ID] = cmp.Or(reason, "the node has not reported its containers and files recently")
	}
	return out
}

func millis(durations map[string]time.Duration) map[string]fsm.Millis {
	out := map[string]fsm.Millis{}
	for node, d := range durations {
		out[node] = fsm.Millis(d.Milliseconds())
	}
	return out
}

// stuck returns the deployments that have shown no progress or heartbeat within their phase's limit.
func (l *Leader) stuck(loop *reconcile.Loop) []api.StuckDeployment {
	out := []api.StuckDeployment{}
	s := l.Replica.State()
	for id, idle := range loop.Status().Idle {
		d := s.Deployment(id)
		if d == nil || d.Status != fsm.StatusRunning {
			continue
		}
		limit := s.Settings().StuckAfter(d.Phase)
		if idle < limit.Std() {
			continue
		}
		item := api.StuckDeployment{Deployment: d.ID, Project: d.Project, Phase: d.Phase, Attempt: d.Attempt, Nodes: []string{},
			Idle: fsm.Millis(idle.Milliseconds()), Limit: limit, Times: d.Stuck}
		for _, step := range d.Steps {
			if step.Phase == d.Phase && step.State == fsm.StepPending {
				item.Nodes = append(item.Nodes, step.Node)
			}
		}
		out = append(out, item)
	}
	return out
}

func (l *Leader) trigger(ctx context.Context, loop *reconcile.Loop, dry bool) (api.Pass, error) {
	r, err := loop.Trigger(ctx, dry)
	if err != nil {
		return api.Pass{}, err
	}
	out := api.Pass{DryRun: dry, Took: fsm.Millis(r.Took.Milliseconds()), Commands: []api.PlannedCommand{}, Reports: r.Reports, Silent: r.Silent}
	for _, b := range r.Commands {
		out.Commands = append(out.Commands, describe(b))
	}
	for _, o := range r.Held {
		held := api.HeldRemoval{Node: o.Node, Object: cmp.Or(o.Digest, o.Object), Project: o.Project, Deployment: o.Deployment}
		if b := l.Replica.State().Blob(o.Digest); b != nil {
			held.Bytes = b.Size
		}
		out.Held = append(out.Held, held)
	}
	return out, nil
}

// describe describes a reconciliation command in readable form.
func describe(b fsm.Body) api.PlannedCommand {
	out := api.PlannedCommand{Kind: b.Kind()}
	switch b := b.(type) {
	case fsm.RepairOrder:
		out.What, out.Reason = fmt.Sprintf("%s %s on %s", b.Repair, cmp.Or(b.Object, b.Digest, b.Deployment, b.Project), b.Node), b.Reason
		if b.Project != "" {
			out.What += " of project " + b.Project
		}
	case fsm.HealthNote:
		out.What, out.Reason = fmt.Sprintf("deployment %s is %s", b.Deployment, b.Status), b.Reason
	case fsm.NodeStatus:
		out.What = fmt.Sprintf("node %s is %s", b.ID, b.State)
	case fsm.DeploymentStart:
		out.What = fmt.Sprintf("start deployment %s and build it on node %s", b.ID, b.Builder)
	case fsm.DeploymentRetry:
		out.What, out.Reason = fmt.Sprintf("retry %s of deployment %s on %s", b.Phase, b.ID, b.Node), b.Reason
	case fsm.DeploymentCollect:
		out.What, out.Reason = "garbage collect deployment "+b.ID, b.Reason
	default:
		out.What = fmt.Sprintf("%+v", b)
	}
	return out
}

// DrainTargets returns where a drain would move a node's replicas, using the leader's placement function.
func DrainTargets(s *fsm.State, node string, known map[string]api.NodeSummary) map[string][]string {
	hosts := map[string]placement.Host{}
	for id, n := range known {
		hosts[id] = placement.Host{Disk: n.Disk, Engine: n.Engine, Down: n.EngineDown.Std(), Usage: n.Usage}
	}
	return reconcile.Elsewhere(s, node, hosts)
}
