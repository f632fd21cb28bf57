package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/engine"
	"kontiki/internal/peer"
)

var _ agent.Peers = peerImages{}

const (
	headerImage  = "Kontiki-Image" // ID of the image in the response
	headerSame   = "Kontiki-Image-Identity"
	headerFor    = "Kontiki-Image-Platform"   // one value per available platform
	headerFrom   = "Kontiki-Image-Provenance" // engine.Provenance as JSON
	imageBegins  = 10 * time.Second
	imageStaged  = 3 * time.Minute // timeout for the first byte: the engine exports the whole image first, and has a shorter timeout
	imageStalled = time.Minute     // idle timeout after the first byte
)

// serveImage streams a local image to another node, in the format of docker save.
func (n *Node) serveImage(w http.ResponseWriter, r *http.Request) {
	ref := r.URL.Query().Get("ref")
	if n.containers == nil {
		peer.Refuse(w, errs.New(errs.NoEngine, "node %q has no Docker engine", n.ID()))
		return
	}
	img, err := n.containers.FindImage(r.Context(), ref)
	if err != nil {
		peer.Refuse(w, err)
		return
	}
	from, err := n.containers.Provenance(r.Context(), img)
	var encoded []byte
	if err == nil {
		encoded, err = json.Marshal(from)
	}
	if err != nil {
		peer.Refuse(w, err)
		return
	}
	w.Header().Set(headerFrom, string(encoded))
	w.Header().Set("Content-Type", "application/x-tar")
	w.Header().Set(headerImage, img.ID)
	w.Header().Set(headerSame, img.Identity)
	w.Header()[headerFor] = img.Platforms
	w.WriteHeader(http.StatusOK)
	if err := http.NewResponseController(w).Flush(); err != nil { // the peer waits only briefly for the headers
		n.cfg.Logger.Warn("failed to send an image to another node", "image", img.ID, "error", err)
		panic(http.ErrAbortHandler)
	}
	if err := n.containers.Save(r.Context(), img, w); err != nil {
		n.cfg.Logger.Warn("sending an image to another node was interrupted", "image", img.ID, "error", err)
		panic(http.ErrAbortHandler) // a clean end would make the image look complete
	}
}

// peerImages fetches images from other nodes' engines.
type peerImages struct{ n *Node }

// FetchImage implements agent.Peers. It tries each ready node that has a Docker engine in turn.
func (p peerImages) FetchImage(ctx context.Context, reference string) (engine.Image, io.ReadCloser, error) {
	var failed []error
	asked := false
	for node := range p.n.fsm.State().Nodes() {
		if node.ID == p.n.ID() || node.State != fsm.NodeReady || !node.HasDocker() {
			continue
		}
		img, archive, err := p.fetch(ctx, node, reference)
		if err == nil {
			return img, archive, nil
		}
		if ctx.Err() != nil {
			return engine.Image{}, nil, fmt.Errorf("ask node %s for an image: %w", node.ID, ctx.Err())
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
	return engine.Image{}, nil, errs.New(errs.ImageMissing, "no other node's engine has the image")
}

// fetch requests an image from one node. It times out if the response does not start promptly, or stalls.
func (p peerImages) fetch(ctx context.Context, node *fsm.Node, reference string) (engine.Image, io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	late := time.AfterFunc(imageBegins, cancel)
	resp, err := p.n.peers().Open(ctx, cluster.PeerURL(node.ID, node.ClusterAddr, ""), peer.Call{Path: "/images?ref=" + url.QueryEscape(reference)})
	if err != nil {
		late.Stop()
		cancel()
		var text peer.Text
		if errs.CodeOf(err) == errs.NoEngine || errors.As(err, &text) && text.Status == errs.Status(errs.ImageMissing) { // release 112726b sends no error code
			err = errs.New(errs.ImageMissing, "%w", err)
		}
		return engine.Image{}, nil, err
	}
	late.Reset(imageStaged)
	img := fsm.ImageRef{ID: resp.Header.Get(headerImage), Identity: resp.Header.Get(headerSame), Platforms: resp.Header.Values(headerFor)}
	archive := &steady{ReadCloser: resp.Body, cancel: cancel, late: late}
	// An earlier version sends no provenance. Only the state can then tell that the image is private.
	from := engine.Provenance{Managed: true, Tagged: true}
	if text := resp.Header.Get(headerFrom); text != "" {
		from = engine.Provenance{}
		if err := json.Unmarshal([]byte(text), &from); err != nil {
			return engine.Image{}, nil, errors.Join(fmt.Errorf("read the image's provenance: %w", err), archive.Close())
		}
	}
	return engine.Image{ImageRef: img, Provenance: from}, archive, nil
}

// steady is a response body with an idle timeout.
type steady struct {
	io.ReadCloser
	cancel context.CancelFunc
	late   *time.Timer
}

func (s *steady) Read(b []byte) (int, error) {
	n, err := s.ReadCloser.Read(b)
	s.late.Reset(imageStalled)
	return n, err
}

func (s *steady) Close() error {
	s.late.Stop()
	s.cancel()
	return s.ReadCloser.Close()
}
