package dashboard

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/plantext"
)

// alertsPage shows alerts, items that need attention and automatic repairs.
type alertsPage struct {
	Alerts     []alertRow // silenced alerts come last
	Silenced   int        // number of silenced alerts
	Resolved   []api.AlertItem
	Reconciled *api.Pass     // result of the reconciliation that was just requested
	Pass       *api.PassInfo // nil if the leader is unreachable
	Unknown    string        // why the leader is unreachable
	Repairs    []repairRow
	Older      string
	Stuck      []api.StuckDeployment
	StuckError string // why stuck deployments could not be listed
	Zombies    []orphans
	Held       []fsm.Node // nodes with removals awaiting confirmation
}

// alertRow is an alert and the silence that covers it.
type alertRow struct {
	api.Alert
	Silence *fsm.Silence // nil if not silenced
}

type repairRow struct {
	fsm.Repair
	Description string
	Took        fsm.Millis
}

type orphans struct {
	Kind  string
	Count int
}

func alerts(v *request) (view, error) {
	h := v.layout.health
	p := alertsPage{Pass: h.Pass, Unknown: h.Unknown}
	if err := p.list(v, h.Alerts); err != nil {
		return view{}, err
	}
	repairs, err := v.api.Repairs(v.Context(), client.RepairFilter{Limit: 30, Cursor: v.URL.Query().Get("cursor")})
	if err != nil {
		return view{}, err
	}
	for _, r := range repairs.Items {
		row := repairRow{Repair: r, Description: repairTitle(r)}
		if r.FinishedAt != 0 {
			row.Took = fsm.Millis(r.FinishedAt - r.OrderedAt)
		}
		p.Repairs = append(p.Repairs, row)
	}
	if repairs.NextCursor != "" {
		p.Older = withQuery(v.URL, "cursor", repairs.NextCursor)
	}
	if v.layout.Lacks("GET /api/monitoring/stats", "") == "" {
		stats, err := v.server.stats.get(v, (*apiClient).Stats)
		if err != nil {
			return view{}, err
		}
		for _, kind := range slices.Sorted(maps.Keys(stats.Zombies)) {
			if stats.Zombies[kind] > 0 {
				p.Zombies = append(p.Zombies, orphans{kind, stats.Zombies[kind]})
			}
		}
	}
	stuck, err := v.api.Stuck(v.Context())
	if err != nil {
		p.StuckError = errs.From(err).Message
	}
	p.Stuck = stuck
	for _, n := range h.Nodes {
		if n.Removals.Held > 0 {
			p.Held = append(p.Held, n.Node)
		}
	}
	return view{name: "alerts", title: "Alerts", data: p, refresh: 10 * time.Second}, nil
}

// list fills in the active alerts and the alerts resolved in the last 24 hours. Clusters below level 6 keep no alert
// history.
func (p *alertsPage) list(v *request, now []api.Alert) error {
	past, err := v.api.Alerts(v.Context(), client.AlertFilter{State: api.AlertOver, Since: "24h", Limit: 20})
	if err != nil && errs.CodeOf(err) != errs.UpgradePending {
		return err
	}
	p.Resolved = past.Items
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
	p.Silenced = len(quiet)
	p.Alerts = append(p.Alerts, quiet...)
	return nil
}

// repairTitle describes a repair in the imperative.
func repairTitle(r fsm.Repair) string {
	r.Digest = fmt.Sprintf("%.12s", strings.TrimPrefix(r.Digest, "sha256:"))
	text := plantext.Repair(&r)
	return strings.ToUpper(text[:1]) + text[1:]
}
