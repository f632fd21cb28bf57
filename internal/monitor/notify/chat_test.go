package notify

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

const hostile = fsmtest.Mentions

// chatURLs has a channel URL for each service, with canary as the secret.
var chatURLs = map[string]string{
	"discord":    "discord://" + canary + "@123456",
	"googlechat": "googlechat://chat.googleapis.com/v1/spaces/x/messages?key=" + canary + "&token=" + canary,
	"gotify":     "gotify://gotify.example.org/A" + canary + "A",
	"matrix":     "matrix://:" + canary + "@matrix.example.org/?rooms=!room:example.org",
	"mattermost": "mattermost://chat.example.org/" + canary,
	"ntfy":       "ntfy://:" + canary + "@ntfy.example.org/topic?markdown=yes",
	"opsgenie":   "opsgenie://api.opsgenie.com/" + canary,
	"pagerduty":  "pagerduty://events.pagerduty.com/0123456789abcdef0123456789abcdef",
	"pushover":   "pushover://shoutrrr:" + canary + "@userkey/",
	"rocketchat": "rocketchat://chat.example.org/tokenA/" + canary,
	"slack":      "slack://hook:AAAAAAAAA-BBBBBBBBB-" + canary + "0123456789A@webhook",
	"teams":      "teams://?host=https%3A%2F%2Fprod-01.westeurope.logic.azure.com%3A443%2Fworkflows%2F" + canary + "%2Ftriggers%3Fsig%3Da",
	"telegram":   "telegram://123456789:" + canary + "0123456789012345678901@telegram?chats=1&parsemode=Markdown",
}

// mock routes the hosts of all chat services to a test server.
func mock(t *testing.T, n *Notifier, answer http.HandlerFunc) {
	t.Helper()
	server := httptest.NewUnstartedServer(answer)
	server.TLS, n.roots = authority(t)
	server.StartTLS()
	t.Cleanup(server.Close)
	n.dial = to(server.Listener.Addr().String())
}

// chatAnswers are the services' success responses.
var chatAnswers = map[string]string{"slack": "ok", "matrix": `{"room_id":"!room:example.org"}`, "pushover": `{"status":1}`, "telegram": `{"ok":true,"result":{"message_id":1}}`}

// shown returns all text in a request body, as the service would parse it.
func shown(t *testing.T, service, body string) string {
	t.Helper()
	switch service {
	case "ntfy":
		return body
	case "pushover":
		form, err := url.ParseQuery(body)
		if err != nil {
			t.Fatal(err)
		}
		return form.Get("title") + "\n" + form.Get("message")
	}
	var content any
	if err := json.Unmarshal([]byte(body), &content); err != nil {
		t.Fatalf("%v in %s", err, body)
	}
	return texts(content)
}

func texts(of any) (out string) {
	switch x := of.(type) {
	case string:
		return x + "\n"
	case []any:
		for _, one := range x {
			out += texts(one)
		}
	case map[string]any:
		for _, one := range x {
			out += texts(one)
		}
	}
	return out
}

// markless lists the services that treat a backtick as plain text.
var markless = []string{"gotify", "matrix", "ntfy", "opsgenie", "pagerduty", "pushover", "telegram"}

// No service interprets user input as a mention, a link or markup.
func TestUsersTextStaysTextInEveryChat(t *testing.T) {
	for _, name := range ChatServices() {
		t.Run(name, func(t *testing.T) {
			log, n := cluster(t)
			told := make(chan string, 1)
			mock(t, n, func(w http.ResponseWriter, r *http.Request) {
				if b, _ := io.ReadAll(r.Body); !strings.Contains(r.URL.Path, "/join/") { // Matrix joins the room first
					told <- string(b)
				}
				_, _ = io.WriteString(w, cmp.Or(chatAnswers[name], "{}"))
			})
			if got, err := n.CheckURL(fsm.ChannelChat, chatURLs[name], ""); got != name || err != nil {
				t.Fatalf("its URL is %q, %v", got, err)
			}
			log.Must(t, channel("ops", fsm.ChannelChat, chatURLs[name]))
			log.Must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{alert(fsm.NewID(), "disk_low", hostile)}})
			c := log.State().Channel("ops")
			if err := n.send(t.Context(), c, compose(log.State(), c, take(log.State(), c))); err != nil {
				t.Fatal(err)
			}
			text := shown(t, name, <-told)
			if !strings.Contains(text, "disk_low") && !strings.Contains(text, `disk\_low`) || !strings.Contains(text, "everyone") || !strings.Contains(text, "kontiki status") {
				t.Errorf("it does not say what happened: %s", text)
			}
			for _, effect := range fsmtest.Effects {
				if strings.Contains(text, effect) && !(effect[0] == '`' && slices.Contains(markless, name)) {
					t.Errorf("%q gets there as it is: %s", effect, text)
				}
			}
		})
	}
}

func TestChatErrorsContainNoSecrets(t *testing.T) {
	for _, name := range ChatServices() {
		t.Run(name, func(t *testing.T) {
			log, n := cluster(t)
			var asked atomic.Int32
			mock(t, n, func(w http.ResponseWriter, r *http.Request) {
				asked.Add(1)
				b, _ := io.ReadAll(r.Body)
				w.WriteHeader(http.StatusInternalServerError)
				_, _ = io.WriteString(w, "wrong token in "+r.URL.String()+" "+r.Header.Get("Authorization")+" "+string(b))
			})
			log.Must(t, channel("ops", fsm.ChannelChat, chatURLs[name]))
			c := log.State().Channel("ops")
			if err := n.Test(t.Context(), c); err == nil || strings.Contains(err.Error(), canary) || !strings.Contains(err.Error(), "status 500") || asked.Load() != 1 {
				t.Errorf("after %d requests: %v", asked.Load(), err)
			}
			n.dial = func(context.Context, string, string) (net.Conn, error) { return nil, io.ErrUnexpectedEOF }
			if err := n.Test(t.Context(), c); err == nil || strings.Contains(err.Error(), canary) || !strings.Contains(err.Error(), "cannot reach") {
				t.Errorf("without a server: %v", err)
			}
		})
	}
}

func TestURLsOfChatsAreChecked(t *testing.T) {
	_, n := cluster(t)
	for _, raw := range []string{"", "slack", "https://hooks.slack.com/" + canary, "smtp://me:" + canary + "@mail.example.org/?to=a@example.org", "logger://", "generic://example.org/" + canary,
		"generic+https://example.org/" + canary, "slack+https://" + canary, "telegram://" + canary, "slack://" + canary, "teams://?host=" + canary, "discord://" + canary + "@1/raw", "discord://" + canary + "@1?JSON=yes", "mqtt://" + canary, "pagerduty://" + canary} {
		_, err := n.CheckURL(fsm.ChannelChat, raw, "")
		if e := errs.From(err); e == nil || e.Code != errs.Invalid || e.Field != "url" || e.Hint == "" || strings.Contains(err.Error(), canary) {
			t.Errorf("%q: %v", raw, err)
		}
	}
}
