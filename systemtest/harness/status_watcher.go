package harness

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

// StatusWatcher compares a project's reported status with real requests for as long as a test runs. Status follows reality with
// a delay, so a mismatch is a failure only if it outlives complete passes of one leader, or is still there when the test checks.
// A slow machine delays those passes too.
type StatusWatcher struct {
	cluster *Cluster
	api     *client.Client
	project string

	mu       sync.Mutex
	first    *statusMismatch // since the last match; nil when there is none
	failures []string
}

// statusMismatch is a difference between the reported status and real requests.
type statusMismatch struct {
	text   string
	leader string
	passes uint64 // passes that the leader had completed
}

func (m *statusMismatch) Error() string { return m.text }

func WatchStatus(t testing.TB, c *Cluster, project string) *StatusWatcher {
	w := &StatusWatcher{cluster: &Cluster{Nodes: slices.Clone(c.Nodes)}, api: c.ClientWith(t, client.Config{}, c.Nodes...), project: project}
	var wg sync.WaitGroup
	wg.Go(func() { w.run(t.Context()) })
	t.Cleanup(wg.Wait)
	return w
}

func (w *StatusWatcher) run(ctx context.Context) {
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		_ = w.sample(ctx) // a lasting mismatch is recorded for check
	}
}

// sample compares once, and records a mismatch that has lasted.
func (w *StatusWatcher) sample(ctx context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	var now *statusMismatch
	err := w.compare(ctx)
	switch {
	case !errors.As(err, &now) || w.first == nil || now.leader != w.first.leader || now.passes < w.first.passes:
		w.first = now
	case now.passes >= w.first.passes+3: // two of them began after the mismatch
		w.failures, w.first = append(w.failures, now.text), nil
	}
	return err
}

// compare returns a *statusMismatch, or another error when the status cannot be read.
func (w *StatusWatcher) compare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	p, err := w.api.Project(ctx, w.project)
	if err != nil {
		return err
	}
	served := slices.ContainsFunc(w.cluster.Nodes, func(n *Node) bool {
		status, _, err := Fetch(&http.Client{Transport: NoKeepAlive.Transport, Timeout: 5 * time.Second}, n, Host(w.project))
		return err == nil && status == http.StatusOK
	})
	if served && p.Health.Status.Serving() {
		return nil
	}
	health, err := w.api.MonitoringHealth(ctx)
	if err != nil {
		return err
	}
	if health.Pass == nil {
		return errors.New("the leader does not report: " + health.Unknown)
	}
	critical := slices.ContainsFunc(health.Alerts, func(a api.Alert) bool { return a.Project == w.project && a.Severity == api.SeverityCritical })
	if critical && (p.Health.Status == fsm.HealthUnknown || !served && !p.Health.Status.Serving()) {
		return nil
	}
	if len(health.Pass.Errors) > 0 {
		return fmt.Errorf("the leader's last pass was incomplete: %v", health.Pass.Errors)
	}
	return &statusMismatch{fmt.Sprintf("requests succeed: %t; health: %+v; critical alert: %t", served, p.Health, critical), health.Leader, health.Pass.Passes}
}

// Check waits until status and requests agree, and fails the test for every lasting mismatch since the last check.
func (w *StatusWatcher) Check(t testing.TB) {
	t.Helper()
	Await(t, "the status of "+w.project+" matches its requests", time.Minute, func() error { return w.sample(t.Context()) })
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, f := range w.failures {
		t.Errorf("the status of %s was wrong for two full passes: %s", w.project, f)
	}
	w.failures = nil
}
