package deployments

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// viewSince returns the log index after which the request wants events, whether the request gave such an index, and a
// state that includes that index.
func (s *Handlers) viewSince(c *rest.Call) (since uint64, given bool, state *fsm.State, err error) {
	if since, given, err = parseSince(c); err != nil {
		return 0, false, nil, err
	}
	if err := c.WaitFor(since); err != nil {
		return 0, false, nil, err
	}
	if _, err := c.View(); err != nil {
		return 0, false, nil, err
	}
	return since, given, c.Replica.State(), nil // may be newer than c.state
}

// StreamDeploymentEvents streams the events of one deployment, by default from its start.
func (s *Handlers) StreamDeploymentEvents(c *rest.Call) error {
	since, _, state, err := s.viewSince(c)
	if err != nil {
		return err
	}
	id := c.Param("id")
	d := state.Deployment(id)
	if d == nil {
		return fsm.NotFound("deployment", id)
	}
	return s.stream(c, &feed{since: since, only: id, project: d.Project, number: d.Number})
}

// StreamEvents streams the events of all deployments, or of one project's deployments. By default it sends only new
// events.
func (s *Handlers) StreamEvents(c *rest.Call) error {
	since, given, state, err := s.viewSince(c)
	if err != nil {
		return err
	}
	if !given {
		since = state.Index
	}
	return s.stream(c, &feed{since: since, project: c.Query["project"]})
}

// stream sends the feed's new events after each state change, until the feed or the request ends or the token is
// revoked.
func (s *Handlers) stream(c *rest.Call, f *feed) error {
	out, done, err := c.BeginStream()
	if err != nil {
		return err
	}
	defer done()
	beat := time.NewTicker(c.Heartbeat)
	defer beat.Stop()
	err = out.Comment("stream of events")
	for err == nil {
		changed := c.Replica.Changed()
		state := c.Replica.State()
		messages := f.next(state)
		if len(messages) > 0 {
			if !c.StillAuthorized(c) {
				break
			}
			messages = slices.DeleteFunc(messages, func(e api.Event) bool { return !c.CanView(e.Project) })
		}
		if len(messages) > 0 { // events that the caller cannot see must not delay the heartbeat
			beat.Reset(c.Heartbeat)
		}
		if err = sendMessages(out, messages); err != nil || f.ended {
			break
		}
		select {
		case <-changed:
		case <-beat.C:
			if !c.StillAuthorized(c) {
				return nil
			}
			err = out.Comment("still here")
		case <-c.Request.Context().Done():
			return nil
		}
	}
	return nil // the client disconnected, or the feed has ended
}

// feed produces the events after a log index. An event has the index of the entry that caused it, and the events of one
// entry are always returned together.
type feed struct {
	since   uint64
	only    string // deployment ID; "" for all deployments
	project string // limits the feed to one project; "" for all
	number  uint64 // deployment number, if the feed is for one deployment
	ended   bool   // no more events will follow
}

// next returns the events between f.since and the state's index in log order, and advances f.since.
func (f *feed) next(s *fsm.State) []api.Event {
	var out []api.Event
	if f.only != "" {
		out = f.one(s)
	} else {
		for d := range fsm.Numbered(s.DeploymentsSince(f.since)) {
			if f.project == "" || d.Project == f.project {
				out = append(out, f.of(d)...)
			}
		}
	}
	slices.SortStableFunc(out, func(a, b api.Event) int { return cmp.Compare(a.Index, b.Index) })
	f.since = max(f.since, s.Index)
	if len(out) > 0 {
		f.since = max(f.since, out[len(out)-1].Index)
	}
	return out
}

func (f *feed) one(s *fsm.State) []api.Event {
	d := s.Deployment(f.only)
	if d == nil {
		f.ended = true
		return []api.Event{{Type: api.EventEnd, Index: max(s.Index, f.since), Project: f.project, Deployment: f.only, Number: f.number}}
	}
	f.ended = d.Status.Terminal()
	if d.ModifyIndex > f.since {
		return f.of(d)
	}
	if f.ended { // the client already has every other event, so send only the end marker
		return []api.Event{endOf(d, f.since)}
	}
	return nil
}

// of returns the events of a changed deployment: its new timeline entries, its progress and, if it has finished, its
// end.
func (f *feed) of(d *fsm.Deployment) []api.Event {
	var out []api.Event
	for i := range d.Events {
		if line := &d.Events[i]; line.Index > f.since {
			e := event(api.EventLine, d, line.Index)
			e.Phase, e.PhaseProgress, e.PhaseMetadata, e.Attempt, e.Event = line.Phase, line.Progress, nil, line.Attempt, line
			out = append(out, e)
		}
	}
	// Send the end event only together with the timeline entry that finishes the deployment. Later changes to a
	// finished deployment add no entry, and must not repeat the end event.
	finished := f.only != "" || len(out) > 0
	out = append(out, event(api.EventProgress, d, d.ModifyIndex))
	if d.Status.Terminal() && finished {
		out = append(out, endOf(d, d.ModifyIndex))
	}
	return out
}

func endOf(d *fsm.Deployment, index uint64) api.Event {
	e := event(api.EventEnd, d, index)
	e.Failure = d.Failure
	return e
}

func event(t api.EventType, d *fsm.Deployment, index uint64) api.Event {
	return api.Event{Type: t, Index: index, Project: d.Project, Deployment: d.ID, Number: d.Number,
		Status: d.Status, Phase: d.Phase, PhaseProgress: d.PhaseProgress, PhaseMetadata: d.PhaseMetadata, Attempt: d.Attempt}
}

// sendMessages sends events in log index order. If several events share an index, only the last one carries it as its SSE
// id. A client that disconnects between them therefore receives all of them again instead of missing some.
func sendMessages(w *rest.EventWriter, events []api.Event) error {
	if len(events) == 0 {
		return nil
	}
	for i := range events {
		e := &events[i]
		data, err := json.Marshal(e)
		if err != nil {
			return fmt.Errorf("failed to encode event: %w", err)
		}
		id := ""
		if i+1 == len(events) || events[i+1].Index != e.Index {
			id = strconv.FormatUint(e.Index, 10)
		}
		w.Add(id, e.Type, data)
	}
	return w.Send()
}
