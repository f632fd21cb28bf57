package trash

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/peer"
)

// writeTimeout is how long the reader of an export may stall.
const writeTimeout = time.Minute

// Serve registers the handlers for other nodes' requests.
func (t *Trash) Serve(mux *http.ServeMux) {
	mux.HandleFunc("POST /volume-data/size", t.serve(func(w http.ResponseWriter, r *http.Request, v engine.VolumeRef) error {
		usage, err := t.Engine.MeasureVolume(r.Context(), v)
		if err == nil {
			peer.Respond(w, usage.Bytes)
		}
		return err
	}))
	mux.HandleFunc("POST /volume-data/export", t.serve(func(w http.ResponseWriter, r *http.Request, v engine.VolumeRef) error {
		out := &response{w: w}
		err := t.Engine.ExportVolume(r.Context(), v, out)
		if err != nil && out.started {
			t.Logger.Warn("volume export was interrupted", "project", v.Project, "error", err)
			panic(http.ErrAbortHandler) // ending the response normally would make a partial archive look complete
		}
		return err
	}))
}

func (t *Trash) serve(handle func(http.ResponseWriter, *http.Request, engine.VolumeRef) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var v engine.VolumeRef
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 8<<10))
		switch {
		case err != nil || json.Unmarshal(body, &v) != nil:
			err = errs.New(errs.Invalid, "the request does not identify a volume")
		case t.Engine == nil:
			err = errs.New(errs.NoEngine, "node %q has no Docker engine", t.Node)
		default:
			err = handle(w, r, v)
		}
		if err != nil {
			peer.Refuse(w, err)
		}
	}
}

// response extends the write deadline before each write.
type response struct {
	w       http.ResponseWriter
	started bool
}

func (r *response) Write(b []byte) (int, error) {
	r.started = true
	_ = http.NewResponseController(r.w).SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only if the connection does not support deadlines
	return r.w.Write(b)
}

// Size returns the number of bytes in one generation of a volume on any node.
func (t *Trash) Size(ctx context.Context, project, name, node string, generation uint64) (size int64, err error) {
	v := engine.VolumeRef{Project: project, Name: name, Generation: generation}
	if node == t.Node && t.Engine != nil {
		usage, err := t.Engine.MeasureVolume(ctx, v)
		return usage.Bytes, err
	}
	err = t.Peers.Do(ctx, node, peer.Call{Method: http.MethodPost, Path: "/volume-data/size", In: v}, &size)
	return size, err
}

// Export writes the data of an entry on any node as a tar archive. After an error, discard the output.
func (t *Trash) Export(ctx context.Context, e *fsm.TrashEntry, w io.Writer) error {
	if e.Node == t.Node && t.Engine != nil {
		return t.Engine.ExportVolume(ctx, refOf(e), w)
	}
	res, err := t.Peers.Open(ctx, e.Node, peer.Call{Method: http.MethodPost, Path: "/volume-data/export", In: refOf(e)})
	if err != nil {
		return err
	}
	defer res.Body.Close()
	_, err = io.Copy(w, res.Body)
	return err
}
