package agent

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

func TestFetchImageStartsNoContainer(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.Level8})
		reference, ref := s.version(1, false)
		s.create(1, "shop", ofImage(reference), appSpec())
		s.want(1, fsm.StatusActive)
		s.disk.set(func() {
			clear(s.disk.images)
			clear(s.disk.containers)
			clear(s.disk.tags)
		})
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairFetchImage, Project: "shop", Deployment: id(1)}))
		s.wantDisk("image " + ref.ID)
		if tagged := peek(s.disk, s.disk.tags, "shop/"+id(1)); tagged != ref.ID || s.get(1).Standby != "n1" {
			t.Errorf("the deployment's tag names %q, and its standby is %q", tagged, s.get(1).Standby)
		}
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairFetchImage, Project: "shop", Deployment: id(2)})) // a deleted deployment
	})
}

func TestFailedFailoverEndsWhenAReplicaIsReachable(t *testing.T) {
	for state, wantPlaced := range map[fsm.NodeState]bool{fsm.NodeAway: true, fsm.NodeReady: false} {
		onStage(t, nil, func(s *stage) {
			s.elsewhere(1, "blog")
			s.stop()
			s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeAway, Reason: "test"})
			r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1), Reason: fsm.ReasonFailover})
			s.must(fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: 1, Failed: true})
			if state == fsm.NodeReady {
				s.must(fsm.NodeStatus{ID: "n2", State: state})
			}
			s.start()
			time.Sleep(time.Minute) // fake time, for the retry's backoff
			synctest.Wait()
			s.wantDone(r)
			if got := s.get(1).Serves("n1"); got != wantPlaced {
				t.Errorf("the original node is %s, and the replacement was placed: %t", state, got)
			}
		})
	}
}

func TestFailedRebalancingIsAbandonedOnceTheLeaderHasFinished(t *testing.T) {
	for _, finished := range []bool{false, true} {
		onStage(t, nil, func(s *stage) {
			s.elsewhere(1, "blog")
			s.stop()
			if !s.f.State().Has(feature.LeaderPlacement) {
				s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
			}
			s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
			s.must(fsm.NodeDrain{ID: "n1"})
			s.must(fsm.NodeDrain{ID: "n1", Undrain: true})
			r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1), Reason: fsm.ReasonRebalance})
			s.must(fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: 1, Failed: true})
			if finished {
				s.must(fsm.NodeRebalanced{ID: "n1", Index: s.f.State().Node("n1").RebalanceIndex})
			}
			s.start()
			time.Sleep(time.Minute) // fake time, for the retry's backoff
			synctest.Wait()
			s.wantDone(r)
			if placed := s.get(1).Serves("n1"); placed == finished {
				t.Errorf("rebalancing has finished: %t, and the replica was placed: %t", finished, placed)
			}
		})
	}
}

func TestFailedRepairEndsOnADrainingNode(t *testing.T) {
	for _, kind := range []fsm.RepairKind{fsm.RepairPlace, fsm.RepairRestart} {
		for _, tt := range []struct {
			drain bool
			other fsm.NodeState
			ended bool
		}{{true, fsm.NodeReady, true}, {true, fsm.NodeAway, false}, {false, fsm.NodeReady, false}} {
			onStage(t, nil, func(s *stage) {
				s.elsewhere(1, "blog")
				s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)}))
				s.stop()
				s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
				if tt.drain {
					s.must(fsm.NodeDrain{ID: "n1"})
				}
				s.must(fsm.NodeStatus{ID: "n2", State: tt.other})
				r := s.orderOf("n1", fsm.RepairOrder{Repair: kind, Project: "blog", Deployment: id(1)})
				s.must(fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: 1, Failed: true})
				s.start()
				time.Sleep(time.Minute) // fake time, for the retry's backoff
				synctest.Wait()
				s.wantDone(r)
				if message := s.repair(r.ID).Message; strings.Contains(message, "another replica is reachable") != tt.ended {
					t.Errorf("%s, %+v: the result is %q", kind, tt, message)
				}
			})
		}
	}
}
