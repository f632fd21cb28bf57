package dashboard

import (
	"kontiki/api"
	"kontiki/fsm"
)

// failoverRow is a project that has volumes on an unreachable node.
type failoverRow struct {
	fsm.FailoverPlan
	Automatic bool   // the leader starts the failover when the lease has expired
	Blocked   string // why it does not, although automatic failover is enabled
}

// readFailovers loads the failover plans of an unreachable node. at is the node's API path.
func (v *request) readFailovers(node string) (rows []failoverRow, err error) {
	plans, err := v.api.FailoverPlans(v.Context(), node, api.FailoverQuery{})
	for _, plan := range plans.Items {
		row := failoverRow{FailoverPlan: plan}
		if blocked := plan.CheckAutomatic(plan.LeaseExpiry - fsm.Time(plan.Lease)); blocked == nil {
			row.Automatic = true
		} else if plan.MaxLoss > 0 {
			row.Blocked = blocked.Message
		}
		rows = append(rows, row)
	}
	return rows, err
}

// startFailover uses the snapshot and target that the form showed, so that the user gets what they confirmed.
func startFailover(v *request) (string, error) {
	snapshot, err := parseNumber("snapshot", v.PostForm.Get("snapshot"))
	if err != nil {
		return "", err
	}
	in := api.StartFailover{From: v.PathValue("node"), To: v.PostForm.Get("to"), Snapshot: snapshot, Confirm: v.PostForm.Get("confirm"),
		PlanDigest: v.PostForm.Get("plan_digest")}
	return volumesURL(v), errOf(v.api.StartFailover(v.Context(), v.project(), in))
}
