// Package profile records Go profiles of any node. A profile has call stacks and counts, but none of the program's data.
package profile

import (
	"bytes"
	"context"
	"net/http"
	"runtime/pprof"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/base/backoff"
	"kontiki/internal/peer"
)

// Recorder records profiles. It is safe for concurrent use.
type Recorder struct {
	Node  string // this node's ID
	Peers peer.Members
}

type request struct {
	Kind string        `json:"kind"`
	For  time.Duration `json:"for"`
}

// transferTimeout is how long another node may take beyond the recording.
const transferTimeout = 15 * time.Second

// Record returns a node's profile in pprof's format. d is the duration of a CPU profile; the other kinds are snapshots. It
// fails with errs.Conflict if the node is already recording a CPU profile.
func (r Recorder) Record(ctx context.Context, node, kind string, d time.Duration) (out []byte, err error) {
	if node == r.Node {
		return record(ctx, request{kind, d})
	}
	err = r.Peers.Do(ctx, node, peer.Call{Method: http.MethodPost, Path: "/profile", In: request{kind, d}, Within: max(d, 0) + transferTimeout}, &out)
	if errs.CodeOf(err) == errs.NotFound {
		return nil, errs.New(errs.UpgradePending, "node %q runs a version that cannot record profiles", node).WithHint("upgrade the node: see `kontiki upgrade`")
	}
	return out, err
}

// Serve registers the handler for other nodes' requests.
func Serve(mux *http.ServeMux) {
	mux.HandleFunc("POST /profile", peer.Take(1000, func(r *http.Request, in request) ([]byte, error) { return record(r.Context(), in) }))
}

func record(ctx context.Context, in request) ([]byte, error) {
	if err := api.CheckProfile(in.Kind, in.For); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	if p := pprof.Lookup(in.Kind); p != nil {
		err := p.WriteTo(&out, 0)
		return out.Bytes(), err
	}
	if err := pprof.StartCPUProfile(&out); err != nil {
		return nil, errs.New(errs.Conflict, "the node is already recording a CPU profile").WithHint("try again when it has finished")
	}
	err := backoff.For(ctx, in.For)
	pprof.StopCPUProfile()
	return out.Bytes(), err
}
