package reconcile

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/reconcile/placement"
)

func TestAReplicaWhoseNodeDiesDuringAMoveGetsNoEmptyReplacement(t *testing.T) {
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	log, spec := fsmtest.New(t, fsm.DefaultSettings(), nodes...), fsm.DefaultSpec()
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	spec.Replicas, spec.Container.Overlap, spec.Container.Volumes = 2, true, []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployReplicas(t, "db", spec, "n1", "n2")
	repair := func(nodes ...string) {
		for _, node := range nodes {
			for _, r := range slices.Collect(log.State().PendingRepairs(node)) {
				log.Must(t, fsm.RepairReport{ID: r.ID, Node: node, Attempt: r.Attempt, Instance: fsm.Instance{Node: node}})
			}
		}
	}
	log.Must(t, fsm.MoveStart{ID: fsm.NewID(), Project: "db", From: "n1", To: "n3"})
	log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	for p := log.State().Project("db"); p.Restore.Phase != fsm.RestoreStopping; p = log.State().Project("db") {
		report := p.MoveReport()
		report.Finished = true
		log.Must(t, report)
	}
	repair("n1", "n2", "n3")
	log.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
	repair("n2")
	for _, b := range Plan(log.State(), Observation{Now: log.State().LogTime, Silent: map[string]time.Duration{"n1": time.Hour, "n2": 0, "n3": 0}}) {
		if o, ok := b.(fsm.RepairOrder); ok && o.Repair == fsm.RepairPlace {
			t.Errorf("the leader orders %+v", o)
		}
	}
}

// deployWithVolume deploys a single container with a volume, and with a replica on each of the nodes.
func (s *shop) deployWithVolume(nodes []string, platforms ...string) string {
	b := fsm.DeploymentCreate{ID: s.nextID(), Project: "shop", Create: true, Spec: fsm.DefaultSpec(), Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "app:1"}}}
	b.Spec.Replicas, b.Spec.Container.Overlap, b.Spec.Container.Volumes = fsm.Replicas(len(nodes)), len(nodes) > 1, []fsm.Volume{{Name: "data", Path: "/data"}}
	s.must(b)
	s.must(fsm.DeploymentStart{ID: b.ID, Builder: nodes[0], Targets: nodes})
	image := s.digest(b.ID)
	s.must(fsm.StepReport{Deployment: b.ID, Phase: fsm.PhasePullingSource, Attempt: 1, Node: nodes[0], Resolved: &fsm.Resolved{ImageDigest: image},
		Artifact: &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: image, Reference: "app@" + image, Platforms: platforms}}})
	s.settle()
	return b.ID
}

func TestAContainerReturnsToItsVolumesDespiteADrainOrAFullDisk(t *testing.T) {
	for _, nodes := range [][]string{{"n1"}, {"n1", "n2"}} {
		for _, drained := range []bool{true, false} {
			s := newShop(t, fsm.DefaultSettings())
			first := s.deployWithVolume(nodes)
			s.deployWithVolume(nodes)
			var full placement.Host
			if full.Disk.Total = 1 << 40; drained {
				s.must(fsm.NodeDrain{ID: "n1"})
			} else {
				s.hosts = map[string]placement.Host{"n1": full}
			}
			restart := fsm.ProjectRestart{ID: fsm.NewID(), Project: "shop"}
			s.must(restart)
			if s.settle(); !drained && len(nodes) == 1 { // the old container keeps serving
				s.must(fsm.DeploymentCancel{ID: restart.ID})
			}
			s.must(fsm.ProjectStop{Project: "shop"})
			s.settle()
			start, rollback := fsm.ProjectStart{ID: fsm.NewID(), Project: "shop"}, fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop", Target: first}
			for i, b := range []fsm.Body{start, rollback} {
				s.must(b)
				s.settle()
				if d := s.f.State().Deployment([]string{start.ID, rollback.ID}[i]); !d.Live() || !slices.Equal(d.Targets, nodes) {
					t.Errorf("with data on %v, drained: %t, %T is %s on %v: %+v", nodes, drained, b, d.Status, d.Targets, d.Failure)
				}
			}
		}
	}
}

func TestAStoppedDatabaseStartsAlthoughEveryDiskIsFull(t *testing.T) {
	s := newShop(t, fsm.DefaultSettings())
	s.queue(shopServices(1, 1), false)
	s.settle()
	node, db := s.live("db").Instances[0].Node, []string{"db"}
	s.must(fsm.ProjectStop{Project: "shop", Services: db})
	s.settle()
	var full placement.Host
	full.Disk.Total = 1 << 40
	s.hosts = map[string]placement.Host{"n1": full, "n2": full, "n3": full}
	start := fsm.ProjectStart{ID: fsm.NewID(), Project: "shop", Services: db}
	s.must(start)
	if s.settle(); !s.live("db").Live() || !s.live("db").Serves(node) {
		t.Errorf("the start is %+v", s.f.State().Deployment(start.ID))
	}
}

func TestARollbackFailsIfItsImageCannotRunBesideTheVolumes(t *testing.T) {
	s := newShop(t, fsm.DefaultSettings())
	first := s.deployWithVolume([]string{"n1"}, "linux/amd64")
	s.deployWithVolume([]string{"n1"})
	s.must(fsm.NodeUpdate{ID: "n1", Engine: fsm.EngineDocker, Incarnation: s.f.State().Node("n1").Incarnation, Platform: "linux/arm64"})
	rollback := fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop", Target: first}
	s.must(rollback)
	s.settle()
	if d := s.f.State().Deployment(rollback.ID); d.Status != fsm.StatusFailed || !strings.Contains(d.Failure.Message, "volumes are on n1") {
		t.Errorf("the rollback is %s: %+v", d.Status, d.Failure)
	}
}
