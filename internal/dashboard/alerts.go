package dashboard

import (
	"maps"
	"net/url"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// alertsPage is what needs somebody, and what the cluster does about itself.
type alertsPage struct {
	Alerts   []alertRow // those that are silenced last
	Quiet    int        // of them, silenced
	Over     []api.AlertItem
	Compared *api.Pass     // what the comparison that was just asked for came to
	Pass     *api.PassInfo // nil when the leader cannot be asked
	Unknown  string        // why not
	Repairs  []repairRow
	Older    string
	Stuck    []api.StuckDeployment
	NoStuck  string // why nobody knows of stuck deployments
	Zombies  []zombies
	Held     []fsm.Node // whose removals wait
}

// alertRow is an alert with what keeps it from being told.
type alertRow struct {
	api.Alert
	Silence *fsm.Silence // nil when it is told
}

type repairRow struct {
	fsm.Repair
	Does string
	Took fsm.Millis
}

type zombies struct {
	Kind  string
	Count int
}

func alerts(v *visit) (view, error) {
	h := v.around.health
	p := alertsPage{Pass: h.Pass, Unknown: h.Unknown}
	if err := p.list(v, h.Alerts); err != nil {
		return view{}, err
	}
	q := url.Values{"limit": {"30"}}
	if cursor := v.URL.Query().Get("cursor"); cursor != "" {
		q.Set("cursor", cursor)
	}
	var repairs api.Page[fsm.Repair]
	if err := v.ask.get("/api/repairs", q, &repairs); err != nil {
		return view{}, err
	}
	for _, r := range repairs.Items {
		row := repairRow{Repair: r, Does: does(r)}
		if r.FinishedAt != 0 {
			row.Took = fsm.Millis(r.FinishedAt - r.OrderedAt)
		}
		p.Repairs = append(p.Repairs, row)
	}
	if repairs.NextCursor != "" {
		p.Older = withQuery(v.URL, "cursor", repairs.NextCursor)
	}
	if v.around.Lacks("GET /api/monitoring/stats", "") == "" {
		stats, err := v.site.stats.get(v, answerTo[api.Stats]("/api/monitoring/stats"))
		if err != nil {
			return view{}, err
		}
		for _, kind := range slices.Sorted(maps.Keys(stats.Zombies)) {
			if stats.Zombies[kind] > 0 {
				p.Zombies = append(p.Zombies, zombies{kind, stats.Zombies[kind]})
			}
		}
	}
	var stuck api.StuckDeployments
	if err := v.ask.get("/api/monitoring/deployments/stuck", nil, &stuck); err != nil {
		p.NoStuck = errs.From(err).Message
	}
	p.Stuck = stuck.Items
	for _, n := range h.Nodes {
		if n.Removals.Held > 0 {
			p.Held = append(p.Held, n.Node)
		}
	}
	return view{name: "alerts", title: "Alerts", data: p, every: 10 * time.Second}, nil
}

// list fills in the alerts of now, and those that were over within the last day. A cluster below level 6 remembers none.
func (p *alertsPage) list(v *visit, now []api.Alert) error {
	var past api.Alerts
	if err := v.ask.get("/api/alerts", url.Values{"state": {api.AlertOver}, "since": {"24h"}, "limit": {"20"}}, &past); err != nil && errs.CodeOf(err) != errs.UpgradePending {
		return err
	}
	p.Over = past.Items
	var quiet []alertRow
	for _, a := range now {
		row := alertRow{Alert: a}
		for i := range past.Silences {
			if x := &past.Silences[i]; a.Silenced != 0 && x.Covers(&fsm.Alert{Kind: a.Kind, Object: a.Object}) {
				row.Silence = x
			}
		}
		if row.Silence != nil {
			quiet = append(quiet, row)
		} else {
			p.Alerts = append(p.Alerts, row)
		}
	}
	p.Quiet = len(quiet)
	p.Alerts = append(p.Alerts, quiet...)
	return nil
}

// does says what a repair is for, as an order.
func does(r fsm.Repair) string {
	switch r.Kind {
	case fsm.RepairPlace:
		return "Make it serve " + r.Project
	case fsm.RepairCleanup:
		return "Clean up after a version of " + r.Project
	case fsm.RepairForget:
		return "Remove what is left of " + r.Project
	case fsm.RepairFetchBlob:
		return "Fetch a copy of content"
	case fsm.RepairDropBlob:
		return "Remove content that nothing refers to"
	case fsm.RepairRestart:
		return "Start " + r.Project + " again"
	case fsm.RepairRemove:
		return "Remove the zombie " + r.Object
	case fsm.RepairRetire:
		return "Stop the replaced version of " + r.Project
	}
	return string(r.Kind)
}
