package httpapi_test

import (
	"crypto/sha256"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/monitor/notify"
)

// channelGroup returns a cluster whose channels deliver to real receivers.
func channelGroup(t *testing.T) *group {
	t.Helper()
	g := newGroup(t, 1, func(d *httpapi.Deps) {
		r := d.Replica.(*replica)
		d.Channels = notify.New(notify.Config{Node: "n1", State: r.State, Open: r.OpenSecret, Logger: slog.New(slog.DiscardHandler)})
	})
	g.must(t, fsm.ClusterLevel{Level: fsm.Level6}, fsm.ProjectCreate{Name: "shop"}, fsm.ProjectCreate{Name: "blog"})
	return g
}

// operator returns a client with the operator role for one project.
func (g *group) operator(t *testing.T, project string) *client.Client {
	t.Helper()
	secret := "secret of who operates " + project
	hash := sha256.Sum256([]byte(secret))
	g.must(t, fsm.TokenCreate{Token: fsm.Token{ID: fsm.NewID(), Name: project, Role: fsm.TokenLimited, Hash: hash[:], Grants: []fsm.Grant{{Role: fsm.Operator, Projects: []string{project}}}}})
	return g.client(t, secret, 0)
}

func TestChannelLifecycle(t *testing.T) {
	g := channelGroup(t)
	c, ctx := g.client(t, adminSecret, 0), t.Context()
	var status atomic.Int32
	status.Store(http.StatusOK)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(int(status.Load())) }))
	defer receiver.Close()
	in := api.ChannelSet{Kind: fsm.ChannelWebhook, URL: receiver.URL + "/" + canary, Events: []string{fsm.EventsFailed, fsm.EventsAlerts}}
	made, err := c.SetChannel(client.WithKey(ctx, "k"), "ops", in)
	if err != nil || !strings.HasPrefix(made.SigningKey, "whsec_") || "http://"+made.Host != receiver.URL || !slices.Equal(made.Events, []string{fsm.EventsAlerts, fsm.EventsFailed}) {
		t.Fatalf("%+v, %v", made, err)
	}
	if again, err := c.SetChannel(client.WithKey(ctx, "k"), "ops", in); err != nil || again.SigningKey != made.SigningKey {
		t.Errorf("repeated: %+v, %v", again, err)
	}
	changed, err := c.SetChannel(ctx, "ops", api.ChannelSet{Events: []string{fsm.EventsAlerts}})
	if err != nil || changed.SigningKey != "" || changed.Host != made.Host || len(changed.Events) != 1 || changed.Kind != fsm.ChannelWebhook {
		t.Errorf("changed: %+v, %v", changed, err)
	}
	if went, err := c.TestChannel(ctx, "ops"); err != nil || !went.Delivered {
		t.Errorf("tried: %+v, %v", went, err)
	}
	status.Store(http.StatusForbidden)
	if went, err := c.TestChannel(ctx, "ops"); err != nil || went.Delivered || !strings.Contains(went.Error, "403") || went.Hint == "" || strings.Contains(went.Error+went.Hint, canary) {
		t.Errorf("tried in vain: %+v, %v", went, err)
	}
	if anew, err := c.SetChannel(ctx, "ops", api.ChannelSet{NewKey: true}); err != nil || anew.SigningKey == "" || anew.SigningKey == made.SigningKey {
		t.Errorf("with another key: %+v, %v", anew, err)
	}
	g.must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{{ID: fsm.NewID(), Severity: fsm.SeverityWarning, Kind: "stuck", Message: "x"}}}, fsm.ChannelReport{Name: "ops", Error: "no"})
	status.Store(http.StatusOK)
	if got, err := c.Channel(ctx, "ops"); err != nil || got.Waiting != 1 || got.Delivery.Failures != 1 {
		t.Errorf("%+v, %v", got, err)
	}
	if _, err := c.TestChannel(ctx, "ops"); err != nil || g.State().Channel("ops").Delivery.Failures != 0 {
		t.Errorf("what waits is not sent after a test that worked: %v", err)
	}
	for _, path := range []string{"/api/channels", "/api/channels/ops", "/api/audit"} {
		if text := read(t, g.ask(t, "GET", path, "")); strings.Contains(text, canary) || strings.Contains(text, "box") {
			t.Errorf("%s answers %s", path, text)
		}
	}
	g.clear(t, canary, made.SigningKey)
	if err := c.DeleteChannel(ctx, "ops"); err != nil {
		t.Fatal(err)
	}
	_, err = c.TestChannel(ctx, "ops")
	wantCode(t, err, errs.NotFound)
}

// A project's operator manages that project's channels, and can neither see nor take over others.
func TestSlackWebhookURLCreatesAChatChannel(t *testing.T) {
	c := channelGroup(t).client(t, adminSecret, 0)
	for _, kind := range []fsm.ChannelKind{fsm.ChannelChat, fsm.ChannelWebhook} {
		in := api.ChannelSet{Kind: kind, URL: " https://hooks.slack.com/services/T00000000/B00000000/" + strings.Repeat("x", 24) + "\r\n"}
		if got, err := c.SetChannel(t.Context(), string(kind), in); err != nil || got.Kind != fsm.ChannelChat || got.Host != "slack" || got.SigningKey != "" {
			t.Errorf("as %s: %+v, %v", kind, got, err)
		}
	}
}

func TestAProjectsOperatorHasItsChannelsOnly(t *testing.T) {
	g := channelGroup(t)
	all, shop, ctx := g.client(t, adminSecret, 0), g.operator(t, "shop"), t.Context()
	mail := func(project string) api.ChannelSet {
		return api.ChannelSet{Kind: fsm.ChannelEmail, To: []string{"ops@example.org"}, Project: project}
	}
	for name, project := range map[string]string{"ops": "", "blog": "blog"} {
		if _, err := all.SetChannel(ctx, name, mail(project)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := shop.SetChannel(ctx, "shop", mail("shop")); err != nil {
		t.Fatal(err)
	}
	list, err := shop.Channels(ctx, client.List{})
	if err != nil || len(list.Items) != 1 || list.Items[0].Name != "shop" {
		t.Errorf("%+v, %v", list, err)
	}
	_, err = shop.SetChannel(ctx, "mine", mail(""))
	wantCode(t, err, errs.Forbidden)
	_, err = shop.SetChannel(ctx, "mine", mail("blog"))
	wantCode(t, err, errs.NotFound)
	_, err = shop.SetChannel(ctx, "ops", mail("shop"))
	wantCode(t, err, errs.Exists)
	_, err = all.SetChannel(ctx, "shop", mail("blog"))
	wantCode(t, err, errs.Conflict)
	_, err = shop.Channel(ctx, "ops")
	wantCode(t, err, errs.NotFound)
	_, err = shop.TestChannel(ctx, "blog")
	wantCode(t, err, errs.NotFound)
	wantCode(t, shop.DeleteChannel(ctx, "ops"), errs.NotFound)
	_, err = shop.SetChannel(ctx, "inside", api.ChannelSet{Kind: fsm.ChannelWebhook, URL: "http://127.0.0.1:1/", Project: "shop"})
	wantCode(t, err, errs.Policy)
	if err := shop.DeleteChannel(ctx, "shop"); err != nil || g.State().Channel("ops") == nil {
		t.Errorf("its own cannot be removed: %v", err)
	}
}

func TestAPIRejectsInvalidChannels(t *testing.T) {
	g := channelGroup(t)
	for body, field := range map[string]string{
		`{}`: "kind", `{"kind":"pigeon"}`: "kind", `{"kind":"webhook"}`: "url", `{"kind":"webhook","url":"` + canary + `"}`: "url", `{"kind":"chat","url":"smtp://` + canary + `"}`: "url",
		`{"kind":"email"}`: "to", `{"kind":"email","to":["` + canary + `"]}`: "to", `{"kind":"email","to":["a@example.org"],"url":"https://h/"}`: "url",
		`{"kind":"email","to":["a@example.org"],"events":["all"]}`: "events", `{"kind":"webhook","url":"https://h.example.org/","signing_key":"` + canary + `"}`: "signing_key",
	} {
		if e := refusal(t, g.ask(t, "PUT", "/api/channels/ops", body)); e.Code != errs.Invalid || e.Field != field || e.Hint == "" {
			t.Errorf("%s: %+v", body, e)
		}
	}
	if g.State().Channel("ops") != nil {
		t.Error("one is there")
	}
}
