package fsm

import (
	"slices"
	"testing"
)

// operateServices runs an operation until it is live, and returns the deployment's ID.
func (m *machine) operateServices(id string, b Body) string {
	m.t.Helper()
	m.ok(b)
	m.ok(DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1", "n2", "n3"}})
	m.runServices(id)
	if d := m.deployment(id); d.Status != StatusActive {
		m.t.Fatalf("deployment %d is %s: %s", d.Number, d.Status, m.lastEvent(id))
	}
	m.finishAllRepairs()
	return id
}

func TestLevel9DropsInferredOverlap(t *testing.T) {
	m := forServices(t)
	services := func(version int) []Service {
		return []Service{service("db", version, withVolume("data"), overlaps), service("backup", 1, withVolume("data"), overlaps),
			service("cache", 1, withVolume("cache"), overlaps), service("web", 1, withVolume("data"), overlaps, scaled(2))}
	}
	wantExclusive := func(id string, want ...string) {
		t.Helper()
		var got []string
		for _, w := range m.state().Workloads(m.deployment(id)) {
			if w.Spec.Exclusive() {
				got = append(got, w.Service)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("deployment %s has the exclusive services %v, want %v", id, got, want)
		}
	}
	first, second := m.deployServices(1, services(1)), m.deployServices(2, services(2))
	exported, err := m.state().ExportProject("shop")
	if err != nil {
		t.Fatal(err)
	}
	m.ok(ClusterLevel{Level: Level9})
	wantExclusive(first, "backup", "db")
	wantExclusive(second, "backup", "db")
	wantExclusive(m.operateServices(nth(3), ProjectRestart{ID: nth(3), Project: "shop"}), "backup", "db")
	// At level 9, a builder allows overlap only on request.
	wantExclusive(m.deployServices(4, services(2)))
	requested, err := m.state().ExportProject("shop")
	if err != nil {
		t.Fatal(err)
	}
	exported.ID, exported.Project.Name, requested.ID, requested.Project.Name = nth(5), "old", nth(6), "new"
	m.ok(exported)
	wantExclusive(exported.ID, "backup", "db")
	m.ok(requested)
	wantExclusive(requested.ID)
}

func TestLevel9DropsInferredOverlapOfEditedServices(t *testing.T) {
	m := forServices(t)
	m.deployServices(1, []Service{service("db", 1, withVolume("data"), overlaps), service("backup", 1, withVolume("data"), overlaps)})
	volumes := append([]Volume{{Name: "archive", Path: "/archive"}}, m.member(nth(1), "db").Spec.Container.Volumes...)
	m.operateServices(nth(2), ProjectConfigure{ID: nth(2), Project: "shop", Services: []ServiceUpdate{{Name: "db", Volumes: volumes}}})
	m.ok(ClusterLevel{Level: Level9})
	if !m.member(nth(2), "db").Spec.Exclusive() {
		t.Error("a restart would run two containers of the service")
	}
}

func TestApplyingVariablesKeepsEditedSettings(t *testing.T) {
	for _, editedAt := range []Level{Level8, Level9} {
		m := forServices(t)
		if editedAt == Level9 {
			m.ok(ClusterLevel{Level: Level9})
		}
		services := func(version int) []Service {
			return []Service{service("web", version), service("worker", version, scaled(2))}
		}
		m.deployServices(1, services(1))
		uploads := []Volume{{Name: "uploads", Path: "/uploads"}}
		m.operateServices(nth(2), ProjectConfigure{ID: nth(2), Project: "shop", Services: []ServiceUpdate{{Name: "web", Volumes: uploads}, {Name: "worker", Replicas: new(Replicas(3))}}})
		if editedAt == Level8 {
			m.ok(ClusterLevel{Level: Level9})
		}
		m.operateServices(nth(3), ProjectConfigure{ID: nth(3), Project: "shop", Services: []ServiceUpdate{{Name: "web", Resources: &Resources{Memory: 64 << 20}}}})
		m.operateServices(nth(4), ProjectRestart{ID: nth(4), Project: "shop"})
		for n := 5; n <= 6; n++ { // the second time, the variables of web are unchanged
			id := m.rollBack(n, DeploymentRollback{Variables: true})
			m.reportServices(id, services(2))
			m.runServices(id)
			web := m.member(id, "web")
			if c := web.Spec.Container; web.Status != StatusActive || web.Number != 5 || !slices.Equal(c.Volumes, uploads) || c.Resources.Memory != 64<<20 {
				t.Errorf("level %d: web #%d is %s with %+v", editedAt, web.Number, web.Status, c)
			}
			if got := m.state().ReplicasOf(m.deployment(id), "worker"); got != 3 {
				t.Errorf("level %d: worker has %d replicas", editedAt, got)
			}
		}
		if web := m.member(m.deployServices(7, services(2)), "web"); web.Edited() || web.HasVolumes() {
			t.Errorf("level %d: deploying the file kept the edits", editedAt)
		}
	}
}

func TestOperationsTakeOverWritableSourceFolders(t *testing.T) {
	m := forServices(t)
	m.ok(ClusterLevel{Level: Level9})
	uploads := func(s *Service) {
		s.Spec.Container.Compose = &Compose{Worker: true, Files: creation(1, "shop").Source.Digest,
			Mounts: []Mount{{Type: MountTree, Source: "uploads", Target: "/uploads", MayHoldData: true}}}
	}
	first := m.member(m.deployServices(1, []Service{service("web", 1, uploads)}), "web")
	node := first.Targets[0]
	m.ok(ProjectRestart{ID: nth(2), Project: "shop"})
	m.ok(DeploymentStart{ID: nth(2), Builder: "n2", Targets: []string{"n1", "n2", "n3"}})
	if next := m.member(nth(2), "web"); len(m.state().Displaced(next)) != 1 {
		t.Error("the old container keeps writing while the new one starts")
	}
	m.runServices(nth(2))
	m.ok(ProjectStop{Project: "shop"})
	m.finishAllRepairs()
	if !m.state().FilesInUse("shop", first.ID, node) {
		t.Error("a stopped service lost its files")
	}
	started := m.member(m.operateServices(nth(3), ProjectStart{ID: nth(3), Project: "shop"}), "web")
	if started.FilesOwner() != first.ID || !started.Serves(node) || started.Spec.Exclusive() {
		t.Errorf("the service runs on %v with the files of %s; exclusive: %v", started.Targets, started.FilesOwner(), started.Spec.Exclusive())
	}
	next := m.member(m.deployServices(4, []Service{service("web", 2, uploads)}), "web")
	if next.FilesOf != "" || m.state().FilesInUse("shop", first.ID, node) {
		t.Error("a deployment of new files kept the old copy")
	}
	for n, want := range map[int]bool{2: false, 3: false, 4: true} {
		logged := slices.ContainsFunc(m.deployment(nth(n)).Events, func(e Event) bool { return e.Message == "service web: any changes to /uploads are moved to the trash" })
		if logged != want {
			t.Errorf("deployment %d mentions the trash: %v", n, logged)
		}
	}
	if err := CheckVolumeName(first.SavedFolders()[0].Volume); err != nil {
		t.Error(err)
	}
	m.ok(ProjectStop{Project: "shop"})
	m.finishAllRepairs()
	id := m.declare(creation(5, "shop"), []Service{service("web", 3, uploads)})
	m.runServices(id)
	if !slices.ContainsFunc(collect(m.state().PendingRepairs(next.Targets[0])), func(r *Repair) bool { return r.Kind == RepairRetire && r.Deployment == next.ID }) {
		t.Error("nothing moves the folders of a stopped service to the trash")
	}
}

func TestChangingDiscardWritesTakesEffect(t *testing.T) {
	for _, createdAt := range []Level{Level8, Level9} {
		m := forServices(t)
		deploy := func(n int, discard bool) *Deployment {
			return m.member(m.deployServices(n, []Service{service("web", 1, func(s *Service) {
				s.Spec.Container.Compose = &Compose{Worker: true, Files: creation(1, "shop").Source.Digest, ExactFiles: createdAt == Level9,
					Mounts: []Mount{{Type: MountTree, Source: "app.ini", Target: "/app.ini", DiscardWrites: discard}}}
			})}), "web")
		}
		if createdAt == Level9 {
			m.ok(ClusterLevel{Level: Level9})
		}
		last := deploy(1, false)
		if createdAt == Level8 {
			m.ok(ClusterLevel{Level: Level9})
		}
		// Level 8 does not record the setting, so the service may have had it all along.
		for i, step := range []struct{ discard, replaced bool }{{true, createdAt == Level9}, {true, false}, {false, true}, {false, false}} {
			w := deploy(i+2, step.discard)
			if (w.ID != last.ID) != step.replaced || (len(w.Spec.WritableFolders()) == 0) != step.discard {
				t.Errorf("level %d, step %d: the service is #%d and keeps writes to %v", createdAt, i, w.Number, w.Spec.WritableFolders())
			}
			last = w
		}
	}
}
