package fsmtest

import (
	"testing"

	"kontiki/fsm"
)

// Run starts a queued deployment, places all of its workloads on the node, and reports their steps until it has ended. edit, if not
// nil, may change each report. The report for a build has an image, unless edit replaces it with services.
func (l *Log) Run(t testing.TB, id, node string, edit func(*fsm.Deployment, *fsm.StepReport)) *fsm.Deployment {
	t.Helper()
	return l.RunOn(t, id, node, func(*fsm.Deployment) []string { return []string{node} }, edit)
}

// RunOn is like Run, but places each workload on the nodes that targets returns.
func (l *Log) RunOn(t testing.TB, id, builder string, targets func(*fsm.Deployment) []string, edit func(*fsm.Deployment, *fsm.StepReport)) *fsm.Deployment {
	t.Helper()
	l.Must(t, fsm.DeploymentStart{ID: id, Builder: builder, Targets: []string{builder}, PlaceLater: true})
	for {
		s := l.State()
		d := s.Deployment(id)
		switch {
		case d.Status != fsm.StatusRunning:
			return d
		case d.AwaitsPlacement():
			place := fsm.DeploymentPlace{ID: id, Workloads: map[string]fsm.Assignment{}}
			for _, w := range s.Workloads(d) {
				place.Workloads[w.ID] = fsm.Assignment{Nodes: targets(w), Reason: "chosen by the test"}
			}
			l.Must(t, place)
		default:
			w, r := nextReport(t, s, d)
			if edit != nil {
				edit(w, &r)
			}
			l.Must(t, r)
			if r.Failure != nil {
				l.Must(t, fsm.DeploymentFail{ID: w.ID, Phase: w.Phase, Failure: *r.Failure})
			}
		}
	}
}

// nextReport returns a workload of d that has a pending step, and the report of its success.
func nextReport(t testing.TB, s *fsm.State, d *fsm.Deployment) (*fsm.Deployment, fsm.StepReport) {
	t.Helper()
	for _, w := range s.Workloads(d) {
		if reports := ServiceReports(w, nil); len(reports) > 0 {
			r := reports[0]
			switch r.Artifact = nil; {
			case w.RoleIn(w.Phase) == fsm.RoleTarget:
				r.Instance = &fsm.Instance{Node: r.Node, Endpoint: "http://" + r.Node + ":80", Container: digestOf(w.ID)[len("sha256:"):]}
			case w.Source.Type == fsm.SourceImage:
				r.Artifact = imageArtifact(w.Source.Image.Reference)
			case w.Source.Type == fsm.SourceGit && w.Phase == fsm.PhasePullingSource:
				r.Resolved = &fsm.Resolved{Commit: w.Source.Git.Ref, Digest: digestOf(w.ID), Size: 5, Format: "tar"}
			case w.Phase == fsm.PhaseBuilding:
				r.Artifact = imageArtifact(w.ID)
			}
			return w, r
		}
	}
	t.Fatalf("deployment #%d is stuck in phase %s: %+v", d.Number, d.Phase, s.WithServices(d).Services)
	return nil, fsm.StepReport{}
}

func imageArtifact(seed string) *fsm.Artifact {
	id := digestOf(seed)
	return &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: id, Reference: "registry.example.org/app@" + id, Declares: &fsm.Declares{}}}
}
