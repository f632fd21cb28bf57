package systemtest

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
)

// A follower whose disk hangs still receives heartbeats but cannot store new entries. It reports that to load
// balancers, readers and operators, and becomes ready again when the disk recovers.
func TestSystemStalledDiskIsReported(t *testing.T) {
	t.Parallel()
	const point = "cluster.store.before"
	c := startCluster(t, 3, options{env: func(n *node) []string { return n.faultEnv(t, map[string]string{point: "hold"}) }})
	victim := c.others(c.leader(t))[0]
	healthy := c.others(victim)
	victim.arm(t, point)
	if _, err := c.client(t, healthy...).CreateProject(t.Context(), api.ProjectCreate{Name: "meanwhile"}); err != nil {
		t.Fatal(err)
	}
	victim.awaitFired(t, point)
	await(t, "node "+victim.name+" says that it is not ready, and how old its state is", 30*time.Second, func() error {
		a, err := c.once(victim, http.MethodGet, "/readyz", "", "")
		if err != nil {
			return err
		}
		if ago, _ := strconv.Atoi(a.header.Get(api.HeaderStale)); a.status != http.StatusServiceUnavailable || a.code != errs.Unavailable || ago < 1000 {
			return fmt.Errorf("%d %s, %d ms old", a.status, a.code, ago)
		}
		a, err = c.once(victim, http.MethodGet, "/metrics", "", "")
		if err == nil && (!strings.Contains(string(a.body), "\nkontiki_log_stalled 1\n") || strings.Contains(string(a.body), "\nkontiki_raft_lag_entries 0\n")) {
			err = fmt.Errorf("its metrics do not tell")
		}
		return err
	})
	others := c.client(t, healthy...)
	await(t, "the other nodes report the stalled disk", 30*time.Second, func() error {
		health, err := others.MonitoringHealth(t.Context())
		if err == nil && (len(health.Alerts) == 0 || health.Alerts[0].Kind != "disk_slow" || health.Alerts[0].Object != victim.name) {
			err = fmt.Errorf("the alerts are %+v", health.Alerts)
		}
		return err
	})
	c.awaitReady(t, healthy...)

	// When no other node is reachable, it serves users from its stale state.
	for _, n := range healthy {
		n.pause(t)
	}
	c.awaitReadyForUsers(t, victim, true)
	for _, n := range healthy {
		n.resume(t)
	}
	c.awaitNotFor(t, victim, "users")
	victim.touch(t, point, "release")
	c.awaitReady(t, victim)
	c.awaitEqual(t)
}
