package monitoring

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
	"kontiki/internal/monitor"
)

// alertFilter selects alerts. An empty field matches everything.
type alertFilter struct {
	state, kind, project string
	since                fsm.Time // resolved at or after this time, or still open
}

func parseAlertFilter(c *rest.Call) (f alertFilter, err error) {
	f.project = c.Query["project"]
	if f.state, err = rest.OneOf(c.Query, "state", []string{api.AlertOpen, api.AlertOver}); err != nil {
		return f, err
	}
	if f.kind, err = rest.OneOf(c.Query, "kind", monitor.AlertKinds()); err != nil {
		return f, err
	}
	f.since, err = c.Query.Instant("since")
	return f, err
}

func (f alertFilter) matches(a *fsm.Alert) bool {
	open := a.EndedAt == 0
	return (f.state == "" || open == (f.state == api.AlertOpen)) && (f.kind == "" || a.Kind == f.kind) && (f.project == "" || a.Project == f.project) &&
		(open || a.EndedAt >= f.since)
}

// alertSortKey returns the key by which alerts are sorted in descending order: open alerts first, each group newest
// first.
func alertSortKey(a *fsm.Alert) string {
	if a.EndedAt == 0 {
		return fmt.Sprintf("1 %020d %s", a.BeganAt, a.ID)
	}
	return fmt.Sprintf("0 %020d %s", a.EndedAt, a.ID)
}

func (s *Handlers) ListAlerts(c *rest.Call, state *fsm.State) error {
	l, err := c.Listing("alerts")
	if err != nil {
		return err
	}
	f, err := parseAlertFilter(c)
	if err != nil {
		return err
	}
	if level := state.Level(); !level.Has(feature.Alerts) {
		return fsm.UpgradePending(fsm.Level(feature.Alerts), level, nil).WithHint("run 'kontiki status' to see current problems, or 'kontiki upgrade' to see what is blocking the upgrade")
	}
	var all []*fsm.Alert
	for a := range state.Alerts() {
		if f.matches(a) && c.CanViewRecord(a.Project, a.CreateIndex) {
			all = append(all, a)
		}
	}
	slices.SortFunc(all, func(a, b *fsm.Alert) int { return cmp.Compare(alertSortKey(b), alertSortKey(a)) })
	now := state.CurrentTime(fsm.Now())
	p := &rest.Page[api.AlertItem]{Listing: l}
	for _, a := range all {
		item := api.AlertItem{Alert: *a}
		if a.EndedAt == 0 {
			item.Silence = state.SilenceOf(a, now)
		}
		if at := alertSortKey(a); (l.After == "" || at < l.After) && !p.Add(item, at) {
			break
		}
	}
	out := api.Alerts{Page: p.Part(), Silences: []fsm.Silence{}}
	for x := range state.Silences() {
		if x.Until > now && c.CanViewRecord(state.ProjectOfAlert(x.Kind, x.Object), x.ModifyIndex) {
			out.Silences = append(out.Silences, *x)
		}
	}
	return c.Reply(http.StatusOK, out)
}

// maySilence returns an error if the alert kind is unknown or the caller may not silence it.
func (s *Handlers) maySilence(c *rest.Call, kind, object string) error {
	if kinds := monitor.AlertKinds(); !slices.Contains(kinds, kind) {
		e := errs.New(errs.Invalid, "unknown alert kind %q", errs.Clip(kind)).WithField("kind")
		if near := errs.Nearest(kind, kinds); near != "" {
			return e.WithHint("did you mean %s", near)
		}
		return e.WithHint("list the alerts with: kontiki alerts")
	}
	state := c.Replica.State()
	switch project := state.ProjectOfAlert(kind, object); {
	case project != "" && c.CanView(project):
		return c.MayIn(project)
	case !c.CanView("") && object != "" && state.Node(object) == nil: // report another project's alert as not found
		return errs.New(errs.NotFound, "alert %s for %q not found", kind, errs.Clip(object)).WithHint("list the alerts with: kontiki alerts")
	}
	return rest.RequireRole(c.Rights.Role(""), c.Route.Role, rest.ScopeName(""))
}

func (s *Handlers) PutSilence(c *rest.Call, in api.SilenceSet) error {
	if err := s.maySilence(c, in.Kind, in.Object); err != nil {
		return err
	}
	if in.For <= 0 || in.For > fsm.Longest {
		return errs.New(errs.Invalid, "invalid silence duration %s", in.For.Std()).WithField("for").WithHint("use a positive duration of at most 720h, such as 4h")
	}
	body := fsm.AlertSilence{Alert: in.Kind, Object: in.Object, Until: fsm.Now() + fsm.Time(in.For), Reason: in.Reason}
	if _, err := c.Propose(body, c.Doc); err != nil {
		return err
	}
	for x := range c.Replica.State().Silences() {
		if x.Kind == in.Kind && x.Object == in.Object {
			return c.Reply(http.StatusOK, x)
		}
	}
	return errs.New(errs.Conflict, "the silence was removed by another request").WithHint("list the silences with: kontiki alerts")
}

func (s *Handlers) DeleteSilence(c *rest.Call) error {
	kind, object := c.Query["kind"], c.Query["object"]
	if err := s.maySilence(c, kind, object); err != nil {
		return err
	}
	return c.Submit(fsm.AlertSilence{Alert: kind, Object: object})
}

// addAlertTimes adds the recorded start time and the end of any silence to each current alert.
func addAlertTimes(state *fsm.State, alerts []api.Alert) {
	for i := range alerts {
		a := &alerts[i]
		if open := state.OpenAlert(a.Kind, a.Object); open != nil {
			a.BeganAt = open.BeganAt
		}
		if x := state.SilenceOf(&fsm.Alert{Kind: a.Kind, Object: a.Object}, fsm.Now()); x != nil {
			a.Silenced = x.Until
		}
	}
}
