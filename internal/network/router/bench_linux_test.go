//go:build bench

package router

import (
	"slices"
	"testing"
	"time"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/network"
)

// The leader withdraws a replica at least 2.5 s after its node is lost, and its connections must be reset within 2 s of that.
func TestBenchSilentPeer(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	const rounds, target = 9, 4500 * time.Millisecond
	a, b := newHost(t).newNode(t, 1), newHost(t).newNode(t, 2)
	peers(a, b)
	web, db := a.run(t, "web"), b.run(t, "db")
	shop := project([]network.Service{service(1, "db", db)}, web, db)
	a.plan.Workloads, b.plan.Workloads = []network.Workload{shop(web)}, []network.Workload{shop(db)}
	var times []time.Duration
	for round := range rounds {
		a.plan.Withdrawn = nil
		apply(t, a, b)
		// Let the router see its peer again, and spread the rounds over the probe interval.
		time.Sleep(time.Until(time.Now().Truncate(probeInterval).Add(3*probeInterval + time.Duration(round)*probeInterval/rounds)))
		idle, _ := open(t, web.Namespace, "tcp", serviceAt(1))
		b.nft(t, `table ip outage { chain in { type filter hook prerouting priority -300; iifname "eth0" drop; }; }`)
		lost := time.Now()
		a.plan.Withdrawn = []network.Withdrawn{{Node: "n2", Address: db.addr}}
		apply(t, a)
		awaitReset(t, idle)
		times = append(times, time.Since(lost).Round(time.Millisecond))
		b.nft(t, "delete table ip outage")
	}
	slices.Sort(times)
	if t.Logf("from the loss of a peer to the reset: %s", times); times[rounds-1] > target {
		t.Errorf("the longest time is %s, the target is %s", times[rounds-1], target)
	}
}
