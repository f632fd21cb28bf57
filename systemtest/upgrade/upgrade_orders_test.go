//go:build faults

package upgrade

import (
	"fmt"
	"testing"

	"kontiki/systemtest/harness"
	"kontiki/systemtest/released"
)

// Nodes with containers are upgraded in every order, and downgraded in the same order. In every second round they are
// killed instead of stopped, and users and scripts retry failed connections.
func TestAClusterIsUpdatedInEveryOrder(t *testing.T) {
	for _, from := range released.All {
		t.Run(from.Name, func(t *testing.T) {
			newRollout(t, from, harness.Options{Engines: harness.SharedEngine}).upgradeInEveryOrder(t)
		})
	}
}

func (r *rollout) upgradeInEveryOrder(t *testing.T) {
	r.works(t, "all are old")
	for i, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 2, 0}, {0, 2, 1}, {2, 0, 1}, {1, 0, 2}} {
		killed := i%2 == 1
		r.patient(killed)
		for _, binary := range []string{"", r.old} {
			for _, at := range order {
				n := r.Nodes[at]
				if killed {
					n.Kill(t)
					n.Binary = binary
					n.Start(t)
					r.AwaitReady(t, n)
				} else {
					r.replace(t, n, binary, nil)
				}
				r.works(t, fmt.Sprintf("order %v, killed: %v, node %s has %q", order, killed, n.Name, binary))
			}
		}
	}
	r.patient(false)
	for _, n := range r.Nodes {
		r.replace(t, n, "", nil)
	}
	last := r.Nodes[0]
	applied := r.applied(t, last)
	r.replace(t, last, "", func() { r.sameLog(t, last, applied) })
	r.finish(t)
	r.works(t, "the update is finished")
}

// patient sets whether users and scripts retry failed connections.
func (r *rollout) patient(yes bool) {
	tries := 1
	if yes {
		tries = 3
	}
	for _, u := range r.users {
		u.SetAttempts(tries)
	}
	for _, s := range r.scripts {
		s.tries.Store(int32(tries))
	}
}
