package cmd

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func TestChannelDestination(t *testing.T) {
	var got api.ChannelSet
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = api.ChannelSet{}
		if err := json.NewDecoder(r.Body).Decode(&got); err != nil {
			t.Error(err)
		}
		out := api.ChannelSaved{Channel: api.Channel{Channel: fsm.Channel{Name: "ops", Host: "chat"}}}
		if got.Kind == fsm.ChannelWebhook {
			out.SigningKey = "whsec_key"
		}
		if err := json.NewEncoder(w).Encode(out); err != nil {
			t.Error(err)
		}
	}))
	defer node.Close()
	file := filepath.Join(t.TempDir(), "url")
	if err := os.WriteFile(file, []byte("ntfy://ntfy.example.org/topic\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		args []string
		env  string
		want api.ChannelSet
	}{
		{[]string{"--email", "a@example.org,b@example.org"}, "", api.ChannelSet{Kind: fsm.ChannelEmail, To: []string{"a@example.org", "b@example.org"}}},
		{[]string{"--webhook", "https://h.example.org/", "--events", "alerts,failed"}, "", api.ChannelSet{Kind: fsm.ChannelWebhook, URL: "https://h.example.org/", Events: []string{"alerts", "failed"}}},
		{[]string{"--chat-file", file, "--project", "shop"}, "", api.ChannelSet{Kind: fsm.ChannelChat, URL: "ntfy://ntfy.example.org/topic", Project: "shop"}},
		{nil, "slack://hook:x@webhook", api.ChannelSet{Kind: fsm.ChannelChat, URL: "slack://hook:x@webhook"}},
		{nil, "https://h.example.org/secret", api.ChannelSet{Kind: fsm.ChannelWebhook, URL: "https://h.example.org/secret"}},
		{[]string{"--new-key"}, "", api.ChannelSet{NewKey: true}},
	} {
		env := map[string]string{"KONTIKI_SERVER": node.URL, "KONTIKI_TOKEN": "t", "KONTIKI_CHANNEL_URL": row.env}
		code, out, messages := cmdline{args: append([]string{"channel", "set", "ops"}, row.args...), env: env}.run(t)
		if code != cli.ExitOK || !cmp.Equal(got, row.want) || (strings.TrimSpace(out) == "whsec_key") != (row.want.Kind == fsm.ChannelWebhook) {
			t.Errorf("%v: exit code %d, %q, %s: %s", row.args, code, out, messages, cmp.Diff(row.want, got))
		}
	}
	if code, _, messages := kontiki(t, "channel", "set", "ops", "--email", "a@example.org", "--webhook", "https://h/"); code != cli.ExitUsage || !strings.Contains(messages, "one destination") {
		t.Errorf("two places: exit code %d, %s", code, messages)
	}
}

// channelsOfARunningNode checks that the leader notifies a receiver of a deployment.
func channelsOfARunningNode(t *testing.T, l live, site string) {
	got := make(chan string, 10)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.Header.Get("webhook-signature") == "" {
			t.Errorf("%v, with the headers %v", err, r.Header)
		}
		got <- string(body)
	}))
	defer receiver.Close()
	l.has("channel set told --events deployed --webhook "+receiver.URL, "whsec_")
	l.run(cli.ExitOK, "channel", "test", "told")
	if body := <-got; !strings.Contains(body, `"event":"test"`) {
		t.Errorf("the test message is %s", body)
	}
	l.run(cli.ExitOK, "deploy", site, "--project", "told")
	select {
	case body := <-got:
		if !strings.Contains(body, `"event":"deployed"`) || !strings.Contains(body, `"project":"told"`) {
			t.Errorf("the notification about the deployment is %s", body)
		}
	case <-time.After(time.Minute):
		t.Error("no notification about the deployment")
	}
	l.has("channel list", "told", "webhook", "deployed")
	if _, messages := l.run(cli.ExitUsage, "channel", "set", "nowhere"); !strings.Contains(messages, "specify its destination") {
		t.Errorf("a channel to nowhere: %s", messages)
	}
	l.run(cli.ExitOK, "channel", "delete", "told", "--yes")
	l.run(cli.ExitNotFound, "channel", "test", "told")
	l.run(cli.ExitOK, "projects", "delete", "told", "--yes")
}
