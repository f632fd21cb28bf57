package dashboard_test

import (
	"net/http"
	"net/url"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestLostNodeOffersFailover(t *testing.T) {
	c := newServicesCluster(t)
	c.deployDatabase(t, "db")
	c.deployDatabase(t, "wiki")
	c.Must(t, fsm.SnapshotCreate{Project: "db"})
	c.finishSnapshot(t, "db", "n2")
	const page, action, volumes = "/nodes/n1", "/nodes/n1/failover/db", "/projects/db/volumes"
	operator, viewer := c.cookie(t, c.tokenFor(t, fsm.Operator)), c.as(t, fsm.Grant{Role: fsm.Viewer})
	wantNoText(t, page, c.text(t, operator, page), "Fail over")

	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "no contact"})
	wantText(t, page, c.text(t, viewer, page), "data to n2, from snapshot 1 (", "No other node has a snapshot that includes all volumes on node n1.")
	res, body := c.postForm(t, viewer, action, url.Values{"confirm": {"n1"}, "snapshot": {"1"}})
	check(t, "a viewer's failover", http.StatusForbidden, res, body)
	res, body = c.submit(t, operator, page, action, url.Values{"confirm": {"yes"}})
	if res.StatusCode == http.StatusSeeOther || c.State().Project("db").Failover != nil {
		t.Fatalf("a failover without confirmation: %s", body)
	}
	for _, step := range []struct{ failure, want string }{{"the disk is full", "Failover to n2 failed The disk is full."}, {"", "Failed over from n1 to n2"}} {
		res, body = c.submit(t, operator, page, action, url.Values{"confirm": {"n1"}})
		wantRedirect(t, "failover", res, body, volumes)
		wantText(t, volumes, c.text(t, viewer, volumes), "Failing over from n1 to n2")
		c.Must(t, fsm.FailoverReport{Project: "db", ID: c.State().Project("db").Failover.ID, Error: step.failure})
		wantText(t, volumes, c.text(t, viewer, volumes), step.want)
	}
	wantNoText(t, page, c.text(t, operator, page), "from snapshot 1")
	wantText(t, volumes, c.text(t, viewer, volumes), "data in use /data n2")
}

func TestAFailoverFormIsRefusedOnceThereIsANewerSnapshot(t *testing.T) {
	c := newServicesCluster(t)
	c.deployDatabase(t, "db")
	var digests []string
	for range 2 {
		c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady}, fsm.SnapshotCreate{Project: "db"})
		c.finishSnapshot(t, "db", "n2")
		c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "no contact"})
		digests = append(digests, c.State().PlanFailovers("n1")[0].Digest)
	}
	_, form := c.get(t, "/nodes/n1")
	wantText(t, "the form", form, `name="plan_digest" value="`+digests[1]+`"`)
	_, body := c.submit(t, c.cookie(t, c.tokenFor(t, fsm.Operator)), "/nodes/n1", "/nodes/n1/failover/db", url.Values{"confirm": {"n1"}, "snapshot": {"1"}, "plan_digest": {digests[0]}})
	if wantText(t, "the response", body, "has changed since it was shown"); c.State().Project("db").Failover != nil {
		t.Error("the failover has started")
	}
}

func TestFailoverPagesDescribeTheWALReplay(t *testing.T) {
	c := newCluster(t)
	c.Log = fsmtest.NewArchived(t, "orders")
	v := c.AddBases(t, "shop", "", fsm.DatabaseBase{Service: "orders", Volume: "orders", Archive: "a", Timeline: 1, Time: 100})
	c.Must(t, fsm.SnapshotCopy{Ref: v.Ref(), Node: "n2"}, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "no contact"})
	const page, volumes = "/nodes/n1", "/projects/shop/volumes"
	operator := c.cookie(t, c.tokenFor(t, fsm.Operator))
	wantText(t, page, c.text(t, operator, page), "The database in volume orders is rolled forward to its last archived commit.", "will be lost, except for archived commits.")

	res, body := c.submit(t, operator, page, "/nodes/n1/failover/shop", url.Values{"confirm": {"n1"}})
	wantRedirect(t, "failover", res, body, volumes)
	c.Must(t, fsm.FailoverReport{Project: "shop", ID: c.State().Project("shop").Failover.ID, Replays: &[]fsm.Replay{{Volume: "orders", Until: 4e12}}})
	wantText(t, volumes, c.text(t, operator, volumes), "are not included, unless they were replayed.",
		"The database in volume orders was rolled forward, and lost only the commits after 2096-10-02 07:06:40 UTC.")
	c.wantPage(t, volumes, `"st done">Failed over`, `"st warning">Failed over`)
}

func TestAFailoverWithWarningsIsNotShownAsASuccess(t *testing.T) {
	for want, replayError := range map[string]string{"Skipped snapshot 2": "", "the WAL archive has a gap": "the WAL archive has a gap"} {
		c := newCluster(t)
		c.Log = fsmtest.NewArchived(t, "orders")
		v := c.AddBases(t, "shop", "", fsm.DatabaseBase{Service: "orders", Volume: "orders", Archive: "a", Timeline: 1, Time: 100})
		if replayError == "" {
			c.AddBases(t, "shop", "") // only n1 has it
		}
		id := fsm.NewID()
		c.Must(t, fsm.SnapshotCopy{Ref: v.Ref(), Node: "n2"}, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "no contact"},
			fsm.FailoverStart{ID: id, Project: "shop", From: "n1", To: "n2", Snapshot: 1},
			fsm.FailoverReport{Project: "shop", ID: id, Replays: &[]fsm.Replay{{Volume: "orders", Error: replayError}}})
		_, body := c.get(t, "/projects/shop/volumes")
		wantText(t, "the volumes page", body, `"notice warning"><span class="st warning">Failed over`, want)
	}
}

func TestVolumesPageDescribesTheWALReplayOfARestore(t *testing.T) {
	c := newCluster(t)
	c.Log = fsmtest.NewArchived(t, "orders")
	c.AddBases(t, "shop", "", fsm.DatabaseBase{Service: "orders", Volume: "orders", Archive: "a", Timeline: 1, Time: 100})
	c.StartRecovery(t, "shop", "orders")
	id := c.State().Project("shop").Restore.ID
	c.Must(t, fsm.RestoreReport{Project: "shop", ID: id, Phase: fsm.RestoreVerifying, Replays: []fsm.Replay{{Volume: "orders", Until: 4e12, Error: "the WAL archive has a gap"}}},
		fsm.RestoreReport{Project: "shop", ID: id, Phase: fsm.RestoreStopping}, fsm.RestoreReport{Project: "shop", ID: id, Phase: fsm.RestoreWriting})
	const page = "/projects/shop/volumes"
	wantText(t, page, c.text(t, c.as(t, fsm.Grant{Role: fsm.Viewer}), page), "The database in volume orders was rolled forward", "the WAL archive has a gap.")
	c.wantPage(t, page, `"notice warning"><span class="st warning">Restored`, `"st done">Restored`)
}
