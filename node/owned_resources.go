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

// enginesFile records the Docker engines that the node has used. It must remove its containers from earlier engines,
// which may be unreachable at the moment.
const enginesFile = "engines.json"

// engines holds Docker engine addresses.
type engines struct {
	Host string   `json:"host,omitempty"` // current engine; "" for none
	Left []string `json:"left,omitempty"` // earlier engines that may still have this node's containers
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
		return known, fmt.Errorf("read the list of Docker engines: %w", err)
	}
	return known, nil
}

func (c Config) saveEngines(known engines) error {
	b, err := json.Marshal(known)
	if err == nil {
		err = disk.Replace(c.path(enginesFile), append(b, '\n'))
	}
	if err != nil {
		return fmt.Errorf("write the list of Docker engines: %w", err)
	}
	return nil
}

// moved returns the list after switching to the engine at host ("" for none).
func (e engines) moved(host string) engines {
	left := e.Left
	if e.Host != "" {
		left = append(slices.Clip(left), e.Host)
	}
	slices.Sort(left)
	left = slices.Compact(left)
	return engines{Host: host, Left: slices.DeleteFunc(slices.Clone(left), func(h string) bool { return h == host })}
}

// noteEngine records the engine that the node uses now. hadDocker means that it used one before. Older versions did not
// record which, so if the node no longer has an engine, the configured one is assumed.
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

// leaveEngines removes the node's containers from engines that it no longer uses, retrying until they are reachable.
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

// leaveEngine removes this node's containers from the engine at host. It spares those that are also on the present
// engine, which may be the same engine under another address. Volumes are kept and logged.
func (n *Node) leaveEngine(ctx context.Context, host string, present engine.Engine, keep func(context.Context, engine.FinalOutput) error) error {
	e, err := openContainerEngine(ctx, engine.Config{Host: host, ClusterID: n.identity.ClusterID, NodeID: n.ID(), Leave: true, Logger: n.cfg.Logger, SaveOutput: keep})
	if err != nil {
		return err
	}
	defer e.Close()
	all, err := e.Belongings(ctx) // list these first, so that containers created later are never removed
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

// vacateLimit is how long a removed node keeps removing its containers after it is told to stop.
const vacateLimit = time.Minute

// removed reports whether the node ended because it was removed from the cluster. A node that a recovery removed keeps
// its containers: nothing was moved off it, and the operator may still choose the old cluster.
func (n *Node) removed(why error) bool {
	return errs.CodeOf(why) == errs.RemovedPeer && errs.From(why).Field != fieldRecovery || n.fsm.State().Removed(n.ID())
}

// outlast returns a context that is cancelled the duration by after ctx is.
func outlast(ctx context.Context, by time.Duration) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { time.AfterFunc(by, cancel) })
	return longer, cancel
}

// removeOwnContainers removes a removed node's containers from its engines. They no longer receive traffic, and no other node would
// remove them. A container may take its stop grace period, up to an hour; each call to an unresponsive engine has its
// own timeout.
func (n *Node) removeOwnContainers(told context.Context) {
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

// cleanupLine returns CleanupLine for this node.
func cleanupLine(id Identity) string { return CleanupLine(id.ClusterID, id.NodeID) }

// CleanupLine returns the command that removes a node's resources from the Docker engine of the machine it is run on.
func CleanupLine(clusterID, nodeID string) string {
	return fmt.Sprintf("kontiki node cleanup --cluster %s --node %s", clusterID, nodeID)
}

// held lists the containers and volumes that a node owns on its engine.
type held struct {
	Engine string `json:"engine"` // address; "" if the node has no engine
	inventory.Belongings
}

// ownedResources returns the containers and volumes that this node owns.
func (n *Node) ownedResources(ctx context.Context) (out held, err error) {
	if n.containers == nil {
		return out, nil
	}
	out.Engine = n.containers.Host()
	out.Belongings, err = n.containers.Belongings(ctx)
	return out, err
}

// ownedResourcesOf returns the engine address and the owned containers and volumes of any node.
func (n *Node) ownedResourcesOf(ctx context.Context, id string) (string, inventory.Belongings, error) {
	var out held
	var err error
	if id == n.ID() {
		out, err = n.ownedResources(ctx)
	} else {
		err = n.askPeer(ctx, id, peer.Call{Path: "/belongings", Within: peerTimeout}, &out)
	}
	return out.Engine, out.Belongings, err
}
