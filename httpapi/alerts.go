package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/monitor"
)

// alertFilter chooses alerts; empty fields choose all.
type alertFilter struct {
	state, kind, project string
	since                fsm.Time // ended then or later, or still open
}

func (c *call) alertFilter() (f alertFilter, err error) {
	f.project = c.query["project"]
	if f.state, err = oneOf(c.query, "state", []string{api.AlertOpen, api.AlertOver}); err != nil {
		return f, err
	}
	if f.kind, err = oneOf(c.query, "kind", monitor.AlertKinds()); err != nil {
		return f, err
	}
	f.since, err = c.query.instant("since")
	return f, err
}

func (f alertFilter) matches(a *fsm.Alert) bool {
	open := a.EndedAt == 0
	return (f.state == "" || open == (f.state == api.AlertOpen)) && (f.kind == "" || a.Kind == f.kind) && (f.project == "" || a.Project == f.project) &&
		(open || a.EndedAt >= f.since)
}

// placeOfAlert is where an alert is in the list, which is sorted backwards by it: open ones, then the others, newest first.
func placeOfAlert(a *fsm.Alert) string {
	if a.EndedAt == 0 {
		return fmt.Sprintf("1 %020d %s", a.BeganAt, a.ID)
	}
	return fmt.Sprintf("0 %020d %s", a.EndedAt, a.ID)
}

func (s *server) listAlerts(c *call) error {
	l, err := c.listing("alerts")
	if err != nil {
		return err
	}
	f, err := c.alertFilter()
	if err != nil {
		return err
	}
	state, err := s.view(c)
	if err != nil {
		return err
	}
	if level := state.Level(); level < fsm.Level6 {
		return fsm.UpgradePending(fsm.Level6, level, nil).WithHint("see what needs somebody now: kontiki status; and what the cluster waits for: kontiki upgrade")
	}
	var all []*fsm.Alert
	for a := range state.Alerts() {
		if f.matches(a) && c.sees(a.Project) {
			all = append(all, a)
		}
	}
	slices.SortFunc(all, func(a, b *fsm.Alert) int { return cmp.Compare(placeOfAlert(b), placeOfAlert(a)) })
	now := max(fsm.Now(), state.LogTime)
	p := &page[api.AlertItem]{listing: l}
	for _, a := range all {
		item := api.AlertItem{Alert: *a}
		if a.EndedAt == 0 {
			item.Silence = state.SilenceOf(a, now)
		}
		if at := placeOfAlert(a); (l.after == "" || at < l.after) && !p.add(item, at) {
			break
		}
	}
	out := api.Alerts{Page: p.part(), Silences: []fsm.Silence{}}
	for x := range state.Silences() {
		if x.Until > now && c.sees(projectOfAlert(state, x.Kind, x.Object)) {
			out.Silences = append(out.Silences, *x)
		}
	}
	return c.reply(http.StatusOK, out)
}

// projectOfAlert gives the project that alerts of a kind about an object belong to; "" for the cluster, and for all objects.
func projectOfAlert(s *fsm.State, kind, object string) string {
	if object == "" {
		return ""
	}
	if a := s.OpenAlert(kind, object); a != nil {
		return a.Project
	}
	if (strings.HasPrefix(kind, "project_") || kind == "restart_loop") && s.Project(object) != nil {
		return object
	}
	project := ""
	for a := range s.Alerts() { // the last one
		if a.Kind == kind && a.Object == object {
			project = a.Project
		}
	}
	return project
}

// maySilence refuses kinds that there are not, and what is not the caller's to silence.
func (s *server) maySilence(c *call, kind, object string) error {
	if kinds := monitor.AlertKinds(); !slices.Contains(kinds, kind) {
		e := errs.New(errs.Invalid, "%q is no kind of alert", errs.Clip(kind)).WithField("kind")
		if near := errs.Nearest(kind, kinds); near != "" {
			return e.WithHint("did you mean %s", near)
		}
		return e.WithHint("see which there are: kontiki alerts")
	}
	state := s.Replica.State()
	switch project := projectOfAlert(state, kind, object); {
	case project != "" && c.sees(project):
		return c.mayIn(project)
	case !c.sees("") && object != "" && state.Node(object) == nil: // what is others' is answered as what there is not
		return errs.New(errs.NotFound, "there is no alert %s about %q", kind, errs.Clip(object)).WithHint("see which there are: kontiki alerts")
	}
	return refusal(c.rights.Role(""), c.route.rule.Role, inWords(""))
}

func (s *server) putSilence(c *call) error {
	var in api.SilenceSet
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	if err := s.maySilence(c, in.Kind, in.Object); err != nil {
		return err
	}
	if in.For <= 0 || in.For > fsm.Longest {
		return errs.New(errs.Invalid, "the silence would last %s", in.For.Std()).WithField("for").WithHint("give a duration above zero, at most 720h, such as 4h")
	}
	body := fsm.AlertSilence{Alert: in.Kind, Object: in.Object, Until: fsm.Now() + fsm.Time(in.For), Reason: in.Reason}
	if _, err := s.propose(c, body, c.doc); err != nil {
		return err
	}
	for x := range s.Replica.State().Silences() {
		if x.Kind == in.Kind && x.Object == in.Object {
			return c.reply(http.StatusOK, x)
		}
	}
	return errs.New(errs.Conflict, "the silence was ended by somebody else meanwhile").WithHint("see what is silenced: kontiki alerts")
}

func (s *server) deleteSilence(c *call) error {
	kind, object := c.query["kind"], c.query["object"]
	if err := s.maySilence(c, kind, object); err != nil {
		return err
	}
	if _, err := s.propose(c, fsm.AlertSilence{Alert: kind, Object: object}, nil); err != nil {
		return err
	}
	return c.empty()
}

// sinceWhen adds to alerts that are seen now since when the state has them, and until when they are silenced.
func sinceWhen(state *fsm.State, alerts []api.Alert) {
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
