package dashboard

import (
	"slices"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// nodesPage lists the cluster's nodes and containers with their resource usage.
type nodesPage struct {
	Leader           string
	Since            string // date or time of the leader's election; "" if unknown
	Exact            fsm.Time
	Term             uint64
	Voters           int
	FailureTolerance int // node failures that the cluster can still tolerate
	Rows             []nodeRow
	Containers       []container
	ByNode           bool
	Pager            pager
	Silent           map[string]string // why a node reported no usage, by node
}

// nodeRow is a node and its problems.
type nodeRow struct {
	api.Peer
	State         string
	Alerts        []api.Alert // alerts about this node
	Engine        string      // engine state; "" if healthy
	EngineVersion string      // engine name and version
	Disk          string      // disk status
	CPU, Memory   chart
}

func nodes(v *request) (view, error) {
	status, err := v.server.cluster.get(v, (*apiClient).Status)
	if err != nil {
		return view{}, err
	}
	p := nodesPage{Leader: status.Leader, Term: status.Term, Since: since(status.LeaderSince, v.now), Exact: status.LeaderSince, ByNode: v.URL.Query().Get("by") == "node"}
	used := v.usage()
	p.Silent = used.Unknown
	away := 0 // unreachable voters
	for _, n := range v.layout.health.Nodes {
		if n.Role != api.RoleLearner {
			p.Voters++
			if !n.Reachable {
				away++
			}
		}
		p.Rows = append(p.Rows, v.nodeRow(n, used))
	}
	p.FailureTolerance = max(0, (p.Voters-1)/2-away)
	slices.SortFunc(p.Rows, func(a, b nodeRow) int { return compareNodes(a.ID, b.ID) })
	var shown []api.ContainerUsage
	shown, p.Pager = paged(sortByCPU(used.Containers, p.ByNode), v.URL)
	for _, u := range shown {
		p.Containers = append(p.Containers, containerOf(u))
	}
	if err := v.addHealth(p.Containers); err != nil {
		return view{}, err
	}
	return view{name: "nodes", title: "Nodes", data: p, refresh: 10 * time.Second}, nil
}

// nodeRow combines a node's status, usage and alerts.
func (v *request) nodeRow(n api.Peer, used api.Usage) nodeRow {
	row := nodeRow{Peer: n, State: string(n.Shown()), EngineVersion: n.Engine, CPU: emptyChart(), Memory: emptyChart()}
	if !n.Reachable && n.Shown() == fsm.NodeReady {
		row.State = "unknown"
	}
	for _, u := range used.Nodes {
		if u.Node == n.ID {
			row.CPU, row.Memory = drawCPU(u.CPU), drawMemory(u.Memory)
			if u.Engine != "" {
				row.EngineVersion = u.Engine
			}
		}
	}
	for _, a := range v.layout.health.Alerts {
		if a.Object != n.ID {
			continue
		}
		row.Alerts = append(row.Alerts, a)
		switch a.Kind {
		case "engine_down":
			row.Engine = "unknown"
		case "disk_low":
			row.Disk = a.Severity
		}
	}
	return row
}

// since formats t as a time of day if it is today, otherwise as a date.
func since(t fsm.Time, now time.Time) string {
	at, now := t.Std().UTC(), now.UTC()
	switch {
	case t == 0:
		return ""
	case at.Format(time.DateOnly) == now.Format(time.DateOnly):
		return at.Format("15:04") + " UTC"
	case at.Year() == now.Year():
		return at.Format("2 January")
	}
	return at.Format("2 January 2006")
}

// compareNodes sorts n2 before n10.
func compareNodes(a, b string) int {
	if len(a) != len(b) {
		return len(a) - len(b)
	}
	if a < b {
		return -1
	}
	if a > b {
		return 1
	}
	return 0
}
