package monitor

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/plantext"
)

// instance is a deployment on a node.
type instance struct{ project, deployment, node string }

// repairAlerts reports restart loops and repairs that keep failing.
func (o View) repairAlerts(rules fsm.AlertRules) []api.Alert {
	var out []api.Alert
	again := map[instance]int{}
	for r := range o.State.Repairs() {
		if r.State == fsm.StepPending && r.Attempt > rules.RepairAttempts {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "repair_failing", Object: r.ID, Project: r.Project,
				Message: fmt.Sprintf("node %s cannot %s: %s (attempted %s)", r.Node, plantext.Repair(o.State.WithDeployment(r)), cmp.Or(withoutCode(r.Message), r.Reason), times(r.Attempt-1)),
				Hint:    repairHint(o.State, r)})
		}
		restarts := r.Kind == fsm.RepairRestart || r.Kind == fsm.RepairPlace
		if restarts && r.State != fsm.StepAbandoned && o.now()-r.OrderedAt <= fsm.Time(rules.RestartsWithin) && o.State.RevertedBy(r) == nil {
			again[instance{r.Project, r.Deployment, r.Node}]++
		}
	}
	for d := range o.State.DeploymentsIn(fsm.StatusActive) {
		for _, x := range d.Instances {
			// The Docker engine also restarts containers by itself. Those restarts create no repair, so check the
			// restart count too.
			if i := (instance{d.Project, d.ID, x.Node}); x.InCrashLoop() && x.Restarts >= rules.Restarts && again[i] < rules.Restarts {
				out = append(out, restartLoop(d, i.node, times(x.Restarts)))
			}
		}
	}
	for i, n := range again {
		if d := o.State.Deployment(i.deployment); n >= rules.Restarts && d != nil && d.Status == fsm.StatusActive && !d.Stopped {
			out = append(out, restartLoop(d, i.node, fmt.Sprintf("%d times in %s", n, rules.RestartsWithin.Std())))
		}
	}
	return out
}

// repairHint says what to do about a repair that keeps failing.
func repairHint(s *fsm.State, r *fsm.Repair) string {
	drain := "kontiki node drain " + r.Node
	if p, w := s.Project(r.Project), s.Deployment(r.Deployment); p != nil && w != nil && w.HasVolumes() && !w.Replicated() {
		missing := func(x fsm.VolumeRecord) bool {
			return x.Node == r.Node && x.Missing != "" && slices.ContainsFunc(w.Spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == x.Name })
		}
		switch {
		case p.Restore.Replaces(w):
			return "wait for the restore of its volumes to finish; see kontiki volume snapshots " + p.Name
		case slices.ContainsFunc(p.Volumes, missing):
			return "a volume is missing; see kontiki volume list " + p.Name
		}
		drain += " --move-volumes"
	}
	return "the repair is retried automatically; for details, check the log of node " + r.Node + ". If the node is at fault, move its replicas with " + drain
}

// restartLoop returns the crash loop alert for a replica. count describes how often it was restarted.
func restartLoop(d *fsm.Deployment, node, count string) api.Alert {
	what, logs := "project "+d.Project, d.Project
	if d.Service != "" {
		what, logs = "service "+d.Service+" of "+what, logs+" --service "+d.Service
	}
	return api.Alert{Severity: api.SeverityWarning, Kind: "restart_loop", Object: d.Project, Project: d.Project,
		Message: fmt.Sprintf("%s was restarted %s on node %s", what, count, node),
		Hint:    fmt.Sprintf("view the container's logs with kontiki logs %s, or roll back with kontiki rollback %s", logs, d.Project)}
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
