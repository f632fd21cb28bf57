package notify

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// EventTest is the event of a test message.
const EventTest = "test"

const (
	maxEvents = 100  // events per webhook request
	maxItems  = 15   // items listed in an email or chat message; the rest are counted
	maxText   = 400  // bytes per item, unless it reports a failover or a loss of data
	maxNotice = 1000 // notices per message; equal to a channel's queue size
)

// take returns the notices for the channel's next message, the oldest first.
func take(state *fsm.State, c *fsm.Channel) (out []*fsm.Notice) {
	most, pager := maxNotice, c.Kind == fsm.ChannelChat && isPager(c.Host)
	if c.Kind == fsm.ChannelWebhook {
		most = maxEvents
	} else if pager {
		most = maxIncidents
	}
	for n := range state.Notices(c.Name) {
		if pager && api.IsEventAlert(n.Kind) && resolvesOneOf(n, out) {
			break // an incident that is resolved at once may page nobody
		}
		if out = append(out, n); len(out) == most {
			break
		}
	}
	return out
}

// message is one batch of notices for a channel.
type message struct {
	id        string // derived from the notices, so that it is stable across retries
	cluster   string // the cluster's base domain; "" for none
	notices   []*fsm.Notice
	title     string // contains only counts and a project name, so it needs no escaping
	items     []item // the most severe first
	more      string // summary of the omitted items; "" for none
	worst     string // highest severity among the items
	dashboard string // the dashboard's URL; "" if it is unknown
	fenced    bool   // see Config.Fenced
	// Set when an email is resent to some of the channel's addresses.
	recipients []string
	// Set for paging services, which get one message per incident.
	incident string // the incident's key
	resolves bool
}

// item is one event and its hint. Both may contain user-supplied text.
type item struct{ text, next string }

// clip returns the item with each text reduced to one line of limit bytes.
func (it item) clip(limit int) item { return item{plain(it.text, limit), plain(it.next, limit)} }

// compose builds the message for one or more notices.
func compose(state *fsm.State, c *fsm.Channel, notices []*fsm.Notice) message {
	m := message{id: digest(c.Name, notices[0].ID, notices[len(notices)-1].ID), cluster: state.Settings().BaseDomain, notices: notices, worst: fsm.SeverityInfo}
	told := slices.Clone(settled(notices))
	m.title = title(told)
	slices.SortStableFunc(told, func(a, b *fsm.Notice) int { return weight(b) - weight(a) })
	if weight(told[0]) > 0 {
		m.worst = told[0].Severity
	}
	for i, n := range told {
		if i == maxItems {
			m.more = rest(told[i:])
			break
		}
		m.items = append(m.items, describe(n, notices))
	}
	if n := c.Delivery.Dropped; n > 0 {
		m.more = strings.TrimPrefix(fmt.Sprintf("%s. Older events dropped because the queue was full: %d", strings.TrimSuffix(m.more, "."), n), ". ")
	}
	return m
}

// link returns the URL of the dashboard page for the message, or "".
func (m message) link() string {
	first := m.notices[0]
	switch {
	case m.dashboard == "":
		return ""
	case slices.ContainsFunc(m.notices, func(n *fsm.Notice) bool { return n.Kind != "" }):
		return m.dashboard + "/alerts"
	case len(m.notices) == 1 && first.Deployment != "":
		return m.dashboard + "/deployments/" + first.Deployment
	case first.Project != "" && !slices.ContainsFunc(m.notices, func(n *fsm.Notice) bool { return n.Project != first.Project }):
		return m.dashboard + "/projects/" + first.Project
	}
	return m.dashboard + "/"
}

func digest(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\n")))
	return hex.EncodeToString(sum[:16])
}

// weight ranks resolved alerts and successful deployments below events that need attention.
func weight(n *fsm.Notice) int {
	if n.Event == fsm.NoticeOver || n.Event == fsm.NoticeDeployed {
		return 0
	}
	return slices.Index([]string{fsm.SeverityInfo, fsm.SeverityWarning, fsm.SeverityCritical}, n.Severity)
}

// sameAlert reports whether two notices are about one alert.
func sameAlert(a, b *fsm.Notice) bool {
	return a.Kind != "" && a.Kind == b.Kind && a.Object == b.Object && a.Began == b.Began
}

// resolvesOneOf reports whether n resolves an alert that fires in one of the notices.
func resolvesOneOf(n *fsm.Notice, notices []*fsm.Notice) bool {
	return n.Event == fsm.NoticeOver && slices.ContainsFunc(notices, func(o *fsm.Notice) bool { return o.Event == fsm.NoticeAlert && sameAlert(o, n) })
}

// settled keeps only the latest notice of each alert, unless the alert reports an event.
func settled(notices []*fsm.Notice) (out []*fsm.Notice) {
	last := map[string]int{}
	key := func(n *fsm.Notice) string { return fmt.Sprintf("%s/%s/%d", n.Kind, n.Object, n.Began) }
	for i, n := range notices {
		if n.Kind != "" {
			last[key(n)] = i
		}
	}
	for i, n := range notices {
		if n.Kind == "" || api.IsEventAlert(n.Kind) || last[key(n)] == i {
			out = append(out, n)
		}
	}
	return out
}

// title summarizes the notices as counts of events. If all belong to one project, the title names it. That needs no
// escaping, because project names contain only letters, digits and dashes.
func title(notices []*fsm.Notice) string {
	counts, project := map[string]int{}, notices[0].Project
	for _, n := range notices {
		event := n.Event
		if event == fsm.NoticeWorse {
			event = fsm.NoticeAlert
		}
		counts[event]++
		if n.Project != project {
			project = ""
		}
	}
	var parts []string
	for _, x := range []struct{ event, one, many string }{
		{EventTest, "test", "tests"}, {fsm.NoticeAlert, "1 alert", "%d alerts"}, {fsm.NoticeReverted, "deployment failed after going live", "%d deployments failed after going live"}, {fsm.NoticeFailed, "deployment failed", "%d deployments failed"},
		{fsm.NoticeOver, "alert resolved", "%d alerts resolved"}, {fsm.NoticeDeployed, "deployment succeeded", "%d deployments succeeded"},
	} {
		switch n := counts[x.event]; {
		case n == 1:
			parts = append(parts, x.one)
		case n > 1:
			parts = append(parts, fmt.Sprintf(x.many, n))
		}
	}
	text := strings.Join(parts, ", ")
	if project != "" {
		return project + ": " + text
	}
	return "Kontiki: " + text
}

// describe formats the notice n. all lists every notice in the message, and is used to detect an alert that was both
// raised and resolved in it.
func describe(n *fsm.Notice, all []*fsm.Notice) item {
	it := item{next: n.Hint}
	version := fmt.Sprintf("deployment #%d", n.Number)
	if n.Preview {
		version = fmt.Sprintf("preview #%d", n.Number)
	}
	if n.Label != "" {
		version += " (" + n.Label + ")"
	}
	if n.Actor != "" && !strings.HasPrefix(n.Actor, fsm.NodeActor("")) { // automatic actions have no author
		version += " by " + n.Actor
	}
	switch n.Event {
	case fsm.NoticeAlert:
		it.text = n.Severity + ": " + n.Message
	case fsm.NoticeWorse:
		it.text = "now " + n.Severity + ": " + n.Message
	case fsm.NoticeOver:
		lasted := (time.Duration(n.At-n.Began) * time.Millisecond).Round(time.Second)
		it.text, it.next = fmt.Sprintf("resolved after %s: %s", lasted, n.Message), ""
		if resolvesOneOf(n, all) {
			it.text = fmt.Sprintf("alert fired, then resolved after %s: %s", lasted, n.Message)
		}
	case fsm.NoticeDeployed:
		it.text = n.Project + " now serves " + version
		if n.NotRunning != "" {
			it.text = fmt.Sprintf("%s: %s finished, but nothing is running (%s)", n.Project, version, n.NotRunning)
		}
		if n.Message != "" {
			it.text += ": " + n.Message
		}
	case fsm.NoticeReverted:
		it.text = fmt.Sprintf("%s: %s failed after going live: %s", n.Project, version, n.Message)
	case fsm.NoticeFailed:
		it.text = fmt.Sprintf("%s: %s failed: %s", n.Project, version, n.Message)
		it.next = cmp.Or(n.Hint, "check the log: kontiki logs "+n.Deployment)
	default:
		it.text = n.Message
	}
	if api.IsEventAlert(n.Kind) && n.Event != fsm.NoticeOver {
		return it.clip(fsm.MaxAlertText) // the end of the message says what was lost
	}
	return it.clip(maxText)
}

// rest summarizes the omitted notices by kind.
func rest(notices []*fsm.Notice) string {
	counts := map[string]int{}
	for _, n := range notices {
		what := strings.ReplaceAll(n.Event, "_", " ")
		if n.Kind != "" {
			what = strings.ReplaceAll(n.Kind, "_", " ")
			if n.Event == fsm.NoticeOver {
				what += " resolved"
			}
		}
		counts[what]++
	}
	var kinds []string
	for what := range counts {
		kinds = append(kinds, what)
	}
	slices.SortFunc(kinds, func(a, b string) int { return cmp.Or(counts[b]-counts[a], strings.Compare(a, b)) })
	for i, what := range kinds {
		kinds[i] = fmt.Sprintf("%d × %s", counts[what], what)
	}
	if len(kinds) > maxItems {
		kinds = append(kinds[:maxItems], "others")
	}
	return fmt.Sprintf("and %d more: %s. See all: kontiki alerts", len(notices), strings.Join(kinds, ", "))
}

// plain reduces a text to one line of limit bytes without invisible or directional control characters, and isolates
// right-to-left text. It does not use errs.Line, which has a lower limit.
func plain(s string, limit int) string {
	words := strings.FieldsFunc(s, func(r rune) bool { return r == ' ' || r == unicode.ReplacementChar || !unicode.IsPrint(r) })
	s = errs.ClipTo(strings.Join(words, " "), limit)
	if strings.ContainsFunc(s, fromRight) {
		return "\u2068" + s + "\u2069"
	}
	return s
}

// fromRight reports whether r belongs to a right-to-left script.
func fromRight(r rune) bool {
	return r >= 0x590 && r <= 0x8ff || r >= 0xfb1d && r <= 0xfdff || r >= 0xfe70 && r <= 0xfeff || r >= 0x10800 && r <= 0x10fff || r >= 0x1e800 && r <= 0x1efff
}
