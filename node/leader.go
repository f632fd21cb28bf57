package node

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/backup/create"
	"kontiki/internal/engine/teardown"
	"kontiki/internal/ingress"
	"kontiki/internal/monitor"
	"kontiki/internal/peer"
	"kontiki/internal/reconcile"
	"kontiki/internal/reconcile/placement"
)

var _ httpapi.Monitor = viaLeader{}

// apiOperations returns the API's dependencies for cluster administration.
func (n *Node) apiOperations(in *ingress.Ingress) httpapi.Operations {
	return httpapi.Operations{Monitor: viaLeader{n}, SetLogLevel: n.setLogLevel, Usage: n.usageOf, Elsewhere: elsewhere, Backup: n.backupCreator.Backup, Authority: n.authorities, ReplaceAuthority: n.ReplaceAuthority, CheckRecipients: create.CheckRecipients, Metrics: n.metrics, Mirror: n.apiMirror(),
		VolumeData: volumeData{n.staging}, Belongings: n.ownedResourcesOf, CleanupLine: teardown.CleanupLine,
		Ingress: func() monitor.IngressStats { return monitor.IngressStats(in.Stats()) }, Raft: func() monitor.RaftStats {
			_, _, term := n.cluster.Leader()
			stats := n.cluster.Stats()
			return monitor.RaftStats{Term: term, Commit: n.committed(), Applied: n.fsm.Applied(), Stalled: stats.DiskStalled, Changes: stats.LeaderChanges}
		}}
}

// elsewhere returns where a drain would move a node's replicas, using the leader's placement function.
func elsewhere(s *fsm.State, node string, known map[string]api.NodeSummary) map[string][]string {
	hosts := map[string]placement.Host{}
	for id, n := range known {
		hosts[id] = placement.Host{Disk: n.Disk, Engine: n.Engine, Down: n.EngineDown.Std()}
	}
	return reconcile.Elsewhere(s, node, hosts)
}

// triggerLimit is the timeout for a manually triggered pass, which waits for every node.
const triggerLimit = time.Minute

// viaLeader implements httpapi.Monitor by querying the leader.
type viaLeader struct{ n *Node }

// Status implements httpapi.Monitor.
func (m viaLeader) Status(ctx context.Context) (api.LeaderStatus, error) {
	return askLeader(ctx, m.n, http.MethodGet, "/reconcile/status", func(l *reconcile.Loop) (api.LeaderStatus, error) { return m.n.leaderStatus(l), nil })
}

// Stuck implements httpapi.Monitor.
func (m viaLeader) Stuck(ctx context.Context) ([]api.StuckDeployment, error) {
	return askLeader(ctx, m.n, http.MethodGet, "/reconcile/stuck", func(l *reconcile.Loop) ([]api.StuckDeployment, error) { return m.n.stuck(l), nil })
}

// Trigger implements httpapi.Monitor.
func (m viaLeader) Trigger(ctx context.Context, dry bool) (api.Pass, error) {
	ctx, cancel := context.WithTimeout(ctx, triggerLimit)
	defer cancel()
	path := "/reconcile/trigger"
	if dry {
		path += "?dry=1"
	}
	return askLeader(ctx, m.n, http.MethodPost, path, func(l *reconcile.Loop) (api.Pass, error) { return m.n.trigger(ctx, l, dry) })
}

// askLeader sends a request to the leader, or calls here if this node is the leader.
func askLeader[T any](ctx context.Context, n *Node, method, path string, here func(*reconcile.Loop) (T, error)) (out T, err error) {
	if l := n.loop.Load(); l != nil && n.cluster.IsLeader() {
		return here(l)
	}
	leader, _, _ := n.cluster.Leader()
	if n.fsm.State().Node(leader) == nil || leader == n.ID() { // a newly elected leader has no loop yet
		return out, errs.New(errs.NoLeader, "node %q does not know a leader", n.ID()).WithHint("retry in a moment")
	}
	if err = n.askPeer(ctx, leader, peer.Call{Method: method, Path: path}, &out); errs.CodeOf(err) == errs.NotLeader {
		err = errs.New(errs.NoLeader, "node %q is no longer the leader: %w", leader, err).WithHint("retry in a moment")
	}
	return out, err
}

// serveLeader registers the handlers for askLeader's requests. They fail unless this node is the leader.
func (n *Node) serveLeader(mux *http.ServeMux) {
	for pattern, answer := range map[string]func(r *http.Request, l *reconcile.Loop) (any, error){
		"GET /reconcile/status": func(_ *http.Request, l *reconcile.Loop) (any, error) { return n.leaderStatus(l), nil },
		"POST /mirror/verify":   func(r *http.Request, _ *reconcile.Loop) (any, error) { return n.verifyMirror(r.Context()) },
		"POST /mirror/rebuild":  func(r *http.Request, _ *reconcile.Loop) (any, error) { return n.rebuildMirror(r.Context()) },
		"GET /reconcile/stuck":  func(_ *http.Request, l *reconcile.Loop) (any, error) { return n.stuck(l), nil },
		"POST /reconcile/trigger": func(r *http.Request, l *reconcile.Loop) (any, error) {
			return n.trigger(r.Context(), l, r.URL.Query().Get("dry") != "")
		},
	} {
		mux.HandleFunc(pattern, peer.Serve(func(r *http.Request) (any, error) {
			l := n.loop.Load()
			if l == nil || !n.cluster.IsLeader() {
				return nil, errs.New(errs.NotLeader, "node %q is not the leader", n.ID())
			}
			return answer(r, l)
		}))
	}
}

// oldReport is the number of full passes after which a node's last report is stale.
const oldReport = 3

func (n *Node) leaderStatus(l *reconcile.Loop) api.LeaderStatus {
	s, state := l.Status(), n.fsm.State()
	out := api.LeaderStatus{Leader: n.ID(), Term: s.Term, Since: fsm.Time(n.led.Load()), Stuck: len(n.stuck(l)), Mirror: n.mirror.status(), States: n.states.get(), Nodes: map[string]api.NodeSummary{}, Silent: map[string]string{}, Draining: map[string]fsm.Millis{},
		Pass: api.PassInfo{At: timeOf(s.At), Took: fsm.Millis(s.Took.Milliseconds()), Deep: timeOf(s.Deep), Passes: s.Passes}}
	for node, d := range s.Draining {
		out.Draining[node] = fsm.Millis(d.Milliseconds())
	}
	for _, c := range s.Commands {
		out.Pass.Commands += c
	}
	out.Clocks, out.Former = n.clocks.ahead(), n.fence.Former()
	old := oldReport * max(cmp.Or(n.cfg.FullPass, state.Settings().FullPass.Std()), time.Second)
	for node := range state.Nodes() {
		latest, told := s.Reports[node.ID]
		why, silent := s.Silent[node.ID]
		if silent {
			out.Pass.Errors = append(out.Pass.Errors, node.ID+": "+why)
		}
		if node.State == fsm.NodeAway || node.State == fsm.NodeLost { // its last report is no longer meaningful
			out.Silent[node.ID] = "it is " + string(node.State)
			continue
		}
		if told && time.Since(latest.At) < old {
			sum := api.Summarise(latest.Report)
			sum.EngineDown = fsm.Millis(s.Hosts[node.ID].Down.Milliseconds())
			sum.VerifiedAt = timeOf(latest.Deep)
			out.Nodes[node.ID] = sum
			continue
		}
		out.Silent[node.ID] = cmp.Or(why, "the node has not reported its inventory recently")
	}
	return out
}

func timeOf(t time.Time) fsm.Time {
	if t.IsZero() {
		return 0
	}
	return fsm.Time(t.UnixMilli())
}

// stuck returns the deployments that have shown no progress or heartbeat within their phase's limit.
func (n *Node) stuck(l *reconcile.Loop) []api.StuckDeployment {
	out := []api.StuckDeployment{}
	s := n.fsm.State()
	for id, idle := range l.Status().Idle {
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

func (n *Node) trigger(ctx context.Context, l *reconcile.Loop, dry bool) (api.Pass, error) {
	r, err := l.Trigger(ctx, dry)
	if err != nil {
		return api.Pass{}, err
	}
	out := api.Pass{DryRun: dry, Took: fsm.Millis(r.Took.Milliseconds()), Commands: []api.PlannedCommand{}, Reports: r.Reports, Silent: r.Silent}
	for _, b := range r.Commands {
		out.Commands = append(out.Commands, planned(b))
	}
	for _, o := range r.Held {
		held := api.HeldRemoval{Node: o.Node, Object: cmp.Or(o.Digest, o.Object), Project: o.Project, Deployment: o.Deployment}
		if b := n.fsm.State().Blob(o.Digest); b != nil {
			held.Bytes = b.Size
		}
		out.Held = append(out.Held, held)
	}
	return out, nil
}

// planned describes a reconciliation command in readable form.
func planned(b fsm.Body) api.PlannedCommand {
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
		out.What = fmt.Sprintf("start deployment %s with builder %s", b.ID, b.Builder)
	case fsm.DeploymentRetry:
		out.What, out.Reason = fmt.Sprintf("retry %s of deployment %s on %s", b.Phase, b.ID, b.Node), b.Reason
	case fsm.DeploymentCollect:
		out.What, out.Reason = "collect deployment "+b.ID, b.Reason
	default:
		out.What = fmt.Sprintf("%+v", b)
	}
	return out
}
