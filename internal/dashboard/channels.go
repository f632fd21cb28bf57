package dashboard

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"net/url"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

// channelsPage lists the notification channels, with at most one open form.
type channelsPage struct {
	Rows   []channelRow
	Pager  pager
	Tested string // channel that just received a test message
	Form   *channelForm
	Remove *api.Channel // channel whose removal is being confirmed
}

type channelRow struct {
	api.Channel
	State, Text string
	Where       string
}

// channelForm creates or edits a channel.
type channelForm struct {
	Name, Kind, Project, Where string
	Exists                     bool
	Was                        string // see channelFingerprint
	Key                        string // signing key of a new webhook
	Events                     []eventChoice
}

// Command returns the equivalent CLI command.
func (f channelForm) Command() string {
	line := "kontiki channel set " + cmp.Or(f.Name, "ops")
	switch fsm.ChannelKind(f.Kind) {
	case fsm.ChannelEmail:
		return line + " --email " + cmp.Or(strings.ReplaceAll(f.Where, " ", ""), "ops@example.org")
	case fsm.ChannelWebhook:
		return line + " --webhook URL"
	}
	return line + " --chat-file -"
}

type eventChoice struct {
	Name, Text string
	Selected   bool
}

// eventDescriptions lists the events that a channel can subscribe to.
var eventDescriptions = []eventChoice{
	{fsm.EventsAlerts, "Alerts: raised, escalated and resolved", false},
	{fsm.EventsDeployed, "Successful deployments, and crash loops after a deployment", false},
	{fsm.EventsFailed, "Failed deployments", false},
}

func channels(v *request) (view, error) {
	found, err := all(v.Context(), v.api.Channels)
	if err != nil {
		return view{}, err
	}
	q := v.URL.Query()
	p := channelsPage{Tested: q.Get("tried")}
	some, pager := paged(found, v.URL)
	p.Pager = pager
	for _, c := range some {
		p.Rows = append(p.Rows, rowOf(c))
	}
	find := func(name string) *api.Channel {
		for i := range found {
			if name != "" && found[i].Name == name {
				return &found[i]
			}
		}
		return nil
	}
	p.Remove = find(q.Get("remove"))
	if c := find(q.Get("change")); c != nil {
		p.Form = &channelForm{Name: c.Name, Kind: string(c.Kind), Project: c.Project, Where: strings.Join(c.To, ", "), Exists: true, Was: channelFingerprint(c.Channel), Events: choices(c.Events)}
	} else if kind := fsm.ChannelKind(q.Get("new")); slices.Contains([]fsm.ChannelKind{fsm.ChannelEmail, fsm.ChannelWebhook, fsm.ChannelChat}, kind) {
		p.Form = &channelForm{Kind: string(kind), Events: choices(fsm.ChannelEvents)}
		if kind == fsm.ChannelWebhook {
			p.Form.Key = signingKey()
		}
	}
	return view{name: "channels", title: "Channels", data: p, events: assetPrefix + "events"}, nil
}

// signingKey generates the key of a new webhook. The form shows it before it is stored, because it cannot be read
// afterwards.
func signingKey() string {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	return "whsec_" + base64.StdEncoding.EncodeToString(key)
}

func choices(chosen []string) []eventChoice {
	out := slices.Clone(eventDescriptions)
	for i := range out {
		out[i].Selected = slices.Contains(chosen, out[i].Name)
	}
	return out
}

// rowOf derives a channel's state from its recent deliveries.
func rowOf(c api.Channel) channelRow {
	row := channelRow{Channel: c, State: "none", Text: "not used yet", Where: cmp.Or(strings.Join(c.To, ", "), c.Host)}
	switch {
	case c.Delivery.Failures > 0:
		row.State, row.Text = "failed", "failing"
	case c.Waiting > 0:
		row.State, row.Text = "pending", "sending"
	case c.Delivery.LastAt != 0:
		row.State, row.Text = "ok", "delivered"
	}
	return row
}

// channelActions registers the forms of the channels page.
func (s *server) channelActions() {
	s.handleForm("POST /channels", saveChannel)
	s.handleForm("POST /channels/{name}/test", func(v *request) (string, error) {
		name := v.PathValue("name")
		went, err := v.api.TestChannel(v.Context(), name)
		if err != nil {
			return "", err
		}
		if !went.Delivered {
			return "", errs.New(errs.Conflict, "the test failed: %s", went.Error).WithHint("%s", went.Hint)
		}
		return "/channels?tried=" + url.QueryEscape(name), nil
	})
	s.handleForm("POST /channels/{name}/remove", func(v *request) (string, error) {
		return "/channels", v.api.DeleteChannel(v.Context(), v.PathValue("name"))
	})
}

func saveChannel(v *request) (string, error) {
	in := api.ChannelSet{Kind: fsm.ChannelKind(v.PostForm.Get("kind")), Project: strings.TrimSpace(v.PostForm.Get("project")), Events: v.PostForm["events"], SigningKey: v.PostForm.Get("signing_key")}
	if len(in.Events) == 0 {
		return "", errs.New(errs.Invalid, "no events are selected").WithHint("select at least one event, or remove the channel")
	}
	where := strings.TrimSpace(v.PostForm.Get("where"))
	if in.Kind == fsm.ChannelEmail {
		in.To = strings.FieldsFunc(where, func(r rune) bool { return strings.ContainsRune(", ;\r\n", r) })
	} else {
		in.URL = where
	}
	name := strings.TrimSpace(v.PostForm.Get("name"))
	if name == "" {
		return "", errs.New(errs.Invalid, "a channel name is required").WithHint("enter a name, such as ops")
	}
	found, err := all(client.WithConsistentReads(v.Context()), v.api.Channels)
	if err != nil {
		return "", err
	}
	var now fsm.Channel
	if i := slices.IndexFunc(found, func(c api.Channel) bool { return c.Name == name }); i >= 0 {
		now = found[i].Channel
	}
	if now.Name == "" && v.PostForm.Has("was") { // saving would create it for the whole cluster
		return "", fsm.NotFound("channel", name)
	} else if err := v.checkShown("channel "+name, channelFingerprint(now), channelFingerprint(fsm.Channel{Project: now.Project, To: in.To, Events: in.Events})); err != nil {
		return "", err
	}
	return "/channels", errOf(v.api.SetChannel(v.Context(), name, in))
}

// channelFingerprint identifies who receives a channel's messages, and about what.
func channelFingerprint(c fsm.Channel) string {
	return fingerprint(slices.Concat([]string{c.Project}, c.To, slices.Sorted(slices.Values(c.Events)))...)
}
