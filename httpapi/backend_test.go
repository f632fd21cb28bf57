package httpapi_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/httpapi"
	"kontiki/httpapi/internal/deployments"
	"kontiki/internal/logs"
)

const adminSecret = fsmtest.Secret

// group is a cluster of replicas. The first is the leader and has the whole log.
type group struct {
	*fsmtest.Log
	mu       sync.Mutex // guards what the other replicas apply
	replicas []*replica
	down     atomic.Pointer[errs.Error] // if set, Propose and ReadIndex return this error
}

// replica is a fake node that implements everything in Deps.
type replica struct {
	uploaded func() // if set, it is called at the end of each upload
	*fsm.FSM
	id      string
	group   *group
	held    bool // applies nothing; guarded by group.mu
	waits   chan uint64
	leads   atomic.Pointer[string]     // the leader it knows
	notUp   atomic.Pointer[errs.Error] // readiness error for writes
	shut    atomic.Pointer[errs.Error] // readiness error for users
	logs    syncBuffer
	blobs   map[string][]byte
	blobsMu sync.Mutex
	written nodeLogs
	url     string
	http    *httptest.Server
}

// newGroup starts a cluster of n nodes with one admin token.
func newGroup(t testing.TB, n int, change func(*httpapi.Deps)) *group {
	t.Helper()
	g := &group{Log: fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "10.0.0.1:7401", Engine: "docker"},
		fsm.Node{ID: "n2", ClusterAddr: "10.0.0.2:7401", Incarnation: "i", Engine: "docker"})}
	for i := range n {
		f := g.FSM
		if i > 0 {
			f = fsm.New()
		}
		r := &replica{FSM: f, written: nodeLogs{of: map[string][]logs.NodeLine{}}, id: "n" + string(rune('1'+i)), group: g, waits: make(chan uint64, 1000), blobs: map[string][]byte{}}
		first := "n1"
		r.leads.Store(&first)
		g.replicas = append(g.replicas, r)
		d := httpapi.Deps{Replica: r, Uploads: r, Members: r, Logs: r, Node: r, JoinToken: func(s string) string { return "kj1.fp." + s },
			Secrets: r, ProjectLogs: r, NormalizeImage: normalizeImage, CheckGit: checkGit, LogPause: time.Millisecond,
			Logger: slog.New(slog.NewTextHandler(&r.logs, &slog.HandlerOptions{Level: slog.LevelDebug}))}
		if change != nil {
			change(&d)
		}
		r.http = httptest.NewServer(checked(t, httpapi.New(d)))
		r.url = r.http.URL
		t.Cleanup(r.http.Close)
	}
	g.spread()
	return g
}

func (g *group) must(t testing.TB, bodies ...fsm.Body) {
	t.Helper()
	g.Must(t, bodies...)
	g.spread()
}

func (g *group) length() int { return int(g.Applied()) }

// spread applies new entries on every replica that is not held.
func (g *group) spread() {
	g.mu.Lock()
	defer g.mu.Unlock()
	entries := g.Entries()
	for _, r := range g.replicas[1:] {
		for i := r.Applied(); !r.held && i < uint64(len(entries)); i++ {
			r.Apply(i+1, 1, entries[i])
		}
	}
}

func (r *replica) hold(held bool) {
	r.group.mu.Lock()
	r.held = held
	r.group.mu.Unlock()
	r.group.spread()
}

// Wait sends the index to waits if it has to block.
func (r *replica) Wait(ctx context.Context, index uint64) error {
	if r.Applied() < index {
		r.waits <- index
	}
	return r.FSM.Wait(ctx, index)
}

func (r *replica) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	if down := r.group.down.Load(); down != nil {
		return fsm.Result{}, down
	}
	defer r.group.spread()
	return r.group.Propose(ctx, cmd)
}

func (r *replica) ReadIndex(context.Context) (uint64, error) {
	if down := r.group.down.Load(); down != nil {
		return 0, down
	}
	return r.group.Applied(), nil
}

func (r *replica) StoreUpload(_ context.Context, body io.Reader, limit int64) (httpapi.Stored, error) {
	b, err := io.ReadAll(body)
	if err != nil {
		return httpapi.Stored{}, errs.New(errs.Unavailable, "content broke off: %w", errors.New(err.Error()))
	}
	sum := sha256.Sum256(b)
	digest := "sha256:" + hex.EncodeToString(sum[:])
	r.blobsMu.Lock()
	r.blobs[digest] = b
	r.blobsMu.Unlock()
	return httpapi.Stored{Digest: digest, Size: int64(len(b)), Nodes: []string{r.id}}, nil
}

func (r *replica) StoreDelta(context.Context, io.Reader, []string, int64) (httpapi.Stored, error) {
	return httpapi.Stored{}, errs.New(errs.Conflict, "no chunks are stored")
}

func (r *replica) Chunks([]string) (api.Chunks, error) { return api.Chunks{}, nil }

func (r *replica) CheckHead(head []byte, _ string) error {
	if len(head) == 0 {
		return errs.New(errs.InvalidArchive, "the upload is empty")
	}
	if len(head) > deployments.HeadSize || !bytes.HasPrefix(head, []byte{0x1f, 0x8b}) {
		return errs.New(errs.InvalidArchive, "the upload is not an archive of a known format")
	}
	return nil
}

func (r *replica) DetectFormat(_ context.Context, digest, _ string) (string, error) {
	if r.uploaded != nil {
		r.uploaded()
	}
	r.blobsMu.Lock()
	defer r.blobsMu.Unlock()
	if !bytes.HasPrefix(r.blobs[digest], []byte{0x1f, 0x8b}) {
		return "", errs.New(errs.InvalidArchive, "the upload is not an archive of a known format")
	}
	return "tar.gz", nil
}

func (r *replica) Admit(_ context.Context, in api.JoinRequest) (api.JoinAnswer, error) {
	if in.Token != "kj1.fp.good" {
		return api.JoinAnswer{}, errs.New(errs.JoinToken, "the join token was used by node %q", "n7")
	}
	return api.JoinAnswer{ClusterID: "c1", Certificate: []byte("PEM"), Nodes: []fsm.Node{{ID: in.Node.ID}}}, nil
}

func (r *replica) CheckRemoval(id string) error {
	if id == "n1" {
		return errs.New(errs.QuorumLoss, "without %q there would be no majority", id)
	}
	return nil
}

func (r *replica) Status(context.Context) (api.ClusterStatus, error) {
	return api.ClusterStatus{ID: "c1", Node: r.id, Leader: "n1", Term: 1, Applied: r.Applied(), Peers: r.peers()}, nil
}

// peers returns the leader n1 and the follower n2, both reachable.
func (r *replica) peers() []api.Peer {
	return []api.Peer{{ID: "n1", Role: api.RoleLeader, Reachable: true}, {ID: "n2", Role: api.RoleFollower, Reachable: true}}
}

func (r *replica) Hashes(context.Context) (api.Hashes, error) {
	return api.Hashes{Index: 3, Equal: true, Hashes: map[string]string{"n1": "ab"}}, nil
}

func (r *replica) Logs(_ context.Context, deployment string) ([]api.LogLine, error) {
	return []api.LogLine{{Node: "n1", Phase: fsm.PhaseBuilding, Attempt: 1, Line: "unpacked " + deployment}}, nil
}

func (r *replica) ID() string      { return r.id }
func (r *replica) Version() string { return "v-test" }
func (r *replica) Ready() error {
	if e := r.notUp.Load(); e != nil {
		return e
	}
	return nil
}
func (r *replica) Serves() error {
	if e := r.shut.Load(); e != nil {
		return e
	}
	return nil
}
func (r *replica) Leader() (string, time.Duration) {
	id := *r.leads.Load()
	if id == "" {
		return "", time.Minute
	}
	return id, 7 * time.Millisecond
}

// client returns a real client that tries the given nodes in order.
func (g *group) client(t testing.TB, secret string, nodes ...int) *client.Client {
	t.Helper()
	var urls []string
	for _, n := range nodes {
		urls = append(urls, g.replicas[n].url)
	}
	c, err := client.New(client.Config{Addresses: urls, Token: secret, Patience: 5 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// syncBuffer is a buffer for the log.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// archive returns content that these tests accept as an archive.
func archive(text string) []byte { return append([]byte{0x1f, 0x8b}, text...) }

// deploySite queues a deployment through the real client.
func deploySite(t testing.TB, c *client.Client, project, text string) fsm.Deployment {
	t.Helper()
	d, err := c.Deploy(t.Context(), client.DeployRequest{Project: project, Archive: bytes.NewReader(archive(text)),
		ContentType: "application/gzip", Create: true, Label: text})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

var working = []fsm.Phase{fsm.PhasePullingSource, fsm.PhaseBuilding, fsm.PhaseCopyingFiles, fsm.PhaseCreatingSymlinks,
	fsm.PhaseUpdatingRoutes, fsm.PhaseHealthCheck}

func (g *group) start(t testing.TB, id string) {
	t.Helper()
	g.must(t, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
}

func (g *group) report(t testing.TB, id string, p fsm.Phase) {
	t.Helper()
	g.must(t, fsm.StepReport{Deployment: id, Phase: p, Attempt: 1, Node: "n1", Message: "did " + string(p)})
}

// bring makes a queued deployment active.
func (g *group) bring(t testing.TB, id string) {
	t.Helper()
	g.start(t, id)
	for _, p := range working {
		g.report(t, id, p)
	}
}

// ask sends a raw request to the first node, with the admin's token unless the headers say otherwise.
func (g *group) ask(t testing.TB, method, path, body string, headers ...string) *http.Response {
	t.Helper()
	var r io.Reader
	if body != "" {
		r = bytes.NewReader([]byte(body))
	}
	req, err := http.NewRequestWithContext(t.Context(), method, g.replicas[0].url+path, r)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+adminSecret)
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i < len(headers); i += 2 {
		if req.Header.Del(headers[i]); headers[i+1] != "" {
			req.Header.Set(headers[i], headers[i+1])
		}
	}
	res, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = res.Body.Close() })
	return res
}

func read(t testing.TB, res *http.Response) string {
	t.Helper()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
