package fsm

import (
	"strings"
	"testing"
)

func TestASourceFolderCannotHoldAnImagesData(t *testing.T) {
	for _, tt := range []struct {
		mount   Mount
		refused bool
	}{
		{Mount{Target: "/data", MayHoldData: true}, true},
		{Mount{Target: "/data/uploads", MayHoldData: true}, true},
		{Mount{Target: "/database", MayHoldData: true}, false},
		{Mount{Target: "/data"}, false},
	} {
		m, db := forServices(t), service("db", 1, pulled)
		tt.mount.Type, tt.mount.Source = MountTree, "files"
		db.Spec.Container.Compose = &Compose{Mounts: []Mount{tt.mount}, Files: "sha256:" + strings.Repeat("f", 64)}
		id := m.declare(creation(1, "shop"), []Service{db})
		r, _ := m.serviceStep(m.member(id, "db"))
		r.Artifact.Image.Declares = Declared([]string{"/data"})
		m.ok(r)
		if f := m.deployment(id).Failure; (f != nil) != tt.refused || f != nil && (!strings.Contains(f.Message, "would be lost") || f.Hint != DiscardedWritesHint) {
			t.Errorf("%+v: failure %+v", tt.mount, f)
		}
	}
}

func TestAPreviewIsolatesItsTasksUnlessConfigured(t *testing.T) {
	for setting, want := range map[PreviewTasks]struct {
		tasks    int
		isolated bool
	}{"": {1, true}, PreviewTasksSkip: {0, false}, PreviewTasksUnrestricted: {1, false}} {
		m, web := forServices(t), service("web", 1)
		web.Spec.Container.Compose, web.Spec.Container.Release = &Compose{PreviewTasks: setting}, []ReleaseCommand{{Command: []string{"migrate"}}}
		if live := m.member(m.deployServices(1, []Service{web}), "web"); m.state().TaskCount(live) != 1 || m.state().TasksIsolated(live) {
			t.Errorf("%q affects the live deployment", setting)
		}
		preview := creation(2, "shop")
		preview.Preview = true
		id := m.declare(preview, []Service{web})
		m.runServices(id, "web")
		c := m.member(id, "web")
		if tasks, isolated := m.state().TaskCount(c), m.state().TasksIsolated(c); tasks != want.tasks || isolated != want.isolated {
			t.Errorf("%q: %d tasks, isolated %t", setting, tasks, isolated)
		}
		if want.tasks > 0 {
			m.ok(TaskReport{Deployment: c.ID, Node: c.Targets[0], Running: true})
			m.ok(TaskReport{Deployment: c.ID, Node: c.Targets[0], Done: 1})
		}
		if m.state().TasksIsolated(m.member(id, "web")) {
			t.Errorf("%q: the service stays isolated after its tasks", setting)
		}
	}
}

func TestAMigrationOnALostNodeFailsLaterOnesBeforeAnyServiceStarts(t *testing.T) {
	m := forServices(t)
	onN3 := func(s *Service) { s.Scheduling.Constraints = []string{"node.id==n3"} }
	first := m.declare(creation(1, "shop"), []Service{service("web", 1), service("migrate", 1, oneShot, onN3)})
	m.runServices(first, "migrate")
	m.ok(TaskReport{Deployment: m.member(first, "migrate").ID, Node: "n3", Running: true})
	m.ok(NodeStatus{ID: "n3", State: NodeLost})
	m.ok(DeploymentCancel{ID: first})
	deploy := func(n int, services []Service) *Deployment {
		id := m.begin(creation(n, "shop"), "n1", "n2")
		m.reportServices(id, services)
		m.runServices(id)
		return m.deployment(id)
	}
	d := deploy(2, shop(2, 2))
	if f := d.Failure; f == nil || !strings.Contains(f.Message, "one-shot service migrate of deployment #1 may still be running on node n3") ||
		!strings.Contains(f.Hint, "kontiki peers remove n3") || m.member(d.ID, "db").Step(PhaseCopyingFiles, "n1") != nil {
		t.Errorf("failure: %+v", f)
	}
	if d := deploy(3, []Service{service("web", 3)}); d.Status != StatusActive {
		t.Errorf("a deployment without a migration is %s", d.Status)
	}
	m.ok(NodeStatus{ID: "n3", State: NodeReady})
	m.ok(TaskReport{Deployment: m.member(first, "migrate").ID, Node: "n3"})
	if d := deploy(4, shop(4, 4)); d.Status != StatusActive {
		t.Errorf("after the node has returned, the deployment is %s", d.Status)
	}
}

func TestPlacementUsesMeasuredUsage(t *testing.T) {
	const gib = 1 << 30
	for _, tt := range []struct {
		usage map[string]NodeUsage
		want  string
	}{
		{map[string]NodeUsage{"n1": {Memory: 60}, "n2": {Memory: 10}, "n3": {Memory: 10}}, "n1: the node already has the image"},
		{map[string]NodeUsage{"n1": {Memory: 90}, "n2": {Memory: 50}, "n3": {Memory: 20, CPU: 10}},
			"n3: the node has the most free memory and CPU (n3 has 80% of memory and 90% of CPU free)"},
		{map[string]NodeUsage{"n1": {CPU: 95}, "n2": {CPU: 30}, "n3": {Memory: 85}}, "n2: the other nodes have less free CPU (n2 has 100% of memory and 70% of CPU free)"},
		{map[string]NodeUsage{"n1": {Memory: 95, CPU: 99}, "n2": {Memory: 95, CPU: 99}, "n3": {Memory: 40, CPU: 99}},
			"n3: the other nodes have less free memory (n3 has 60% of memory and 1% of CPU free)"},
		{map[string]NodeUsage{"n1": {CPU: 86}, "n2": {CPU: 79}, "n3": {CPU: 82}}, "n1: the node already has the image"},
		{map[string]NodeUsage{"n1": {Memory: 90}, "n2": {Memory: 90}}, "n3: the other nodes have less free memory"},
	} {
		m, b := forServices(t), creation(1, "shop")
		for _, id := range []string{"n1", "n2", "n3"} {
			m.ok(NodeDescribe{ID: id, Info: NodeInfo{Memory: 8 * gib, MilliCPU: 4000}})
		}
		m.ok(b)
		m.ok(DeploymentStart{ID: b.ID, Builder: "n1", Targets: []string{"n1", "n2", "n3"}, Usage: tt.usage})
		m.reportServices(b.ID, []Service{service("web", 1)})
		m.runServices(b.ID)
		if got := m.nodesOf(b.ID, "web") + ": " + m.member(b.ID, "web").PlacementReason; got != tt.want || m.deployment(b.ID).NodeUsage != nil {
			t.Errorf("with %v: got %q, want %q", tt.usage, got, tt.want)
		}
	}
}

func TestSealedFilesStayWithTheirSource(t *testing.T) {
	m := forServices(t)
	deploy := func(b DeploymentCreate, file, digit string) *Deployment {
		id, digest := m.begin(b, "n1"), "sha256:"+strings.Repeat(digit, 64)
		m.until(id, PhaseBuilding)
		m.ok(StepReport{StepKey: m.report(id, "n1").StepKey, Services: []Service{service("web", 1)}, Held: []Held{{Digest: digest, Size: 7, Nodes: []string{"n1"}}},
			SealedSource: &SealedSource{Digest: digest, Size: 7, Format: "tar", Files: map[string]Sealed{SourceFileVariable(file): {Key: "k", Box: []byte(file)}}}})
		m.runServices(id)
		d := m.deployment(id)
		if d.Source.Digest != digest || m.member(id, "web").Source.Digest != digest || !m.state().Blob(b.Source.Digest).Retired {
			t.Fatalf("the original archive is still in use: %+v, %+v", d.Source, d.Failure)
		}
		return d
	}
	deploy(creation(1, "shop"), "live", "1")
	b := creation(2, "shop")
	b.Preview = true
	preview := deploy(b, "preview", "2")
	promoted := m.deployment(m.rollBack(3, DeploymentRollback{Target: preview.ID}))
	if got := strings.Join(sortedKeys(promoted.Spec.Env), " "); got != SourceFileVariable("preview") || promoted.Source.Digest != preview.Source.Digest {
		t.Errorf("the promotion has the variables %s and the source %s", got, promoted.Source.Digest)
	}
}

func TestAPromotionKeepsTheFilesThatWereSentForThePreview(t *testing.T) {
	m, own, inherited := forServices(t), SentFileVariable("own"), SentFileVariable("inherited")
	deploy := func(b DeploymentCreate, content string) string {
		value := Sealed{Key: "k", Box: []byte(content)}
		b.Spec.Env = map[string]Sealed{"URL": value, own: value, inherited: value}
		id := m.declare(b, []Service{service("web", 1)})
		m.runServices(id)
		return id
	}
	live := deploy(creation(1, "shop"), "live")
	b := creation(2, "shop")
	b.Preview, b.Inherits, b.SetBy = true, live, SetBy{EnvKey(inherited): SetByInheritance}
	env := m.deployment(m.rollBack(3, DeploymentRollback{Target: deploy(b, "preview")})).Spec.Env
	for name, want := range map[string]string{"URL": "live", own: "preview", inherited: "live"} {
		if got := string(env[name].Box); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func TestAReassignedServiceSaysThatItWaitsForItsMigration(t *testing.T) {
	m, web := forServices(t), service("web", 1)
	web.Spec.Container.Release = []ReleaseCommand{{Command: []string{"migrate"}}}
	id := m.declare(creation(1, "shop"), []Service{web})
	m.runServices(id, "web")
	c := m.member(id, "web")
	m.ok(TaskReport{Deployment: c.ID, Node: "n1", Running: true})
	m.ok(DeploymentAssign{ID: c.ID, Phase: c.Phase, Builder: "n2", Targets: []string{"n2"}})
	if got := m.lastEvent(id); !strings.Contains(got, "pre_start step 1 of service web of deployment #1 may still be running on node n1") || !strings.Contains(got, "kontiki peers remove n1") {
		t.Errorf("the last event is %q", got)
	}
}

func TestAMigrationWaitsForADatabaseThatAFailedDeploymentReplaced(t *testing.T) {
	m := forServices(t)
	services := func(db, web int) []Service {
		return []Service{service("db", db, withVolume("data")), service("web", web, after("db", ServiceHealthy))}
	}
	m.deployServices(1, services(1, 1))
	failed := m.declare(creation(2, "shop"), services(2, 2))
	m.runServices(failed, "web")
	m.ok(DeploymentCancel{ID: failed})
	next := m.declare(creation(3, "shop"), services(1, 3))
	m.runServices(next, "web")
	web := m.member(next, "web")
	if got := m.state().RestartingDependency(web); got != "db" {
		t.Fatalf("it waits for %q", got)
	}
	db := m.member(next, "db")
	for _, r := range collect(m.state().PendingRepairs(db.Instances[0].Node)) {
		m.ok(RepairReport{ID: r.ID, Attempt: r.Attempt, Node: r.Node})
	}
	if got := m.state().RestartingDependency(web); got != "" {
		t.Errorf("after the repairs, it waits for %q", got)
	}
}
