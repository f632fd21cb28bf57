package containers

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
)

// statsConcurrency is the number of containers measured concurrently. It can be high because the requests mostly wait:
// older engines, such as Docker 20.10, respond only at their next sampling round, up to a second later.
const statsConcurrency = 32

// Usage returns the resource usage of this node's running containers. A container that times out is listed without
// usage values.
func (sv *Supervisor) Usage(ctx context.Context) (engine.Usage, error) {
	v, err := daemon.Query(ctx, sv.Client, "query the Docker engine's version", sv.API.ServerVersion)
	if err != nil {
		return engine.Usage{}, err
	}
	out := engine.Usage{Engine: strings.TrimSpace("docker " + v.Version)}
	listed, err := sv.OwnedContainers(ctx)
	if err != nil {
		return out, err
	}
	listed = slices.DeleteFunc(listed, func(c container.Summary) bool {
		return c.State != container.StateRunning && c.State != container.StateRestarting
	})
	for _, c := range listed {
		out.Containers = append(out.Containers, engine.ContainerUsage{Project: c.Labels[daemon.LabelProject], Deployment: c.Labels[daemon.LabelDeployment], Container: c.ID})
	}
	daemon.Concurrently(len(listed), statsConcurrency, func(i int) { sv.measure(ctx, listed[i], &out.Containers[i]) })
	return out, nil
}

// measure fills in a container's usage, or leaves it unchanged if the engine does not report it.
func (sv *Supervisor) measure(ctx context.Context, listed container.Summary, use *engine.ContainerUsage) {
	ctx, cancel := context.WithTimeout(ctx, sv.Limits.Stats)
	defer cancel()
	looked, err := sv.inspectAll(ctx, []container.Summary{listed})
	if err != nil || len(looked) == 0 {
		return
	}
	stats, local := cgroupStats(sv.Machine, listed.ID, looked[0].State.Pid)
	if !local {
		stats, err = sv.stats(ctx, listed.ID)
	}
	if err != nil || stats.Read.IsZero() || stats.MemoryStats.Usage == 0 { // the container has just exited
		return
	}
	use.Started, _ = time.Parse(time.RFC3339Nano, looked[0].State.StartedAt) // always set for a running container
	use.Read, use.CPU = stats.Read, time.Duration(stats.CPUStats.CPUUsage.TotalUsage)
	use.Memory = withoutCache(stats.MemoryStats)
	if h := looked[0].HostConfig; h != nil {
		use.MemoryLimit, use.Cores = h.Memory, float64(h.NanoCPUs)/1e9
	}
}

func (sv *Supervisor) stats(ctx context.Context, id string) (out container.StatsResponse, err error) {
	err = daemon.CallWithin(ctx, sv.Limits.Stats, "read container "+id+" stats", func(ctx context.Context) error {
		res, err := sv.API.ContainerStatsOneShot(ctx, id)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		return json.NewDecoder(res.Body).Decode(&out)
	})
	return out, err
}

// withoutCache returns the memory usage as `docker stats` shows it, without the reclaimable page cache. The name of
// that counter depends on the cgroup version.
func withoutCache(m container.MemoryStats) int64 {
	cached, v1 := m.Stats["total_inactive_file"]
	if !v1 {
		cached = m.Stats["inactive_file"]
	}
	if cached >= m.Usage {
		return int64(m.Usage)
	}
	return int64(m.Usage - cached)
}
