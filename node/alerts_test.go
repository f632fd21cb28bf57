package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/monitor"
	"kontiki/internal/monitor/notify"
)

// changeSettings changes the cluster's settings. It retries on a conflict, because a change of the Raft timeout tier also
// modifies the cluster object.
func changeSettings(t *testing.T, n *started, change func(*fsm.Settings)) {
	t.Helper()
	await(t, "the settings to be changed", func() error {
		state := n.fsm.State()
		settings := state.Settings()
		change(&settings)
		_, err := n.commitAsRoot(t.Context(), fsm.SettingsPut{From: state.Cluster().ModifyIndex, Settings: settings})
		if err != nil && errs.CodeOf(err) != errs.Conflict {
			t.Fatal(err)
		}
		return err
	})
}

func setAlertHold(t *testing.T, n *started, hold fsm.Millis) {
	t.Helper()
	changeSettings(t, n, func(s *fsm.Settings) { s.Alerts.Hold = hold })
}

// An alert raised by one leader persists under the next, which resolves it when the condition clears.
func TestSystemAlertsOutliveTheirLeader(t *testing.T) {
	t.Parallel()
	nodes := group(t, 2)
	makeLeader(t, nodes[0], nodes...)
	setAlertHold(t, nodes[0], 1)
	nodes[0].propose(t, fsm.NodeDrain{ID: "n2"})
	drained := func(ended bool) func() error {
		return func() error {
			var all []fsm.Alert
			for a := range nodes[0].fsm.State().Alerts() {
				if a.Kind == "node_drained" {
					all = append(all, *a)
				}
			}
			if len(all) != 1 || all[0].Object != "n2" || (all[0].EndedAt != 0) != ended {
				return fmt.Errorf("there is %+v", all)
			}
			return nil
		}
	}
	await(t, "the alert", drained(false))
	makeLeader(t, nodes[1], nodes...)
	nodes[1].propose(t, fsm.NodeDrain{ID: "n2", Undrain: true})
	await(t, "the same alert to be resolved", drained(true))
}

// webhookLog records the events that a webhook received, in order.
type webhookLog struct {
	mu     sync.Mutex
	events []notify.Event
}

func (x *webhookLog) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in notify.Webhook
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		w.WriteHeader(http.StatusBadRequest)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.events = append(x.events, in.Data.Events...)
}

// of returns a project's distinct events, and the number of redeliveries with the same ID.
func (x *webhookLog) of(project string) (events []string, duplicates int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	ids := map[string]bool{}
	for _, e := range x.events {
		if e.Project == project && !ids[e.ID] {
			events = append(events, strings.TrimSpace(e.Event+" "+e.Kind))
		}
		if ids[e.ID] {
			duplicates++
		}
		ids[e.ID] = true
	}
	return events, duplicates
}

// deleteRelease deletes a release and holds its repair at a fault point until the returned function is called.
func deleteRelease(t *testing.T, n *started, project, marks, point string) (release func()) {
	t.Helper()
	if err := os.RemoveAll(filepath.Join(n.cfg.DataDir, "static", project, "releases", n.fsm.State().Project(project).Active)); err != nil {
		t.Fatal(err)
	}
	await(t, "the repair of "+project, func() error { _, err := os.Stat(filepath.Join(marks, point+".fired")); return err })
	return func() {
		if err := os.WriteFile(filepath.Join(marks, point+".release"), nil, 0o600); err != nil {
			t.Error(err)
		}
	}
}

// idle returns an error if the leader commits anything during at least two alert checks.
func idle(t *testing.T, leader *started) error {
	t.Helper()
	loop, at := leader.leader.Loop(), leader.fsm.Applied()
	if loop == nil {
		return errors.New("the reconciliation loop has not started")
	}
	until := loop.Status().Passes + uint64(2*monitor.AlertInterval/leader.cfg.FullPass)
	await(t, "passes", func() error {
		if n := loop.Status().Passes; n < until && leader.leader.Loop() == loop {
			return fmt.Errorf("%d of %d", n, until)
		}
		return nil
	})
	if now := leader.fsm.Applied(); now != at {
		return fmt.Errorf("%d entries were added", now-at)
	}
	return nil
}

// If a deployed site later fails, a channel is notified once of the failure and once of the recovery, even across
// leader changes. A healthy cluster with a channel commits nothing.
func TestFailureAndRecoveryAreNotifiedOnce(t *testing.T) {
	change := func(cfg *Config) { cfg.FullPass, cfg.Distance = 100*time.Millisecond, time.Second }
	cfg, created := initNode(t, "n1")
	change(&cfg)
	n1 := start(t, cfg)
	c := dial(t, created.Token, n1)
	nodes := []*started{n1, joinAs(t, c, n1, "n2", change)}
	awaitVoters(t, 2, nodes...)
	makeLeader(t, n1, nodes...)
	var got webhookLog
	receiver := httptest.NewServer(&got)
	defer receiver.Close()
	setAlertHold(t, n1, 3000)
	if _, err := c.SetChannel(t.Context(), "ops", api.ChannelSet{Kind: fsm.ChannelWebhook, URL: receiver.URL, Events: []string{fsm.EventsDeployed}}); err != nil {
		t.Fatal(err)
	}
	awaitEvents := func(project string, want ...string) {
		t.Helper()
		await(t, "the events of "+project, func() error {
			if events, _ := got.of(project); !slices.Equal(events, want) {
				return fmt.Errorf("events %v, health %+v, %d open alerts", events, n1.fsm.State().Project(project).Health, len(slices.Collect(n1.fsm.State().OpenAlerts())))
			}
			return nil
		})
	}
	term := func() uint64 { _, _, term := n1.cluster.Leader(); return term }
	began := term()
	for _, project := range []string{"hello", "quiet"} {
		deploy(t, c, project, "first")
	}
	awaitEvents("hello", "deployed")
	awaitEvents("quiet", "deployed")
	if _, err := c.Silence(t.Context(), api.SilenceSet{Kind: "project_degraded", Object: "quiet", For: 3_600_000, Reason: "it is known"}); err != nil {
		t.Fatal(err)
	}
	await(t, "the cluster to be idle for two alert checks", func() error { return idle(t, leaderOf(t, nodes...)) })

	const first, second = "static.extract.before", "static.release.rename.before"
	marks := t.TempDir()
	if err := fault.Arm(first+"=hold,"+second+"=hold", marks); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = fault.Arm("", "") }()
	repair := []func(){deleteRelease(t, n1, "hello", marks, first), deleteRelease(t, n1, "quiet", marks, second)}
	defer func() { repair[0](); repair[1]() }()
	awaitEvents("hello", "deployed", "alert project_degraded")
	if _, duplicates := got.of("hello"); duplicates > 0 && term() == began {
		t.Errorf("%d events were delivered twice by one leader", duplicates)
	}
	silenced := func(over bool) func() error {
		return func() error {
			for a := range n1.fsm.State().Alerts() {
				if a.Project == "quiet" && a.Kind == "project_degraded" && (a.EndedAt != 0) == over && a.Told == "" {
					return nil
				}
			}
			return errors.New("the alert is missing, or a notification was sent")
		}
	}
	await(t, "the silenced alert", silenced(false))
	makeLeader(t, nodes[1], nodes...)
	repair[0]()
	repair[1]()
	awaitEvents("hello", "deployed", "alert project_degraded", "alert_over project_degraded")
	await(t, "the silenced alert to be resolved", silenced(true))
	awaitEvents("quiet", "deployed")
}
