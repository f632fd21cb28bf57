package fsm

import (
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
)

// An image runs on nodes that match its platforms. If there are none, the failure names the image's and the nodes'
// platforms.
func TestAnImageIsPlacedOnItsPlatform(t *testing.T) {
	m := three(t)
	m.ok(ClusterLevel{Level: Level4})
	for node, platform := range map[string]string{"n1": "linux/amd64", "n2": "linux/arm64"} {
		m.ok(NodeUpdate{ID: node, Engine: EngineDocker, Incarnation: "data of " + node, Platform: platform})
	}
	for i, c := range []struct {
		platforms, targets, want string
	}{
		{"linux/arm64", "n1 n2", "n2"},
		{"linux/amd64 linux/arm64", "n1 n2", "n1 n2"},
		{"linux/386", "n1 n2", "n1"},
		{"", "n1 n2", "n1 n2"},
	} {
		b := ofGit(i+1, "blog")
		b.Spec.Replicas = Replicas(len(strings.Fields(c.want)))
		m.dockerfile = map[string]bool{b.ID: true}
		id := m.begin(b, strings.Fields(c.targets)...)
		m.until(id, PhaseBuilding)
		r := m.report(id, "n1")
		r.Artifact.Image.Platforms = strings.Fields(c.platforms)
		m.ok(r)
		if got := m.deployment(id).Targets; !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("an image for %q runs on %q, want %s", c.platforms, got, c.want)
		}
		m.until(id, PhaseActive)
	}
	b := ofGit(8, "blog")
	b.Spec = exclusive(8).Spec
	m.dockerfile = map[string]bool{b.ID: true}
	id := m.begin(b, "n1")
	m.until(id, PhaseActive)
	b = ofGit(9, "blog")
	b.Spec = exclusive(9).Spec
	m.dockerfile = map[string]bool{b.ID: true}
	id = m.begin(b, "n1")
	m.until(id, PhaseBuilding)
	r := m.report(id, "n1")
	r.Artifact.Image.Platforms = []string{"linux/arm64"}
	m.ok(r)
	if f := m.deployment(id).Failure; f == nil || f.Code != errs.NoEngine || !strings.Contains(f.Message, "for linux/arm64, and its volumes are on n1") {
		t.Errorf("its volumes are on another platform: %+v on %q", f, m.deployment(id).Targets)
	}
	b = ofGit(10, "blog")
	m.dockerfile = map[string]bool{b.ID: true}
	id = m.begin(b, "n1", "n2")
	m.until(id, PhaseBuilding)
	r = m.report(id, "n1")
	r.Artifact.Image.Platforms = []string{"linux/riscv64"}
	m.ok(r)
	if f := m.deployment(id).Failure; f == nil || f.Code != errs.NoEngine || !strings.Contains(f.Message, "for linux/riscv64, and no node runs that") {
		t.Errorf("without a node for it: %+v", f)
	}
}
