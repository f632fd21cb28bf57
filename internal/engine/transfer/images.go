// Package transfer copies images between the container engines of different nodes.
package transfer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/peer"
)

// Engine is the part of a container engine that exports images.
type Engine interface {
	FindImage(ctx context.Context, name string) (fsm.ImageRef, error)
	Provenance(ctx context.Context, image fsm.ImageRef) (engine.Provenance, error)
	Save(ctx context.Context, image fsm.ImageRef, w io.Writer) error
}

// Images serves this node's images to other nodes and fetches theirs. It is safe for concurrent use.
type Images struct {
	Node   string // this node's ID
	State  func() *fsm.State
	Peers  peer.Members
	Engine Engine // nil if the node has no engine
	// CheckLocal fails with errs.ImageMissing if this node can neither find nor pull the deployment's image.
	CheckLocal func(ctx context.Context, d *fsm.Deployment) error
	Logger     *slog.Logger

	once    sync.Once
	exports chan struct{} // has an element for each image that is being sent
}

// maxExports limits the images that a node sends at once, so that they leave bandwidth for Raft. Further requests wait.
const maxExports = 4

// Serve registers the handlers for other nodes' requests.
func (t *Images) Serve(mux *http.ServeMux) {
	mux.HandleFunc("GET /images", t.serveImage)
	mux.HandleFunc("GET /images/obtainable", peer.Serve(t.serveAvailable))
}

const (
	headerImage      = "Kontiki-Image" // ID of the image in the response
	headerIdentity   = "Kontiki-Image-Identity"
	headerPlatform   = "Kontiki-Image-Platform"   // one value per available platform
	headerProvenance = "Kontiki-Image-Provenance" // engine.Provenance as JSON
	headerTimeout    = 10 * time.Second
	idleTimeout      = time.Minute // idle timeout after the first byte
)

// serveImage streams a local image to another node, in the format of docker save.
func (t *Images) serveImage(w http.ResponseWriter, r *http.Request) {
	ref := r.URL.Query().Get("ref")
	if t.Engine == nil {
		peer.Refuse(w, errs.New(errs.NoEngine, "node %q has no Docker engine", t.Node))
		return
	}
	img, err := t.Engine.FindImage(r.Context(), ref)
	if err != nil {
		peer.Refuse(w, err)
		return
	}
	provenance, err := t.Engine.Provenance(r.Context(), img)
	var encoded []byte
	if err == nil {
		encoded, err = json.Marshal(provenance)
	}
	if err != nil {
		peer.Refuse(w, err)
		return
	}
	w.Header().Set(headerProvenance, string(encoded))
	w.Header().Set("Content-Type", "application/x-tar")
	w.Header().Set(headerImage, img.ID)
	w.Header().Set(headerIdentity, img.Identity)
	w.Header()[headerPlatform] = img.Platforms
	w.WriteHeader(http.StatusOK)
	if err := http.NewResponseController(w).Flush(); err != nil { // the peer waits only briefly for the headers
		t.Logger.Warn("failed to send an image to another node", "image", img.ID, "error", err)
		panic(http.ErrAbortHandler)
	}
	t.once.Do(func() { t.exports = make(chan struct{}, maxExports) })
	select {
	case t.exports <- struct{}{}:
		defer func() { <-t.exports }()
	case <-r.Context().Done():
		panic(http.ErrAbortHandler)
	}
	if err := t.Engine.Save(r.Context(), img, w); err != nil {
		t.Logger.Warn("sending an image to another node was interrupted", "image", img.ID, "error", err)
		// The peer can still load an incomplete archive if its engine has the missing layers.
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler) // ending the response normally would make a partial image look complete
	}
}

// sources returns the nodes to ask for an image. Those that run it come first, in an order that differs between nodes.
func sources(s *fsm.State, self, reference string) []*fsm.Node {
	runs := map[string]bool{}
	for _, status := range []fsm.Status{fsm.StatusRunning, fsm.StatusActive} {
		for d := range s.DeploymentsIn(status) {
			if d.Artifact != nil && d.Artifact.Image != nil && d.Artifact.Image.ID == reference {
				runs[d.Builder] = true
				for _, i := range d.Instances {
					runs[i.Node] = true
				}
			}
		}
	}
	var after, before, others []*fsm.Node
	for n := range s.Nodes() {
		switch {
		case n.ID == self || n.State != fsm.NodeReady && !(n.State == fsm.NodeLeaving && runs[n.ID]) || !n.HasDocker():
		case !runs[n.ID]:
			others = append(others, n)
		case n.ID > self:
			after = append(after, n)
		default:
			before = append(before, n)
		}
	}
	return slices.Concat(after, before, others)
}

// FetchImage implements agent.Peers. It tries each ready node that has a Docker engine in turn.
func (t *Images) FetchImage(ctx context.Context, reference string) (engine.Image, io.ReadCloser, error) {
	var failed []error
	asked := false
	for _, node := range sources(t.State(), t.Node, reference) {
		img, archive, err := t.fetch(ctx, node, reference)
		if err == nil {
			return img, archive, nil
		}
		if ctx.Err() != nil {
			return engine.Image{}, nil, fmt.Errorf("failed to ask node %s for an image: %w", node.ID, ctx.Err())
		}
		if asked = true; errs.CodeOf(err) != errs.ImageMissing {
			failed = append(failed, fmt.Errorf("node %s: %w", node.ID, err))
		}
	}
	switch {
	case !asked:
		return engine.Image{}, nil, errs.New(errs.ImageMissing, "no other node has a Docker engine")
	case len(failed) > 0:
		return engine.Image{}, nil, errs.New(errs.Unavailable, "no other reachable node has the image: %w", errs.Join(failed...))
	}
	return engine.Image{}, nil, errs.New(errs.ImageMissing, "the image was not found on any other node")
}

// fetch requests an image from one node. It times out if the response does not start promptly, or stalls.
func (t *Images) fetch(ctx context.Context, node *fsm.Node, reference string) (engine.Image, io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(headerTimeout, cancel)
	resp, err := t.Peers.Open(ctx, node.ID, peer.Call{Path: "/images?ref=" + url.QueryEscape(reference)})
	if err != nil {
		timer.Stop()
		cancel()
		var text peer.Text
		// Check the status too, because Kontiki version 0.1.0 sends no error code.
		if errs.CodeOf(err) == errs.NoEngine || errors.As(err, &text) && text.Status == errs.Status(errs.ImageMissing) {
			err = errs.New(errs.ImageMissing, "%w", err)
		}
		return engine.Image{}, nil, err
	}
	timer.Reset(firstByteTimeout(t.State(), reference))
	img := fsm.ImageRef{ID: resp.Header.Get(headerImage), Identity: resp.Header.Get(headerIdentity), Platforms: resp.Header.Values(headerPlatform)}
	archive := &idleBody{ReadCloser: resp.Body, cancel: cancel, timer: timer}
	// A node that runs an earlier Kontiki version sends no provenance. In that case, only the cluster state can show
	// whether the image is private.
	provenance := engine.Provenance{Managed: true, Tagged: true}
	if text := resp.Header.Get(headerProvenance); text != "" {
		provenance = engine.Provenance{}
		if err := json.Unmarshal([]byte(text), &provenance); err != nil {
			return engine.Image{}, nil, errors.Join(fmt.Errorf("failed to read the image's origin metadata: %w", err), archive.Close())
		}
	}
	return engine.Image{ImageRef: img, Provenance: provenance}, archive, nil
}

// firstByteTimeout returns the timeout for the first byte of an image, which arrives only after the sender's engine has exported
// all of it. It is longer than the export's own timeout.
func firstByteTimeout(s *fsm.State, reference string) time.Duration {
	const slowDisk = 20 << 20 // bytes per second
	var size int64
	for d := range s.Deployments("") {
		if a := d.Artifact; a != nil && a.Image != nil && (a.Image.ID == reference || a.Image.Reference == reference) {
			size = max(size, a.Bytes)
		}
	}
	return 3*time.Minute + time.Duration(size/slowDisk)*time.Second
}

// idleBody is a response body with an idle timeout.
type idleBody struct {
	io.ReadCloser
	cancel context.CancelFunc
	timer  *time.Timer
}

func (s *idleBody) Read(b []byte) (int, error) {
	n, err := s.ReadCloser.Read(b)
	s.timer.Reset(idleTimeout)
	return n, err
}

func (s *idleBody) Close() error {
	s.timer.Stop()
	s.cancel()
	return s.ReadCloser.Close()
}
