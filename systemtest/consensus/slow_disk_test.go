package consensus

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/systemtest/harness"
)

// A follower whose disk hangs still receives heartbeats but cannot store new entries. It reports that to load
// balancers, readers and operators, and becomes ready again when the disk recovers.
func TestSystemStalledDiskIsReported(t *testing.T) {
	t.Parallel()
	const point = "cluster.store.before"
	c := harness.StartCluster(t, 3, harness.Options{Env: func(n *harness.Node) []string { return n.FaultEnv(t, map[string]string{point: "hold"}) }})
	victim := c.Others(c.Leader(t))[0]
	healthy := c.Others(victim)
	victim.Arm(t, point)
	if _, err := c.Client(t, healthy...).CreateProject(t.Context(), api.ProjectCreate{Name: "meanwhile"}); err != nil {
		t.Fatal(err)
	}
	victim.AwaitFired(t, point)
	harness.Await(t, "node "+victim.Name+" says that it is not ready, and how old its state is", 30*time.Second, func() error {
		a, err := c.RequestOnce(victim, http.MethodGet, "/readyz", "", "")
		if err != nil {
			return err
		}
		if ago, _ := strconv.Atoi(a.Header.Get(api.HeaderStale)); a.Status != http.StatusServiceUnavailable || a.Code != errs.Unavailable || ago < 1000 {
			return fmt.Errorf("%d %s, %d ms old", a.Status, a.Code, ago)
		}
		a, err = c.RequestOnce(victim, http.MethodGet, "/metrics", "", "")
		if err == nil && (!strings.Contains(string(a.Body), "\nkontiki_log_stalled 1\n") || strings.Contains(string(a.Body), "\nkontiki_raft_lag_entries 0\n")) {
			err = fmt.Errorf("its metrics do not tell")
		}
		return err
	})
	others := c.Client(t, healthy...)
	harness.Await(t, "the other nodes report the stalled disk", 30*time.Second, func() error {
		health, err := others.MonitoringHealth(t.Context())
		if err == nil && (len(health.Alerts) == 0 || health.Alerts[0].Kind != "disk_slow" || health.Alerts[0].Object != victim.Name) {
			err = fmt.Errorf("the alerts are %+v", health.Alerts)
		}
		return err
	})
	c.AwaitReady(t, healthy...)

	// When no other node is reachable, it serves users from its stale state.
	for _, n := range healthy {
		n.Pause(t)
	}
	awaitReadyForUsers(t, c, victim, true)
	for _, n := range healthy {
		n.Resume(t)
	}
	awaitNotFor(t, c, victim, "users")
	victim.Touch(t, point, "release")
	c.AwaitReady(t, victim)
	c.AwaitEqual(t)
}
