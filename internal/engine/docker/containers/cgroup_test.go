package containers

import (
	"testing"
	"testing/fstest"
)

func cgroupFiles(groups string) fstest.MapFS {
	files := fstest.MapFS{"proc/7/cgroup": {Data: []byte(groups)}}
	for name, text := range map[string]string{
		"cpu,cpuacct/docker/c0ffee/cpuacct.usage":         "5000\n",
		"memory/docker/c0ffee/memory.usage_in_bytes":      "900\n",
		"memory/docker/c0ffee/memory.stat":                "inactive_file 1\ntotal_inactive_file 100\n",
		"system.slice/docker-c0ffee.scope/cpu.stat":       "usage_usec 5\nuser_usec 3\n",
		"system.slice/docker-c0ffee.scope/memory.current": "900\n",
		"system.slice/docker-c0ffee.scope/memory.stat":    "anon 700\ninactive_file 100\n",
	} {
		files["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text)}
	}
	return files
}

func TestCgroupStats(t *testing.T) {
	for groups, visible := range map[string]bool{
		"4:memory:/docker/c0ffee\n3:cpu,cpuacct:/docker/c0ffee\n0::/docker/c0ffee\n": true,
		"0::/system.slice/docker-c0ffee.scope\n":                                     true,
		"0::/system.slice/docker-c0ffee.scope/init.scope\n":                          true,
		"0::/user.slice\n":                     false, // the PID has been reused
		"0::/../docker-c0ffee.scope\n":         false, // this process is in a cgroup namespace
		"4:memory:/docker/c0ffee\n0::/other\n": false,
	} {
		stats, ok := cgroupStats(cgroupFiles(groups), "c0ffee", 7)
		if ok != visible || ok && (stats.CPUStats.CPUUsage.TotalUsage != 5000 || withoutCache(stats.MemoryStats) != 800) {
			t.Errorf("%q: got %+v and %+v, %t", groups, stats.CPUStats.CPUUsage, stats.MemoryStats, ok)
		}
	}
}

func FuzzCgroupStats(f *testing.F) {
	f.Add("0::/system.slice/docker-c0ffee.scope\n")
	f.Add("c0ffee\n::\n")
	f.Fuzz(func(t *testing.T, groups string) {
		if stats, ok := cgroupStats(cgroupFiles(groups), "c0ffee", 7); ok && stats.MemoryStats.Usage != 900 {
			t.Errorf("got %+v", stats.MemoryStats)
		}
		parseCounters(groups)
	})
}
