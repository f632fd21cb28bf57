package api

import (
	"slices"
	"testing"

	"kontiki/fsm"
)

func TestPasswordsSetSinceASnapshot(t *testing.T) {
	env := EnvNames{Items: []EnvName{{Name: "DB_PASSWORD", At: 20}, {Name: "LOG_LEVEL", At: 20}, {Name: "OLD_PASS", At: 5}, {Name: "UNUSED_PASS", At: 20, Unused: true}}}
	s := fsm.VolumeSnapshot{TakenAt: 10, Volumes: []string{"added", "archived", "cache", "maria", "uploads"}, Bases: []fsm.DatabaseBase{{Volume: "archived"}},
		WrittenBy: map[string]fsm.VolumeWriter{
			"added": {Engine: fsm.EngineMariaDB}, "archived": {Engine: fsm.EnginePostgres, Declared: true},
			"cache": {Engine: fsm.EngineRedis, Declared: true}, "maria": {Engine: fsm.EngineMariaDB, Declared: true}}}
	for volume, want := range map[string][]string{"": {"DB_PASSWORD"}, "maria": {"DB_PASSWORD"}, "added": nil, "archived": nil, "cache": nil, "uploads": nil} {
		if got := env.PasswordsSetSince(s, volume); !slices.Equal(got, want) {
			t.Errorf("for volume %q, the names are %q, want %q", volume, got, want)
		}
	}
}
