package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/peer"
)

// obtainableWithin is the timeout for asking the nodes whether they can get an image. A user's request is waiting for
// the result.
const obtainableWithin = 3 * time.Second

// answerObtainable serves GET /images/obtainable?deployment=ID, which reports whether this node can get a deployment's
// image.
func (n *Node) answerObtainable(r *http.Request) (out struct{}, err error) {
	id := r.URL.Query().Get("deployment")
	d := n.fsm.State().Deployment(id)
	if d == nil || d.Artifact == nil || d.Artifact.Image == nil {
		return out, errs.New(errs.Unavailable, "node %q knows no image of deployment %q", n.ID(), id) // this node may be lagging
	}
	return out, n.agent.Obtainable(r.Context(), d)
}

// obtainable fails with code ImageMissing when no node could get the image of a deployment.
func (n *Node) obtainable(ctx context.Context, d *fsm.Deployment) error {
	return someObtains(ctx, slices.Collect(n.fsm.State().Nodes()), func(ctx context.Context, peer *fsm.Node) error { return n.obtainableAt(ctx, peer, d) })
}

// someObtains asks the nodes that have a Docker engine. A node that is away or does not respond is assumed to be able
// to get the image; a lost node is not.
func someObtains(ctx context.Context, nodes []*fsm.Node, ask func(context.Context, *fsm.Node) error) error {
	ctx, cancel := context.WithTimeout(ctx, obtainableWithin)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel() // one answer may be enough
	answers := make(chan error, len(nodes))
	asked := 0
	for _, peer := range nodes {
		switch {
		case !peer.HasDocker() || peer.State == fsm.NodeLost || peer.State == fsm.NodeLeaving:
		case peer.State == fsm.NodeAway:
			return nil
		default:
			asked++
			wg.Go(func() { answers <- ask(ctx, peer) })
		}
	}
	var missing []error
	for range asked {
		err := <-answers
		if errs.CodeOf(err) != errs.ImageMissing {
			return nil
		}
		missing = append(missing, err)
	}
	if len(missing) == 0 {
		return nil
	}
	return errs.New(errs.ImageMissing, "%w", errors.Join(missing...))
}

func (n *Node) obtainableAt(ctx context.Context, node *fsm.Node, d *fsm.Deployment) error {
	var err error
	if node.ID == n.ID() {
		err = n.agent.Obtainable(ctx, d)
	} else {
		err = n.askPeer(ctx, node.ID, peer.Call{Path: "/images/obtainable?" + url.Values{"deployment": {d.ID}}.Encode()}, nil)
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("node %s: %w", node.ID, err)
}
