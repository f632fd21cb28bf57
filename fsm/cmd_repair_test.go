package fsm

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

func TestRepairOrderRefusals(t *testing.T) {
	m := three(t)
	good := RepairOrder{Repair: RepairFetchBlob, Node: "n1", Digest: digest("x"), Reason: "too few"}
	m.ok(good)
	m.refuse(errs.Exists, good)
	for _, b := range []RepairOrder{
		{Repair: "dance", Node: "n1"},
		{Repair: RepairFetchImage, Node: "n1", Project: "blog", Deployment: nth(1)}, // below Level8
		{Repair: RepairFetchBlob, Node: "n1", Digest: "x"},
		{Repair: RepairDropBlob, Node: "n1"},
		{Repair: RepairForget, Node: "n1", Project: "../.."},
		{Repair: RepairPlace, Node: "n1", Project: "blog", Deployment: "../.."},
		{Repair: RepairCleanup, Node: "n1", Project: "", Deployment: nth(1)},
	} {
		m.refuse(errs.BadCommand, b)
	}
	for _, object := range badObjects {
		m.refuse(errs.BadCommand, RepairOrder{Repair: RepairRemove, Node: "n1", Project: "blog", Object: object})
	}
	good.Node = "n9"
	m.refuse(errs.NotFound, good)
	good.Node = "n2"
	m.ok(good)
	if r := first(t, m.state().PendingRepairs("n2")); r.ID != fmt.Sprintf("r%d-1", m.index) || r.Attempt != 1 || r.Reason != "too few" || r.OrderedAt != m.lastTime() {
		t.Errorf("repair is %+v", r)
	}
}

// order orders a repair and returns its ID.
func (m *machine) order(b RepairOrder) string {
	m.t.Helper()
	m.ok(b)
	return fmt.Sprintf("r%d-1", m.index)
}

func TestRepairReport(t *testing.T) {
	m := three(t)
	id := m.order(RepairOrder{Repair: RepairFetchBlob, Node: "n1", Digest: digest("x")})
	m.refuse(errs.NotFound, RepairReport{ID: "r0-0", Node: "n1", Attempt: 1})
	m.refuse(errs.StaleReport, RepairReport{ID: id, Node: "n2", Attempt: 1})
	m.refuse(errs.StaleReport, RepairReport{ID: id, Node: "n1", Attempt: 2})
	m.refuse(errs.BadCommand, RepairReport{ID: id, Node: "n1", Attempt: 1, Digests: []string{"x"}})
	m.ok(RepairReport{ID: id, Node: "n1", Attempt: 1, Failed: true, Message: "no room"})
	if r := m.state().Repair(id); r.State != StepPending || r.Attempt != 2 || r.Message != "no room" || r.FinishedAt != 0 {
		t.Errorf("after a failure: %+v", r)
	}
	m.refuse(errs.StaleReport, RepairReport{ID: id, Node: "n1", Attempt: 1})
	m.ok(RepairReport{ID: id, Node: "n1", Attempt: 2, Digests: []string{digest("x")}})
	if r := m.state().Repair(id); r.State != StepDone || r.FinishedAt != m.lastTime() {
		t.Errorf("after success: %+v", r)
	}
	if got := held(m.state().Blob(digest("x"))); got != "n1" {
		t.Errorf("the blob is held by %s", got)
	}
	m.refuse(errs.StaleReport, RepairReport{ID: id, Node: "n1", Attempt: 2})
}

func TestRepairsUpdateANodesRecordedContent(t *testing.T) {
	m := three(t)
	d := m.activate(1, "blog")
	place := m.order(RepairOrder{Repair: RepairPlace, Node: "n3", Project: "blog", Deployment: d})
	m.ok(RepairReport{ID: place, Node: "n3", Attempt: 1, Instance: Instance{Node: "n2", Endpoint: "here"}})
	want := "n1=http://n1:80 n2=http://n2:80 n3=here" // a node can report only its own replica
	if got := instances(m.deployment(d)); got != want {
		t.Errorf("instances are %s, want %s", got, want)
	}
	clean := m.order(RepairOrder{Repair: RepairCleanup, Node: "n2", Project: "blog", Deployment: d})
	m.ok(RepairReport{ID: clean, Node: "n2", Attempt: 1})
	if got := instances(m.deployment(d)); got != "n1=http://n1:80 n3=here" {
		t.Errorf("after cleaning n2: %s", got)
	}
	drop := m.order(RepairOrder{Repair: RepairDropBlob, Node: "n2", Digest: digest(d)})
	m.ok(RepairReport{ID: drop, Node: "n2", Attempt: 1})
	if got := held(m.state().Blob(digest(d))); got != "n1" {
		t.Errorf("the source is held by %s", got)
	}
}

func instances(d *Deployment) string {
	var out []string
	for _, i := range d.Instances {
		out = append(out, i.Node+"="+i.Endpoint)
	}
	return strings.Join(out, " ")
}

// A killed process's report can arrive after its successor has removed the replaced deployment. The node must not then
// count as serving it, and must still be able to clean up.
func TestPlacedTooLateIsCleanedUp(t *testing.T) {
	m := three(t)
	old := m.activate(1, "blog")
	late := m.order(RepairOrder{Repair: RepairPlace, Node: "n3", Project: "blog", Deployment: old})
	again := m.order(RepairOrder{Repair: RepairPlace, Node: "n1", Project: "blog", Deployment: old})
	m.activate(2, "blog")
	m.ok(RepairReport{ID: late, Node: "n3", Attempt: 1, Instance: Instance{Node: "n3", Endpoint: "here"}})
	if d := m.deployment(old); d.Serves("n3") {
		t.Errorf("%s, %s, serves on %s", d.ID, d.Status, instances(d))
	}
	if r := first(t, m.state().PendingRepairs("n3")); r.Kind != RepairCleanup || r.Deployment != old {
		t.Errorf("n3 is ordered %+v", r)
	}
	m.ok(RepairReport{ID: again, Node: "n1", Attempt: 1, Instance: Instance{Node: "n1", Endpoint: "here"}})
	if d := m.deployment(old); !d.Serves("n1") {
		t.Errorf("n1 has served it all the time, and the state says %s", instances(d))
	}
}

// What is repaired may be gone by the time the report comes.
func TestRepairReportAfterItsObjectIsGone(t *testing.T) {
	m := three(t)
	for _, kind := range []RepairKind{RepairPlace, RepairCleanup} {
		id := m.order(RepairOrder{Repair: kind, Node: "n3", Project: "blog", Deployment: nth(9)})
		m.ok(RepairReport{ID: id, Node: "n3", Attempt: 1})
	}
	id := m.order(RepairOrder{Repair: RepairDropBlob, Node: "n3", Digest: digest("never seen")})
	m.ok(RepairReport{ID: id, Node: "n3", Attempt: 1})
}

// The newest thousand finished repairs are kept for reference. Pending repairs are always kept.
func TestRepairsArePruned(t *testing.T) {
	testtier.Slow(t)
	m := three(t)
	open := m.order(RepairOrder{Repair: RepairFetchBlob, Node: "n3", Digest: digest("open")})
	oldest, newest := "", ""
	for i := range 2*keepRepairs + 1 {
		id := m.order(RepairOrder{Repair: RepairDropBlob, Node: "n1", Digest: digest(fmt.Sprint(i))})
		m.ok(RepairReport{ID: id, Node: "n1", Attempt: 1})
		if newest = id; i == 0 {
			oldest = id
		}
	}
	s := m.state()
	if s.Repair(open) == nil || s.Repair(newest) == nil || s.Repair(oldest) != nil {
		t.Errorf("open %v, newest %v, oldest %v", s.Repair(open), s.Repair(newest), s.Repair(oldest))
	}
	if n := count(s.Repairs()); n < keepRepairs || n > 2*keepRepairs {
		t.Errorf("%d repairs are kept", n)
	}
}

// If a release is replaced before a node places it, the node reports the order as done, without a replica.
func TestPlacedNothing(t *testing.T) {
	m := three(t)
	d := m.activate(1, "blog")
	id := m.order(RepairOrder{Repair: RepairPlace, Node: "n3", Project: "blog", Deployment: d})
	m.activate(2, "blog")
	m.ok(RepairReport{ID: id, Node: "n3", Attempt: 1})
	if got := instances(m.deployment(d)); got != "n1=http://n1:80 n2=http://n2:80" {
		t.Errorf("instances are %s", got)
	}
}

// badObjects are invalid orphan references. Some are paths, or names instead of IDs.
var badObjects = []string{"", "container", "container:", "container:../x", "container:web", "container:0123456789AB", "release:x", "release:../..",
	"image:0123456789ab", "build:x", "volume:0123456789ab", ":0123456789ab", "deep"}

func TestRepairObjects(t *testing.T) {
	m := three(t)
	id := m.activate(1, "blog")
	for _, b := range []RepairOrder{
		{Repair: RepairRemove, Object: "container:0123456789ab"},
		{Repair: RepairRemove, Object: "container:0123456789ac"}, // another one
		{Repair: RepairRemove, Object: "server:" + secret("x"), Project: "blog"},
		{Repair: RepairRemove, Object: "release:" + nth(5), Project: "blog", Deployment: nth(5)},
		{Repair: RepairRemove, Object: "build:" + digest("x")},
		{Repair: RepairRemove, Object: "image:" + digest("x")},
		{Repair: RepairPlace, Project: "blog", Deployment: id},
		{Repair: RepairPlace, Project: "blog", Deployment: id, Object: ObjectRelease},
		{Repair: RepairPlace, Project: "blog", Deployment: id, Object: ObjectCurrent},
		{Repair: RepairPlace, Project: "blog", Deployment: id, Object: ObjectWebroot},
		{Repair: RepairPlace, Project: "blog", Deployment: id, Object: ObjectContainer},
		{Repair: RepairPlace, Project: "blog", Deployment: id, Object: ObjectDeep},
		{Repair: RepairRestart, Project: "blog", Deployment: id},
		{Repair: RepairFetchBlob, Digest: digest("x"), Object: ObjectDamaged},
	} {
		b.Node = "n1"
		m.ok(b)
		m.refuse(errs.Exists, b)
	}
	for _, b := range []RepairOrder{
		{Repair: RepairRemove, Object: "release:" + nth(5)},
		{Repair: RepairRemove, Object: "release:" + nth(5), Project: "blog", Deployment: nth(6)},
		{Repair: RepairRemove, Object: "image:" + digest("x"), Project: "../.."},
		{Repair: RepairRemove, Object: "image:" + digest("x"), Deployment: "../.."},
		{Repair: RepairPlace, Project: "blog", Deployment: id, Object: "container:0123456789ab"},
		{Repair: RepairRestart, Project: "blog", Deployment: id, Object: ObjectDeep},
		{Repair: RepairRestart, Project: "blog"},
		{Repair: RepairPlace, Project: "blog", Deployment: id, Object: ObjectDamaged},
		{Repair: RepairFetchBlob, Digest: digest("x"), Object: ObjectDeep},
	} {
		b.Node = "n1"
		m.refuse(errs.BadCommand, b)
	}
}

// A restart updates the replica's details, but not its placement time.
func TestRestartReportsTheContainer(t *testing.T) {
	m := docked(t)
	id := m.serve(ofImage(1, "blog"), "n1")
	was := m.deployment(id).Instances[0]
	r := m.order(RepairOrder{Repair: RepairRestart, Node: "n1", Project: "blog", Deployment: id, Reason: "ill"})
	m.ok(RepairReport{ID: r, Node: "n1", Attempt: 1, Instance: Instance{Node: "n1", Container: "fresh", Restarts: 9}})
	if now := m.deployment(id).Instances[0]; now.Container != "fresh" || now.PlacedAt != was.PlacedAt || now.PlacedIndex != was.PlacedIndex || now.Restarts != 0 ||
		was.PlacedAt == 0 || was.PlacedIndex == 0 {
		t.Errorf("it was %+v and is %+v", was, now)
	}
}
