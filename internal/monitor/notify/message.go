package notify

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// EventTest is the event of a message that somebody asked for to try a channel.
const EventTest = "test"

const (
	mostEvents = 100  // in one request of a webhook
	mostItems  = 15   // told one by one to people; the others are counted
	mostText   = 400  // bytes of what an item says
	mostNotice = 1000 // that one message stands for, as many as wait for a channel
)

// take gives what the channel's next message is about, the oldest first.
func take(state *fsm.State, c *fsm.Channel) (out []*fsm.Notice) {
	most := mostNotice
	if c.Kind == fsm.ChannelWebhook {
		most = mostEvents
	}
	for n := range state.Notices(c.Name) {
		if out = append(out, n); len(out) == most {
			break
		}
	}
	return out
}

// message is what a channel is told at once.
type message struct {
	id      string // the same whenever the same notices are sent
	cluster string // its base domain, "" for none
	notices []*fsm.Notice
	title   string // counts, and the name of a project: nothing that could be markup
	items   []item // for people, the worst first
	more    string // what is not among them, "" for nothing
	worst   string // severity
}

// item is one thing that happened, with what to do about it. Users may have written parts of both.
type item struct{ text, next string }

// compose makes the message for some notices, of which there is one at least.
func compose(state *fsm.State, c *fsm.Channel, notices []*fsm.Notice) message {
	m := message{id: digest(c.Name, notices[0].ID, notices[len(notices)-1].ID), cluster: state.Settings().BaseDomain, notices: notices, worst: fsm.SeverityInfo}
	told := slices.Clone(settled(notices))
	m.title = title(told)
	slices.SortStableFunc(told, func(a, b *fsm.Notice) int { return weight(b) - weight(a) })
	if weight(told[0]) > 0 {
		m.worst = told[0].Severity
	}
	for i, n := range told {
		if i == mostItems {
			m.more = rest(told[i:])
			break
		}
		m.items = append(m.items, describe(n, notices))
	}
	if n := c.Delivery.Dropped; n > 0 {
		m.more = strings.TrimPrefix(fmt.Sprintf("%s. Older events were never sent, because too many waited: %d", strings.TrimSuffix(m.more, "."), n), ". ")
	}
	return m
}

func digest(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\n")))
	return hex.EncodeToString(sum[:16])
}

// weight puts what is over, and what went well, behind what somebody has to look at.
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

// settled leaves out what a later notice of the same alert makes old: that it began, when it is over or has got worse since.
func settled(notices []*fsm.Notice) (out []*fsm.Notice) {
	last := map[string]int{}
	key := func(n *fsm.Notice) string { return fmt.Sprintf("%s/%s/%d", n.Kind, n.Object, n.Began) }
	for i, n := range notices {
		if n.Kind != "" {
			last[key(n)] = i
		}
	}
	for i, n := range notices {
		if n.Kind == "" || last[key(n)] == i {
			out = append(out, n)
		}
	}
	return out
}

// title counts what happened. Of a single project it has the name, which is made of letters, digits and dashes.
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
		{EventTest, "test", "tests"}, {fsm.NoticeAlert, "1 alert", "%d alerts"}, {fsm.NoticeReverted, "new version failed", "%d new versions failed"}, {fsm.NoticeFailed, "deployment failed", "%d deployments failed"},
		{fsm.NoticeOver, "alert is over", "%d alerts are over"}, {fsm.NoticeDeployed, "new version deployed", "%d versions deployed"},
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

// describe says what happened. all are the notices of the message, by which it is known whether an alert's beginning was told before.
func describe(n *fsm.Notice, all []*fsm.Notice) item {
	it := item{next: n.Hint}
	version := fmt.Sprintf("version %d", n.Number)
	if n.Preview {
		version = fmt.Sprintf("preview %d", n.Number)
	}
	if n.Label != "" {
		version += " (" + n.Label + ")"
	}
	if n.Actor != "" && !strings.HasPrefix(n.Actor, fsm.NodeActor("")) { // what the cluster does by itself is by nobody
		version += " by " + n.Actor
	}
	switch n.Event {
	case fsm.NoticeAlert:
		it.text = n.Severity + ": " + n.Message
	case fsm.NoticeWorse:
		it.text = "now " + n.Severity + ": " + n.Message
	case fsm.NoticeOver:
		lasted := (time.Duration(n.At-n.Began) * time.Millisecond).Round(time.Second)
		it.text, it.next = fmt.Sprintf("over after %s: %s", lasted, n.Message), ""
		if slices.ContainsFunc(all, func(o *fsm.Notice) bool { return o.Event == fsm.NoticeAlert && sameAlert(o, n) }) {
			it.text = fmt.Sprintf("began and was over after %s: %s", lasted, n.Message)
		}
	case fsm.NoticeDeployed:
		if it.text = n.Project + " serves " + version; n.Message != "" {
			it.text += ": " + n.Message
		}
	case fsm.NoticeReverted:
		it.text = fmt.Sprintf("%s: %s has failed since it was deployed: %s", n.Project, version, n.Message)
	case fsm.NoticeFailed:
		it.text = fmt.Sprintf("%s: %s failed: %s", n.Project, version, n.Message)
		it.next = cmp.Or(n.Hint, "see why: kontiki logs "+n.Deployment)
	default:
		it.text = n.Message
	}
	it.text, it.next = plain(it.text), plain(it.next)
	return it
}

// rest counts by kind what is not told one by one.
func rest(notices []*fsm.Notice) string {
	counts := map[string]int{}
	for _, n := range notices {
		what := strings.ReplaceAll(n.Event, "_", " ")
		if n.Kind != "" {
			what = strings.ReplaceAll(n.Kind, "_", " ")
			if n.Event == fsm.NoticeOver {
				what += " is over"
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
	if len(kinds) > mostItems {
		kinds = append(kinds[:mostItems], "others")
	}
	return fmt.Sprintf("and %d more: %s. See all: kontiki alerts", len(notices), strings.Join(kinds, ", "))
}

// plain makes one line of a text, without what cannot be seen or turns its direction. Text that runs from the right keeps its order to itself.
func plain(s string) string {
	s = errs.ClipTo(errs.Line(s), mostText)
	if strings.ContainsFunc(s, fromRight) {
		return "\u2068" + s + "\u2069"
	}
	return s
}

// fromRight reports whether a character is of a script that is written from the right.
func fromRight(r rune) bool {
	return r >= 0x590 && r <= 0x8ff || r >= 0xfb1d && r <= 0xfdff || r >= 0xfe70 && r <= 0xfeff || r >= 0x10800 && r <= 0x10fff || r >= 0x1e800 && r <= 0x1efff
}
