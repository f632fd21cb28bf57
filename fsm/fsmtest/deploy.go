package fsmtest

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"kontiki/fsm"
)

// DeployImage creates a project and reports every step of an image deployment on the node, until it is live.
func (l *Log) DeployImage(t testing.TB, project, node string, spec fsm.Spec) {
	t.Helper()
	l.DeployReplicas(t, project, spec, node)
}

// DeployReplicas is like DeployImage with one replica on each node.
func (l *Log) DeployReplicas(t testing.TB, project string, spec fsm.Spec, nodes ...string) {
	t.Helper()
	id := fsm.NewID()
	l.Must(t, fsm.DeploymentCreate{ID: id, Project: project, Create: true, Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:1"}}},
		fsm.DeploymentStart{ID: id, Builder: nodes[0], Targets: nodes})
	l.FinishImage(t, id, nodes[0])
}

// FinishImage reports every step of an image deployment that was started on the node.
func (l *Log) FinishImage(t testing.TB, id, node string) {
	t.Helper()
	image := "sha256:" + strings.Repeat("a", 64)
	for d := l.State().Deployment(id); d.Status == fsm.StatusRunning; d = l.State().Deployment(id) {
		r := fsm.StepReport{Deployment: id, Phase: d.Phase, Attempt: 1, Node: node}
		for _, step := range d.Steps {
			if step.Phase == d.Phase && step.State == fsm.StepPending {
				r.Node = step.Node
			}
		}
		switch d.Phase {
		case fsm.PhasePullingSource:
			r.Resolved = &fsm.Resolved{ImageDigest: image}
			r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Bytes: 5, Image: &fsm.ImageRef{ID: image, Reference: "registry.example.org/app@" + image, Bytes: 5}}
		case fsm.PhaseUpdatingRoutes:
			r.Instance = &fsm.Instance{Node: r.Node, Endpoint: "http://" + r.Node + ":80", Container: "c1"}
		}
		l.Must(t, r)
	}
}

// Service returns a service that is built from the source, with the given input and routes.
func Service(name, input string, routes ...fsm.Route) fsm.Service {
	return fsm.Service{Name: name, Routes: routes, Spec: fsm.DefaultSpec(), Input: input}
}

// Job returns a job of a compose file that mounts each volume at /<name>.
func Job(name string, volumes ...string) fsm.Service {
	s := Service(name, "v1")
	s.OneShot, s.Spec.Jobs = true, []fsm.JobSpec{{Name: name}}
	s.Spec.Container.Compose = &fsm.Compose{Worker: true, Restart: fsm.RestartNo}
	for _, v := range volumes {
		s.Spec.Container.Volumes = append(s.Spec.Container.Volumes, fsm.Volume{Name: v, Path: "/" + v})
	}
	return s
}

// StartRun requests a run of a job, and claims it for its node. It returns the report of the run's success.
func (l *Log) StartRun(t testing.TB, project, job string) fsm.JobReport {
	t.Helper()
	ref, id := fsm.JobRef{Project: project, Job: job}, fsm.NewID()
	l.Must(t, fsm.JobStart{JobRef: ref, ID: id})
	r := l.State().JobRun(id)
	l.Must(t, fsm.JobClaim{JobRef: ref, ID: id, Node: r.Node, Deployment: r.Deployment, Container: id})
	return fsm.JobReport{JobRef: ref, ID: id, Node: r.Node, Container: id, Status: fsm.JobSucceeded}
}

// MoveVolumes moves a project's volumes to a node. It does not complete repairs.
func (l *Log) MoveVolumes(t testing.TB, project, to string) {
	t.Helper()
	l.MoveVolume(t, project, "", to)
}

// MoveVolume is like MoveVolumes for one volume, or for all if volume is "".
func (l *Log) MoveVolume(t testing.TB, project, volume, to string) {
	t.Helper()
	l.Must(t, fsm.MoveStart{ID: fsm.NewID(), Project: project, Volume: volume, To: to})
	for p := l.State().Project(project); p.Restore.Active(); p = l.State().Project(project) {
		if r := p.Restore; r.Phase == fsm.RestoreCopying || r.Phase == fsm.RestoreStopping {
			l.Must(t, fsm.SnapshotReport{Ref: l.State().VolumeSnapshot(project, r.Snapshot).Ref(), Root: digestOf(r.ID)})
			continue
		}
		report := p.MoveReport()
		report.Finished = true
		l.Must(t, report)
	}
}

// DeployServices creates a project and reports every step of a multi-service deployment that is built on the node, until
// it is live. It returns the ID of the parent. The cluster must be at level 8.
func (l *Log) DeployServices(t testing.TB, project, node string, spec fsm.Spec, services ...fsm.Service) string {
	t.Helper()
	id := fsm.NewID()
	l.Must(t, fsm.DeploymentCreate{ID: id, Project: project, Create: true, Spec: spec, Nodes: []string{node},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: digestOf(id), Size: 5, Format: "tar"}},
		fsm.DeploymentStart{ID: id, Builder: node, Targets: []string{node}})
	l.FinishServices(t, id, services...)
	return id
}

// FinishServices reports every step of a started multi-service deployment, until it is live.
func (l *Log) FinishServices(t testing.TB, id string, services ...fsm.Service) {
	t.Helper()
	for l.State().Deployment(id).Status == fsm.StatusRunning {
		for _, w := range l.State().Workloads(l.State().Deployment(id)) {
			if reports := ServiceReports(w, services); len(reports) > 0 {
				l.Must(t, reports[0])
				break
			}
		}
	}
	if d := l.State().Deployment(id); d.Status != fsm.StatusActive && d.Status != fsm.StatusPreview {
		t.Fatalf("the deployment is %s: %+v", d.Status, d.Failure)
	}
}

// PassthroughService returns a service named proxy that receives a host's TLS connections on port 443, and all HTTP requests.
func PassthroughService(host string) fsm.Service {
	s := Service("proxy", "1", fsm.Route{})
	s.Passthrough, s.Spec.Network.Private = fsm.Passthrough{Hosts: []string{host}, Port: 443}, true
	return s
}

// DeployPassthrough is like DeployServices for a PassthroughService. The host becomes the project's domain.
func (l *Log) DeployPassthrough(t testing.TB, project, node string, spec fsm.Spec, host string) string {
	t.Helper()
	spec.Domains = []string{host}
	return l.DeployServices(t, project, node, spec, PassthroughService(host))
}

// ServiceReports returns a successful report for each pending step of a child, or of a deployment that is about to declare
// the services.
func ServiceReports(d *fsm.Deployment, services []fsm.Service) (out []fsm.StepReport) {
	for _, step := range d.Steps {
		if d.Status != fsm.StatusRunning || step.Phase != d.Phase || step.State != fsm.StepPending {
			continue
		}
		r := fsm.StepReport{Deployment: d.ID, Phase: d.Phase, Attempt: step.Attempt, Node: step.Node}
		switch {
		case !d.IsChild() && d.Phase == fsm.PhaseBuilding:
			r.Services = services
		case !d.IsChild():
		case d.RoleIn(d.Phase) == fsm.RoleBuilder:
			image := digestOf(d.Input)
			r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: image, Reference: "registry.example.org/app@" + image}}
		default:
			r.Instance = &fsm.Instance{Node: step.Node, Endpoint: "http://" + step.Node + ":80", Container: digestOf(d.ID)[len("sha256:"):]}
		}
		out = append(out, r)
	}
	return out
}

func digestOf(text string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(text))) }
