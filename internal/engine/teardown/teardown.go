// Package teardown removes a node's containers from engines that it no longer uses: after a change of engine, after its
// removal from the cluster, and for kontiki node cleanup. Volumes are deleted only on request.
package teardown

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"kontiki/internal/engine"
	"kontiki/inventory"
)

// Owner removes the resources of one node. All fields are required, except that OpenCleanup needs no DataDir or
// VolumeCommands.
type Owner struct {
	ClusterID, NodeID string
	DataDir           string
	Open              func(ctx context.Context, cfg engine.Config) (engine.Engine, error)
	// VolumeCommands returns the commands that inspect and remove a volume on the engine at host.
	VolumeCommands func(host, id string) (inspect, remove string)
	Logger         *slog.Logger
}

// saveFunc saves a container's last output; see engine.Config.SaveOutput.
type saveFunc = func(context.Context, engine.FinalOutput) error

func (o Owner) open(ctx context.Context, host string, save saveFunc, keepData bool) (engine.Engine, error) {
	return o.Open(ctx, engine.Config{Host: host, ClusterID: o.ClusterID, NodeID: o.NodeID, Leave: true, KeepData: keepData, Logger: o.Logger, SaveOutput: save})
}

// Delays between attempts to reach a former engine.
const (
	minRetryDelay = time.Second
	maxRetryDelay = 5 * time.Minute
)

// CleanFormerEngines removes the node's containers from engines that it no longer uses, retrying until they are reachable.
// current is the engine that it uses now, or nil.
func (o Owner) CleanFormerEngines(ctx context.Context, current engine.Engine, save saveFunc) {
	for delay := minRetryDelay; ; delay = min(2*delay, maxRetryDelay) {
		known, err := LoadHistory(o.DataDir)
		if err != nil {
			o.Logger.Error("failed to remove this node's containers from previously used Docker engines", "error", err)
			return
		}
		for _, host := range slices.Clone(known.Former) {
			if err := o.clean(ctx, host, current, save); err != nil {
				if delay == minRetryDelay && ctx.Err() == nil {
					o.Logger.Warn("cannot reach this node's previous Docker engine; its old containers will be removed when it is reachable", "engine", host, "error", err,
						"next", "start the previous Docker engine")
				}
				continue
			}
			known.Former = slices.DeleteFunc(known.Former, func(h string) bool { return h == host })
			if err := known.save(o.DataDir); err != nil {
				o.Logger.Error("failed to record the cleanup of a previous Docker engine; the cleanup will run again", "engine", host, "error", err)
			}
		}
		if len(known.Former) == 0 {
			return
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return
		}
	}
}

// clean removes this node's containers from the engine at host. It skips containers that are also on the current
// engine, which may be the same engine under another address. Volumes, and containers with data outside them, are kept and logged.
func (o Owner) clean(ctx context.Context, host string, current engine.Engine, save saveFunc) error {
	e, err := o.open(ctx, host, save, true)
	if err != nil {
		return err
	}
	defer e.Close()
	// List the former engine before the current one. If both are the same engine, a container created between the two
	// calls is then not mistaken for a leftover.
	all, err := e.OwnedResources(ctx)
	if err == nil && current != nil {
		var owned inventory.Belongings
		owned, err = current.OwnedResources(ctx)
		all = all.Without(owned)
	}
	if err != nil {
		return err
	}
	removed, err := e.TakeDown(ctx, all.Containers)
	if len(removed) > 0 {
		o.Logger.Info("the node removed its containers from a Docker engine that it no longer uses", "engine", host, "containers", removed)
	}
	for _, v := range all.Volumes {
		inspect, _ := o.VolumeCommands(host, v.ID) // it may have the only copy of its data
		o.Logger.Warn("keeping a volume on a Docker engine that the node no longer uses", "engine", host, "project", v.Project, "volume", v.Name,
			"look", inspect)
	}
	return err
}

// shutdownGrace is how long a removed node keeps removing its containers after it is told to stop.
const shutdownGrace = time.Minute

// withCancelDelay returns a context that is cancelled when delay has passed after the cancellation of ctx.
func withCancelDelay(ctx context.Context, delay time.Duration) (context.Context, context.CancelFunc) {
	delayed, cancel := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { time.AfterFunc(delay, cancel) })
	return delayed, cancel
}

// RemoveContainers removes the containers of a node that was removed from the cluster. The containers no longer receive
// traffic, and no other node would remove them. Stopping a container may take its whole grace period, which can be up
// to an hour. Each engine call has its own timeout, in case the engine is unresponsive. After the shutdown context is
// cancelled, the removal continues for shutdownGrace.
func (o Owner) RemoveContainers(shutdown context.Context) {
	ctx, cancel := withCancelDelay(shutdown, shutdownGrace)
	defer cancel()
	known, err := LoadHistory(o.DataDir)
	if err != nil {
		o.Logger.Error("this node was removed from the cluster, but its containers could not be removed", "error", err)
	}
	if known.Host != "" {
		known.Former = append(known.Former, known.Host)
	}
	for _, host := range known.Former {
		if err := o.clean(ctx, host, nil, nil); err != nil {
			o.Logger.Error("this node was removed from the cluster, but some of its containers could not be removed", "engine", host, "error", err,
				"next", "when the engine is reachable, run: "+CleanupLine(o.ClusterID, o.NodeID)+" --docker-host "+host)
		}
	}
}

// CleanupLine returns the command that removes a node's resources from the Docker engine of the machine it is run on.
func CleanupLine(clusterID, nodeID string) string {
	return fmt.Sprintf("kontiki node cleanup --cluster %s --node %s", clusterID, nodeID)
}
