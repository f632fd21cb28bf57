package fsm

import (
	"strings"
	"testing"
)

func withUploads(b DeploymentCreate) DeploymentCreate {
	b.Spec.Container.Volumes = append(b.Spec.Container.Volumes, Volume{Name: "uploads", Path: "/uploads"})
	return b
}

// moveVolume moves a volume until the new node is its owner, and starts its services there.
func (m *machine) moveVolume(n int, project, volume, to string) {
	m.t.Helper()
	m.finishAllRepairs()
	m.ok(MoveStart{ID: nth(n), Project: project, Volume: volume, To: to})
	m.moveUntil(project, RestoreComplete)
	m.placeAll(to)
}

func TestARollbackDoesNotMountTheCopyOfAFormerReplica(t *testing.T) {
	m := forTrash(t)
	m.serve(withUploads(replicated(1, 2)), "n1", "n2")
	single := m.serve(withUploads(exclusive(2)), "n1")
	m.finishAllRepairs()
	m.serve(exclusive(3), "n1")
	m.finishAllRepairs()
	m.reassign("blog", "n1", "n2", 0, "data")
	m.placeAll("n2")
	m.ok(DeploymentRollback{ID: nth(4), Project: "blog", Target: single, ConfirmStateful: true})
	if err := m.state().CheckVolumePlacement(m.deployment(nth(4)), "n2"); err == nil || !strings.Contains(err.Error(), "kontiki volume move blog --volume uploads --to n2") {
		t.Errorf("starting on n2: %v", err)
	}
}

func TestAStoppedServiceDoesNotHideAVolumeThatItLeftBehind(t *testing.T) {
	m := forTrash(t)
	both := []Service{service("worker", 1, withVolume("data"), withVolume("extra")), service("web", 1, routed)}
	m.deployServices(1, both)
	m.finishAllRepairs()
	from := m.nodesOf(m.deployServices(2, []Service{service("worker", 2, withVolume("data")), both[1]}), "worker")
	m.finishAllRepairs()
	m.reassign("shop", from, "n3", 0, "data")
	m.placeAll("n3")
	m.ok(ProjectStop{Project: "shop", Services: []string{"worker"}})
	m.finishAllRepairs()
	refused := m.declare(creation(3, "shop"), both)
	m.runServices(refused)
	if f := m.deployment(refused).Failure; f == nil || !strings.Contains(f.Hint, "kontiki volume move shop --volume extra --to n3") {
		t.Fatalf("the failure is %+v", f)
	}
	m.moveVolume(4, "shop", "extra", "n3")
	m.deployServices(5, both)
}

// A recovery can put each volume of a service on another node.
func TestTheVolumesOfAServiceCanBeMovedTogetherAgain(t *testing.T) {
	m := forTrash(t)
	live := m.serve(withUploads(exclusive(1)), "n1")
	m.reassign("blog", "n1", "n2", 0, "data")
	m.reassign("blog", "n1", "n3", 0, "uploads")
	m.wantPlaceable(live, "")
	m.moveVolume(2, "blog", "uploads", "n2")
	m.wantVolumes("data@n2 uploads@n2")
	m.wantPlaceable(live, "n2")
}

func TestPruningKeepsTheCopyOfAFormerReplicaOutdated(t *testing.T) {
	for _, level := range []Level{Level8, Level9} {
		m := forServices(t)
		if level == Level9 {
			m.ok(ClusterLevel{Level: level})
		}
		two := m.serve(withUploads(replicated(1, 2)), "n1", "n2")
		single := m.serve(withUploads(exclusive(2)), "n1")
		m.serve(exclusive(3), "n1")
		m.finishAllRepairs()
		for _, id := range []string{two, single} {
			m.ok(DeploymentCollect{ID: id, Reason: "test"})
		}
		m.finishAllRepairs()
		for n := range KeepDeployments {
			m.ok(DeploymentCancel{ID: m.create(10+n, "blog")})
		}
		s := m.state()
		if got := listVolumes(s.CurrentVolumes(s.Project("blog"))); level == Level9 && got != "data@n1 uploads@n1" {
			t.Errorf("the current volumes are %q", got)
		}
		if s.Deployment(two) != nil || (s.Deployment(single) != nil) != (level == Level9) {
			t.Errorf("at level %d, the wrong deployments are pruned", level)
		}
	}
}
