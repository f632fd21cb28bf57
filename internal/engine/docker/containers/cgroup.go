package containers

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
)

// cgroupStats reads a container's CPU and memory counters from the machine's files, which costs far less than a request to the engine.
// ok is false if they are not visible, for example because the engine runs in another namespace.
func cgroupStats(root fs.FS, id string, pid int) (stats container.StatsResponse, ok bool) {
	groups, _ := fs.ReadFile(root, "proc/"+strconv.Itoa(pid)+"/cgroup") // a missing file yields no directories
	dirs := map[string]string{}                                         // by controller; "" is cgroup v2
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		// A path without the ID is that of another process. The container's own process may be in a group below the container's.
		if before, after, found := strings.Cut(fields[len(fields)-1], id); found && len(fields) == 3 {
			suffix, _, _ := strings.Cut(after, "/")
			for controller := range strings.SplitSeq(fields[1], ",") {
				dirs[controller] = path.Join("sys/fs/cgroup", fields[1], before+id+suffix)
			}
		}
	}
	read := func(controller, file string) map[string]uint64 {
		if dirs[controller] == "" {
			return nil
		}
		text, _ := fs.ReadFile(root, path.Join(dirs[controller], file)) // a missing file yields no counters
		return parseCounters(string(text))
	}
	stats.Read = time.Now()
	if cpu, memory := &stats.CPUStats.CPUUsage, &stats.MemoryStats; dirs["memory"] != "" {
		cpu.TotalUsage, memory.Usage, memory.Stats = read("cpuacct", "cpuacct.usage")[""], read("memory", "memory.usage_in_bytes")[""], read("memory", "memory.stat")
	} else {
		cpu.TotalUsage, memory.Usage, memory.Stats = 1000*read("", "cpu.stat")["usage_usec"], read("", "memory.current")[""], read("", "memory.stat")
	}
	return stats, stats.CPUStats.CPUUsage.TotalUsage > 0 && stats.MemoryStats.Usage > 0 && len(stats.MemoryStats.Stats) > 0
}

// parseCounters parses lines with a name and a number. A number alone has the name "".
func parseCounters(text string) map[string]uint64 {
	counters := map[string]uint64{}
	for line := range strings.Lines(text) {
		name, value, named := strings.Cut(strings.TrimSpace(line), " ")
		if !named {
			name, value = "", name
		}
		if n, err := strconv.ParseUint(value, 10, 64); err == nil {
			counters[name] = n
		}
	}
	return counters
}
