package fsm

import (
	"strings"
	"testing"

	"kontiki/errs"
)

// wantVolumes compares the volumes of project blog, written as name@node with "!" if missing.
func (m *machine) wantVolumes(want string) {
	m.t.Helper()
	if got := listVolumes(m.state().Volumes(m.state().Project("blog"))); got != want {
		m.t.Fatalf("volumes are %q, want %q", got, want)
	}
}

func listVolumes(records []VolumeRecord) string {
	var out []string
	for _, r := range records {
		s := r.Name + "@" + r.Node
		if r.Missing != "" {
			s += "!"
		}
		out = append(out, s)
	}
	return strings.Join(out, " ")
}

func (m *machine) found(node, id string) {
	m.t.Helper()
	m.ok(VolumesReport{Project: "blog", Node: node, Volumes: []FoundVolume{{Name: "data", ID: id}}})
}

func (m *machine) loseNode(id string) {
	m.t.Helper()
	m.ok(NodeStatus{ID: id, State: NodeLost, Reason: "test"})
	m.ok(NodeRemove{ID: id})
}

// wantPlaceable compares the nodes on which the deployment may start.
func (m *machine) wantPlaceable(id, want string) {
	m.t.Helper()
	var got []string
	for n := range m.state().Nodes() {
		if m.state().CheckVolumePlacement(m.deployment(id), n.ID) == nil {
			got = append(got, n.ID)
		}
	}
	if strings.Join(got, " ") != want {
		m.t.Fatalf("the deployment may start on %v, want %q", got, want)
	}
}

func replicated(n int, replicas Replicas) DeploymentCreate {
	b := exclusive(n)
	b.Spec.Replicas, b.Spec.Container.Overlap = replicas, true
	return b
}

func TestVolumesAreRecordedWhenTheyGoLive(t *testing.T) {
	m := atLevel(t, Level8)
	failed := m.begin(exclusive(1), "n1")
	m.until(failed, PhaseHealthCheck)
	m.ok(DeploymentCancel{ID: failed})
	m.wantVolumes("")
	m.until(m.keeping(exclusive(2), "/srv/").ID, PhaseActive)
	m.wantVolumes("data@n1 image.srv@n1")
	preview := replicated(3, 1)
	preview.Preview, preview.Spec.Container.Volumes[0].Name = true, "cache"
	m.serve(preview, "n3")
	m.wantVolumes("cache@n3 data@n1 image.srv@n1")
	if got := listVolumes(m.state().ExpectedVolumes(m.state().Project("blog"))); got != "data@n1 image.srv@n1" {
		t.Errorf("a backup must contain %q", got)
	}
	m.ok(ProjectDelete{Name: "blog"})
	m.ok(ProjectCreate{Name: "blog"})
	m.wantVolumes("")
}

func TestExistingVolumesAreAdoptedAtLevel8(t *testing.T) {
	m := atLevel(t, Level7)
	old := exclusive(1)
	old.Spec.Container.Volumes[0].Name = "old"
	m.serve(old, "n3")
	m.finishRepairs("n3")
	m.serve(replicated(2, 2), "n1", "n2")
	m.wantVolumes("data@n1 data@n2 old@n3")
	if p := m.state().Project("blog"); p.Volumes != nil {
		t.Fatalf("level 7 recorded %+v", p.Volumes)
	}
	m.ok(ClusterLevel{Level: Level8})
	m.wantVolumes("data@n1 data@n2 old@n3")
}

func TestAVolumeIsMissingUntilItReturnsOrAnOperatorDecides(t *testing.T) {
	m := atLevel(t, Level8)
	id := m.serve(exclusive(1), "n1")
	m.found("n1", "a")
	m.refuse(errs.Conflict, VolumeAcceptEmpty{Project: "blog"})
	m.refuse(errs.NotFound, VolumeAcceptEmpty{Project: "blog", Name: "other"})
	for _, step := range []struct{ id, want string }{{"", "data@n1!"}, {"a", "data@n1"}, {"b", "data@n1!"}, {"b", "data@n1!"}} {
		m.found("n1", step.id)
		m.wantVolumes(step.want)
	}

	m.ok(VolumeAdopt{Project: "blog"})
	m.found("n1", "") // nothing was restored, so the confirmation lapses
	m.found("n1", "b")
	m.wantVolumes("data@n1!")
	m.refuse(errs.Conflict, VolumeAdopt{Project: "blog", To: "n2"})
	m.ok(VolumeAdopt{Project: "blog"})
	m.found("n1", "b")
	m.wantVolumes("data@n1")

	m.found("n1", "")
	m.ok(VolumeAcceptEmpty{Project: "blog", Name: "data", Node: "n1"})
	m.wantVolumes("")
	if got := m.orders("n1"); got != "place:1" {
		t.Fatalf("n1 has the orders %q", got)
	}
	r := collect(m.state().PendingRepairs("n1"))[0]
	m.ok(RepairReport{ID: r.ID, Node: "n1", Attempt: r.Attempt, Instance: m.deployment(id).Instances[0]})
	m.wantVolumes("data@n1")
}

func TestVolumesOfARemovedNodeAreMissing(t *testing.T) {
	for name, remove := range map[string]func(*machine){
		"lost":    func(m *machine) { m.loseNode("n1") },
		"leaving": func(m *machine) { m.ok(NodeRemove{ID: "n1"}) },
	} {
		t.Run(name, func(t *testing.T) {
			m := atLevel(t, Level8)
			id := m.serve(exclusive(1), "n1")
			remove(m)
			m.wantVolumes("data@n1!")
			if err := m.state().CheckVolumePlacement(m.deployment(id), "n2"); err == nil || !strings.Contains(err.Error(), `"data"`) {
				t.Fatalf("placement on n2: %v", err)
			}
			m.refuse(errs.Invalid, VolumeAdopt{Project: "blog"})
			m.ok(VolumeAdopt{Project: "blog", To: "n3"})
			if got := m.state().VolumeNodes(m.deployment(id)); len(got) != 1 || got[0] != "n3" {
				t.Fatalf("the volume is on %v", got)
			}
			m.found("n3", "copy")
			m.wantVolumes("data@n3")
		})
	}
}

func TestALostReplicaIsNotReplacedByAnEmptyOne(t *testing.T) {
	m := atLevel(t, Level8)
	id := m.serve(replicated(1, 2), "n1", "n2")
	m.wantPlaceable(id, "n1 n2 n3") // scaling up starts with an empty volume
	m.loseNode("n2")
	m.wantPlaceable(id, "n1")
	m.ok(VolumeAcceptEmpty{Project: "blog"})
	m.wantPlaceable(id, "n1 n3")
}

func TestAFormerReplicaIsNotTheCurrentData(t *testing.T) {
	m := atLevel(t, Level8)
	m.serve(replicated(1, 3), "n1", "n2", "n3")
	id := m.serve(replicated(2, 1), "n1")
	m.finishRepairs("n2")
	m.finishRepairs("n3")
	m.loseNode("n3")
	m.wantVolumes("data@n1 data@n2")
	m.loseNode("n1")
	m.wantVolumes("data@n1! data@n2")
	m.wantPlaceable(id, "")
}

func TestRestoredDataMovesTheRecord(t *testing.T) {
	data := KeptVolumes{Digest: digest("data"), Size: 1, Names: []string{"data"}, From: "n1", Holder: "n2"}
	for name, queue := range map[string]Body{
		"whole cluster": VolumesKeep{Project: "blog", Kept: []KeptVolumes{data}},
		"one project":   VolumeRestore{Project: "blog", Data: data},
	} {
		t.Run(name, func(t *testing.T) {
			m := atLevel(t, Level8)
			id := m.serve(exclusive(1), "n1")
			m.refuse(errs.Conflict, VolumeRestore{Project: "blog", Data: data}) // it is not missing
			m.loseNode("n1")
			m.wantPlaceable(id, "")
			m.ok(queue)
			m.wantPlaceable(id, "n2 n3")
			m.refuse(errs.Conflict, VolumeAcceptEmpty{Project: "blog"})
			m.ok(VolumesClaim{Project: "blog", Node: "n3", Fresh: true})
			m.wantPlaceable(id, "n3")
			m.ok(VolumesBack{Project: "blog", Node: "n3"})
			m.wantVolumes("data@n3")
			m.wantPlaceable(id, "n3")
		})
	}
}

func TestChangedVolumePathsAreRefused(t *testing.T) {
	const pg17, pg18 = "/var/lib/postgresql/data", "/var/lib/postgresql"
	fresh := func(s *Spec) { s.Container.ImageVolumes = ImageVolumesFresh }
	for _, tt := range []struct {
		name             string
		before, after    string // VOLUME paths
		oldSpec, newSpec func(*Spec)
		names            string // what the refusal contains; empty if the change is allowed
	}{
		{"moved", pg17, pg18, nil, nil, pg17 + ", " + pg18},
		{"moved down", pg18, pg17, nil, nil, pg18 + ", " + pg17},
		{"dropped", "/data", "", nil, nil, "/data, VOLUME"},
		{"one of two dropped", "/data /logs", "/logs", nil, nil, "/data, /logs"},
		{"nested", "/data", "/data /data/db", nil, nil, "/data, /data/db"},
		{"nested in a declared volume", "", "/data/db", volumeAt("/data"), volumeAt("/data"), "/data, /data/db"},
		{"moved beside a declared volume", pg17, pg18, volumeAt(pg17), volumeAt(pg17), pg17 + ", " + pg18},
		{"replaced by a declared volume", "/data", "/data", nil, volumeAt("/data"), `"image.data" "data"`},
		{"replaces a declared volume", "/data", "/data", volumeAt("/data"), nil, `"image.data" "data"`},
		{"added", "/data", "/data /database", nil, nil, ""},
		{"first", "", "/data", nil, nil, ""},
		{"trailing slash", "/data", "/data/", nil, nil, ""},
		{"declared volume follows the move", pg17, pg18, volumeAt(pg17), volumeAt(pg18), ""},
		{"fresh", pg17, pg18, nil, fresh, ""},
		{"was fresh", pg17, pg18, fresh, nil, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := atLevel(t, Level8)
			deploy := func(n int, paths string, edit func(*Spec)) *Deployment {
				b := ofImage(n, "blog")
				if edit != nil {
					edit(&b.Spec)
				}
				return m.keeping(b, strings.Fields(paths)...)
			}
			m.until(deploy(1, tt.before, tt.oldSpec).ID, PhaseActive)
			d := deploy(2, tt.after, tt.newSpec)
			err := m.state().CheckVolumeChange(d)
			if (err != nil) != (tt.names != "") {
				t.Fatalf("the check returns %v", err)
			}
			if err == nil {
				return
			}
			for name := range strings.FieldsSeq(tt.names) {
				if !strings.Contains(err.Error(), name) {
					t.Errorf("%q does not name %s", err, name)
				}
			}
			m.refuse(errs.Conflict, VolumeAcceptChange{Project: "blog", Deployment: d.ID})
			m.ok(DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: Failure{Phase: d.Phase, Code: errs.Conflict, Message: err.Error()}})
			m.ok(VolumeAcceptChange{Project: "blog", Deployment: d.ID})
			if err := m.state().CheckVolumeChange(deploy(3, tt.after, tt.newSpec)); err != nil {
				t.Errorf("after it was accepted: %v", err)
			}
		})
	}
}

func TestTmpfsMayReplaceAnImageVolume(t *testing.T) {
	for name, tt := range map[string]struct {
		runtime Runtime
		refused bool
	}{
		"tmpfs":        {Runtime{Tmpfs: []string{"/data"}}, false},
		"mounts":       {Runtime{Mounts: []Mount{{Type: MountTmpfs, Target: "/data"}}}, false},
		"another path": {Runtime{Mounts: []Mount{{Type: MountTmpfs, Target: "/cache"}}}, true},
	} {
		m := atLevel(t, Level9)
		m.until(m.keeping(ofImage(1, "blog"), "/data").ID, PhaseActive)
		b := ofImage(2, "blog")
		b.Spec.Container.Runtime = tt.runtime
		if err := m.state().CheckVolumeChange(m.keeping(b)); (err != nil) != tt.refused {
			t.Errorf("%s: the check returns %v", name, err)
		}
	}
}

func TestAnAcceptedVolumeChangeAppliesOnce(t *testing.T) {
	m := atLevel(t, Level8)
	first := m.keeping(ofImage(1, "blog"), "/a").ID
	m.until(first, PhaseActive)
	refused := func(n int, path string) string {
		t.Helper()
		d := m.keeping(ofImage(n, "blog"), path)
		if m.state().CheckVolumeChange(d) == nil {
			t.Fatalf("deployment %d may move the data to %s", n, path)
		}
		m.ok(DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: Failure{Phase: d.Phase, Code: errs.Conflict, Message: "refused"}})
		return d.ID
	}
	m.ok(VolumeAcceptChange{Project: "blog", Deployment: refused(2, "/b")})
	refused(3, "/c")
	m.until(m.keeping(ofImage(4, "blog"), "/b").ID, PhaseActive)
	m.ok(DeploymentRollback{ID: nth(5), Project: "blog", Target: first})
	if err := m.state().CheckVolumeChange(m.deployment(nth(5))); err != nil {
		t.Fatalf("rollback: %v", err)
	}
	m.ok(DeploymentStart{ID: nth(5), Builder: "n1", Targets: []string{"n1"}})
	m.until(nth(5), PhaseActive)
	m.wantVolumes("image.a@n1 image.b@n1")
	refused(6, "/b")
}
