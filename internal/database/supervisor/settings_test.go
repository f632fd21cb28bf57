//go:build linux

package supervisor

import "testing"

func TestSlotsLeaveRoomOnALowDisk(t *testing.T) {
	const gib = 1 << 30
	for name, c := range map[string]struct {
		config
		free, wal, want int64
	}{
		"the disk has room":            {free: 100 * gib, want: 20 * gib},
		"a bulk write with room":       {config{unreplicated: 30 * gib}, 100 * gib, 30 * gib, 50 * gib},
		"a standby has just gone down": {free: 15 * gib, wal: gib, want: 14 * gib},
		"it stays down":                {free: 2 * gib, wal: 14 * gib, want: 14 * gib},
		"a snapshot takes long":        {config{baseBacklog: 14 * gib}, gib, 15 * gib, 14 * gib},
		"both standbys are behind":     {config{unreplicated: 15 * gib}, gib, 15 * gib, 15*gib + gib/2},
		"after a promotion":            {config{awaitsStandby: true}, gib, 2 * gib, 20 * gib},
		"other data has filled it":     {free: gib, wal: gib / 4, want: gib / 2},
	} {
		if got := c.slotLimit(c.free, 200*gib, func() int64 { return c.wal }); got != c.want {
			t.Errorf("%s: the limit is %d MiB, want %d MiB", name, got>>20, c.want>>20)
		}
	}
}
