package monitor

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/bytesize"
	"kontiki/internal/plantext"
	"kontiki/inventory"
)

// namesInAlert is the maximum number of objects that one message lists.
const namesInAlert = 5

// low returns the severity of a disk's free space, or "" if there is enough.
func low(r fsm.AlertRules, d inventory.Disk) string {
	switch {
	case d.Total <= 0: // not reported
		return ""
	case d.Free < min(d.Total/100*int64(r.DiskFull), r.DiskFullBytes):
		return api.SeverityCritical
	case d.Free < min(d.Total/100*int64(r.DiskLow), r.DiskLowBytes):
		return api.SeverityWarning
	}
	return ""
}

// Alerts returns the current alerts, the most severe first. It depends only on the view.
func (o View) Alerts() []api.Alert {
	var all []api.Alert
	rules := o.State.AlertRules()
	all = append(all, o.leaderAlerts()...)
	all = append(all, o.voteAlerts()...)
	all = append(all, o.flapAlerts()...)
	for i := range o.Group.Peers {
		all = append(all, o.nodeAlerts(&o.Group.Peers[i], rules)...)
	}
	all = append(all, o.projectAlerts()...)
	all = append(all, o.volumeAlerts()...)
	all = append(all, o.publishedPortAlerts()...)
	all = append(all, o.stuckAlerts()...)
	all = append(all, o.repairAlerts(rules)...)
	all = append(all, o.blobAlerts()...)
	all = append(all, o.mirrorAlerts()...)
	all = append(all, upgradeAlerts(o.Group.Upgrade)...)
	all = append(all, o.stateAlerts()...)
	all = append(all, o.clockAlerts()...)
	all = append(all, o.certificateAlerts()...)
	all = append(all, o.channelAlerts()...)
	all = append(all, o.backupAlerts()...)
	all = append(all, o.trustAlerts()...)
	all = append(all, o.fenceAlerts()...)
	slices.SortStableFunc(all, func(a, b api.Alert) int {
		return cmp.Or(cmp.Compare(weight(b.Severity), weight(a.Severity)), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Object, b.Object), cmp.Compare(a.Message, b.Message))
	})
	return all
}

func weight(severity string) int {
	return slices.Index([]string{api.SeverityInfo, api.SeverityWarning, api.SeverityCritical}, severity)
}

// Worst returns the overall health status for a list of alerts.
func Worst(all []api.Alert) string {
	status := api.HealthOK
	for _, a := range all {
		switch a.Severity {
		case api.SeverityCritical:
			return api.HealthCritical
		case api.SeverityWarning:
			status = api.HealthDegraded
		}
	}
	return status
}

func (o View) leaderAlerts() []api.Alert {
	switch {
	case o.Group.Leader == "":
		return []api.Alert{{Severity: api.SeverityCritical, Kind: "no_leader", Message: "the cluster has no leader: deployments are still served, but changes and repairs are unavailable",
			Hint: "a majority of nodes must be running and connected; check which are: kontiki peers"}}
	case o.Leader == nil || o.Unknown != "":
		return []api.Alert{{Severity: api.SeverityWarning, Kind: "leader_silent", Object: o.Group.Leader,
			Message: "the leader is not reporting its status: " + o.Unknown, Hint: "try another node, or check the leader's log"}}
	}
	var out []api.Alert
	for node, why := range o.Leader.Silent {
		if n := o.State.Node(node); n != nil && n.State == fsm.NodeReady {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "node_silent", Object: node,
				Message: fmt.Sprintf("node %s is not reporting its status: %s", node, why), Hint: "check the node's log; the health of projects that run only on this node is unknown"})
		}
	}
	return out
}

// draining returns how long a node has been draining. It takes the longer of two measures: the log's clock stops while
// nothing is committed, and the leader's timer restarts with each new leader.
func (o View) draining(p *api.Peer) fsm.Millis {
	var long fsm.Millis
	if p.DrainAt > 0 {
		long = fsm.Millis(o.State.LogTime - p.DrainAt)
	}
	if o.Leader != nil {
		long = max(long, o.Leader.Draining[p.ID])
	}
	return long
}

func (o View) nodeAlerts(p *api.Peer, rules fsm.AlertRules) []api.Alert {
	var out []api.Alert
	add := func(severity, kind, hint, format string, args ...any) {
		out = append(out, api.Alert{Severity: severity, Kind: kind, Object: p.ID, Hint: hint, Message: fmt.Sprintf("node %s ", p.ID) + fmt.Sprintf(format, args...)})
	}
	switch p.State {
	case fsm.NodeLost:
		add(api.SeverityCritical, "node_lost", "start the node, or remove it permanently: kontiki peers remove "+p.ID, "is lost: %s", p.Reason)
	case fsm.NodeAway:
		add(api.SeverityWarning, "node_away", "check that the node is running and reachable from the other nodes", "is away: %s", p.Reason)
	case fsm.NodeLeaving:
		add(api.SeverityInfo, "node_leaving", "", "is leaving: it will be removed once other nodes have taken over its deployments")
	}
	switch p.Drain {
	case fsm.NodeDraining:
		severity, since := api.SeverityInfo, ""
		if long := o.draining(p); long >= rules.LongDrain {
			severity, since = api.SeverityWarning, fmt.Sprintf(" slowly (%s so far)", long.Std().Round(time.Minute))
		}
		add(severity, "node_draining", "see what remains and where it can move: kontiki node drain "+p.ID+"; stop draining: kontiki node undrain "+p.ID,
			"is draining%s: it still serves %d deployments", since, p.Serves)
	case fsm.NodeDrained:
		add(api.SeverityInfo, "node_drained", "resume scheduling: kontiki node undrain "+p.ID, "is drained: it has no deployments")
	}
	if p.Reachable && p.Lag > uint64(rules.Behind) {
		add(api.SeverityWarning, "node_behind", "check the node's disk and network", "is %d log entries behind", p.Lag)
	}
	if slow := slowDisk(p, rules); slow != "" {
		add(api.SeverityWarning, "disk_slow", "check what else uses the disk; kontiki's data directory should be on a dedicated disk", "%s", slow)
	}
	if p.Removals.Held > 0 {
		add(api.SeverityWarning, "removals_held", "list them: kontiki removals; to remove them: kontiki removals --confirm "+p.ID,
			"has many objects that are not in the cluster state: %d of %d blobs, containers, releases and images; they are kept until an operator confirms their removal (%d confirmed)",
			p.Removals.Held, p.Removals.Of, p.Removals.Allowed)
	}
	if o.Leader != nil {
		o.reportAlerts(p.ID, rules, add)
	}
	return out
}

// slowDisk describes a problem with the disk that holds a node's Raft log, or returns "".
func slowDisk(p *api.Peer, rules fsm.AlertRules) string {
	switch {
	case p.LogStalled:
		return "has a stalled disk: a Raft log write is not completing"
	case p.LogWrite >= rules.SlowWrite:
		return fmt.Sprintf("has a slow disk: a Raft log write takes %s", p.LogWrite.Std())
	}
	return ""
}

// reportAlerts adds the alerts that follow from the node's own report to the leader.
func (o View) reportAlerts(node string, rules fsm.AlertRules, add func(severity, kind, hint, format string, args ...any)) {
	told, ok := o.Leader.Nodes[node]
	if !ok {
		return
	}
	if told.Engine != "" {
		add(api.SeverityWarning, "engine_down", "check Docker on that node: systemctl status docker", "cannot use its Docker engine: %s", told.Engine)
	}
	if severity := portTaken(o.State, told.Unserved); severity != "" {
		add(severity, "port_taken", freePorts(node, told.Unserved), "cannot serve traffic %s: the port is in use by another process", unserved(told.Unserved))
	}
	o.networkAlerts(node, told, add)
	if severity := low(rules, told.Disk); severity != "" {
		add(severity, "disk_low", "free disk space, or retain fewer deployments: kontiki settings set keep=…; kontiki gc",
			"is low on disk space: %s of %s free", bytesize.Format(told.Disk.Free), bytesize.Format(told.Disk.Total))
	}
	if told.Damaged > 0 {
		add(api.SeverityWarning, "blob_damaged", "check the node's disk; intact copies are fetched from other nodes automatically: kontiki repairs --node "+node,
			"has %d corrupt blobs: their content does not match their digests", told.Damaged)
	}
}

func (o View) projectAlerts() []api.Alert {
	var out []api.Alert
	for p := range o.State.Projects("") {
		if a, is := projectAlert(p); is {
			out = append(out, a)
		}
	}
	return out
}

// projectAlert returns the alert for a project's health. It is critical when no replica is known to serve requests.
func projectAlert(p *fsm.Project) (api.Alert, bool) {
	severity, kind := api.SeverityCritical, "project_"+string(p.Health.Status)
	switch {
	case p.Active == "" || p.Health.Status == "" || p.Health.Status == fsm.HealthHealthy:
		return api.Alert{}, false
	case p.Health.Status == fsm.HealthDegraded:
		severity = api.SeverityWarning
	case p.Health.Status == fsm.HealthStarting: // one outage is one alert, however often the container starts in it
		kind = "project_unhealthy"
	}
	return api.Alert{Severity: severity, Kind: kind, Object: p.Name, Project: p.Name,
		Message: fmt.Sprintf("project %s is %s: %s", p.Name, p.Health.Status, cmp.Or(p.Health.Reason, "reason unknown")),
		Hint:    fmt.Sprintf("investigate: kontiki status %s; kontiki logs %s; kontiki repairs --project %s", p.Name, p.Name, p.Name)}, true
}

func (o View) stuckAlerts() []api.Alert {
	var out []api.Alert
	for _, d := range o.Stuck {
		out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "stuck", Object: d.Deployment, Project: d.Project,
			Message: fmt.Sprintf("a deployment of project %s is stuck: no progress in phase %s for %s", d.Project, d.Phase, d.Idle.Std()),
			Hint:    "it is retried automatically; check the log: kontiki logs " + d.Deployment + "; or cancel it: kontiki cancel " + d.Deployment})
	}
	return out
}

// instance is a deployment on a node.
type instance struct{ project, deployment, node string }

// repairAlerts reports restart loops and repairs that keep failing.
func (o View) repairAlerts(rules fsm.AlertRules) []api.Alert {
	var out []api.Alert
	again := map[instance]int{}
	for r := range o.State.Repairs() {
		if r.State == fsm.StepPending && r.Attempt > rules.RepairAttempts {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "repair_failing", Object: r.ID, Project: r.Project,
				Message: fmt.Sprintf("%s cannot %s: %s; tried %s", r.Node, plantext.Repair(r), cmp.Or(withoutCode(r.Message), r.Reason), times(r.Attempt-1)), Hint: "the repair is retried automatically; for details, check the log of node " + r.Node})
		}
		mends := r.Kind == fsm.RepairRestart || r.Kind == fsm.RepairPlace
		if mends && r.State != fsm.StepAbandoned && o.now()-r.OrderedAt <= fsm.Time(rules.RestartsWithin) {
			again[instance{r.Project, r.Deployment, r.Node}]++
		}
	}
	for d := range o.State.DeploymentsIn(fsm.StatusActive) {
		for _, x := range d.Instances {
			// The Docker engine restarts containers without a repair.
			if i := (instance{d.Project, d.ID, x.Node}); x.InCrashLoop() && x.Restarts >= rules.Restarts && again[i] < rules.Restarts {
				out = append(out, restartLoop(d, i.node, times(x.Restarts)))
			}
		}
	}
	for i, n := range again {
		if d := o.State.Deployment(i.deployment); n >= rules.Restarts && d != nil && d.Status == fsm.StatusActive {
			out = append(out, restartLoop(d, i.node, fmt.Sprintf("%d times in %s", n, rules.RestartsWithin.Std())))
		}
	}
	return out
}

// restartLoop returns the alert for a replica that was restarted as often as count says.
func restartLoop(d *fsm.Deployment, node, count string) api.Alert {
	what, logs := "project "+d.Project, d.Project
	if d.IsChild() {
		what, logs = "service "+d.Service+" of "+what, logs+" --service "+d.Service
	}
	return api.Alert{Severity: api.SeverityWarning, Kind: "restart_loop", Object: d.Project, Project: d.Project,
		Message: fmt.Sprintf("%s was restarted %s on node %s", what, count, node),
		Hint:    fmt.Sprintf("see why it stops: kontiki logs %s; or roll back: kontiki rollback %s", logs, d.Project)}
}

// withoutCode strips the error code that nodes prefix to a repair's message.
func withoutCode(message string) string {
	if code, text, is := strings.Cut(message, ": "); is && errs.Status(errs.Code(code)) != http.StatusInternalServerError {
		return text
	}
	return message
}

func times(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}

// blobAlerts reports blobs of live deployments that have too few copies.
func (o View) blobAlerts() []api.Alert {
	staying := map[string]bool{}
	for n := range o.State.Nodes() {
		if n.State != fsm.NodeLost && n.State != fsm.NodeLeaving {
			staying[n.ID] = true
		}
	}
	few, none := map[string]bool{}, map[string]bool{}
	for d := range o.State.DeploymentsIn(fsm.StatusActive) {
		for _, digest := range contents(d) {
			have := 0
			if b := o.State.Blob(digest); b != nil {
				for _, n := range b.Nodes {
					if staying[n] {
						have++
					}
				}
			}
			switch {
			case have == 0:
				none[digest] = true
			case have < fsm.Majority(len(staying)):
				few[digest] = true
			}
		}
	}
	return append(scarce(none, api.SeverityCritical, "blob_lost", "no available node has", "restart the lost nodes, or redeploy the projects"),
		scarce(few, api.SeverityWarning, "blob_under_replicated", "fewer than a majority of nodes have", "they are copied to more nodes automatically: kontiki repairs")...)
}

func contents(d *fsm.Deployment) (digests []string) {
	if d.Artifact == nil {
		return nil
	}
	for _, digest := range []string{d.Artifact.Content, d.Artifact.Manifest} {
		if digest != "" {
			digests = append(digests, digest)
		}
	}
	if c := d.Spec.Container.Compose; c != nil && c.Files != "" {
		digests = append(digests, c.Files)
	}
	return digests
}

func scarce(digests map[string]bool, severity, kind, what, hint string) []api.Alert {
	if len(digests) == 0 {
		return nil
	}
	names := make([]string, 0, len(digests))
	for d := range digests {
		names = append(names, d)
	}
	slices.Sort(names)
	message := fmt.Sprintf("%s %d blobs of live deployments: %v", what, len(names), names[:min(len(names), namesInAlert)])
	return []api.Alert{{Severity: severity, Kind: kind, Message: message, Hint: hint}}
}
