package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"kontiki/errs"
	"kontiki/internal/base/feature"
	"kontiki/internal/base/testtier"
	"kontiki/systemtest/released"
)

// volumeData returns a command that deletes, restores, moves or snapshots volumes of the project "blog", or a node's report
// about such work.
func (w *world) volumeData() Body {
	s, node := w.f.State(), rapid.SampledFrom([]string{"n1", "n2", "n3"}).Draw(w.T, "node")
	name, generation := rapid.SampledFrom([]string{"data", "data", "files"}).Draw(w.T, "volume"), rapid.Uint64Range(0, 2).Draw(w.T, "generation")
	failure := rapid.SampledFrom([]string{"", "", "", "", "", "disk full"}).Draw(w.T, "failure")
	w.created++
	deploy := exclusive(w.created)
	deploy.Spec.Container.Volumes[0].Name = name
	id := deploy.ID
	all := []Body{
		deploy, ProjectDelete{Name: "blog"}, ProjectStop{Project: "blog"}, ProjectStop{Project: "blog"},
		ClusterUptime{Uptime: s.Uptime() + Longest/4},
		w.groupCommand(node), w.groupCommand(node),
		VolumeDelete{Project: "blog", Name: name}, VolumeDelete{Project: "blog", Name: name, Node: node},
		TrashAdd{Project: "blog", Name: name, Node: node, Generation: generation, Reason: "left"},
		RecoveryStart{ID: id, Project: "blog", Volume: name, Node: node}, StaleVolumeSnapshot{Project: "blog", Name: name, Node: node, Generation: generation},
		ImageStored{Project: "blog", Image: digest("image"), Digest: someDigests.Draw(w.T, "digest")},
		SnapshotCreate{Project: "blog"}, MoveStart{ID: id, Project: "blog", To: node}, FailoverStart{ID: id, Project: "blog", From: node},
		NodeMachine{ID: node, Machine: name}, VolumeStray{Project: "blog", Name: name, Node: node, Generation: generation, Untracked: true},
		NodeRebalanced{ID: node, Index: s.Node(node).RebalanceIndex},
		NodeStatus{ID: node, State: NodeReady}, NodeStatus{ID: node, State: rapid.SampledFrom([]NodeState{NodeReady, NodeLost}).Draw(w.T, "state")},
	}
	if e := pick(w, "trash entry", slices.Values(s.Trash())); e != nil {
		event := rapid.SampledFrom([]TrashEvent{TrashMeasured, TrashExpired, TrashMissing, TrashGone}).Draw(w.T, "event")
		all = append(all, TrashRestore{Project: e.Project, IDs: []string{e.ID}}, TrashRestore{Project: e.Project, IDs: []string{e.ID}},
			TrashPurge{Project: e.Project, ID: e.ID}, TrashExport{Project: e.Project, ID: e.ID}, TrashReport{ID: e.ID, Event: event})
	}
	p := s.Project("blog")
	if p == nil {
		return oneOf(w, all)
	}
	if d := pick(w, "workload", s.WorkloadsOf("blog")); d != nil && len(d.Targets) > 0 {
		all = append(all, VolumeStray{Project: "blog", Name: name, Node: d.Targets[0], Generation: p.VolumeGeneration(name, d.Targets[0])})
		all = append(all, VolumeKeep{Project: "blog", Deployment: d.ID, Name: name, Node: d.Targets[0], Generation: p.VolumeGeneration(name, d.Targets[0])})
	}
	for _, r := range p.Volumes {
		found := FoundVolume{Name: r.Name, ID: rapid.SampledFrom([]string{"", "id"}).Draw(w.T, "found"), Generation: p.VolumeGeneration(r.Name, r.Node)}
		all = append(all, VolumesReport{Project: "blog", Node: r.Node, Volumes: []FoundVolume{found}})
		if r.Missing != "" {
			all = append(all, VolumeAcceptEmpty{Project: "blog"}, RecoveryStart{ID: id, Project: "blog", Volume: r.Name, Node: r.Node},
				VolumeRestore{Project: "blog", Data: KeptVolumes{Digest: digest("a"), Size: 1, Names: []string{r.Name}, From: r.Node, Holder: node}})
		}
	}
	for _, v := range p.StaleVolumes {
		stale := StaleVolumeDelete{Project: "blog", Name: v.Name, Node: v.Node, Generation: v.Generation}
		all = append(all, stale, StaleVolumeRemoved(stale), StaleVolumeSnapshot(stale))
	}
	var reports []Body
	for _, v := range s.VolumeSnapshots("blog") {
		switch {
		case v.Status == SnapshotPending && failure == "":
			reports = append(reports, SnapshotReport{Ref: v.Ref(), Root: digest("root")})
		case v.Status == SnapshotPending:
			reports = append(reports, SnapshotReport{Ref: v.Ref(), Error: failure})
		case v.Number == p.LastSnapshot:
			all = append(all, SnapshotCopy{Ref: v.Ref(), Node: node}, SnapshotHold{Ref: v.Ref()}, RestoreStart{ID: id, Project: "blog", Snapshot: v.Number})
		}
	}
	switch r := p.Restore; {
	case r.Active() && r.Move != nil:
		reports = append(reports, MoveReport{Project: "blog", ID: r.ID, Snapshot: r.Snapshot, Phase: r.Phase, Finished: failure == "", Error: failure})
	case r.Active():
		reports = append(reports, RestoreReport{Project: "blog", ID: r.ID, Phase: r.Phase, Existing: r.Volumes, Error: failure})
	case p.Failover.Active():
		reports = append(reports, FailoverReport{Project: "blog", ID: p.Failover.ID, Error: failure})
	}
	for d := range s.WorkloadsOf("blog") {
		switch {
		case d.AwaitsPlacement():
			reports = append(reports, DeploymentPlace{ID: d.ID, Workloads: map[string]Assignment{d.ID: {Nodes: []string{node}, Reason: "drawn"}}})
		case d.Status == StatusQueued && s.Has(feature.LeaderPlacement):
			reports = append(reports, DeploymentStart{ID: d.ID, Builder: node, Targets: []string{node}, PlaceLater: true})
		case !d.Status.Terminal():
			reports = append(reports, w.progress())
		}
	}
	for d := range s.DeploymentsIn(StatusRunning) {
		if d.IsParent() && d.AwaitsPlacement() {
			place := DeploymentPlace{ID: d.ID, Workloads: map[string]Assignment{}}
			for _, child := range s.Workloads(d) {
				place.Workloads[child.ID] = Assignment{Nodes: []string{node}, Reason: "drawn"}
			}
			reports = append(reports, place)
		}
	}
	for r := range s.Repairs() {
		if r.State == StepPending {
			reports = append(reports, RepairReport{ID: r.ID, Node: r.Node, Attempt: r.Attempt, Instance: Instance{Node: r.Node}})
		}
	}
	if len(reports) > 0 && oneOf(w, []bool{true, true, true, false}) {
		return oneOf(w, reports)
	}
	return oneOf(w, all)
}

// databaseCommand returns a command about an attached database of the project "blog", or about a member of its group.
func (w *world) databaseCommand() Body {
	s, node := w.f.State(), oneOf(w, []string{"n1", "n2", "n3"})
	w.created++
	id, spec, access := exclusive(w.created).ID, DefaultSpec(), ContainerAccess{Project: "blog", Service: "db", Node: node}
	spec.Replicas, spec.Network.Private, spec.Env = 1, true, map[string]Sealed{"DATABASE_URL": box("url")}
	spec.Container = Container{Postgres: PostgresArchived, Compose: &Compose{Worker: true}, Volumes: []Volume{{Name: "pg", Path: "/var/lib/postgresql/data"}}}
	add := DatabaseAdd{ID: id, Project: "blog", Create: true, ReuseVolume: oneOf(w, []bool{false, false, true}),
		Database: DatabaseChange{Service: "db", Engine: EnginePostgres, Variable: "DATABASE_URL", Image: &Image{Reference: "postgres:17"}, Spec: spec}}
	if err := add.Database.check(s, "blog"); err != nil {
		w.Fatalf("the database is invalid: %v", err)
	}
	dissolve := DatabaseDissolve{Node: node}
	if d := pick(w, "workload", s.WorkloadsOf("blog")); d != nil {
		dissolve.Deployment = d.ID
	}
	return oneOf(w, []Body{add, add, add, DatabaseUpdate{ID: id, Project: "blog", Mode: oneOf(w, []PostgresMode{PostgresArchived, PostgresReplicated})},
		DatabaseRemove{ID: id, Project: "blog"}, dissolve, w.groupCommand(node), w.groupCommand(node),
		DatabaseRecover{Project: "blog", Volume: "pg", Target: PointInTime{Service: "db", Base: 1, Time: 1}},
		ArchiveStatus{Project: "blog", Problem: ArchiveProblem{Node: node, Gap: "the disk is full"}},
		DatabaseShell(access), DatabaseDump(access), DatabaseImport(access)})
}

// disclosure returns a command that opens an old deployment, or records that a secret was read.
func (w *world) disclosure() Body {
	link := DeploymentLink{Hash: make([]byte, 32), TTL: minLinkTTL}
	if d := pick(w, "workload", w.f.State().WorkloadsOf("blog")); d != nil {
		link.ID = d.ID
	}
	return oneOf(w, []Body{link, VariableReveal{Project: "blog", Name: "KEY"}, SourceReveal{Project: "blog"}})
}

// oneOf chooses evenly, whereas rapid.SampledFrom prefers the first elements.
func oneOf[T any](w *world, all []T) T {
	return all[rand.New(rand.NewPCG(rapid.Uint64().Draw(w.T, "choice"), uint64(w.n))).IntN(len(all))]
}

// dataKey identifies a Docker volume.
type dataKey struct {
	project, name, node string
	generation          uint64
}

// listedData returns where the state lists each Docker volume. None may be listed twice, and no container may get one that is
// stale or in the trash.
func listedData(t *rapid.T, s *State) map[dataKey]string {
	all := map[dataKey]string{}
	add := func(k dataKey, as string) {
		if p := s.Project(k.project); all[k] != "" || as != "recorded" && p != nil && p.VolumeGeneration(k.name, k.node) == k.generation {
			t.Fatalf("%+v is %s, and also %q or the current generation", k, as, all[k])
		}
		all[k] = as
	}
	for p := range s.Projects("") {
		for _, r := range p.Volumes {
			if r.Missing == "" {
				add(dataKey{p.Name, r.Name, r.Node, p.VolumeGeneration(r.Name, r.Node)}, "recorded")
			}
		}
		for _, v := range p.StaleVolumes {
			add(dataKey{p.Name, v.Name, v.Node, v.Generation}, "stale")
		}
	}
	for _, e := range s.Trash() {
		add(dataKey{e.Project, e.Name, e.Node, e.Generation}, "in the trash")
	}
	return all
}

// forSeeds runs a property n times, or 50 times as often in `make faults`. It draws the same values in every run.
func forSeeds(t *testing.T, n int, property func(*testing.T, *rapid.T)) {
	if exhaustive {
		n *= 50
	}
	for seed := range n {
		dice := make([]byte, 1<<18)
		_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(dice) // cannot fail
		t.Run(fmt.Sprint(seed), func(t *testing.T) { rapid.MakeFuzz(func(rt *rapid.T) { property(t, rt) })(t, dice) })
	}
}

// The state forgets a volume's data only when its node reports that the data is gone.
func TestAnyCommandsKeepTrackOfVolumeData(t *testing.T) {
	logs, sent := testtier.Size(1, 10), map[Kind]bool{}
	forSeeds(t, logs, func(t *testing.T, rt *rapid.T) { keepTrackOfData(t, rt, sent) })
	for _, k := range Kinds() {
		if logs >= 10 && handlers[k].level == Level9 && !sent[k] {
			t.Errorf("no log had %s", k)
		}
	}
}

func keepTrackOfData(t *testing.T, rt *rapid.T, sent map[Kind]bool) {
	m := forTrash(t)
	m.serve(exclusive(1), "n1")
	m.reassign("blog", "n1", "n2", 0, "data") // leaves a stale volume
	m.placeAll("n2")
	w := &world{T: rt, f: m.f, serial: serial{1000}, created: 1}
	for i := range 226 {
		before, b := m.state(), w.volumeData()
		if i >= 220 {
			b = w.disclosure()
		} else if i%11 == 10 {
			b = w.databaseCommand()
		}
		r := m.send(w.stamp(b))[0]
		rt.Logf("%s %.150s: %v", b.Kind(), fmt.Sprintf("%+v", b), errOf(r))
		if errs.CodeOf(errOf(r)) == errs.Internal {
			rt.Fatalf("a defect: %v", r.Err)
		}
		sent[b.Kind()] = true
		checkInvariants(rt, before, m.state())
		now := listedData(rt, m.state())
		switch b.(type) {
		case TrashReport, StaleVolumeRemoved, VolumesReport:
			continue
		}
		for k, as := range listedData(rt, before) {
			if now[k] == "" {
				rt.Fatalf("%+v was %s, and is no longer listed", k, as)
			}
		}
	}
	restored := New()
	if err := restored.Restore(bytes.NewReader(snapshotBytes(t, m.f))); err != nil || hashOf(restored) != m.hash() {
		rt.Fatalf("the state differs after a restore: %v", err)
	}
}

// Random snapshots, restores, moves and failovers mean the same to this version and to the first release that has them.
func TestSystemReleasedVersionAppliesRandomVolumeLogs(t *testing.T) {
	testtier.Slow(t)
	m, b := forServices(t), newBoth(t, released.Third)
	m.serve(exclusive(1), "n1")
	forSeeds(t, 5, func(t *testing.T, rt *rapid.T) {
		b.t = t
		b.replay(m.log, Level1, Level8)
		w := &world{T: rt, f: b.f, serial: serial{1000}, created: 1}
		for range 200 {
			if body := w.volumeData(); handlers[body.Kind()].level <= Level8 {
				b.apply("a random log", logEntry{b.f.Applied() + 1, 1, EncodeEntry([][]byte{w.stamp(body).Encode()})})
			}
		}
	})
}
