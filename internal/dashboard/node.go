package dashboard

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/plantext"
)

// nodePage shows a node's deployments, resource usage and actions.
type nodePage struct {
	nodeRow
	Deployments []deploymentRow
	Others      []container // containers that are starting or stopping
	Plan        []destination
	Jobs        []string         // running jobs, which a drain waits for
	Impact      *impactSection   // nil for a node that is already unreachable
	Failovers   []failoverRow    // only for an unreachable node
	Removal     *api.PeerRemoval // effects of removing the node, if requested
	Warnings    []plantext.Line  // data that the removal leaves behind
	Levels      []string
	Level       string // the log level that was just set
	Leaving     bool
}

// deploymentRow is a deployment on the node and its container.
type deploymentRow struct {
	api.DrainMove
	Usage *container // nil for a site that the node serves directly, or without usage data
}

// destination groups the projects that a drain moves to the same nodes, or leaves in place for the same reason.
type destination struct {
	Where string // such as "To n3"
	Moves []api.DrainMove
	Waits string // why the move is delayed
	Why   string
}

// The log levels and durations that the form offers.
var (
	logLevels = []string{"debug", "info", "warn", "error"}
	logSpans  = map[string]time.Duration{"10m": 10 * time.Minute, "1h": time.Hour, "": 0}
)

// nodeActions registers the forms of the node pages.
func (s *server) nodeActions() {
	s.joinPages()
	s.handleForm("POST /nodes/{node}/failover/{project}", startFailover)
	for action, do := range map[string]func(v *request, node string) error{
		"drain":    func(v *request, node string) error { return errOf(v.api.Drain(v.Context(), node)) },
		"undrain":  func(v *request, node string) error { return errOf(v.api.Undrain(v.Context(), node)) },
		"removals": confirmRemovals,
	} {
		s.handleForm("POST /nodes/{node}/"+action, func(v *request) (string, error) {
			return "/nodes/" + url.PathEscape(v.PathValue("node")), do(v, v.PathValue("node"))
		})
	}
	s.handleForm("POST /nodes/{node}/remove", func(v *request) (string, error) {
		if v.PostForm.Get("sure") == "" {
			return "", errs.New(errs.Invalid, "confirmation is required, because removing a node cannot be undone").WithField("sure").WithHint("select the checkbox to confirm")
		}
		if digest := v.PostForm.Get("plan_digest"); digest != "" {
			if err := v.api.CheckPeerRemoval(v.Context(), v.PathValue("node"), digest); err != nil {
				return "", err
			}
		}
		if v.PostForm.Get("kept") != "" {
			return "/nodes", v.api.DiscardPeer(v.Context(), v.PathValue("node"))
		}
		return "/nodes", v.api.RemovePeer(v.Context(), v.PathValue("node"))
	})
	s.handleForm("POST /nodes/{node}/log-level", func(v *request) (string, error) {
		span, known := logSpans[v.PostForm.Get("for")]
		if !known {
			return "", errs.New(errs.Invalid, "invalid log level duration %q", errs.Clip(v.PostForm.Get("for"))).WithField("for").WithHint("use 10m or 1h, or leave it empty")
		}
		id, level := url.PathEscape(v.PathValue("node")), v.PostForm.Get("level")
		in := api.LogLevel{Level: level, For: fsm.Millis(span.Milliseconds())}
		return "/nodes/" + id + "?" + url.Values{"level": {level}}.Encode(), errOf(v.api.SetLogLevel(v.Context(), v.PathValue("node"), in))
	})
}

func node(v *request) (view, error) {
	id := v.PathValue("node")
	plan, err := v.api.DrainPlan(v.Context(), id)
	if err != nil {
		return view{}, err
	}
	used, _ := v.api.Usage(v.Context(), id, "") // missing usage is shown as unknown
	n := v.node(id)
	p := nodePage{nodeRow: v.nodeRow(n, used), Plan: v.destinations(plan), Jobs: plan.Jobs, Levels: logLevels, Leaving: n.State == fsm.NodeLeaving}
	p.matchContainers(plan.Moves, used.Containers)
	if plan.State.Unreachable() {
		p.Failovers, err = v.readFailovers(id)
	} else {
		p.Impact, err = v.readImpact(id)
	}
	if err != nil {
		return view{}, err
	}
	if level := v.URL.Query().Get("level"); slices.Contains(logLevels, level) {
		p.Level = level
	}
	if v.URL.Query().Has("remove") && v.layout.Lacks("GET /api/cluster/peers/:id/removal", "") == "" {
		removal, err := v.api.PeerRemoval(v.Context(), id)
		if err != nil {
			return view{}, err
		}
		p.Removal, p.Warnings = &removal, plantext.NodeRemoval(removal, plan)
	}
	return view{name: "node", title: id, data: p, events: assetPrefix + "events"}, nil
}

// matchContainers matches the node's deployments to their containers. A project's static site server is shared by all of its
// deployments.
func (p *nodePage) matchContainers(moves []api.DrainMove, used []api.ContainerUsage) {
	needed := map[string]bool{}
	for _, m := range moves {
		row := deploymentRow{DrainMove: m}
		for _, u := range used {
			if u.Deployment == m.Deployment || u.Deployment == "" && u.Project == m.Project && m.Kind != fsm.ArtifactImage {
				b := containerOf(u)
				row.Usage, needed[u.Container] = &b, true
			}
		}
		p.Deployments = append(p.Deployments, row)
	}
	for _, u := range sortByCPU(used, false) {
		if !needed[u.Container] {
			p.Others = append(p.Others, containerOf(u))
		}
	}
}

// destinations groups the moves of a drain by target. Blocked moves come last, with the reason.
func (v *request) destinations(plan api.DrainPlan) []destination {
	var out []destination
	add := func(d destination, m api.DrainMove) {
		i := slices.IndexFunc(out, func(o destination) bool { return o.Where == d.Where && o.Why == d.Why })
		if i < 0 {
			i = len(out)
			out = append(out, d)
		}
		out[i].Moves = append(out[i].Moves, m)
	}
	for _, m := range plan.Moves {
		switch {
		case m.Role != "":
			add(describeMemberMove(plan.Node, m), m)
		case m.Unmanaged:
			add(destination{Where: "Remain on " + plan.Node, Waits: "Blocking the drain:", Why: "these replicas have their data in a host path or driver volume, or share files with one that does."}, m)
		case m.Volumes:
			add(destination{Where: "Stay on " + plan.Node, Waits: "Blocking the drain:", Why: "these replicas have volumes on this node, or share files with one that does. To move the volumes, run: kontiki node drain " + plan.Node + " --move-volumes"}, m)
		case len(m.To) > 0:
			add(v.describeMove(m), m)
		case len(m.Stay) > 0:
			add(destination{Where: "Stay on " + strings.Join(m.Stay, ", ")}, m)
		default:
			add(destination{Where: "Waiting to leave " + plan.Node, Waits: "Blocking the drain:", Why: "no other node can run these replicas now."}, m)
		}
	}
	slices.SortStableFunc(out, func(a, b destination) int { return strings.Compare(a.Waits, b.Waits) })
	return out
}

// describeMove describes a move, and notes that it is delayed if a target's Docker engine is down.
func (v *request) describeMove(m api.DrainMove) destination {
	d := destination{Where: "To " + strings.Join(m.To, ", ")}
	if m.Kind != fsm.ArtifactImage {
		return d
	}
	var down []string
	for _, to := range m.To {
		if slices.ContainsFunc(v.layout.health.Alerts, func(a api.Alert) bool { return a.Kind == "engine_down" && a.Object == to }) {
			down = append(down, to)
		}
	}
	if len(down) > 0 {
		d.Waits, d.Why = "Delayed", "until the Docker engine on "+strings.Join(down, " and ")+" responds."
	}
	return d
}

// describeMemberMove describes what a drain does with a member of a replicated database.
func describeMemberMove(node string, m api.DrainMove) destination {
	d := destination{Where: "stay on " + node, Waits: "Keeps a standby here:", Why: "no other node can take this member of the database."}
	if len(m.To) > 0 {
		d = destination{Where: "copy to " + m.To[0]}
	}
	if m.Role == api.RolePrimary {
		d.Where = "switch over and " + d.Where
	}
	d.Where = strings.ToUpper(d.Where[:1]) + d.Where[1:]
	return d
}
