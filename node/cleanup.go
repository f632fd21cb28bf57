package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/internal/engine"
	"kontiki/inventory"
	"kontiki/pki"
)

// CleanupOptions identifies the node whose containers to remove from this machine, without contacting the cluster. Set
// either the data directory or the cluster and node IDs.
type CleanupOptions struct {
	Config            // DataDir, DockerHost and Logger
	ClusterID, NodeID string
}

// Remains lists a node's leftover containers and volumes on one engine.
type Remains struct {
	Engine string `json:"engine"` // address
	inventory.Belongings
}

// Cleanup removes a node's resources from this machine's Docker engines. The caller must call Close.
type Cleanup struct {
	ClusterID, NodeID string
	Found             []Remains // one entry per known engine
	engines           map[string]engine.Engine
}

// OpenCleanup finds the node's resources and changes nothing. It fails with errs.Conflict if the node is running, and
// also fails if an engine is unreachable.
func OpenCleanup(ctx context.Context, o CleanupOptions) (*Cleanup, error) {
	o.Config = o.Config.withDefaults()
	c := &Cleanup{ClusterID: o.ClusterID, NodeID: o.NodeID, engines: map[string]engine.Engine{}}
	hosts := []string{o.DockerHost}
	if o.DataDir != "" {
		found, err := c.identify(o)
		if err != nil {
			return nil, err
		}
		if o.DockerHost == "" {
			hosts = found
		}
	}
	if c.ClusterID == "" || c.NodeID == "" {
		return nil, errs.New(errs.Invalid, "no node is specified").
			WithHint("pass the node's data directory with --data; if it is lost, pass --cluster and --node as printed by kontiki peers remove")
	}
	for _, host := range hosts {
		if err := c.look(ctx, host, o); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// identify reads the IDs from the data directory and returns the engines that the node has used.
func (c *Cleanup) identify(o CleanupOptions) ([]string, error) {
	id, err := LoadIdentity(o.DataDir)
	if err != nil {
		return nil, err
	}
	if o.NodeID != "" && o.NodeID != id.NodeID || o.ClusterID != "" && o.ClusterID != id.ClusterID {
		return nil, errs.New(errs.IdentityMismatch, "%s is the data directory of node %q of cluster %s", o.DataDir, id.NodeID, id.ClusterID).
			WithHint("omit either --cluster and --node, or --data")
	}
	c.ClusterID, c.NodeID = id.ClusterID, id.NodeID
	if keys, err := pki.Load(o.path("tls")); err == nil && alone(id, keys) != nil { // without keys it cannot run
		return nil, errs.New(errs.Conflict, "node %q is running and would restart its containers", id.NodeID).
			WithHint("stop it first; to remove it from the cluster: kontiki peers remove %s", id.NodeID)
	}
	known, err := o.loadEngines()
	if known.Host != "" || id.Docker && len(known.Left) == 0 { // older versions did not record the engine
		known.Left = append(known.Left, known.Host)
	}
	return known.Left, err
}

func (c *Cleanup) look(ctx context.Context, host string, o CleanupOptions) error {
	e, err := openContainerEngine(ctx, engine.Config{Host: host, ClusterID: c.ClusterID, NodeID: c.NodeID, Leave: true, Logger: o.Logger})
	if err != nil {
		return err
	}
	if c.engines[e.Host()] != nil {
		return e.Close()
	}
	c.engines[e.Host()] = e
	has, err := e.Belongings(ctx)
	c.Found = append(c.Found, Remains{Engine: e.Host(), Belongings: has})
	slices.SortFunc(c.Found, func(a, b Remains) int { return cmp.Compare(a.Engine, b.Engine) })
	return err
}

// Run removes the containers that were found. If volumes is true, it also deletes the volumes and their data.
func (c *Cleanup) Run(ctx context.Context, volumes bool) error {
	var failed error
	for _, r := range c.Found {
		_, err := c.engines[r.Engine].TakeDown(ctx, r.Containers)
		if err == nil && volumes {
			err = c.engines[r.Engine].Discard(ctx, r.Volumes)
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("on the Docker engine %s: %w", r.Engine, err))
		}
	}
	return failed
}

// Close closes the connections to the engines.
func (c *Cleanup) Close() error {
	var failed error
	for _, e := range c.engines {
		failed = errors.Join(failed, e.Close())
	}
	return failed
}
