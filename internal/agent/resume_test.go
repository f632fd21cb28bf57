package agent

import (
	"fmt"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// sources are the deployment sources that need more than an archive.
var sources = map[string]func(s *stage){
	"a site of a repository":       func(s *stage) { s.create(1, "shop", ofGit(), fsm.DefaultSpec()) },
	"an image of a registry":       func(s *stage) { s.run(1, withEnv) },
	"an image of this engine":      func(s *stage) { reference, _ := s.version(1, true); s.create(1, "shop", ofImage(reference), appSpec()) },
	"a Dockerfile of a repository": func(s *stage) { s.dockerfile(ofGit()) },
	"a Dockerfile of an upload": func(s *stage) {
		digest := digestOf([]byte("a tree"))
		s.disk.set(func() { s.disk.remote[digest] = true })
		s.dockerfile(fsm.Source{Type: fsm.SourceUpload, Digest: digest, Size: 6, Format: "tar"})
	},
}

// dockerfile deploys a source that turns out to be an image to build.
func (s *stage) dockerfile(src fsm.Source) {
	spec := appSpec()
	s.disk.set(func() { s.disk.found = Inspection{Kind: fsm.ArtifactImage, Spec: &spec} })
	s.create(1, "shop", src, fsm.DefaultSpec())
}

// outcome is the result of a deployment, on this node and in the state.
type outcome struct {
	Status   fsm.Status
	Disk     string
	Source   fsm.Source
	Artifact *fsm.Artifact
	Spec     fsm.Spec
	Endpoint string
}

func (s *stage) outcome() outcome {
	s.t.Helper()
	d := s.want(1, fsm.StatusActive)
	return outcome{d.Status, s.disk.has(), d.Source, d.Artifact, d.Spec, d.Instances[0].Endpoint}
}

// For every source, repeating a phase after a crash leads to the same outcome, whether or not the phase's report was
// applied.
func TestRestartInEveryPhaseOfEverySource(t *testing.T) {
	testtier.Slow(t)
	for name, create := range sources {
		var want outcome
		var phases []fsm.Phase
		onStage(t, nil, func(s *stage) {
			create(s)
			pass(time.Second)
			want = s.outcome()
			for _, step := range s.get(1).Steps {
				if step.Node == "n1" && step.State == fsm.StepDone && !strings.HasPrefix(step.Message, "done with ") { // reported on its own
					phases = append(phases, step.Phase)
				}
			}
		})
		if len(phases) < 3 {
			t.Errorf("%s goes through %v only", name, phases)
		}
		for _, phase := range phases {
			for _, reported := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, %s reported %v", name, phase, reported), func(t *testing.T) {
					onStage(t, nil, func(s *stage) {
						s.restart(phase, reported, func() { create(s) }, func() {
							if d := s.get(1); (d.Phase == phase) == reported {
								s.t.Fatalf("it is in %s, and died in %s", d.Phase, phase)
							}
						})
						pass(time.Second)
						if diff := gocmp.Diff(want, s.outcome()); diff != "" {
							t.Errorf("it comes to something else:\n%s", diff)
						}
					})
				})
			}
		}
	}
}
