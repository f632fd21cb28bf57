package containers

import (
	"testing"

	"github.com/docker/docker/api/types/container"
)

func TestMemoryExcludesTheCache(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		stats container.MemoryStats
		want  int64
	}{
		{container.MemoryStats{Usage: 100, Stats: map[string]uint64{"inactive_file": 30}}, 70},
		{container.MemoryStats{Usage: 100, Stats: map[string]uint64{"inactive_file": 1, "total_inactive_file": 40}}, 60},
		{container.MemoryStats{Usage: 100}, 100},
		{container.MemoryStats{Usage: 100, Stats: map[string]uint64{"inactive_file": 200}}, 100},
	} {
		if got := withoutCache(row.stats); got != row.want {
			t.Errorf("%+v is %d, want %d", row.stats, got, row.want)
		}
	}
}
