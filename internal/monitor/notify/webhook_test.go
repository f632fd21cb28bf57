package notify

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"kontiki/errs"
	"kontiki/fsm"
)

// The receiver verifies the signature with the Standard Webhooks library.
func TestAWebhookIsSigned(t *testing.T) {
	log, n := cluster(t)
	verifier, err := standardwebhooks.NewWebhook(webhookKey)
	if err != nil {
		t.Fatal(err)
	}
	told := make(chan Webhook, 2)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		var in Webhook
		if err := cmpErr(err, verifier.Verify(body, r.Header), json.Unmarshal(body, &in)); err != nil || r.URL.Path != "/"+canary {
			t.Errorf("%s: %v", r.URL.Path, err)
		}
		told <- in
	}))
	defer receiver.Close()
	log.Must(t, channel("ops", fsm.ChannelWebhook, receiver.URL+"/"+canary))
	c := log.State().Channel("ops")
	if err := n.Test(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	log.Must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{alert(fsm.NewID(), "disk_low", hostile)}})
	if err := n.send(t.Context(), c, compose(log.State(), c, take(log.State(), c))); err != nil {
		t.Fatal(err)
	}
	got := []Webhook{<-told, <-told}
	if got[0].Type != TypeEvents || got[0].Data.Events[0].Event != EventTest || got[1].Data.Cluster != "apps.example.org" {
		t.Fatalf("got %+v", got)
	}
	e := got[1].Data.Events[0]
	if e.Event != fsm.NoticeAlert || e.Object != hostile || e.Message != "disk_low of "+hostile || e.Next != "kontiki status" || e.ID == "" || e.Began == 0 {
		t.Errorf("the alert is told as %+v", e)
	}
}

func cmpErr(all ...error) error {
	for _, err := range all {
		if err != nil {
			return err
		}
	}
	return nil
}

func TestWebhookErrorsOmitTheURL(t *testing.T) {
	log, n := cluster(t)
	var asked atomic.Int32
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		switch {
		case strings.HasPrefix(r.URL.Path, "/moved"):
			http.Redirect(w, r, "/"+canary+"/elsewhere", http.StatusTemporaryRedirect)
		case strings.HasPrefix(r.URL.Path, "/no"):
			http.Error(w, "no "+canary, http.StatusForbidden)
		default:
			panic(http.ErrAbortHandler)
		}
	}))
	defer receiver.Close()
	for path, want := range map[string]string{"/moved/": "status 307", "/no/": "status 403", "/broken/": "cannot reach"} {
		asked.Store(0)
		change(t, log, channel("ops", fsm.ChannelWebhook, receiver.URL+path+canary+"?token="+canary))
		err := n.Test(t.Context(), log.State().Channel("ops"))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), canary) || asked.Load() != 1 {
			t.Errorf("%s: %v, after %d requests", path, err, asked.Load())
		}
	}
}

// A user who can only configure a project's channels must not be able to reach the nodes' internal network through
// them.
func TestProjectChannelCannotReachPrivateAddresses(t *testing.T) {
	log, n := cluster(t)
	var asked atomic.Int32
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { asked.Add(1) }))
	defer receiver.Close()
	byName := strings.Replace(receiver.URL, "127.0.0.1", "localhost", 1)
	set := channel("shop", fsm.ChannelWebhook, byName)
	set.Project = "shop"
	log.Must(t, set)
	if err := n.Test(t.Context(), log.State().Channel("shop")); errs.CodeOf(err) != errs.Policy || asked.Load() != 0 {
		t.Errorf("%v, after %d requests", err, asked.Load())
	}
	if _, err := n.CheckURL(fsm.ChannelWebhook, receiver.URL, "shop"); errs.CodeOf(err) != errs.Policy {
		t.Errorf("an address is taken: %v", err)
	}
	if host, err := n.CheckURL(fsm.ChannelWebhook, receiver.URL, ""); err != nil || "http://"+host != receiver.URL {
		t.Errorf("an operator's is %q, %v", host, err)
	}
	settings := log.State().Settings()
	settings.Sources.Private = true
	log.Must(t, fsm.SettingsPut{From: log.State().Cluster().ModifyIndex, Settings: settings})
	if err := n.Test(t.Context(), log.State().Channel("shop")); err != nil || asked.Load() != 1 {
		t.Errorf("where private servers are allowed: %v, after %d requests", err, asked.Load())
	}
}

func TestURLsOfWebhooksAreChecked(t *testing.T) {
	_, n := cluster(t)
	for _, raw := range []string{"", "hooks.example.org", "ftp://hooks.example.org/", "https:///x", "https://hooks.example.org/#" + canary, "https://h/" + strings.Repeat("x", maxURL), "https://h/\n"} {
		if _, err := n.CheckURL(fsm.ChannelWebhook, raw, ""); errs.From(err) == nil || errs.From(err).Field != "url" || strings.Contains(err.Error(), canary) {
			t.Errorf("%.40q: %v", raw, err)
		}
	}
}
