package dashboard_test

import (
	"context"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"mime"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/net/html"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/testtier"
	"kontiki/internal/monitor/notify"
	"kontiki/internal/monitor/notify/notifytest"
)

// shown returns all text of a page, including attribute values. It fails the test on elements and attributes that can
// only come from user input.
func shown(t *testing.T, where, page string) string {
	t.Helper()
	root, err := html.Parse(strings.NewReader(page))
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for n := range root.Descendants() {
		if n.Type == html.TextNode {
			out.WriteString(n.Data)
			if n.Parent.Data == "script" || n.Parent.Data == "style" {
				t.Errorf("%s has a %s: %s", where, n.Parent.Data, n.Data)
			}
		}
		if n.Data == "img" || n.Type == html.CommentNode {
			t.Errorf("%s has %q", where, n.Data)
		}
		for _, a := range n.Attr {
			out.WriteString("\n" + a.Val + "\n")
			if strings.HasPrefix(a.Key, "on") || (a.Key == "href" || a.Key == "src") && (strings.Contains(a.Val, "evil") || strings.HasPrefix(a.Val, "javascript:")) {
				t.Errorf("%s has %s=%q", where, a.Key, a.Val)
			}
		}
	}
	return out.String()
}

// words returns the text as one lower-case line, without invisible characters.
func words(text string) string {
	return strings.ToLower(strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || r == utf8.RuneError || !unicode.IsPrint(r) }), " "))
}

// receivers collects the messages sent to channels, by project name.
type receivers struct {
	mu      sync.Mutex
	webhook map[string]notify.Webhook
	chat    map[string]string
}

func (x *receivers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // a truncated body fails as invalid JSON
	x.mu.Lock()
	defer x.mu.Unlock()
	project, isWebhook := strings.CutPrefix(r.URL.Path, "/webhook/")
	var hook notify.Webhook
	var chat struct{ Text string }
	if json.Unmarshal(body, &hook) != nil || json.Unmarshal(body, &chat) != nil {
		w.WriteHeader(http.StatusBadRequest)
	}
	if isWebhook {
		x.webhook[project] = hook
	} else {
		x.chat[strings.TrimPrefix(r.URL.Path, "/hooks/")] = chat.Text
	}
}

// User input is always treated as text: in pages, emails, chat messages, webhooks and spreadsheet exports.
func TestUserInputIsEscapedOnEveryPage(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t)
	got := &receivers{webhook: map[string]notify.Webhook{}, chat: map[string]string{}}
	server := httptest.NewServer(got)
	defer server.Close()
	mails := &notifytest.SMTP{T: t, Plain: true}
	settings := c.State().Settings()
	settings.Sources.Private, settings.MailServer, settings.MailFrom = true, mails.Serve(), "kontiki@example.org"
	c.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.SecretKey{Key: "key-1"})
	c.Must(t, fsm.SettingsPut{From: c.State().Cluster().ModifyIndex, Settings: settings})
	pages := slices.Clone(pages)
	for i, text := range fsmtest.Hostile {
		project := fmt.Sprintf("p%d", i)
		id := c.damage(t, project, text, strings.TrimPrefix(server.URL, "http://"))
		pages = append(pages, "/projects/"+project, "/projects/"+project+"/logs?span=all", "/projects/"+project+"/domains", "/deployments/"+id)
	}
	pages = append(pages, c.damageVolumes(t)...)
	c.deliver(t)
	for _, a := range slices.Collect(c.State().OpenAlerts()) { // once alerts are resolved, the page shows what the state recorded
		c.Must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{{ID: a.ID, Over: true}}})
	}
	_, over := c.get(t, "/alerts")
	over, all := shown(t, "/alerts", over), ""
	for _, path := range pages {
		res, body := c.get(t, path)
		check(t, path, http.StatusOK, res, body)
		all += shown(t, path, body)
	}
	_, table := c.get(t, "/audit/export?format=csv")
	rows, err := csv.NewReader(strings.NewReader(table)).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	for _, cell := range strings.FieldsFunc(table, func(r rune) bool { return strings.ContainsRune(";\t\r\n", r) }) { // as split by spreadsheets with other separators
		if cell = strings.TrimLeft(cell, ` "`); strings.ContainsAny(cell[:min(1, len(cell))], "=+-@") {
			t.Errorf("a spreadsheet would evaluate %q as a formula", cell)
		}
	}
	_, lines := c.get(t, "/audit/export?format=jsonl")
	var whoInLines []string
	for line := range strings.Lines(lines) {
		var a fsm.Audit
		if err := json.Unmarshal([]byte(line), &a); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		whoInLines = append(whoInLines, a.Actor)
	}
	for i, text := range fsmtest.Hostile {
		project, line := fmt.Sprintf("p%d", i), errs.Line(text)
		if !strings.Contains(all, line) || !strings.Contains(words(over), words(text)) {
			t.Errorf("no page shows %q", line)
		}
		if !slices.Contains(whoInLines, text) {
			t.Errorf("the JSON lines lack %q", text)
		}
		same := func(s string) string { return strings.NewReplacer("'", "", "\r", "").Replace(s) }
		if !slices.ContainsFunc(rows, func(row []string) bool { return same(row[1]) == same(text) }) {
			t.Errorf("the table has no %q", text)
		}
		if events := got.webhook[project].Data.Events; len(events) != 2 || events[0].Label != line || events[0].Actor != text || events[1].Message != text {
			t.Errorf("the webhook is %+v, want %q", events, text)
		}
		chat := got.chat[project]
		if !strings.Contains(chat, "deployment #1") {
			t.Errorf("the chat of %s gets %q", project, chat)
		}
		for _, effect := range fsmtest.Effects {
			if strings.Contains(chat, effect) {
				t.Errorf("a chat message has %q unescaped: %s", effect, chat)
			}
		}
	}
	if len(mails.Received()) != len(fsmtest.Hostile) {
		t.Fatalf("there are %d mails", len(mails.Received()))
	}
	for _, m := range mails.Received() {
		subject, err := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
		if err != nil || strings.ContainsAny(subject, "\r\n\x00\u202e") || m.Header.Get("Bcc") != "" {
			t.Errorf("a mail has the header %v, %v", m.Header, err)
		}
		var i int
		if _, err := fmt.Sscanf(m.Header.Get("To"), "<p%d@example.org>", &i); err != nil {
			t.Fatal(err)
		}
		line := errs.Line(fsmtest.Hostile[i])
		plain, markup := notifytest.Alternatives(t, m)
		if !strings.Contains(plain, line) || !strings.Contains(shown(t, "a mail", markup), line) {
			t.Errorf("a mail does not show %q:\n%s\n%s", line, plain, markup)
		}
	}
}

// damage creates a project with the text in every field that accepts it, and channels of every kind. Single-line fields
// get the text as one line.
func (c *cluster) damage(t *testing.T, project, text, server string) (deployment string) {
	t.Helper()
	line, id := errs.Line(text), fsm.NewID()
	by := func(body fsm.Body) {
		t.Helper()
		cmd := fsm.NewCommand(body, text)
		cmd.Caller = &fsm.Caller{Token: text, Via: text, Address: text, Request: text}
		if _, err := c.Propose(t.Context(), cmd); err != nil {
			t.Fatalf("%s: %v", body.Kind(), err)
		}
	}
	by(fsm.ProjectCreate{Name: project, Metadata: map[string]string{"note": line}})
	for kind, to := range map[fsm.ChannelKind]string{fsm.ChannelEmail: project + "@example.org", fsm.ChannelWebhook: "http://" + server + "/webhook/" + project, fsm.ChannelChat: "mattermost://" + server + "/" + project + "?disabletls=yes"} {
		set := fsm.ChannelSet{Name: project + "-" + string(kind), Project: project, Type: kind, Events: fsm.ChannelEvents}
		if kind == fsm.ChannelEmail {
			set.To = []string{to}
		} else {
			set.Secrets = map[string]fsm.Sealed{}
			for name, value := range map[string]string{"url": to, "key": "whsec_bm9ib2R5IG5lZWRzIHRvIGtlZXAgdGhpcyBvbmU="} {
				set.Secrets[name], _ = sealer{}.SealSecret(t.Context(), "channel/"+set.Name, value) // never fails
			}
		}
		by(set)
	}
	by(fsm.DeploymentCreate{ID: id, Project: project, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"}, Source: fsm.Source{Type: fsm.SourceUpload, Digest: digest, Size: 7, Format: "tar.gz", Label: line}})
	by(fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	by(fsm.DeploymentFail{ID: id, Phase: fsm.PhasePullingSource, Failure: fsm.Failure{Phase: fsm.PhasePullingSource, Node: "n1", Code: errs.Unhealthy, Message: text, Causes: []string{text}, LogTail: []string{text}}})
	title := errs.ClipTo(line, fsm.MaxPullRequestText/2)
	by(fsm.ProjectHook{Project: project, Hook: &fsm.Hook{Secret: fsm.Sealed{Key: "key-1", Box: []byte("sealed")}, Git: fsm.Git{URL: "https://git.example.org/team/app.git"}}})
	by(fsm.PreviewsEnable{Project: project})
	by(fsm.PullRequestUpdate{ID: fsm.NewID(), Project: project,
		Info: fsm.PullRequestInfo{Provider: fsm.GitHub, Number: 1, Title: title, Author: title, Commit: strings.Repeat("a", 40), Fork: true, UpdatedAt: 1}})
	alert := fsm.AlertNote{ID: fsm.NewID(), Severity: fsm.SeverityWarning, Kind: "disk_low", Object: text, Project: project, Message: text, Hint: "kontiki status"}
	by(fsm.AlertsNote{Alerts: []fsm.AlertNote{alert}})
	by(fsm.AlertSilence{Alert: "disk_low", Object: line, Until: fsm.Now() + 60_000, Reason: line})
	if err := c.Try(fsm.ProjectCreate{Name: text}); err == nil { // the audit log records it anyway
		t.Errorf("the project name %q was accepted", text)
	}
	c.write("n1", text)
	return id
}

// damageVolumes reports every hostile text as the error of a snapshot and of a restore, and returns the pages that show volumes.
func (c *cluster) damageVolumes(t *testing.T) []string {
	t.Helper()
	pages := []string{"/nodes/n1", "/trash"}
	for i, text := range fsmtest.Hostile {
		project, line := fmt.Sprintf("db%d", i), errs.Line(text)
		c.deployDatabase(t, project)
		c.Must(t, fsm.TrashAdd{Project: project, Name: "old " + errs.ClipTo(line, 500), Node: "n1", Reason: errs.ClipTo(line, 500)})
		c.Must(t, fsm.SnapshotCreate{Project: project})
		c.finishSnapshot(t, project)
		c.Must(t, fsm.SnapshotCreate{Project: project})
		id := fsm.NewID()
		c.Must(t, fsm.SnapshotReport{Ref: c.State().VolumeSnapshot(project, 2).Ref(), Error: line}, fsm.RestoreStart{ID: id, Project: project, Snapshot: 1},
			fsm.RestoreReport{Project: project, ID: id, Phase: fsm.RestoreVerifying, Error: line})
		pages = append(pages, "/projects/"+project+"/volumes?restore=1&delete="+url.QueryEscape(text), "/projects/"+project+"?delete=plan")
	}
	return pages
}

// deliver runs a leader until all pending notifications are sent.
func (c *cluster) deliver(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	n := notify.New(notify.Config{Node: "n1", State: c.State, Changed: c.Changed, Propose: c.Propose, Open: sealer{}.OpenSecret, Logger: slog.New(slog.DiscardHandler)})
	ended := make(chan struct{})
	go func() { n.Lead(ctx, 1); close(ended) }()
	for waits := true; waits; {
		changed := c.Changed()
		waits = false
		for o := range c.State().Channels() {
			if o.Delivery.Error != "" {
				t.Fatalf("%s: %s", o.Name, o.Delivery.Error)
			}
			waits = waits || o.Delivery.LastAt == 0
		}
		if waits {
			select {
			case <-changed:
			case <-ctx.Done():
				t.Fatal("not all notifications were delivered")
			}
		}
	}
	cancel()
	<-ended
}
