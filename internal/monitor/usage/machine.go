package usage

import (
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/procfs"
)

// machine is what the kernel tells of this machine.
type machine struct {
	at             time.Time
	busy, all      float64 // seconds of its cores since it was started
	cores          int
	memory, memAll int64 // bytes
}

// look reads what the machine uses.
func look() (machine, error) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return machine{}, fmt.Errorf("open /proc: %w", err)
	}
	stat, err := fs.Stat()
	if err != nil {
		return machine{}, fmt.Errorf("read what the cores do: %w", err)
	}
	mem, err := fs.Meminfo()
	if err == nil && (mem.MemTotalBytes == nil || mem.MemAvailableBytes == nil) {
		err = errors.New("the kernel does not say how much is available")
	}
	if err != nil {
		return machine{}, fmt.Errorf("read what memory is used: %w", err)
	}
	c := stat.CPUTotal
	busy := c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ + c.Steal // guests are part of User and Nice
	return machine{at: time.Now(), busy: busy, all: busy + c.Idle + c.Iowait, cores: len(stat.CPU),
		memory: int64(*mem.MemTotalBytes - min(*mem.MemAvailableBytes, *mem.MemTotalBytes)), memAll: int64(*mem.MemTotalBytes)}, nil
}

// since gives how busy the cores were between two looks, in per cent of all.
func (m machine) since(before machine) (float64, bool) {
	if !recent(before.at, m.at) || m.all <= before.all || m.busy < before.busy {
		return 0, false
	}
	return 100 * (m.busy - before.busy) / (m.all - before.all), true
}
