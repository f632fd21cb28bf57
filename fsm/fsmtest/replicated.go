package fsmtest

import (
	"encoding/base64"
	"fmt"
	"slices"
	"testing"

	"kontiki/fsm"
)

// Replicated is a cluster with the project shop, which has the services web and db. It acts as the nodes and supervisors would.
type Replicated struct {
	*Log
	t   testing.TB
	lsn uint64
}

// NewReplicated returns a cluster at the newest level, with the Docker nodes n1, n2 and so on, and no project yet.
func NewReplicated(t testing.TB, count int) *Replicated {
	t.Helper()
	var nodes []fsm.Node
	for i := 1; i <= count; i++ {
		nodes = append(nodes, fsm.Node{ID: fmt.Sprint("n", i), ClusterAddr: fmt.Sprintf("10.0.0.%d:7401", i), IngressAddr: fmt.Sprintf("10.0.0.%d:7480", i), Engine: fsm.EngineDocker})
	}
	r := &Replicated{Log: New(t, fsm.DefaultSettings(), nodes...), t: t}
	r.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.NetworkPoolChoose{Pool: "10.210.0.0/16"})
	for _, n := range nodes {
		key := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%32s", n.ID))
		r.Must(t, fsm.NodeStatus{ID: n.ID, State: fsm.NodeReady},
			fsm.NetworkJoin{Node: n.ID, Identity: fsm.NetworkIdentity{PublicKey: key, Bridge: digestOf(n.ID)[len("sha256:"):], MTU: 1500}})
	}
	return r
}

// PostgresServices returns the services web and db, which has the volume data. A different input replaces the service.
func PostgresServices(mode fsm.PostgresMode, web, db string) []fsm.Service {
	services := []fsm.Service{Service("web", web, fsm.Route{}), Service("db", db+string(mode))}
	services[1].Spec.Container.Postgres, services[1].Spec.Container.Volumes = mode, []fsm.Volume{{Name: "data", Path: "/var/lib/postgresql/data"}}
	for i := range services {
		services[i].Spec.Replicas, services[i].Spec.Network.Private = 1, true
	}
	return services
}

// Group returns the group of db, or nil.
func (r *Replicated) Group() *fsm.DatabaseGroup { return r.State().DatabaseGroup("shop", "db") }

// Workload returns the active workload of a service.
func (r *Replicated) Workload(service string) *fsm.Deployment {
	s := r.State()
	return s.Workload(s.ActiveOf(s.Project("shop")), service)
}

// Create queues a deployment of the project, and returns its ID.
func (r *Replicated) Create() string { return r.create(fsm.DefaultSpec()) }

func (r *Replicated) create(spec fsm.Spec) string {
	r.t.Helper()
	id := fsm.NewID()
	r.Must(r.t, fsm.DeploymentCreate{ID: id, Project: "shop", Create: true, Spec: spec, Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: digestOf(id), Size: 5, Format: "tar"}})
	return id
}

// Deploy runs a new deployment of the services until it ends.
func (r *Replicated) Deploy(services []fsm.Service) *fsm.Deployment {
	r.t.Helper()
	return r.Advance(r.Create(), services, nil)
}

// Advance runs a deployment until it ends, or until pause returns true for the next report. New services are placed on the first
// node that takes work.
func (r *Replicated) Advance(id string, services []fsm.Service, pause func(w *fsm.Deployment, next fsm.StepReport) bool) *fsm.Deployment {
	r.t.Helper()
	for {
		s := r.State()
		nodes := slices.Collect(s.Nodes())
		first := nodes[slices.IndexFunc(nodes, (*fsm.Node).TakesWork)].ID
		switch d := s.Deployment(id); {
		case d.Status == fsm.StatusQueued:
			r.Must(r.t, fsm.DeploymentStart{ID: id, Builder: first, Targets: []string{first}, PlaceLater: true})
		case d.Status != fsm.StatusRunning:
			r.Repair()
			return r.State().Deployment(id)
		case d.AwaitsPlacement():
			place := fsm.DeploymentPlace{ID: id, Workloads: map[string]fsm.Assignment{}}
			for _, w := range s.Workloads(d) {
				place.Workloads[w.ID] = fsm.Assignment{Nodes: append(s.VolumeNodes(w), first)[:1], Reason: "chosen by the test"}
			}
			r.Must(r.t, place)
		default:
			w, report := r.next(s, d, services)
			if pause != nil && pause(w, report) {
				return d
			}
			if w.Phase == fsm.PhaseCopyingFiles {
				r.startContainer(w, report.Node)
			}
			r.Must(r.t, report)
		}
	}
}

func (r *Replicated) next(s *fsm.State, d *fsm.Deployment, services []fsm.Service) (*fsm.Deployment, fsm.StepReport) {
	r.t.Helper()
	for _, w := range s.Workloads(d) {
		for _, report := range ServiceReports(w, services) {
			if slices.Index(s.UpdateOrder(w), report.Node) <= 0 {
				return w, report
			}
		}
	}
	r.t.Fatalf("deployment #%d is stuck: %+v", d.Number, s.WithServices(d).Services)
	return nil, fsm.StepReport{}
}

// startContainer commits what a node does when it starts a container.
func (r *Replicated) startContainer(w *fsm.Deployment, node string) {
	r.t.Helper()
	if err := r.State().CheckVolumePlacement(w, node); err != nil {
		r.t.Fatalf("start %s on %s: %v", w.DisplayName(), node, err)
	}
	if r.State().ConflictingGroup(w) != nil {
		r.Must(r.t, fsm.DatabaseDissolve{Deployment: w.ID, Node: node})
	}
	if w.Replicated() && r.Group() == nil {
		r.Must(r.t, fsm.DatabaseGroupCreate{Project: "shop", Service: "db", Volume: "data", Node: node,
			Generation: r.State().Project("shop").VolumeGeneration("data", node), Secret: fsm.Sealed{Key: "k1", Box: []byte("password")}})
		r.Must(r.t, fsm.DatabaseAdopt{Group: r.Group().Ref(), SystemID: 7, Platform: "17", Timeline: 1})
	}
	r.Must(r.t, fsm.NetworkAttach{Node: node, Deployment: w.ID})
}

// Repair completes the pending repairs of the nodes that are ready.
func (r *Replicated) Repair() {
	r.t.Helper()
	for n := range r.State().Nodes() {
		if n.State == fsm.NodeReady {
			r.RepairOn(n.ID)
		}
	}
}

// RepairOn completes the pending repairs of one node.
func (r *Replicated) RepairOn(node string) {
	r.t.Helper()
	for _, repair := range slices.Collect(r.State().PendingRepairs(node)) {
		if r.State().Repair(repair.ID).State != fsm.StepPending {
			continue
		}
		report := fsm.RepairReport{ID: repair.ID, Node: node, Attempt: repair.Attempt}
		if repair.Kind == fsm.RepairPlace {
			r.startContainer(r.State().Deployment(repair.Deployment), node)
			report.Instance = fsm.Instance{Node: node}
		}
		r.Must(r.t, report)
	}
}

// CancelUpdate cancels an update of db after it has replaced every member, which starts a revert. It returns the deployment's ID.
func (r *Replicated) CancelUpdate() string {
	r.t.Helper()
	id := r.Create()
	r.Advance(id, PostgresServices(fsm.PostgresReplicated, "1", id), func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseHealthCheck })
	r.Must(r.t, fsm.DeploymentCancel{ID: id})
	return id
}

// Protect adds members on the nodes, and admits them.
func (r *Replicated) Protect(nodes ...string) {
	r.t.Helper()
	for _, node := range nodes {
		r.Must(r.t, fsm.DatabaseJoin{Group: r.Group().Ref(), Node: node})
	}
	r.Repair()
	r.Must(r.t, fsm.DatabaseProtect{Group: r.Group().Ref()})
	for _, node := range nodes {
		g := r.Group()
		r.Must(r.t, fsm.DatabaseAdmit{Group: g.Ref(), Member: g.MemberOn(node).Name, Position: fsm.WALPosition{Timeline: g.Epoch, LSN: 1}, Barrier: 1})
	}
}

// Fence starts the next epoch.
func (r *Replicated) Fence() {
	r.t.Helper()
	r.Must(r.t, fsm.DatabaseFence{Group: r.Group().Ref(), Reason: "the standbys cannot reach the primary"})
}

// Promote makes the member on a node the primary of a group that is fencing, and lets it serve.
func (r *Replicated) Promote(node string) {
	r.t.Helper()
	g := r.Group()
	promote := fsm.DatabasePromote{Group: g.Ref(), Member: g.MemberOn(node).Name}
	r.lsn += 100
	for _, m := range g.Members {
		if m.State == fsm.MemberEligible {
			promote.Reports = append(promote.Reports, fsm.FenceReport{Member: m.Name, Epoch: g.Epoch, Position: fsm.WALPosition{Timeline: g.Epoch - 1, LSN: r.lsn}})
		}
	}
	r.Must(r.t, promote)
	for g = r.Group(); g.Routed() == nil; g = r.Group() {
		r.Must(r.t, fsm.DatabaseAdvance{Group: g.Ref(), From: g.Phase})
	}
}

// ReplaceDatabase runs a deployment of PostgresServices until its database waits for web, and returns the database's workload.
func (r *Replicated) ReplaceDatabase(services []fsm.Service) *fsm.Deployment {
	r.t.Helper()
	id, db := r.Create(), services[1].Name
	services[0].DependsOn = []fsm.Dependency{{Service: db, Condition: fsm.ServiceHealthy}}
	r.Advance(id, services, func(w *fsm.Deployment, _ fsm.StepReport) bool {
		return w.Service == "web" && w.Phase == fsm.PhaseCopyingFiles
	})
	return r.State().Deployment(fsm.ChildID(id, db))
}

// NewSharingNode returns a cluster in which n1 has the primary of db and web's volume uploads, so that its snapshots contain both.
// n2 and n3 have standbys.
func NewSharingNode(t testing.TB, snapshots fsm.SnapshotPolicy) *Replicated {
	t.Helper()
	r, spec, services := NewReplicated(t, 3), fsm.DefaultSpec(), PostgresServices(fsm.PostgresReplicated, "v1", "v1")
	spec.Snapshots, services[0].Spec.Container.Volumes = snapshots, []fsm.Volume{{Name: "uploads", Path: "/uploads"}}
	r.Advance(r.create(spec), services, nil)
	r.Protect("n2", "n3")
	return r
}

// AddSnapshot creates a scheduled snapshot on a node, with a copy on n3. report gets its Ref and Root.
func (r *Replicated) AddSnapshot(node string, report fsm.SnapshotReport) {
	r.t.Helper()
	r.Must(r.t, fsm.SnapshotOrder{Project: "shop", Node: node})
	report.Ref = r.State().VolumeSnapshot("shop", r.State().Project("shop").LastSnapshot).Ref()
	report.Root = digestOf(fmt.Sprint(report.Ref))
	r.Must(r.t, report, fsm.SnapshotCopy{Ref: report.Ref, Node: "n3"})
}
