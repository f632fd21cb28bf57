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

// CleanupOptions say whose containers are to be taken down on this machine, without the cluster. The node is named by its data
// directory, or by cluster and ID.
type CleanupOptions struct {
	Config            // DataDir, DockerHost and Logger
	ClusterID, NodeID string
}

// Remains is what a node has on one engine.
type Remains struct {
	Engine string `json:"engine"` // address
	inventory.Belongings
}

// Cleanup takes down what a node has on the engines of this machine. Close ends it.
type Cleanup struct {
	ClusterID, NodeID string
	Found             []Remains // of every engine that is known
	engines           map[string]engine.Engine
}

// OpenCleanup looks for what there is, and changes nothing. A node that runs is errs.Conflict, an engine that does not answer an
// error too.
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
		return nil, errs.New(errs.Invalid, "no node is named whose containers to remove").
			WithHint("give the node's data directory with --data; if it is lost, give --cluster and --node, as kontiki peers remove printed them")
	}
	for _, host := range hosts {
		if err := c.look(ctx, host, o); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// identify takes the names from the data directory, and gives the engines that the node has run on.
func (c *Cleanup) identify(o CleanupOptions) ([]string, error) {
	id, err := LoadIdentity(o.DataDir)
	if err != nil {
		return nil, err
	}
	if o.NodeID != "" && o.NodeID != id.NodeID || o.ClusterID != "" && o.ClusterID != id.ClusterID {
		return nil, errs.New(errs.IdentityMismatch, "%s is the data directory of node %q of cluster %s", o.DataDir, id.NodeID, id.ClusterID).
			WithHint("leave --cluster and --node out, or leave --data out")
	}
	c.ClusterID, c.NodeID = id.ClusterID, id.NodeID
	if keys, err := pki.Load(o.path("tls")); err == nil && alone(id, keys) != nil { // without keys it cannot run
		return nil, errs.New(errs.Conflict, "node %q is running, and would start its containers again", id.NodeID).
			WithHint("stop it first; to take it out of the cluster: kontiki peers remove %s", id.NodeID)
	}
	known, err := o.loadEngines()
	if known.Host != "" || id.Docker && len(known.Left) == 0 { // an earlier version has not written down which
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

// Run removes the containers that were found and, if they are to go too, the volumes with what is in them.
func (c *Cleanup) Run(ctx context.Context, volumes bool) error {
	var failed error
	for _, r := range c.Found {
		_, err := c.engines[r.Engine].TakeDown(ctx, r.Containers)
		if err == nil && volumes {
			err = c.engines[r.Engine].Discard(ctx, r.Volumes)
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("at the engine %s: %w", r.Engine, err))
		}
	}
	return failed
}

// Close ends the connections to the engines.
func (c *Cleanup) Close() error {
	var failed error
	for _, e := range c.engines {
		failed = errors.Join(failed, e.Close())
	}
	return failed
}
