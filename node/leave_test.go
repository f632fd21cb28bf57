package node

import (
	"context"
	"fmt"
	"testing"

	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

// The only node that serves a project is removed while the project is continuously requested through another node. The
// project is moved first, and no request fails.
func TestSystemRemovingTheOnlyNodeThatServesDropsNoRequest(t *testing.T) {
	t.Parallel()
	cfg, sent := initNode(t, "n1")
	n1 := start(t, cfg)
	c := dial(t, sent.Token, n1)
	nodes := map[string]*started{"n1": n1, "n2": join(t, c, n1, "n2"), "n3": join(t, c, n1, "n3")}
	await(t, "three voters in contact", func() error {
		for id := range nodes {
			if n := n1.fsm.State().Node(id); n == nil || n.State != fsm.NodeReady || n1.voters() != 3 {
				return fmt.Errorf("%d voters, %s is %+v", n1.voters(), id, n)
			}
		}
		return nil
	})
	d, err := c.Deploy(t.Context(), client.DeployRequest{Project: "hello", Archive: site(t, "first"), Create: true, Replicas: 1})
	if err != nil {
		t.Fatal(err)
	}
	await(t, "the deployment to be active", func() error {
		if d = *n1.fsm.State().Deployment(d.ID); d.Status != fsm.StatusActive {
			return fmt.Errorf("%s in %s", d.Status, d.Phase)
		}
		return nil
	})
	only := d.Instances[0].Node
	var entry *started
	for id, n := range nodes {
		if id != only {
			entry = n
		}
	}
	await(t, "the switch to be applied there", func() error { _, err := browse(entry, "hello.kontiki.localhost", "/about.html"); return err })
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- requestUntil(ctx, entry) }()

	if err := dial(t, sent.Token, entry).RemovePeer(t.Context(), only); err != nil {
		t.Fatal(err)
	}
	await(t, "the node to be gone", func() error {
		if n := entry.fsm.State().Node(only); n != nil {
			return fmt.Errorf("it is %s", n.State)
		}
		return nil
	})
	if err := nodes[only].stop(); err != nil && errs.CodeOf(err) != errs.RemovedPeer {
		t.Error(err)
	}
	for range 100 {
		if _, err := browse(entry, "hello.kontiki.localhost", "/"); err != nil {
			t.Fatal(err)
		}
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// requestUntil requests a page repeatedly until ctx is done or a request fails.
func requestUntil(ctx context.Context, n *started) error {
	for sent := 0; ctx.Err() == nil; sent++ {
		body, err := browse(n, "hello.kontiki.localhost", "/about.html")
		if err != nil || body != "about.html first" {
			return fmt.Errorf("request %d returned %q, %w", sent, body, err)
		}
	}
	return nil
}
