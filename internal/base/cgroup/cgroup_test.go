package cgroup

import (
	"slices"
	"testing"
	"testing/fstest"
)

func TestProcessesFindsOnlyTheContainersLiveProcesses(t *testing.T) {
	const id = "0123456789abcdef"
	proc := fstest.MapFS{"8/status": {}}
	for pid, p := range map[string]struct{ group, state, threads string }{
		"1":    {"0::/init.scope", "S", "1"},
		"2":    {"0::/system.slice/docker-" + id + ".scope", "S", "1"},
		"3":    {"4:memory:/docker/" + id + "/child", "D", "1"},
		"4":    {"0::/docker/" + id, "Z", "12"},
		"5":    {"0::/docker/" + id, "Z", "1"},
		"6":    {"0::/docker/" + id + " (deleted)", "Z", "2"},
		"7":    {"0::/docker/fedcba9876543210", "S", "1"},
		"self": {"0::/docker/" + id, "R", "1"},
	} {
		proc[pid+"/cgroup"] = &fstest.MapFile{Data: []byte(p.group + "\n")}
		proc[pid+"/status"] = &fstest.MapFile{Data: []byte("Name:\tapp\nState:\t" + p.state + "\nThreads:\t" + p.threads + "\n")}
	}
	if got, err := processes(proc, []string{"", "docker", id}); err != nil || !slices.Equal(got, []int{2, 3, 4}) {
		t.Errorf("found %v: %v", got, err)
	}
}
