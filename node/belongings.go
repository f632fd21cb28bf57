package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/engine"
	"kontiki/internal/peer"
	"kontiki/inventory"
)

// enginesFile is in the data directory, once the node has run on a Docker engine, and says on which: what it had on an earlier one
// is to be taken down there, which may not answer now.
const enginesFile = "engines.json"

// engines are addresses.
type engines struct {
	Host string   `json:"host,omitempty"` // of the present one, "" for none
	Left []string `json:"left,omitempty"` // of earlier ones that may still have something of this node's
}

func (c Config) loadEngines() (engines, error) {
	var known engines
	b, err := os.ReadFile(c.path(enginesFile))
	if errors.Is(err, fs.ErrNotExist) {
		return known, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &known)
	}
	if err != nil {
		return known, fmt.Errorf("read on which engines the node has run: %w", err)
	}
	return known, nil
}

func (c Config) saveEngines(known engines) error {
	b, err := json.Marshal(known)
	if err == nil {
		err = disk.Replace(c.path(enginesFile), append(b, '\n'))
	}
	if err != nil {
		return fmt.Errorf("write on which engines the node has run: %w", err)
	}
	return nil
}

// moved gives what is known when the node runs on the engine at host, "" for none.
func (e engines) moved(host string) engines {
	left := e.Left
	if e.Host != "" {
		left = append(slices.Clip(left), e.Host)
	}
	slices.Sort(left)
	left = slices.Compact(left)
	return engines{Host: host, Left: slices.DeleteFunc(slices.Clone(left), func(h string) bool { return h == host })}
}

// noteEngine writes down which engine the node runs on now. hadDocker says that it ran on one before; which, a version without
// the file has not written down: if the node has none any more, it was the one that is configured.
func (n *Node) noteEngine(hadDocker bool) error {
	known, err := n.cfg.loadEngines()
	if err != nil {
		return err
	}
	host := ""
	if n.containers != nil {
		host = n.containers.Host()
	} else if known.Host == "" && hadDocker {
		if known.Host, err = engineHost(n.cfg.DockerHost); err != nil {
			return err
		}
	}
	next := known.moved(host)
	if next.Host == known.Host && slices.Equal(next.Left, known.Left) {
		return nil
	}
	return n.cfg.saveEngines(next)
}

const (
	firstLook = time.Second
	mostLook  = 5 * time.Minute
)

// leaveEngines takes down what the node has on engines that it ran on before, as soon as they can be reached.
func (n *Node) leaveEngines(ctx context.Context) {
	for pause := firstLook; ; pause = min(2*pause, mostLook) {
		known, err := n.cfg.loadEngines()
		if err != nil {
			n.cfg.Logger.Error("the node's containers on its earlier engines cannot be removed", "error", err)
			return
		}
		for _, host := range slices.Clone(known.Left) {
			if err := n.leaveEngine(ctx, host, n.containers, n.logs.KeepOutput); err != nil {
				if pause == firstLook && ctx.Err() == nil {
					n.cfg.Logger.Warn("the node now uses another engine; its containers on this one stay until the engine can be reached", "engine", host, "error", err,
						"next", "start that engine, or remove the containers when it runs again: "+cleanupLine(n.identity)+" --docker-host "+host)
				}
				continue
			}
			known.Left = slices.DeleteFunc(known.Left, func(h string) bool { return h == host })
			if err := n.cfg.saveEngines(known); err != nil {
				n.cfg.Logger.Error("the node will look for its containers on an earlier engine again", "engine", host, "error", err)
			}
		}
		if len(known.Left) == 0 {
			return
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// leaveEngine takes down the containers that this node has on the engine at host and not on the present one, which may be the same
// by another address. Volumes stay, and are named in the log.
func (n *Node) leaveEngine(ctx context.Context, host string, present engine.Engine, keep func(context.Context, engine.Ending) error) error {
	e, err := openContainerEngine(ctx, engine.Config{Host: host, ClusterID: n.identity.ClusterID, NodeID: n.ID(), Leave: true, Logger: n.cfg.Logger, Keep: keep})
	if err != nil {
		return err
	}
	defer e.Close()
	all, err := e.Belongings(ctx) // first: what is made from now on is on the present one only
	if err == nil && present != nil {
		var has inventory.Belongings
		has, err = present.Belongings(ctx)
		all = all.Without(has)
	}
	if err != nil {
		return err
	}
	gone, err := e.TakeDown(ctx, all.Containers)
	if len(gone) > 0 {
		n.cfg.Logger.Info("the node removed its containers from an engine that it no longer uses", "engine", host, "containers", gone)
	}
	for _, v := range all.Volumes {
		inspect, remove := VolumeCommands(host, v.ID)
		n.cfg.Logger.Warn("a volume stays on an engine that the node no longer uses", "engine", host, "project", v.Project, "volume", v.Name,
			"look", inspect, "remove", remove)
	}
	return err
}

// vacateLimit is for how long a node that was removed goes on to take down its containers after it was told to end.
const vacateLimit = time.Minute

// removed reports whether the node ended because it was removed from the cluster. A node that a recovery removed keeps
// its containers: nothing was moved off it, and the operator may still choose the old cluster.
func (n *Node) removed(why error) bool {
	return errs.CodeOf(why) == errs.RemovedPeer && errs.From(why).Field != fieldRecovery || n.fsm.State().Removed(n.ID())
}

// outlast gives a context that goes on for a while when ctx is done, and without an end before.
func outlast(ctx context.Context, by time.Duration) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { time.AfterFunc(by, cancel) })
	return longer, cancel
}

// vacate takes down what a node has on its engines that was removed. Nobody is led there any more, and nobody else would do it.
// Containers may take as long to stop as their projects say, up to an hour; an engine that does not answer is bounded call by call.
func (n *Node) vacate(told context.Context) {
	ctx, cancel := outlast(told, vacateLimit)
	defer cancel()
	known, err := n.cfg.loadEngines()
	if err != nil {
		n.cfg.Logger.Error("the containers of this removed node cannot be removed", "error", err)
	}
	if known.Host != "" {
		known.Left = append(known.Left, known.Host)
	}
	for _, host := range known.Left {
		if err := n.leaveEngine(ctx, host, nil, nil); err != nil {
			n.cfg.Logger.Error("some containers of this removed node cannot be removed", "engine", host, "error", err,
				"next", "when the engine answers: "+cleanupLine(n.identity)+" --docker-host "+host)
		}
	}
}

// cleanupLine is the command that takes down what a node has on this machine's engine.
func cleanupLine(id Identity) string { return CleanupLine(id.ClusterID, id.NodeID) }

// CleanupLine is the command that takes down, on the machine where it is called, what a node of a cluster has on the engine there.
func CleanupLine(clusterID, nodeID string) string {
	return fmt.Sprintf("kontiki node cleanup --cluster %s --node %s", clusterID, nodeID)
}

// held is a node's account of what it would leave on its engine.
type held struct {
	Engine string `json:"engine"` // address, "" without one
	inventory.Belongings
}

// belongings gives what this node has on its engine.
func (n *Node) belongings(ctx context.Context) (out held, err error) {
	if n.containers == nil {
		return out, nil
	}
	out.Engine = n.containers.Host()
	out.Belongings, err = n.containers.Belongings(ctx)
	return out, err
}

// belongingsOf asks a node, which may be this one, what it has on its engine, and gives that engine's address.
func (n *Node) belongingsOf(ctx context.Context, id string) (string, inventory.Belongings, error) {
	var out held
	var err error
	if id == n.ID() {
		out, err = n.belongings(ctx)
	} else {
		err = n.askPeer(ctx, id, peer.Call{Path: "/belongings", Within: shortly}, &out)
	}
	return out.Engine, out.Belongings, err
}
