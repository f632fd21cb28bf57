package fsm

import (
	"slices"
	"testing"
)

func TestDataVolumesPreferTheDefaultDataDirectory(t *testing.T) {
	for _, tt := range []struct {
		image, path string
		want        []string
	}{
		{"postgres:17", "/var/lib/postgresql/data", []string{"data"}},
		{"postgres:17", "/srv/pgdata", []string{"data", "dumps"}},
		{"nginx:1", "/var/lib/postgresql/data", nil},
	} {
		d := &Deployment{Source: Source{Type: SourceImage, Image: &Image{Reference: "docker.io/library/" + tt.image}}}
		d.Spec.Container.Volumes = []Volume{{Name: "data", Path: tt.path}, {Name: "dumps", Path: "/dumps"}, {Name: "seed", Path: "/seed", ReadOnly: true}}
		if got := d.DataVolumes(); !slices.Equal(got, tt.want) {
			t.Errorf("%s at %s: got %q, want %q", tt.image, tt.path, got, tt.want)
		}
	}
}
