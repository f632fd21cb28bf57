package blob

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/fault"
	"kontiki/internal/blob/chunk"
	"kontiki/internal/peer"
)

// blobPath is the URL path prefix under which a node serves blobs to other nodes, by digest.
const blobPath = "/blobs/"

// A chunked blob is copied in two requests, so that only the missing chunks are sent:
//
//	fetch  GET ?form=chunks returns its chunks; POST ?form=delta with the missing ones returns a delta
//	push   POST ?form=missing with its chunks returns the missing ones; PUT ?form=delta stores a delta
//
// If the blob is not chunked, or the node runs an earlier Kontiki version, GET ?form=chunks returns the content
// instead. A fetch ends with POST ?form=stored, which lets the next node fetch; see turns.
const (
	formChunks  = "chunks"
	formMissing = "missing"
	formDelta   = "delta"
	formStored  = "stored"

	typeChunks = "application/vnd.kontiki.chunks"
)

func pathOf(digest, form string) string { return blobPath + digest + "?form=" + form }

// Handler serves /blobs/<digest> to other nodes. The caller must authenticate the requests. A PUT responds once the
// content is verified and durable.
func Handler(store *Store) http.Handler { return &handler{store, newTurns()} }

type handler struct {
	store *Store
	turns *turns
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	digest, ok := strings.CutPrefix(r.URL.Path, blobPath)
	if !ok {
		peer.Refuse(w, errs.New(errs.NotFound, "API path not found"))
		return
	}
	switch form := r.URL.Query().Get("form"); {
	case r.Method == http.MethodPost && (form == formMissing || form == formDelta):
		h.post(w, r, digest, form)
	case r.Method == http.MethodPost && form == formStored:
		h.turns.end(r.URL.Query().Get("turn"))
	case r.Method == http.MethodHead: // a node is about to use the blob, or to count this copy
		if err := h.store.keep(r.Context(), digest); err != nil {
			peer.Refuse(w, err)
			return
		}
		h.get(w, r, digest)
	case r.Method == http.MethodGet:
		h.get(w, r, digest)
	case r.Method == http.MethodPut:
		h.put(w, r, digest)
	default:
		w.Header().Set("Allow", "GET, HEAD, PUT")
		peer.Refuse(w, errs.New(errs.MethodNotAllowed, "method %s is not allowed for blobs", r.Method))
	}
}

func (h *handler) get(w http.ResponseWriter, r *http.Request, digest string) {
	f, err := h.store.Get(digest)
	// Report a damaged blob as missing, so that the sender uploads it again.
	if errs.CodeOf(err) == errs.Digest && r.Method == http.MethodHead {
		err = errs.New(errs.NotFound, "%v", err)
	}
	if err != nil {
		peer.Refuse(w, err)
		return
	}
	defer f.Close()
	if chunked, ok := f.(*chunkedFile); ok && r.URL.Query().Get("form") == formChunks {
		w.Header().Set("Content-Type", typeChunks)
		_, _ = w.Write(chunked.sums().Encode()) // the client detects an incomplete response
		return
	}
	if info, err := f.Stat(); err == nil && info.Size() >= chunk.Threshold && r.Method == http.MethodGet {
		defer h.turns.await(r.Context(), "")()
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("ETag", `"`+digest+`"`)
	http.ServeContent(w, r, "", time.Time{}, f)
}

// post handles the requests whose body is a set of chunks.
func (h *handler) post(w http.ResponseWriter, r *http.Request, digest, form string) {
	set, err := chunk.ReadSet(r.Body)
	if err != nil {
		peer.Refuse(w, err)
		return
	}
	if form == formMissing {
		_, _ = w.Write(h.store.missing(set).Encode()) // the client detects an incomplete response
		return
	}
	f, err := h.store.Get(digest)
	if err != nil {
		peer.Refuse(w, err)
		return
	}
	defer f.Close()
	chunked, ok := f.(*chunkedFile)
	if !ok {
		peer.Refuse(w, errs.New(errs.Conflict, "blob %s is not stored in chunks", digest))
		return
	}
	defer h.turns.await(r.Context(), r.URL.Query().Get("turn"))()
	if chunked.writeDelta(w, set) != nil {
		panic(http.ErrAbortHandler) // the status may have been sent
	}
}

func (h *handler) put(w http.ResponseWriter, r *http.Request, digest string) {
	if _, err := ParseDigest(digest); err != nil {
		peer.Refuse(w, err)
		return
	}
	// Do not use PutExpect, which skips a blob that already exists. The sender checks for the blob before it uploads,
	// so if the blob exists here, the local copy is corrupt and the upload must replace it.
	var ref Ref
	var err error
	if r.URL.Query().Get("form") == formDelta {
		ref, err = h.store.putDelta(r.Context(), r.Body, want{digest: digest}, anyChunk)
	} else {
		ref, err = h.store.put(r.Context(), r.Body, want{digest: digest, size: r.ContentLength})
	}
	if errs.CodeOf(err) == errs.Conflict {
		_, _ = io.Copy(io.Discard, r.Body) // read the rest of the body, or a sender that is still writing could miss the response
	}
	if err != nil {
		peer.Refuse(w, err)
		return
	}
	peer.Respond(w, ref)
}

// NeedsFetch reports whether an error from Stat means that the blob must be fetched: either the blob or its chunk index
// is missing.
func NeedsFetch(err error) bool {
	code := errs.CodeOf(err)
	return code == errs.NotFound || code == errs.Digest
}

// Fetch copies a blob from the node at baseURL, unless it is already stored here. It returns NotFound if that node
// lacks it, Digest if the content is wrong, and Unavailable if the node is unreachable or the transfer is interrupted.
func (s *Store) Fetch(ctx context.Context, client *http.Client, baseURL, digest string) (Ref, error) {
	if ref, err := s.Stat(digest); !NeedsFetch(err) {
		return ref, err
	}
	if err := fault.Point("artifact.fetch.before"); err != nil {
		return Ref{}, err
	}
	ref, err := s.fetch(ctx, client, baseURL, digest, s.chunks())
	if errs.CodeOf(err) == errs.Conflict { // a local chunk was removed or is damaged
		ref, err = s.fetch(ctx, client, baseURL, digest, false)
	}
	if err != nil {
		return Ref{}, fmt.Errorf("failed to fetch blob: %w", err)
	}
	return ref, fault.Point("artifact.fetch.after")
}

// fetch stores another node's copy of a blob. If incremental is set, it requests only the missing chunks.
func (s *Store) fetch(ctx context.Context, client *http.Client, baseURL, digest string, incremental bool) (Ref, error) {
	path := blobPath + digest
	if incremental {
		path = pathOf(digest, formChunks)
	}
	res, err := call(ctx, client, baseURL, peer.Call{Path: path})
	if err != nil {
		return Ref{}, err
	}
	defer res.Body.Close()
	if res.Header.Get("Content-Type") != typeChunks {
		return s.put(ctx, res.Body, want{digest: digest, size: res.ContentLength})
	}
	set, err := chunk.ReadSet(&transfer{r: res.Body})
	if err != nil {
		return Ref{}, err
	}
	turn := "&turn=" + rand.Text()
	defer func() { // if this request fails, as it does with an earlier version, the turn expires
		_ = peer.Client{HTTP: client}.Do(context.WithoutCancel(ctx), baseURL, peer.Call{Method: http.MethodPost, Path: pathOf(digest, formStored) + turn, Within: peer.Timeout}, nil)
	}()
	delta, err := postSet(ctx, client, baseURL, pathOf(digest, formDelta)+turn, s.missing(set))
	if err != nil {
		return Ref{}, err
	}
	defer delta.Body.Close()
	return s.putDelta(ctx, delta.Body, want{digest: digest}, anyChunk)
}

func postSet(ctx context.Context, client *http.Client, baseURL, path string, set chunk.Set) (*http.Response, error) {
	body := set.Encode()
	return call(ctx, client, baseURL, peer.Call{Method: http.MethodPost, Path: path, Body: bytes.NewReader(body), Size: int64(len(body))})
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
		return fmt.Errorf("failed to push blob: %w", err)
	}
	there, err := has(ctx, client, baseURL, Ref{Digest: digest, Size: info.Size()})
	if err != nil || there {
		return err
	}
	if err := fault.Point("artifact.push.before"); err != nil {
		return err
	}
	chunked, ok := f.(*chunkedFile)
	if ok {
		err = pushDelta(ctx, client, baseURL, chunked)
	}
	// On Conflict, a chunk on that node was removed or is damaged. Sending the complete content also repairs that
	// chunk.
	if code := errs.CodeOf(err); !ok || code == errs.Conflict || code == errs.MethodNotAllowed {
		err = upload(ctx, client, baseURL, blobPath+digest, io.NewSectionReader(f, 0, info.Size()), info.Size())
	}
	if err != nil {
		return fmt.Errorf("failed to push blob: %w", err)
	}
	return fault.Point("artifact.push.after")
}

// pushDelta sends a blob without the chunks that the node has.
func pushDelta(ctx context.Context, client *http.Client, baseURL string, f *chunkedFile) error {
	res, err := postSet(ctx, client, baseURL, pathOf(f.digest, formMissing), f.sums())
	if err != nil {
		return err
	}
	defer res.Body.Close()
	missing, err := chunk.ReadSet(&transfer{r: res.Body})
	if err != nil {
		return err
	}
	return f.sendDelta(missing, func(delta io.Reader) error {
		return upload(ctx, client, baseURL, pathOf(f.digest, formDelta), delta, -1)
	})
}

func upload(ctx context.Context, client *http.Client, baseURL, path string, body io.Reader, size int64) error {
	res, err := call(ctx, client, baseURL, peer.Call{Method: http.MethodPut, Path: path, Body: body, Size: size})
	if err == nil {
		peer.Discard(res)
	}
	return err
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
		return 0, fmt.Errorf("failed to check blob: %w", err)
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
		return nil, fmt.Errorf("failed to read blob: %w", err)
	}
	return res.Body, nil
}
