package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
)

// wantTrash compares the entries, written as name@node/generation with "!" if they are being purged, and returns their IDs.
func (m *machine) wantTrash(want string) (ids []string) {
	m.t.Helper()
	var got []string
	for _, e := range m.state().Trash() {
		text := fmt.Sprintf("%s@%s/%d", e.Name, e.Node, e.Generation)
		if e.Purging {
			text += "!"
		}
		got, ids = append(got, text), append(ids, e.ID)
	}
	if strings.Join(got, " ") != want {
		m.t.Fatalf("the trash has %q, want %q", got, want)
	}
	return ids
}

func (m *machine) wantGeneration(node string, want uint64) {
	m.t.Helper()
	if got := m.state().Project("blog").VolumeGeneration("data", node); got != want {
		m.t.Fatalf("%s uses generation %d, want %d", node, got, want)
	}
}

func forTrash(t *testing.T) *machine {
	m := forServices(t)
	if m.f.Level() < Level9 {
		m.ok(ClusterLevel{Level: Level9})
	}
	return m
}

func TestNamesakeStartsEmptyUntilTrashIsRestored(t *testing.T) {
	m := forTrash(t)
	m.serve(exclusive(1), "n1")
	m.ok(ProjectDelete{Name: "blog"})
	old := m.wantTrash("data@n1/0")
	m.finishAllRepairs()

	live := m.serve(exclusive(2), "n2")
	wantMove := func(from, to string) {
		t.Helper()
		m.wantVolumeNodes(live, to)
		if s, d := m.state(), m.deployment(live); s.CheckVolumePlacement(d, from) == nil || s.CheckVolumePlacement(d, to) != nil {
			t.Errorf("the service may start on %s, or may not start on %s", from, to)
		}
	}
	m.wantGeneration("n1", 1)
	if !m.state().ProjectDeleted(m.state().TrashEntry(old[0])) {
		t.Error("the entry belongs to the new project")
	}
	m.refuse(errs.Conflict, TrashRestore{Project: "blog", IDs: old})
	m.ok(ProjectStop{Project: "blog"})
	m.finishAllRepairs()
	m.refuse(errs.NotFound, TrashRestore{Project: "other", IDs: old})
	m.ok(TrashRestore{Project: "blog", IDs: old})
	replaced := m.wantTrash("data@n2/0")
	m.wantVolumes("data@n1")
	m.wantGeneration("n1", 0)
	wantMove("n2", "n1")

	m.ok(TrashRestore{Project: "blog", IDs: replaced})
	m.wantTrash("data@n1/0")
	wantMove("n1", "n2")
}

func TestTrashRestoreCreatesTheProject(t *testing.T) {
	m := forTrash(t)
	m.serve(exclusive(1), "n1")
	m.reassign("blog", "n1", "n2", 0, "data")
	m.ok(ProjectDelete{Name: "blog"})
	ids := m.wantTrash("data@n1/0 data@n2/0") // the stale volume too
	m.ok(TrashRestore{Project: "blog", IDs: ids[1:]})
	m.wantVolumes("data@n2")
	m.wantGeneration("n1", 1)
	m.wantVolumeNodes(m.begin(exclusive(2), "n2"), "n2")
}

// The Docker volume still has the label of the deleted project, and another service of the new one starts first.
func TestARestoredVolumeDoesNotReturnToTheTrashWithItsDisk(t *testing.T) {
	m := forTrash(t)
	m.serve(exclusive(1), "n1")
	m.ok(ProjectDelete{Name: "blog"})
	m.ok(TrashRestore{Project: "blog", IDs: m.wantTrash("data@n1/0")})
	m.ok(VolumesReport{Project: "blog", Node: "n1", Volumes: []FoundVolume{{Name: "data"}}})
	if m.state().Project("blog").Volumes[0].Missing == "" {
		t.Fatal("the volume is not missing")
	}
	m.ok(TrashAdd{Project: "blog", Name: "data", Node: "n1", Reason: "left by a deleted project"})
	m.wantTrash("")
}

func TestARestoredProjectStartsOnItsOriginalData(t *testing.T) {
	for _, scaledDown := range []bool{false, true} {
		m := forTrash(t)
		m.serve(exclusive(1), "n2")
		two := exclusive(2)
		two.Spec.Replicas, two.Spec.Container.Overlap = 2, true
		m.serve(two, "n1", "n2")
		if scaledDown {
			m.serve(exclusive(3), "n2")
		}
		m.finishAllRepairs()
		m.ok(ProjectDelete{Name: "blog"})
		ids := m.wantTrash("data@n1/0 data@n2/0")
		if reason := m.state().TrashEntry(ids[0]).Reason; (reason == TrashedWithProject) == scaledDown {
			t.Errorf("scaled down: %t; the added replica's reason is %q", scaledDown, reason)
		}
		m.ok(TrashRestore{Project: "blog", IDs: ids})
		unbuilt := &Deployment{Project: "blog", Spec: exclusive(4).Spec}
		unbuilt.Spec.Replicas = 1
		if nodes := m.state().VolumeNodes(unbuilt); len(nodes) != 1 || nodes[0] != "n2" {
			t.Errorf("scaled down: %t; the data is on %v", scaledDown, nodes)
		}
	}
}

func TestTrashKeepsTheVariablesOfADeletedProject(t *testing.T) {
	m := forTrash(t)
	m.serve(exclusive(1), "n1")
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"KEY": box("old"), "URL": box("old")}})
	m.ok(TrashAdd{Project: "blog", Name: "files", Node: "n1", Index: m.index, Reason: "deleted earlier"})
	m.ok(ProjectDelete{Name: "blog"})
	m.ok(ProjectCreate{Name: "blog"})
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"URL": box("new")}})
	ids := m.wantTrash("files@n1/0 data@n1/0")
	if env := m.state().Project("blog").Env; len(env) != 1 || len(m.state().TrashEntry(ids[0]).Env) != 2 {
		t.Fatalf("the new project has the variables %v, or the earlier entry has none", names(env))
	}
	m.refuse(errs.Conflict, TrashRestore{Project: "blog", IDs: ids[1:]})
	m.ok(TrashRestore{Project: "blog", IDs: ids[1:], KeepVariables: true})
	if env := m.state().Project("blog").Env; !env["KEY"].equal(box("old")) || !env["URL"].equal(box("new")) {
		t.Errorf("the restored project has the variables %v", env)
	}
	m.ok(ProjectDelete{Name: "blog"})
	if !m.state().TrashEntry(ids[0]).Env["URL"].equal(box("old")) {
		t.Error("an entry got the variables of a later project")
	}
	if m.ok(TrashPurge{Project: "blog", ID: ids[0]}); m.state().TrashEntry(ids[0]).Env != nil {
		t.Error("a purged entry keeps its variables until its node reports")
	}
}

func TestTrashKeepsTheVariablesFromADeploymentsFlags(t *testing.T) {
	m := forTrash(t)
	m.ok(ProjectCreate{Name: "blog"})
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"OVERRIDDEN": box("project")}})
	create := exclusive(1)
	create.Spec.Env = map[string]Sealed{"PASSWORD": box("flag"), "OVERRIDDEN": box("flag"), "CHANGED": box("flag"), "MODE": box("file")}
	create.SetBy = SetBy{EnvKey("MODE"): SetByFile}
	m.serve(create, "n1")
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"CHANGED": box("project")}})
	m.ok(ProjectDelete{Name: "blog"})
	m.ok(TrashRestore{Project: "blog", IDs: m.wantTrash("data@n1/0")})
	want := map[string]Sealed{"PASSWORD": box("flag"), "OVERRIDDEN": box("project"), "CHANGED": box("flag")}
	if env := m.state().Project("blog").Env; !maps.EqualFunc(env, want, Sealed.equal) {
		t.Errorf("the project has the variables %v", env)
	}
}

func TestVolumeDelete(t *testing.T) {
	m := forTrash(t)
	m.serve(exclusive(1), "n1")
	data := VolumeDelete{Project: "blog", Name: "data"}
	m.refuse(errs.Conflict, data)
	m.refuse(errs.NotFound, VolumeDelete{Project: "blog", Name: "other"})
	m.ok(ProjectStop{Project: "blog"})
	m.finishAllRepairs()
	folder := m.create(9, "blog")
	m.refuse(errs.Conflict, data)
	m.ok(DeploymentCancel{ID: folder})
	m.ok(data)
	first := m.wantTrash("data@n1/0")
	m.wantVolumes("")

	m.serve(exclusive(2), "n1")
	m.ok(ProjectStop{Project: "blog"})
	m.finishAllRepairs()
	m.ok(TrashRestore{Project: "blog", IDs: first})
	m.wantTrash("data@n1/1")
	m.reassign("blog", "n1", "n2", 0, "data")
	m.wantGeneration("n1", 2) // not the one in the trash
}

func TestDeletedVolumeDoesNotKeepAServiceFromItsFormerNode(t *testing.T) {
	for _, giveUp := range []Body{VolumeDelete{Project: "blog", Name: "cache"}, VolumeAcceptEmpty{Project: "blog"}} {
		m, b := forTrash(t), exclusive(1)
		b.Spec.Container.Volumes = append(b.Spec.Container.Volumes, Volume{Name: "cache", Path: "/cache"})
		m.serve(b, "n1")
		m.ok(ProjectStop{Project: "blog"})
		m.finishAllRepairs()
		m.reassign("blog", "n1", "n2", 0, "cache", "data")
		m.ok(VolumesReport{Project: "blog", Node: "n2", Volumes: []FoundVolume{{Name: "cache"}}})
		m.ok(giveUp)
		m.reassign("blog", "n2", "n1", 0, "data")
		if err := m.state().CheckVolumePlacement(m.deployment(b.ID), "n1"); err != nil || m.state().Project("blog").movedAway(m.deployment(b.ID), "n1") {
			t.Errorf("after %s, the service cannot start on the node with its data: %v", giveUp.Kind(), err)
		}
	}
}

// A stopped service can be assigned to another node after its volume was deleted, without ever creating a volume there.
func TestRestoredVolumeBringsItsServiceBackFromANodeThatNeverHadIt(t *testing.T) {
	m, b := forTrash(t), exclusive(1)
	b.Spec.Container.Volumes = append(b.Spec.Container.Volumes, Volume{Name: "cache", Path: "/cache"})
	m.serve(b, "n1")
	m.ok(ProjectStop{Project: "blog"})
	m.finishAllRepairs()
	m.ok(VolumeDelete{Project: "blog", Name: "data"})
	data := m.wantTrash("data@n1/0")
	m.reassign("blog", "n1", "n2", 0, "cache")
	m.ok(VolumeDelete{Project: "blog", Name: "cache"})
	m.ok(TrashRestore{Project: "blog", IDs: data})
	if got := m.deployment(b.ID).Targets; !slices.Equal(got, []string{"n1"}) {
		t.Errorf("the stopped service is assigned to %v, want n1", got)
	}
	if got := m.state().VolumeNodes(m.deployment(b.ID)); !slices.Equal(got, []string{"n1"}) {
		t.Errorf("the service would start on %v, want n1", got)
	}
}

func TestTrashEntryEnds(t *testing.T) {
	m := forTrash(t)
	m.serve(exclusive(1), "n1")
	m.ok(ProjectDelete{Name: "blog"})
	leftover := TrashAdd{Project: "blog", Name: "cache", Node: "n2", Reason: "left"}
	m.ok(leftover)
	m.ok(leftover)
	m.ok(TrashAdd{Project: "blog", Name: "files", Node: "n3", Reason: "writes"})
	ids := m.wantTrash("data@n1/0 cache@n2/0 files@n3/0")

	expired := TrashReport{ID: ids[0], Event: TrashExpired}
	m.refuse(errs.StaleReport, expired)
	week := Millis(TrashRetention.Milliseconds())
	for _, uptime := range []Millis{0, week, week + UptimeStep} {
		m.wantTrash("data@n1/0 cache@n2/0 files@n3/0") // a clock that is ahead expires nothing
		m.ok(ClusterUptime{Uptime: uptime})
		m.refuse(errs.StaleReport, expired)
		late := m.stamp(expired)
		late.Time = m.state().TrashEntry(ids[0]).ExpiresAt
		m.send(late)
	}
	m.ok(TrashPurge{Project: "blog", ID: ids[1]})
	m.wantTrash("data@n1/0! cache@n2/0! files@n3/0")
	m.refuse(errs.Conflict, TrashRestore{Project: "blog", IDs: ids[:1]})
	m.ok(TrashReport{ID: ids[0], Event: TrashGone})
	m.loseNode("n3")
	m.wantTrash("cache@n2/0!")
}

func TestAnEntryOutlastsTheLossOfItsNode(t *testing.T) {
	m := forTrash(t)
	m.serve(exclusive(1), "n2")
	m.ok(ProjectDelete{Name: "blog"})
	expired := TrashReport{ID: m.wantTrash("data@n2/0")[0], Event: TrashExpired}
	m.ok(NodeStatus{ID: "n2", State: NodeLost})
	for m.state().Uptime().Std() <= TrashRetention {
		m.ok(ClusterUptime{Uptime: m.state().Uptime() + UptimeStep})
	}
	expiry := m.state().TrashEntry(expired.ID).ExpiresAt
	for _, b := range []Body{expired, NodeStatus{ID: "n2", State: NodeReady}, expired} {
		late := m.stamp(b)
		late.Time = expiry
		m.send(late)
	}
	m.wantTrash("data@n2/0")
}

func TestPurgeForgetsUnusedGenerations(t *testing.T) {
	m := forTrash(t)
	m.serve(exclusive(1), "n1")
	m.ok(ProjectStop{Project: "blog"})
	m.finishAllRepairs()
	m.ok(VolumeDelete{Project: "blog", Name: "data"})
	m.ok(TrashAdd{Project: "blog", Name: "source-web", Node: "n1", Reason: "writes"})
	for _, id := range m.wantTrash("data@n1/0 source-web@n1/0") {
		m.ok(TrashReport{ID: id, Event: TrashGone})
	}
	m.wantGeneration("n1", 1) // the stopped service may be starting with it
	if got := m.state().Project("blog").VolumeGenerations; len(got) != 1 {
		t.Errorf("the project has the generations %v", got)
	}
}

func TestRetryFindsTheVolumeOfAFailedDeployment(t *testing.T) {
	m := forTrash(t)
	failed := m.begin(exclusive(1), "n2")
	m.until(failed, PhaseHealthCheck)
	m.ok(DeploymentCancel{ID: failed})
	m.ok(NodeStatus{ID: "n2", State: NodeAway})
	m.wantVolumeNodes(failed, "n2") // before the node has looked at the volume
	m.ok(NodeStatus{ID: "n2", State: NodeReady})
	m.ok(VolumeKeep{Project: "blog", Deployment: failed, Name: "data", Node: "n2"})
	m.finishAllRepairs()
	m.wantVolumeNodes(failed, "n2")
	m.wantVolumes("data@n2")

	m.ok(VolumeKeep{Project: "blog", Deployment: failed, Name: "data", Node: "n2"})
	m.wantTrash("")
}

func TestTheVolumeOfAFailedDeploymentGoesToTheTrashIfItsRetryStartedElsewhere(t *testing.T) {
	m := forTrash(t)
	failed := m.begin(exclusive(1), "n2")
	m.until(failed, PhaseHealthCheck)
	m.ok(DeploymentCancel{ID: failed})
	m.finishAllRepairs()
	retry := m.begin(exclusive(2), "n1")
	m.until(retry, PhaseHealthCheck)
	m.ok(VolumeKeep{Project: "blog", Deployment: failed, Name: "data", Node: "n2"})
	m.until(retry, PhaseActive)
	if m.wantVolumes("data@n1"); m.state().TrashEntryOf("blog", "data", "n2", 0) == nil {
		t.Error("the failed deployment's data is not in the trash")
	}
}

func TestTheVolumeOfAFailedDeploymentDoesNotStayBehindItsService(t *testing.T) {
	m := forTrash(t)
	m.until(m.begin(exclusive(1), "n2"), PhaseActive)
	next := exclusive(2)
	next.Spec.Container.Volumes = append(next.Spec.Container.Volumes, Volume{Name: "uploads", Path: "/uploads"})
	failed := m.begin(next, "n2")
	m.until(failed, PhaseHealthCheck)
	m.ok(DeploymentCancel{ID: failed})
	m.ok(MoveStart{ID: nth(3), Project: "blog", To: "n1"})
	m.ok(VolumeKeep{Project: "blog", Deployment: failed, Name: "uploads", Node: "n2"})
	m.wantVolumes("data@n2")
	m.wantTrash("uploads@n2/0")
}

func TestEntriesWithTheSameVariablesAreRestoredOneByOne(t *testing.T) {
	m := forTrash(t)
	m.serve(exclusive(1), "n1")
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"KEY": box("old")}})
	m.ok(TrashAdd{Project: "blog", Name: "files", Node: "n1", Index: m.index, Reason: "deleted earlier"})
	m.ok(ProjectDelete{Name: "blog"})
	for _, id := range m.wantTrash("files@n1/0 data@n1/0") {
		m.ok(TrashRestore{Project: "blog", IDs: []string{id}})
	}
}

func TestEntriesWithDifferentVariablesAreNotRestoredTogether(t *testing.T) {
	m := forTrash(t)
	for n, name := range []string{"data", "files"} {
		b := exclusive(n + 1)
		b.Spec.Container.Volumes = []Volume{{Name: name, Path: "/data"}}
		m.serve(b, "n1")
		m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"PASSWORD": box(name)}})
		m.ok(ProjectDelete{Name: "blog"})
		m.finishAllRepairs()
	}
	ids := m.wantTrash("data@n1/0 files@n1/0")
	m.refuse(errs.Conflict, TrashRestore{Project: "blog", IDs: ids})
	m.ok(ProjectCreate{Name: "blog"})
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"PASSWORD": box("data")}})
	m.refuse(errs.Conflict, TrashRestore{Project: "blog", IDs: ids, ReplaceVariables: true})
	m.ok(ProjectDelete{Name: "blog"})
	m.ok(TrashRestore{Project: "blog", IDs: ids[:1]})
	m.ok(TrashRestore{Project: "blog", IDs: ids[1:], KeepVariables: true})
	if got := m.state().Project("blog").Env["PASSWORD"]; !got.equal(box("data")) {
		t.Errorf("the password is %+v", got)
	}
}

func TestUnreachableDataDoesNotReplaceAVolume(t *testing.T) {
	m := forTrash(t)
	m.serve(exclusive(1), "n1")
	m.ok(ProjectStop{Project: "blog"})
	m.finishAllRepairs()
	m.ok(TrashAdd{Project: "blog", Name: "data", Node: "n2", Reason: "left by a failed deployment"})
	restore := TrashRestore{Project: "blog", IDs: m.wantTrash("data@n2/0")}
	m.ok(NodeStatus{ID: "n2", State: NodeLost})
	m.refuse(errs.Conflict, restore)
	m.ok(NodeStatus{ID: "n2", State: NodeReady})
	m.ok(restore)
	m.wantVolumes("data@n2")
}

func TestAnEntryThatMayHaveNoDataIsNotRestored(t *testing.T) {
	m := forTrash(t)
	m.serve(exclusive(1), "n1")
	m.ok(ProjectDelete{Name: "blog"})
	m.finishAllRepairs()
	m.ok(DeploymentCancel{ID: m.begin(exclusive(2), "n1")}) // it may have created the volume
	m.finishAllRepairs()
	m.ok(TrashRestore{Project: "blog", IDs: m.wantTrash("data@n1/0")})
	undo := TrashRestore{Project: "blog", IDs: m.wantTrash("data@n1/1")}
	m.refuse(errs.Conflict, undo)
	m.ok(TrashReport{ID: undo.IDs[0], Event: TrashMeasured})
	m.ok(undo)
}

func TestAFormerTargetDoesNotRecordASecondCopy(t *testing.T) {
	m := forTrash(t)
	id := m.begin(exclusive(1), "n2")
	m.until(id, PhaseHealthCheck)
	m.ok(NodeStatus{ID: "n2", State: NodeAway})
	m.ok(DeploymentAssign{ID: id, Phase: PhaseHealthCheck, Builder: "n1", Targets: []string{"n3"}, Reason: "unreachable"})
	m.ok(DeploymentCancel{ID: id})
	m.ok(VolumeKeep{Project: "blog", Deployment: id, Name: "data", Node: "n3"})
	m.ok(NodeStatus{ID: "n2", State: NodeReady})
	m.ok(VolumeKeep{Project: "blog", Deployment: id, Name: "data", Node: "n2"})
	m.wantVolumes("data@n3")
	m.wantTrash("data@n2/0")
}

func TestALateRepairDoesNotRecordADeletedVolume(t *testing.T) {
	m := forTrash(t)
	old := m.serve(exclusive(1), "n2")
	m.ok(RepairOrder{Repair: RepairPlace, Node: "n2", Project: "blog", Deployment: old})
	late := collect(m.state().PendingRepairs("n2"))[0]
	m.ok(NodeStatus{ID: "n2", State: NodeLost})
	m.ok(ProjectStop{Project: "blog"})
	m.ok(VolumeDelete{Project: "blog", Name: "data"})
	m.serve(exclusive(2), "n3")
	m.ok(NodeStatus{ID: "n2", State: NodeReady})
	m.ok(RepairReport{ID: late.ID, Node: "n2", Attempt: 1, Instance: Instance{Node: "n2", Container: "c"}})
	m.wantVolumes("data@n3")
}

func TestALateRestartDoesNotReviveOneOfTwoVolumes(t *testing.T) {
	m, b := forTrash(t), exclusive(1)
	b.Spec.Container.Volumes = []Volume{{Name: "cache", Path: "/cache"}, {Name: "data", Path: "/data"}}
	m.ok(RepairOrder{Repair: RepairRestart, Node: "n2", Project: "blog", Deployment: m.serve(b, "n2")})
	late := collect(m.state().PendingRepairs("n2"))[0]
	m.ok(NodeStatus{ID: "n2", State: NodeLost})
	m.ok(ProjectStop{Project: "blog"})
	m.ok(VolumeDelete{Project: "blog", Name: "cache"})
	m.ok(RepairReport{ID: late.ID, Node: "n2", Attempt: 1, Instance: Instance{Node: "n2"}})
	m.wantVolumes("data@n2")
}

func TestALatePlacementDoesNotAddAnEmptyCopy(t *testing.T) {
	m, b := forTrash(t), exclusive(1)
	b.Spec.Replicas = 1
	id := m.serve(b, "n1")
	m.loseNode("n1")
	m.ok(VolumeAcceptEmpty{Project: "blog"})
	m.ok(RepairOrder{Repair: RepairPlace, Node: "n2", Project: "blog", Deployment: id})
	m.ok(NodeStatus{ID: "n2", State: NodeLost})
	m.ok(RepairOrder{Repair: RepairPlace, Node: "n3", Project: "blog", Deployment: id})
	m.placeAll("n3")
	m.ok(NodeStatus{ID: "n2", State: NodeReady})
	m.placeAll("n2")
	m.wantVolumes("data@n3")
	if pending := collect(m.state().PendingRepairs("n2")); m.deployment(id).Serves("n2") || len(pending) != 1 || pending[0].Kind != RepairCleanup {
		t.Errorf("the instances are %+v, and the repairs %+v", m.deployment(id).Instances, pending)
	}
}

func TestARestoreThatReplacesVariablesCanBeUndone(t *testing.T) {
	m := forTrash(t)
	m.serve(exclusive(1), "n1")
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"PASSWORD": box("old")}})
	m.ok(ProjectDelete{Name: "blog"})
	m.finishAllRepairs()
	m.serve(exclusive(2), "n1")
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"PASSWORD": box("new"), "OTHER": box("new")}})
	m.ok(ProjectStop{Project: "blog"})
	m.finishAllRepairs()
	for _, want := range []string{"old", "new", "old"} {
		restore := TrashRestore{Project: "blog", IDs: []string{m.state().Trash()[0].ID}}
		m.refuse(errs.Conflict, restore)
		restore.ReplaceVariables = true
		m.ok(restore)
		if env := m.state().Project("blog").Env; !env["PASSWORD"].equal(box(want)) || !env["OTHER"].equal(box("new")) {
			t.Fatalf("the variables are %v, want the %s password", env, want)
		}
	}
	m.ok(ProjectDelete{Name: "blog"})
	trash := m.state().Trash()
	if !trash[0].Env["PASSWORD"].equal(box("new")) || !trash[1].Env["PASSWORD"].equal(box("old")) {
		t.Errorf("after a deletion, the volumes have the variables %v and %v", trash[0].Env, trash[1].Env)
	}
}

func TestAFirstDeploymentWarnsOfAllDeletedVolumes(t *testing.T) {
	m := forTrash(t)
	for n := range 2 {
		m.serve(exclusive(n+1), "n1")
		if text, _ := m.state().DescribeDeletedData("blog", m.state().VolumeUses(m.state().ActiveOf(m.state().Project("blog"))), true); text != "" {
			t.Errorf("a project that has the volume gets the warning %q", text)
		}
		m.ok(ProjectDelete{Name: "blog"})
		m.finishAllRepairs()
		text, command := m.state().DescribeDeletedData("blog", nil, true)
		if command != "kontiki volume trash restore "+m.state().Trash()[n].ID || strings.Contains(text, "more than once") != (n > 0) {
			t.Errorf("after deletion %d, the warning is %q, with %q", n+1, text, command)
		}
	}
}

func TestTheWarningOfDeletedDataNamesEveryReplicaAndNoLeftover(t *testing.T) {
	m := forTrash(t)
	b := exclusive(1)
	b.Spec.Replicas, b.Spec.Container.Overlap = 2, true
	m.serve(b, "n1", "n2")
	m.ok(ProjectDelete{Name: "blog"})
	m.ok(TrashAdd{Project: "blog", Name: "data", Node: "n3", Reason: TrashedLeftover})
	ids := m.wantTrash("data@n1/0 data@n2/0 data@n3/0")
	if text, command := m.state().DescribeDeletedData("blog", nil, true); command != "kontiki volume trash restore "+strings.Join(ids[:2], " ") || strings.Contains(text, "more than once") {
		t.Errorf("the warning is %q, with %q", text, command)
	}
}

func TestReplacedVariablesStayWithEveryVolumeThatMayNeedThem(t *testing.T) {
	m := forTrash(t)
	for n, password := range []string{"old", "new"} {
		if n > 0 {
			m.ok(ProjectDelete{Name: "blog"})
			m.finishAllRepairs()
		}
		m.serve(withUploads(exclusive(n+1)), "n1")
		m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"PASSWORD": box(password)}})
	}
	m.ok(ProjectStop{Project: "blog"})
	m.finishAllRepairs()
	ids := m.wantTrash("data@n1/0 uploads@n1/0")
	m.refuse(errs.Conflict, TrashRestore{Project: "blog", IDs: ids[1:], ReplaceVariables: true})
	m.ok(VolumeDelete{Project: "blog", Name: "data"})
	m.refuse(errs.Conflict, TrashRestore{Project: "blog", IDs: m.wantTrash("data@n1/0 uploads@n1/0 data@n1/1")[1:], ReplaceVariables: true})
	m.ok(TrashRestore{Project: "blog", IDs: ids[1:], ReplaceVariables: true})
	ids = m.wantTrash("data@n1/0 data@n1/1 uploads@n1/1")
	for i, want := range []string{"old", "new", "new"} {
		if e := m.state().TrashEntry(ids[i]); !e.Env["PASSWORD"].equal(box(want)) {
			t.Errorf("entry %d has the variables %v, want the %s password", i, e.Env, want)
		}
	}
	m.ok(ProjectDelete{Name: "blog"})
	last := m.wantTrash("data@n1/0 data@n1/1 uploads@n1/1 uploads@n1/0")[3]
	m.refuse(errs.Conflict, TrashRestore{Project: "blog", IDs: []string{last, ids[1]}})
	m.ok(TrashRestore{Project: "blog", IDs: ids[1:]})
	if got := m.state().Project("blog").Env["PASSWORD"]; !got.equal(box("new")) {
		t.Errorf("the password is %v, want the new one", got)
	}
}

func TestTheWarningOfDeletedDataDoesNotMixDeletions(t *testing.T) {
	m := forTrash(t)
	m.serve(withUploads(exclusive(1)), "n1")
	m.ok(ProjectDelete{Name: "blog"})
	m.finishAllRepairs()
	m.serve(exclusive(2), "n1")
	m.ok(ProjectDelete{Name: "blog"})
	ids := m.wantTrash("data@n1/0 uploads@n1/0 data@n1/1")
	const restore = "kontiki volume trash restore "
	if _, command := m.state().DescribeDeletedData("blog", nil, true); command != restore+ids[2] {
		t.Errorf("without volumes, the command is %q", command)
	}
	if text, command := m.state().DescribeDeletedData("blog", []VolumeUse{{Name: "uploads"}}, true); command != restore+ids[2] || !strings.Contains(text, "data, uploads") {
		t.Errorf("with a volume of the first deletion, the warning is %q, with %q", text, command)
	}
}

func TestARestoreReplacesAPasswordFromAFlagAndIsNotStartedWithoutIt(t *testing.T) {
	m := forTrash(t)
	for n, password := range []string{"old", "new"} {
		if n > 0 {
			m.ok(ProjectDelete{Name: "blog"})
			m.finishAllRepairs()
		}
		b := exclusive(n + 1)
		b.Spec.Env = map[string]Sealed{"PASSWORD": box(password)}
		m.serve(b, "n1")
	}
	m.ok(ProjectStop{Project: "blog"})
	m.finishAllRepairs()
	m.refuse(errs.Conflict, DeploymentRollback{ID: nth(3), Project: "blog", Variables: true})
	restore := TrashRestore{Project: "blog", IDs: m.wantTrash("data@n1/0")}
	m.refuse(errs.Conflict, restore)
	restore.ReplaceVariables = true
	m.ok(restore)
	if e := m.state().Trash()[0]; !e.Env["PASSWORD"].equal(box("new")) {
		t.Errorf("the replaced volume has the variables %v", e.Env)
	}
	scale := []ServiceUpdate{{Replicas: new(Replicas(1))}}
	for _, change := range []ProjectEnv{{Set: map[string]Sealed{"OTHER": box("1")}}, {Unset: []string{"PASSWORD"}}, {Set: map[string]Sealed{"PASSWORD": box("old")}}} {
		change.Project = "blog"
		m.ok(change)
		m.refuse(errs.Conflict, ProjectStart{ID: nth(3), Project: "blog"})
		m.refuse(errs.Conflict, ProjectConfigure{ID: nth(3), Project: "blog", Services: scale})
	}
	if _, err := m.state().Derive(m.state().Project("blog"), OperationUpdate, scale); err == nil {
		t.Error("the plan for scaling does not show the refusal")
	}
	if p := m.state().Project("blog"); len(p.RestoredVariables(&Deployment{Operation: OperationAddDatabase, EnvIndex: 1, CreateIndex: 1 << 40})) != 1 {
		t.Error("an operation that keeps the variables counts as a deployment of the restored ones")
	}
	m.ok(DeploymentRollback{ID: nth(3), Project: "blog", Variables: true})
	if d := m.deployment(nth(3)); !d.Spec.Env["PASSWORD"].equal(box("old")) || len(m.state().Project("blog").RestoredVariables(d)) > 0 {
		t.Errorf("the next deployment has the variables %v", d.Spec.Env)
	}
	m.ok(DeploymentStart{ID: nth(3), Builder: "n1", Targets: []string{"n1"}})
	m.until(nth(3), PhaseActive)
	if err := m.state().CheckAutomaticRollback(m.deployment(nth(3))); err == nil || !strings.Contains(err.Error(), "PASSWORD") {
		t.Errorf("an automatic rollback to the other password gets %v", err)
	}
}

func TestARestoreComparesTheProjectsAndTheRunningValue(t *testing.T) {
	for _, c := range []struct {
		running, project, former string // the deleted value is "old"
		starts                   bool
	}{
		{running: "old", starts: true},
		{running: "old", project: "old", starts: true},
		{running: "old", project: "new", former: "new", starts: true},
		{running: "new", project: "old", former: "new"},
		{running: "new", project: "newer", former: "new"},
	} {
		m := forTrash(t)
		m.serve(exclusive(1), "n1")
		m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"PASSWORD": box("old")}})
		m.ok(ProjectDelete{Name: "blog"})
		m.finishAllRepairs()
		b := exclusive(2)
		b.Spec.Env = map[string]Sealed{"PASSWORD": box(c.running)}
		m.serve(b, "n1")
		if c.project != "" {
			m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"PASSWORD": box(c.project)}})
		}
		m.ok(ProjectStop{Project: "blog"})
		m.finishAllRepairs()
		restore := TrashRestore{Project: "blog", IDs: m.wantTrash("data@n1/0")}
		if c.former != "" {
			m.refuse(errs.Conflict, restore)
			restore.ReplaceVariables = true
		}
		m.ok(restore)
		s := m.state()
		former, kept := s.Trash()[0].Env["PASSWORD"]
		if kept != (c.former != "") || kept && !former.equal(box(c.former)) || !s.Project("blog").Env["PASSWORD"].equal(box("old")) || (s.checkRestoredVariables("blog") == nil) != c.starts {
			t.Errorf("%+v: the trash has %v, the project has %v, and a start gets %v", c, former, s.Project("blog").Env, s.checkRestoredVariables("blog"))
		}
	}
}

func TestTheTrashKeepsTheValueThatTheDataWasLastGiven(t *testing.T) {
	set := ProjectEnv{Project: "blog", Set: map[string]Sealed{"KEY": box("second")}}
	for _, c := range []struct {
		change     ProjectEnv
		rolledBack bool
		want       string
	}{{set, false, "first"}, {ProjectEnv{Project: "blog", Unset: []string{"KEY"}}, false, "first"}, {set, true, "second"}} {
		m := forTrash(t)
		m.serve(exclusive(1), "n1")
		m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"KEY": box("first")}})
		m.serve(exclusive(2), "n1")
		if m.ok(c.change); c.rolledBack {
			m.serve(exclusive(3), "n1")
			m.ok(DeploymentRollback{ID: nth(4), Project: "blog"})
			m.ok(DeploymentStart{ID: nth(4), Builder: "n1", Targets: []string{"n1"}})
			m.until(nth(4), PhaseActive)
		}
		m.ok(ProjectDelete{Name: "blog"})
		if env := m.state().Trash()[0].Env; !env["KEY"].equal(box(c.want)) {
			t.Errorf("%+v: the trash has %v", c, env)
		}
	}
}
