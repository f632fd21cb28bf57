package volume

import (
	"slices"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

func TestAMissingVolumeGetsOnlyDataThatItsDatabaseCanOpen(t *testing.T) {
	postgres := func(image string) fsm.VolumeWriter { return fsm.VolumeWriter{Engine: fsm.EnginePostgres, Image: image} }
	b := backupFile{project: fsm.Project{VolumeWriters: map[string]fsm.VolumeWriter{"data": postgres("postgres:17.2-bookworm")}}}
	for later, refused := range map[fsm.VolumeWriter]bool{
		postgres("postgres:17.6-bookworm"): false,
		postgres("postgres:17-alpine"):     true,
		postgres("postgres:18-bookworm"):   true,
		postgres(""):                       false,
		{}:                                 false,
	} {
		if err := b.checkWriter(api.Volume{Name: "data", OpenedBy: later}); (err != nil) != refused {
			t.Errorf("for %+v, the check returned %v", later, err)
		}
		if err := b.checkWriter(api.Volume{Name: "other", OpenedBy: later}); err != nil {
			t.Errorf("data of an unknown writer is refused for %+v: %v", later, err)
		}
	}
}

func TestGeneratedVariablesOfAFormerProjectAreNamed(t *testing.T) {
	b := backupFile{project: fsm.Project{CreatedAt: 1, Env: map[string]fsm.Sealed{"SERVICE_PASSWORD_DB": {}, "MODE": {}}}}
	for created, want := range map[fsm.Time][]string{1: nil, 2: {"SERVICE_PASSWORD_DB"}} {
		if got := b.generatedElsewhere(created); !slices.Equal(got, want) {
			t.Errorf("for a project created at %d, the variables are %q, want %q", created, got, want)
		}
	}
}
