package blob

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/fault"
	"kontiki/internal/peer"
)

// blobPath is the URL path prefix under which a node serves blobs to other nodes, by digest.
const blobPath = "/blobs/"

// Handler serves GET, HEAD and PUT of /blobs/<digest> to other nodes. The caller must authenticate the requests. A PUT
// responds once the content is verified and durable.
func Handler(store *Store) http.Handler { return &handler{store} }

type handler struct{ store *Store }

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	digest, ok := strings.CutPrefix(r.URL.Path, blobPath)
	if !ok {
		peer.Refuse(w, errs.New(errs.NotFound, "no such path"))
		return
	}
	switch r.Method {
	case http.MethodHead: // a node is about to use the blob, so protect it from garbage collection
		if err := h.store.touch(digest); err != nil {
			peer.Refuse(w, err)
			return
		}
		h.get(w, r, digest)
	case http.MethodGet:
		h.get(w, r, digest)
	case http.MethodPut:
		h.put(w, r, digest)
	default:
		w.Header().Set("Allow", "GET, HEAD, PUT")
		peer.Refuse(w, errs.New(errs.MethodNotAllowed, "method %s is not allowed for blobs", r.Method))
	}
}

func (h *handler) get(w http.ResponseWriter, r *http.Request, digest string) {
	f, err := h.store.Get(digest)
	if err != nil {
		peer.Refuse(w, err)
		return
	}
	defer f.Close()
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("ETag", `"`+digest+`"`)
	http.ServeContent(w, r, "", time.Time{}, f)
}

func (h *handler) put(w http.ResponseWriter, r *http.Request, digest string) {
	if _, err := ParseDigest(digest); err != nil {
		peer.Refuse(w, err)
		return
	}
	// Do not use PutExpect, which skips an existing blob: the sender checks for the blob first, so an upload of an
	// existing blob replaces a corrupt local copy.
	ref, err := h.store.put(r.Context(), r.Body, want{digest: digest, size: r.ContentLength})
	if err != nil {
		peer.Refuse(w, err)
		return
	}
	peer.Respond(w, ref)
}

// Fetch copies a blob from the node at baseURL, unless it is already stored here. It returns NotFound if that node
// lacks it, Digest if the content is wrong, and Unavailable if the node is unreachable or the transfer is interrupted.
func (s *Store) Fetch(ctx context.Context, client *http.Client, baseURL, digest string) (Ref, error) {
	if ref, err := s.Stat(digest); err == nil || errs.CodeOf(err) != errs.NotFound {
		return ref, err
	}
	if err := fault.Point("artifact.fetch.before"); err != nil {
		return Ref{}, err
	}
	res, err := call(ctx, client, baseURL, peer.Call{Path: blobPath + digest})
	if err != nil {
		return Ref{}, fmt.Errorf("fetch blob: %w", err)
	}
	defer res.Body.Close()
	ref, err := s.PutExpect(ctx, digest, res.ContentLength, res.Body)
	if err != nil {
		return Ref{}, fmt.Errorf("fetch blob: %w", err)
	}
	return ref, fault.Point("artifact.fetch.after")
}

// Push copies a blob to the node at baseURL, unless that node has it. On success the content is verified and durable
// there.
func (s *Store) Push(ctx context.Context, client *http.Client, baseURL, digest string) error {
	f, err := s.Get(digest)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("push blob: %w", err)
	}
	there, err := has(ctx, client, baseURL, Ref{Digest: digest, Size: info.Size()})
	if err != nil || there {
		return err
	}
	if err := fault.Point("artifact.push.before"); err != nil {
		return err
	}
	res, err := call(ctx, client, baseURL, peer.Call{Method: http.MethodPut, Path: blobPath + digest, Body: io.NewSectionReader(f, 0, info.Size()), Size: info.Size()})
	if err != nil {
		return fmt.Errorf("push blob: %w", err)
	}
	peer.Discard(res)
	return fault.Point("artifact.push.after")
}

// statTimeout is the timeout for checking whether a node has a blob. A frozen node accepts connections but never responds.
const statTimeout = time.Second

// Size returns the size of a blob on another node, with a short timeout. It returns NotFound if the node lacks the
// blob.
func Size(ctx context.Context, client *http.Client, baseURL, digest string) (int64, error) {
	short, cancel := context.WithTimeout(ctx, statTimeout)
	defer cancel()
	res, err := call(short, client, baseURL, peer.Call{Method: http.MethodHead, Path: blobPath + digest})
	if short.Err() != nil && ctx.Err() == nil {
		return 0, errs.New(errs.Unavailable, "node %s did not respond within %s", baseURL, statTimeout)
	}
	if err != nil {
		return 0, fmt.Errorf("check blob: %w", err)
	}
	peer.Discard(res)
	return res.ContentLength, nil
}

// has reports whether a node has the complete blob.
func has(ctx context.Context, client *http.Client, baseURL string, ref Ref) (bool, error) {
	size, err := Size(ctx, client, baseURL, ref.Digest)
	if errs.CodeOf(err) == errs.NotFound {
		return false, nil
	}
	return size == ref.Size, err
}

// call sends a request to a node. If ctx is done, its error takes precedence.
func call(ctx context.Context, client *http.Client, baseURL string, q peer.Call) (*http.Response, error) {
	res, err := peer.Client{HTTP: client}.Open(ctx, baseURL, q)
	if err != nil && ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return res, err
}

// Read opens a blob on the node at baseURL without storing it. The content is not verified.
func Read(ctx context.Context, client *http.Client, baseURL, digest string) (io.ReadCloser, error) {
	res, err := call(ctx, client, baseURL, peer.Call{Path: blobPath + digest})
	if err != nil {
		return nil, fmt.Errorf("read blob: %w", err)
	}
	return res.Body, nil
}
