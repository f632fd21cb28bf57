package monitor

import (
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestLeaseAndDamagedCopyAlerts(t *testing.T) {
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	log := fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Snapshots.Every, spec.Failover.MaxLoss = []fsm.Volume{{Name: "data", Path: "/data"}}, 60_000, 3_600_000
	log.DeployImage(t, "db", "n1", spec)
	log.Must(t, fsm.SnapshotCreate{Project: "db"})
	ref := log.State().VolumeSnapshot("db", 1).Ref()
	log.Must(t, fsm.SnapshotReport{Ref: ref, Root: aDigest}, fsm.SnapshotCopy{Ref: ref, Node: "n2"}, fsm.LeaseRenew{Node: "n1", Projects: log.State().WantedLeases("n1")})
	expiry := log.State().Lease("n1").Expiry("db")
	want := func(leader string, now fsm.Time, kind, text string) {
		t.Helper()
		var kinds, texts string
		for _, a := range api.DataAlerts((View{State: log.State(), Group: api.ClusterStatus{Leader: leader}, Now: now}).Alerts(), "db") {
			kinds, texts = kinds+a.Kind, texts+a.Message
		}
		if kinds != kind || !strings.Contains(texts, text) {
			t.Errorf("got %q (%s), want %q (%s)", kinds, texts, kind, text)
		}
	}
	want("n2", 0, "", "")
	want("", 0, api.AlertLeaseExpiring, "project db on node n1 stops at "+alertTime(expiry))
	want("", expiry, api.AlertLeaseExpiring, "stopped at "+alertTime(expiry))

	log.Must(t, fsm.SnapshotCopy{Ref: ref, Node: "n2", Lost: true})
	want("n2", 0, api.AlertSnapshotDamaged, "snapshot 1 on n2 (could not be repaired from n1)")
	log.Must(t, fsm.SnapshotS3Copy{Ref: ref, S3: "s3://bucket/db"})
	want("n2", 0, api.AlertSnapshotDamaged, "(could not be repaired from n1, S3 (not configured))")
	log.Must(t, fsm.SnapshotCopy{Ref: ref, Node: "n2"})
	want("n2", 0, "", "")

	// The node is ready. Only the leader's timer counts, not the clock of the node that lists the alerts.
	for silent, count := range map[fsm.Millis]int{0: 0, 10_000: 0, 16_000: 1} {
		leader := &api.LeaderStatus{LeaseSilent: map[string]fsm.Millis{"n1": silent}}
		got := View{State: log.State(), Group: api.ClusterStatus{Leader: "n2"}, Leader: leader, Now: expiry}.leaseAlerts()
		if len(got) != count || count > 0 && (got[0].Kind != api.AlertFailoverPending || !strings.Contains(got[0].Hint, "not renewing")) {
			t.Errorf("after %s without a renewal: got %+v, want %d alerts", silent.Std(), got, count)
		}
	}

	log.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway})
	want("n2", 0, api.AlertFailoverPending, "from node n1 to node n2 at about "+alertTime(expiry+fsm.Time(fsm.LeaseMargin)))
	rebooted := View{State: log.State(), Leader: &api.LeaderStatus{Booted: expiry, Since: expiry, GraceUntil: expiry + 300_000}}
	if a := rebooted.failoverPending(log.State().PlanFailovers("n1")[0]); !strings.Contains(a.Message, "at about "+alertTime(expiry+300_000)) {
		t.Errorf("after a power failure: %s", a.Message)
	}
	log.Must(t, fsm.FailoverStart{ID: fsm.NewID(), Project: "db", From: "n1", Expired: log.State().Lease("n1").RenewIndex})
	want("n2", 0, "", "")
}

func TestAPendingFailoverCountsArchivedCommits(t *testing.T) {
	log := fsmtest.NewArchived(t, "orders", "users")
	base := func(name string) fsm.DatabaseBase {
		return fsm.DatabaseBase{Service: name, Volume: name, Archive: name, Timeline: 1, Time: 100}
	}
	want := func(loss string, bases ...fsm.DatabaseBase) {
		t.Helper()
		log.Must(t, fsm.SnapshotCopy{Ref: log.AddBases(t, "shop", "", bases...).Ref(), Node: "n2"})
		s := log.State()
		if got := (View{State: s}).failoverPending(s.PlanFailover(s.Project("shop"), "n1", "", 0)).Hint; !strings.HasPrefix(got, "to keep "+loss) {
			t.Errorf("the hint is %q, want the loss of %q", got, loss)
		}
	}
	want("the writes after")
	want("the commits that are not archived yet and the writes to users after", base("orders"))
	want("the commits that are not archived yet, check", base("orders"), base("users"))
	log.Must(t, fsm.ArchiveStatus{Project: "shop", Problem: fsm.ArchiveProblem{Node: "n1", Failing: "timeout"}})
	want("the writes after", base("orders"), base("users"))
}
