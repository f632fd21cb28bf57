package agent

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

func whole(n int, project string) inventory.Holding {
	return inventory.Holding{Project: project, Deployment: id(n), Release: true, Current: true, Webroot: true, Server: true}
}

// lost returns a Holding without its server.
func lost(n int, project string) inventory.Holding {
	h := whole(n, project)
	h.Server = false
	return h
}

// look waits until the agent is idle and returns its inventory.
func (s *stage) look(q inventory.Query) inventory.Report {
	s.t.Helper()
	synctest.Wait()
	got, err := s.agent.Inventory(context.Background(), q)
	if err != nil {
		s.t.Fatal(err)
	}
	return got
}

// wantInventory compares the holdings, ignoring container details.
func (s *stage) wantInventory(want ...inventory.Holding) {
	s.t.Helper()
	got := s.look(inventory.Query{}).Holdings
	for i := range got {
		got[i].Container = nil
	}
	if diff := gocmp.Diff(append([]inventory.Holding{}, want...), got); diff != "" {
		s.t.Fatalf("the inventory is not what it should be:\n%s", diff)
	}
}

// The inventory reports which parts are present for each deployment that is live on this node, and for no other.
func TestInventory(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.wantInventory()
		s.deploy(1, "blog")
		s.deploy(2, "shop")
		s.elsewhere(3, "wiki")
		s.wantInventory(whole(1, "blog"), whole(2, "shop"))
		s.disk.set(func() {
			delete(s.disk.servers, "blog")
			delete(s.disk.current, "shop")
			delete(s.disk.webroots, "shop")
		})
		blog, shop := lost(1, "blog"), whole(2, "shop")
		shop.Current, shop.Webroot = false, false
		s.wantInventory(blog, shop)
		s.disk.set(func() { delete(s.disk.releases, "blog/"+id(1)) })
		blog.Release = false
		s.wantInventory(blog, shop)
	})
}

// An engine or disk error is not reported as a missing server or release.
func TestInventoryOfUnreadableObjects(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		s.deploy(2, "shop")
		s.disk.failing("SiteServers.Servers", 2, errs.New(errs.DockerTimeout, "no answer"))
		blog, shop := whole(1, "blog"), whole(2, "shop") // without containers, since their state is unknown
		if r := s.look(inventory.Query{}); !strings.Contains(r.Engine, "no answer") || gocmp.Diff(r.Holdings, []inventory.Holding{blog, shop}) != "" {
			t.Errorf("it is %+v", r)
		}
		s.disk.failing("Inspector.Inspect", 1, errors.New("input/output error"))
		s.wantInventory(whole(2, "shop"))
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if got, err := s.agent.Inventory(ctx, inventory.Query{}); err == nil {
			t.Errorf("an inventory that was broken off is %v", got)
		}
	})
}

// Nothing is reported missing while the agent is still creating it, or before the agent runs.
func TestInventoryWaitsForTheAgent(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		if _, err := New(Config{Node: "n1"}).Inventory(context.Background(), inventory.Query{}); errs.CodeOf(err) != errs.Unavailable {
			t.Errorf("before the agent runs: %v", err)
		}
		s.disk.on(hanging("Sites.EnsureCurrent"))
		s.deploy(1, "blog")
		s.want(1, fsm.StatusActive)
		s.wantInventory()
		s.stop()
		s.disk.on(hanging("SiteServers.EnsureServer"))
		s.start()
		synctest.Wait()
		s.wantInventory()
		s.stop()
		s.disk.on(nil)
		s.start()
		synctest.Wait()
		s.wantInventory(whole(1, "blog"))
	})
}

// After a reboot, the agent restarts the server and restores anything else that is missing, without an order from the
// leader.
func TestStartRestoresLiveDeployments(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		s.stop()
		s.disk.set(func() { clear(s.disk.servers); clear(s.disk.releases); clear(s.disk.webroots); clear(s.disk.current) })
		s.start()
		pass(time.Second)
		s.wantDisk(served(1, "blog")...)
	})
}

// A failure to restore a deployment at startup is logged and left to the leader. The node's other work continues.
func TestStartContinuesWhenTheEngineFails(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		s.stop()
		s.disk.set(func() { clear(s.disk.servers) })
		s.disk.failing("SiteServers.EnsureServer", 1, errs.New(errs.DockerTimeout, "no answer"))
		s.start()
		synctest.Wait()
		s.wantInventory(lost(1, "blog"))
		s.deploy(2, "shop")
		s.want(2, fsm.StatusActive)
	})
}

// An order to place a deployment that is already live here repairs whatever is missing, including a current link that
// the agent assumed was correct.
func TestPlaceRepairs(t *testing.T) {
	for name, lose := range map[string]func(d *disk){
		"server":  func(d *disk) { clear(d.servers) },
		"release": func(d *disk) { clear(d.releases) },
		"current": func(d *disk) { clear(d.current) },
		"webroot": func(d *disk) { clear(d.webroots) },
		"blobs":   func(d *disk) { clear(d.releases); clear(d.blobs) },
	} {
		t.Run(name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.deploy(1, "blog")
				s.disk.set(func() {
					for digest := range s.disk.blobs {
						s.disk.remote[digest] = true
					}
					lose(s.disk)
				})
				s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)}))
				s.wantDisk(served(1, "blog")...)
				s.wantInventory(whole(1, "blog"))
			})
		})
	}
}

// Repairing a release while it is being replaced does not point the current link back at it.
func TestPlaceDoesNotRevertTheCurrentLink(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		go1 := make(chan struct{})
		s.disk.on(func(_ context.Context, call string) error {
			if call == "Sites.EnsureCurrent" {
				<-go1
			}
			return nil
		})
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)})
		s.deploy(2, "blog")
		s.want(2, fsm.StatusActive)
		close(go1)
		synctest.Wait()
		s.wantDone(r)
		if got := peek(s.disk, s.disk.current, "blog"); got != id(2) {
			t.Errorf("current is %s", got)
		}
	})
}
