package agent

import (
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
)

func TestTheImageOfAFormerDatabase(t *testing.T) {
	const tagged = "example.org/library/postgres:17"
	pinned, recorded, current := tagged+"@"+digestOf([]byte("manifest")), digestOf([]byte("recorded")), digestOf([]byte("current"))
	for name, c := range map[string]struct {
		registry map[string]string // image IDs by reference
		from     engine.Provenance
		want     string
		code     errs.Code
	}{
		"by its digest":             {registry: map[string]string{pinned: recorded, tagged: current}, want: recorded},
		"the digest is gone":        {registry: map[string]string{tagged: current}, want: current},
		"unavailable":               {code: errs.ImageMissing},
		"built for another project": {registry: map[string]string{pinned: recorded}, from: engine.Provenance{Managed: true, BuiltFor: "shop"}, code: errs.Policy},
	} {
		t.Run(name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
				for credential, project := range map[string]string{"a-foreign": "shop", "own": "blog"} {
					s.must(fsm.CredentialSet{Name: credential, Type: fsm.CredentialRegistry, Server: "example.org", Secret: fsm.Sealed{Key: strings.Repeat("k", 16), Box: make([]byte, 64)}, Projects: []string{project}})
				}
				s.disk.set(func() {
					for reference, id := range c.registry {
						s.disk.registry[reference], s.disk.provenance[id] = fsm.ImageRef{ID: id}, c.from
					}
				})
				img, err := s.agent.PullImage(t.Context(), &fsm.Deployment{Project: "blog", Source: ofImage(pinned)})
				if img.ID != c.want || errs.CodeOf(err) != c.code {
					t.Errorf("got the image %q and the error %v", img.ID, err)
				}
				if last := peek(s.disk, s.disk.shown, tagged); c.code == errs.ImageMissing && last.Secret != "hunter2-own" {
					t.Error("no attempt used the project's credential")
				}
			})
		})
	}
}
