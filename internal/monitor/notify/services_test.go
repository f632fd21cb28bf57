package notify

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/monitor/notify/notifytest"
)

// flush delivers a channel's queued notices once, as the leader does.
func flush(t *testing.T, log *fsmtest.Log, n *Notifier, name string) fsm.Delivery {
	t.Helper()
	log.Lead(1)
	l := &leading{Notifier: n, term: 1}
	(&batch{channel: log.State().Channel(name)}).run(t.Context(), l)
	l.wg.Wait()
	return log.State().Channel(name).Delivery
}

func withAPIDomain(t *testing.T, log *fsmtest.Log) {
	t.Helper()
	settings := log.State().Settings()
	settings.APIDomain = "kontiki.example.org"
	log.Must(t, fsm.SettingsPut{From: log.State().Cluster().ModifyIndex, Settings: settings})
}

// A message reaches the URL that the service issued.
func TestIssuedURLsAreAccepted(t *testing.T) {
	slack := "hooks.slack.com/services/T0123456789/B0123456789/" + strings.Repeat("x", 24)
	teams := "prod-01.westeurope.logic.azure.com:443/workflows/1/triggers/manual/paths/invoke?api-version=2016-06-01&sp=%2Ftriggers&sig=a-b"
	for issued, want := range map[string]string{
		"teams://?unknown=1&host=" + url.QueryEscape("https://"+teams): teams,
		"https://" + slack: slack, "https://" + teams: teams,
		"https://discord.com/api/webhooks/12/a-b_c":                           "discord.com/api/v10/webhooks/12/a-b_c?wait=true",
		"https://discordapp.com/api/v10/webhooks/12/a/?wait=true&thread_id=7": "discord.com/api/v10/webhooks/12/a?thread_id=7&wait=true",
		"https://chat.googleapis.com/v1/spaces/x/messages?key=k&token=t%3D":   "chat.googleapis.com/v1/spaces/x/messages?key=k&token=t%3D",
		"https://api.telegram.org/bot123:a-b/sendMessage?chat_id=-1":          "api.telegram.org/bot123:a-b/sendMessage",
		"https://chat.example.org:8065/hooks/" + strings.Repeat("a", 26):      "chat.example.org:8065/hooks/" + strings.Repeat("a", 26),
		"https://ntfy.sh/ops":                                              "ntfy.sh/ops",
		"rocketchat://chat.example.org/a/b?unknown=1":                      "chat.example.org/hooks/a/b",
		"pushover://shoutrrr:token@user/?priority=9":                       "api.pushover.net/1/messages.json",
		"mattermost://chat.example.org/token?a;b":                          "chat.example.org/hooks/token",
		"gotify://example.org/tools/gotify/A" + canary + "A?useheader=yes": "example.org/tools/gotify/message",
	} {
		log, n := cluster(t)
		got := make(chan string, 1)
		converted, _ := n.ChatURL(fsm.ChannelChat, issued)
		service, err := n.CheckURL(fsm.ChannelChat, cmp.Or(converted, issued), "")
		if err != nil {
			t.Errorf("%s: %v", issued, err)
			continue
		}
		mock(t, n, func(w http.ResponseWriter, r *http.Request) {
			got <- r.Host + r.URL.RequestURI()
			_, _ = io.WriteString(w, cmp.Or(chatAnswers[service], "{}"))
		})
		log.Must(t, channel("ops", fsm.ChannelChat, cmp.Or(converted, issued)))
		if err := n.Test(t.Context(), log.State().Channel("ops")); err != nil {
			t.Errorf("%s: %v", issued, err)
		} else if target := <-got; target != want {
			t.Errorf("%s: sent to %s, want %s", issued, target, want)
		}
	}
	if converted, ok := new(Notifier).ChatURL(fsm.ChannelWebhook, "https://"+teams); ok {
		t.Errorf("a webhook to a Logic App became %s", converted)
	}
}

func TestEveryChatMessageLinksToTheDashboard(t *testing.T) {
	m := message{dashboard: "https://kontiki.example.org", notices: []*fsm.Notice{{Kind: "disk_low"}}, items: slices.Repeat([]item{{text: strings.Repeat("x", maxText)}}, 30)}
	for name, s := range services {
		if text := s.write(m); !strings.HasSuffix(text, "…\nhttps://kontiki.example.org/alerts") || len(text) > s.most+1 {
			t.Errorf("%s: %d bytes that end with %q", name, len(text), text[len(text)-50:])
		}
	}
	m.notices = []*fsm.Notice{{Project: "shop", Deployment: "01A"}}
	if got := m.link(); got != "https://kontiki.example.org/deployments/01A" {
		t.Errorf("a deployment links to %s", got)
	}
}

func TestAnEventIsShortenedOnlyToFitTheService(t *testing.T) {
	log, _ := cluster(t)
	event := alert(fsm.NewID(), fsm.AlertFailedOver, "shop")
	event.Message = strings.Repeat("lost ", 380) + "skipped"
	log.Must(t, channel("ops", fsm.ChannelEmail, "ops@example.org"), fsm.AlertsNote{Alerts: []fsm.AlertNote{event, alert(fsm.NewID(), "stuck", "n1")}})
	c := log.State().Channel("ops")
	m := compose(log.State(), c, take(log.State(), c))
	if text, _, err := bodies(m); err != nil || !strings.Contains(text, event.Message) {
		t.Errorf("the email is %q: %v", text, err)
	}
	for name, s := range services {
		text := s.write(m)
		if len(text) > s.most || strings.Contains(text, "skipped") != (s.most > fsm.MaxAlertText) || !strings.Contains(text, event.Message[:600]) || !strings.Contains(text, "stuck of n1") {
			t.Errorf("%s: %d bytes: %s", name, len(text), text)
		}
	}
}

// pager keeps the open incidents of PagerDuty's Events API v2 and Opsgenie's Alert API.
type pager struct {
	mu   sync.Mutex
	open map[string]bool
}

func (p *pager) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in struct {
		Alias, Message string
		RoutingKey     string `json:"routing_key"`
		DedupKey       string `json:"dedup_key"`
		Action         string `json:"event_action"`
	}
	err := json.NewDecoder(r.Body).Decode(&in)
	genie := r.Header.Get("Authorization") == "GenieKey "+canary
	alias, closes := strings.CutSuffix(strings.TrimPrefix(r.URL.RequestURI(), "/v2/alerts/"), "/close?identifierType=alias")
	duty := r.URL.Path == "/v2/enqueue" && in.RoutingKey == orchestrationKey
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err == nil && duty && in.Action == "trigger":
		p.open[cmp.Or(in.DedupKey, fsm.NewID())] = true
	case err == nil && duty && in.Action == "resolve" && in.DedupKey != "":
		delete(p.open, in.DedupKey)
	case err == nil && genie && closes:
		delete(p.open, alias)
	case err == nil && genie && r.URL.Path == "/v2/alerts" && len([]rune(in.Message)) <= 130:
		p.open[cmp.Or(in.Alias, fsm.NewID())] = true
	default:
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	w.WriteHeader(http.StatusAccepted)
}

func (p *pager) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.open)
}

const orchestrationKey = "R0123456789ABCDEFGHIJKLMNOPQRSTU"

func TestAFencedClusterResolvesNoIncidentOfTheRecoveredOne(t *testing.T) {
	log, n := cluster(t)
	p, id := &pager{open: map[string]bool{}}, fsm.NewID()
	mock(t, n, p.ServeHTTP)
	log.Must(t, channel("ops", fsm.ChannelChat, "pagerduty:///"+orchestrationKey))
	for i, note := range []fsm.AlertNote{alert(id, "disk_low", "n1"), {ID: id, Over: true}} {
		n.cfg.Fenced = func() bool { return i > 0 }
		log.Must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{note}})
		if d := flush(t, log, n, "ops"); d.Error != "" || p.count() != 1 {
			t.Errorf("%d incidents are open: %s", p.count(), d.Error)
		}
	}
}

func TestIncidentsAreResolved(t *testing.T) {
	for _, target := range []string{"pagerduty:///" + orchestrationKey, chatURLs["opsgenie"]} {
		log, n := cluster(t)
		p := &pager{open: map[string]bool{}}
		mock(t, n, p.ServeHTTP)
		log.Must(t, channel("ops", fsm.ChannelChat, target))
		a, b := fsm.NewID(), fsm.NewID()
		for open, notes := range [][]fsm.AlertNote{{alert(a, "disk_low", "n1"), alert(b, "disk_low", strings.Repeat("ä", 100))}, {{ID: a, Over: true}}, {{ID: b, Over: true}}} {
			log.Must(t, fsm.AlertsNote{Alerts: notes})
			if d := flush(t, log, n, "ops"); d.Error != "" || p.count() != 2-open {
				t.Errorf("%s: %d incidents are open, want %d: %s", target, p.count(), 2-open, d.Error)
			}
		}
		c := log.State().Channel("ops")
		for open, event := range []string{fsm.NoticeFailed, fsm.NoticeDeployed} {
			if err := n.send(t.Context(), c, compose(log.State(), c, []*fsm.Notice{{ID: event, Event: event, Project: "shop"}})); err != nil || p.count() != 1-open {
				t.Errorf("%s: %d incidents are open after %s: %v", target, p.count(), event, err)
			}
		}
	}
	if _, err := checkChat("pagerduty:///e+23rschqsESqk9Q6_-g"); err == nil || !strings.Contains(err.Error(), "not an API key") {
		t.Errorf("a REST API key: %v", err)
	}
}

func TestAnEventIsDeliveredAlthoughItsAlertHasResolved(t *testing.T) {
	for _, target := range []string{"pagerduty:///" + orchestrationKey, chatURLs["opsgenie"]} {
		log, n := cluster(t)
		p := &pager{open: map[string]bool{}}
		mock(t, n, p.ServeHTTP)
		set := channel("ops", fsm.ChannelChat, target)
		set.Host, _, _ = strings.Cut(target, ":")
		event, condition := alert(fsm.NewID(), fsm.AlertFailedOver, "shop"), alert(fsm.NewID(), "disk_low", "n1")
		log.Must(t, set, channel("mail", fsm.ChannelEmail, "ops@example.org"),
			fsm.AlertsNote{Alerts: []fsm.AlertNote{event, condition, {ID: condition.ID, Over: true}, {ID: event.ID, Over: true}}})
		for _, want := range []int{1, 0} {
			if d := flush(t, log, n, "ops"); d.Error != "" || p.count() != want {
				t.Errorf("%s: %d incidents are open, want %d: %s", target, p.count(), want, d.Error)
			}
		}
		c := log.State().Channel("mail")
		m := compose(log.State(), c, take(log.State(), c))
		if m.title != "Kontiki: 1 alert, 2 alerts resolved" || m.worst != fsm.SeverityWarning || m.items[0] != (item{"warning: " + event.Message, event.Hint}) {
			t.Errorf("the email is %q with severity %s and the items %q", m.title, m.worst, m.items)
		}
	}
}

func TestRejectedRecipientDoesNotStopTheOthers(t *testing.T) {
	log, n := cluster(t)
	s := &notifytest.SMTP{T: t, Plain: true, Refuses: "gone@"}
	mailed(t, log, n, "localhost:25", s)
	withAPIDomain(t, log)
	set := channel("ops", fsm.ChannelEmail, "gone@example.org")
	set.To = append(set.To, "ops@example.org")
	change(t, log, set)
	log.Must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{alert(fsm.NewID(), "disk_low", "n1")}})
	if d := flush(t, log, n, "ops"); len(s.Received()) != 1 || waiting(log, "ops") != 0 || d.RetryAt != 0 || !strings.Contains(d.Error, "<gone@example.org>: 550") {
		t.Fatalf("%d emails, %d queued events, %+v", len(s.Received()), waiting(log, "ops"), d)
	}
	const link = "https://kontiki.example.org/alerts"
	if text, html := notifytest.Alternatives(t, s.Received()[0]); !strings.Contains(text, link) || !strings.Contains(html, `href="`+link) {
		t.Errorf("no link to the dashboard:\n%s\n%s", text, html)
	}
}

func TestGreylistedRecipientIsRetried(t *testing.T) {
	log, n := cluster(t)
	n.cfg.Distance = time.Millisecond
	s := &notifytest.SMTP{T: t, Plain: true, Refuses: "gone@", Greylists: "new@"}
	mailed(t, log, n, "localhost:25", s)
	set := channel("ops", fsm.ChannelEmail, "gone@example.org")
	set.To = append(set.To, "new@example.org", "ops@example.org")
	change(t, log, set)
	log.Must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{alert(fsm.NewID(), "disk_low", "n1")}})
	d := flush(t, log, n, "ops")
	if got := strings.Join(s.Recipients(), " "); got != "<ops@example.org> <new@example.org>" || len(s.Received()) != 2 || d.RetryAt != 0 || waiting(log, "ops") != 0 {
		t.Errorf("%d emails to %s; %+v", len(s.Received()), got, d)
	}
}

func TestRetryAfterDelaysTheRetry(t *testing.T) {
	for _, set := range []fsm.ChannelSet{channel("ops", fsm.ChannelChat, chatURLs["discord"]), channel("ops", fsm.ChannelWebhook, "https://example.org")} {
		log, n := cluster(t)
		mock(t, n, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "600")
			http.Error(w, "slow down", http.StatusTooManyRequests)
		})
		log.Must(t, set, fsm.AlertsNote{Alerts: []fsm.AlertNote{alert(fsm.NewID(), "disk_low", "n1")}})
		if before, d := fsm.Now(), flush(t, log, n, "ops"); d.RetryAt < before+600_000 || waiting(log, "ops") != 1 {
			t.Errorf("%s: retry in %d ms", set.Type, d.RetryAt-before)
		}
	}
	now := time.Date(2026, 1, 2, 15, 0, 0, 0, time.UTC)
	for response, want := range map[[2]string]time.Duration{{"Fri, 02 Jan 2026 15:02:00 GMT"}: 2 * time.Minute, {"1.5"}: 1500 * time.Millisecond, {"1e99"}: maxRetryDelay,
		{"-1"}: 0, {"NaN"}: 0, {"soon", "<html>"}: 0, {"", `{"retry_after":2}`}: 2 * time.Second, {"", `{"ok":false,"parameters":{"retry_after":35}}`}: 35 * time.Second} {
		if got := retryAfter(response[0], []byte(response[1]), now); got != want {
			t.Errorf("%q = %s, want %s", response, got, want)
		}
	}
}

// A proxy is used, but does not give a project's channel access to private addresses.
func TestRequestsUseTheProxy(t *testing.T) {
	log, n := cluster(t)
	hosts := make(chan string, 2)
	proxy := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { hosts <- r.URL.Host }))
	defer proxy.Close()
	n.proxy = func(*http.Request) (*url.URL, error) { return url.Parse(proxy.URL) }
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a request bypassed the proxy") }))
	defer receiver.Close()
	own := channel("shop", fsm.ChannelWebhook, receiver.URL)
	own.Project = "shop"
	log.Must(t, channel("ops", fsm.ChannelWebhook, receiver.URL), own)
	if err := n.Test(t.Context(), log.State().Channel("ops")); err != nil || len(hosts) != 1 || "http://"+<-hosts != receiver.URL {
		t.Errorf("the cluster's channel: %v", err)
	}
	if err := n.Test(t.Context(), log.State().Channel("shop")); errs.CodeOf(err) != errs.Policy || len(hosts) != 0 {
		t.Errorf("a project's channel: %v", err)
	}
}

func TestTelegramStopsAtTheFirstChatThatFails(t *testing.T) {
	log, n := cluster(t)
	var requests atomic.Int32
	mock(t, n, func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		http.Error(w, "chat not found", http.StatusBadRequest)
	})
	log.Must(t, channel("ops", fsm.ChannelChat, strings.Replace(chatURLs["telegram"], "chats=1", "chats=1,2", 1)))
	if err := n.Test(t.Context(), log.State().Channel("ops")); err == nil || requests.Load() != 1 {
		t.Errorf("after %d requests: %v", requests.Load(), err)
	}
}
