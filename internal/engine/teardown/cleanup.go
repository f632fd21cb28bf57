package teardown

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"kontiki/internal/engine"
	"kontiki/inventory"
)

// Resources lists the containers and volumes that a node owns on one engine.
type Resources struct {
	Engine string `json:"engine"` // address; "" if the node has no engine
	inventory.Belongings
}

// Cleanup removes a node's resources from this machine's Docker engines. The caller must call Close.
type Cleanup struct {
	ClusterID, NodeID string
	Found             []Resources // one entry per known engine
	engines           map[string]engine.Engine
}

// OpenCleanup lists the node's resources on the engines at hosts, and changes nothing. It fails if an engine is
// unreachable.
func (o Owner) OpenCleanup(ctx context.Context, hosts []string) (*Cleanup, error) {
	c := &Cleanup{ClusterID: o.ClusterID, NodeID: o.NodeID, engines: map[string]engine.Engine{}}
	for _, host := range hosts {
		if err := c.list(ctx, host, o); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

func (c *Cleanup) list(ctx context.Context, host string, o Owner) error {
	e, err := o.open(ctx, host, nil, false)
	if err != nil {
		return err
	}
	if c.engines[e.Host()] != nil {
		return e.Close()
	}
	c.engines[e.Host()] = e
	owned, err := e.OwnedResources(ctx)
	c.Found = append(c.Found, Resources{Engine: e.Host(), Belongings: owned})
	slices.SortFunc(c.Found, func(a, b Resources) int { return cmp.Compare(a.Engine, b.Engine) })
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
