package sim

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/engine"
	"kontiki/inventory"
)

// disk holds a node's files and running servers, and outlives the node's process. Every operation takes a random time,
// sometimes fails, and can be interrupted by a kill before, during or after its effect.
type disk struct {
	mu       sync.Mutex
	process  seam // the current process
	rng      *rand.Rand
	blobs    map[string][]byte
	storedAt map[string]time.Time // when each blob was last uploaded
	releases map[[2]string]bool   // project, deployment → complete
	current  map[string]string
	webroots map[string]bool
	servers  map[string]bool
	calm     bool // disables random failures and stalls

	drifted map[string]bool    // projects with unreported data loss, until it is repaired
	missing map[[2]string]bool // releases lost that way, until they are recreated
}

func newDisk(rng *rand.Rand) *disk {
	return &disk{rng: rng, blobs: map[string][]byte{}, storedAt: map[string]time.Time{}, releases: map[[2]string]bool{}, current: map[string]string{}, webroots: map[string]bool{},
		servers: map[string]bool{}, drifted: map[string]bool{}, missing: map[[2]string]bool{}}
}

// begin attaches the disk to a process.
func (d *disk) begin(process seam) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.process = process
}

// hold waits while the current process is paused.
func (d *disk) hold() error {
	d.mu.Lock()
	process := d.process
	d.mu.Unlock()
	return process.hold("effect")
}

// do waits a random time and then runs effect. If the process is paused in between, the effect runs on resume even if
// it was cancelled meanwhile, because the check had already passed.
func (d *disk) do(ctx context.Context, effect func() error) error {
	d.mu.Lock()
	process := d.process
	took, fails := time.Duration(1+d.rng.IntN(200))*time.Millisecond, d.rng.IntN(50) == 0 && !d.calm
	if d.rng.IntN(20) == 0 && !d.calm {
		took = time.Duration(d.rng.IntN(6000)) * time.Millisecond
	}
	d.mu.Unlock()
	pause(ctx, took)
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("interrupted: %w", err)
	}
	if err := process.hold("effect"); err != nil {
		return fmt.Errorf("interrupted: %w", err)
	}
	if fails {
		return errs.New(errs.DiskFull, "no room")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return effect()
}

// pauseTime returns how long a snapshot pauses containers. It is within the default limit.
func (d *disk) pauseTime() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Duration(d.rng.IntN(pick(d.rng, 300, 300, 9000))) * time.Millisecond
}

// calm turns the random failures and stalls of all disks off or on, and returns the previous setting.
func (w *world) calm(on bool) (was bool) {
	for _, n := range w.nodes {
		n.disk.mu.Lock()
		was, n.disk.calm = n.disk.calm, on
		n.disk.mu.Unlock()
	}
	return was
}

// Manifest implements agent.Sites.
func (d *disk) Manifest(ctx context.Context, _ agent.Blob, _, _ string) (agent.Manifest, error) {
	return agent.Manifest{Encoded: []byte("manifest"), Files: 1, Bytes: 1}, d.do(ctx, func() error {
		if d.rng.IntN(30) == 0 && !d.calm {
			return errs.New(errs.InvalidArchive, "the archive is damaged")
		}
		return nil
	})
}

// EnsureRelease implements agent.Sites. It creates a partial release first, and recreates an incomplete one.
func (d *disk) EnsureRelease(ctx context.Context, dep *fsm.Deployment, _, _ agent.Blob) error {
	key := [2]string{dep.Project, dep.ID}
	for _, complete := range []bool{false, true} {
		if err := d.do(ctx, func() error {
			if d.releases[key] = d.releases[key] || complete; complete {
				delete(d.missing, key)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// RepairRelease implements agent.Sites.
func (d *disk) RepairRelease(ctx context.Context, dep *fsm.Deployment, archive, manifest agent.Blob) error {
	return d.EnsureRelease(ctx, dep, archive, manifest)
}

// EnsureWebroot implements agent.Sites.
func (d *disk) EnsureWebroot(ctx context.Context, project string) error {
	return d.do(ctx, func() error { d.webroots[project] = true; return nil })
}

// EnsureCurrent implements agent.Sites.
func (d *disk) EnsureCurrent(ctx context.Context, project, deployment string) error {
	return d.do(ctx, func() error {
		if !d.releases[[2]string{project, deployment}] {
			return errs.New(errs.NotFound, "release %s is not here", deployment)
		}
		d.current[project] = deployment
		return nil
	})
}

// LeaveCurrent implements agent.Sites.
func (d *disk) LeaveCurrent(ctx context.Context, project, deployment string) error {
	return d.do(ctx, func() error {
		if d.current[project] == deployment {
			delete(d.current, project)
		}
		return nil
	})
}

// Prune implements agent.Sites. Like the real implementation, it keeps the current release unless everything is
// removed.
func (d *disk) Prune(ctx context.Context, project string, keep func(string) bool) error {
	return d.do(ctx, func() error {
		var gone [][2]string
		kept := 0
		for key := range d.releases {
			switch {
			case key[0] != project:
			case keep(key[1]):
				kept++
			default:
				gone = append(gone, key)
			}
		}
		if kept == 0 {
			delete(d.current, project)
			delete(d.webroots, project)
		}
		for _, key := range gone {
			if d.current[project] == key[1] {
				return errs.New(errs.Conflict, "%s is the current one", key[1])
			}
			delete(d.releases, key)
		}
		return nil
	})
}

// EnsureServer implements engine.SiteServers.
func (d *disk) EnsureServer(ctx context.Context, project string, _ fsm.Health, _ engine.ProgressFunc) (string, error) {
	return "sim", d.do(ctx, func() error { d.servers[project] = true; return nil })
}

// RemoveServer implements engine.SiteServers.
func (d *disk) RemoveServer(ctx context.Context, project string) error {
	return d.do(ctx, func() error { delete(d.servers, project); return nil })
}

// Servers implements engine.SiteServers.
func (d *disk) Servers(ctx context.Context, projects ...string) (found []inventory.ContainerState, itself bool, err error) {
	err = d.do(ctx, func() error {
		for p := range d.servers {
			if len(projects) == 0 || slices.Contains(projects, p) {
				found = append(found, inventory.ContainerState{Project: p, Container: "server of " + p, State: "running", Running: true})
			}
		}
		return nil
	})
	return found, false, err
}

// ExpectedServer implements engine.SiteServers.
func (d *disk) ExpectedServer(string, fsm.Health) (inventory.ContainerOrder, error) {
	return inventory.ContainerOrder{}, nil
}

// Inspect implements agent.Inspector.
func (d *disk) Inspect(ctx context.Context, project, deployment string) (h inventory.Holding, err error) {
	err = d.do(ctx, func() error {
		h = inventory.Holding{Project: project, Deployment: deployment, Release: d.releases[[2]string{project, deployment}],
			Current: d.current[project] == deployment, Webroot: d.webroots[project]}
		return nil
	})
	return h, err
}

// Verify implements agent.Inspector.
func (d *disk) Verify(ctx context.Context, dep *fsm.Deployment, _ agent.Blob, _ agent.Throttle) error {
	return d.do(ctx, func() error {
		if !d.releases[[2]string{dep.Project, dep.ID}] {
			return errs.New(errs.NotFound, "release %s is not here", dep.ID)
		}
		return nil
	})
}

// Releases implements agent.Inspector.
func (d *disk) Releases(ctx context.Context) (map[string][]string, error) {
	out := map[string][]string{}
	return out, d.do(ctx, func() error {
		for key := range d.releases {
			out[key[0]] = append(out[key[0]], key[1])
		}
		return nil
	})
}

// Disk implements agent.Inspector.
func (d *disk) Disk() (inventory.Disk, error) {
	return inventory.Disk{Free: 1 << 30, Total: 2 << 30}, nil
}

// Routed implements agent.Prober.
func (d *disk) Routed(ctx context.Context, _ *fsm.Deployment) error {
	return d.do(ctx, func() error { return nil })
}

// Probe implements agent.Prober.
func (d *disk) Probe(ctx context.Context, dep *fsm.Deployment) error {
	return d.do(ctx, func() error {
		if !d.releases[[2]string{dep.Project, dep.ID}] || !d.servers[dep.Project] || !d.webroots[dep.Project] {
			return errs.New(errs.Unhealthy, "deployment %s is not served", dep.ID)
		}
		return nil
	})
}

// Create implements agent.Logs.
func (d *disk) Create(string, fsm.Phase, int) (io.WriteCloser, error) {
	return nopCloser{io.Discard}, nil
}

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

// serves reports whether the release is complete and its server is running, or one of them was just removed by a fault.
func (d *disk) serves(dep *fsm.Deployment) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	serves := d.releases[[2]string{dep.Project, dep.ID}] && d.servers[dep.Project]
	if serves {
		delete(d.drifted, dep.Project)
	}
	return serves || d.drifted[dep.Project]
}

func (d *disk) has(digest string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.blobs[digest] != nil
}

func (d *disk) put(digest string, b []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.blobs[digest], d.storedAt[digest] = b, time.Now()
}

// ServeHTTP handles blob downloads and uploads from other nodes.
func (d *disk) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	digest := strings.TrimPrefix(r.URL.Path, "/blobs/")
	if r.Method == http.MethodPut {
		b, err := io.ReadAll(r.Body)
		if err != nil || digestOf(b) != digest {
			http.Error(w, "another digest", http.StatusBadRequest)
			return
		}
		if d.hold() == nil {
			d.put(digest, b)
		}
		return
	}
	d.mu.Lock()
	b := d.blobs[digest]
	d.mu.Unlock()
	if b == nil {
		http.NotFound(w, r)
		return
	}
	_, _ = w.Write(b) // fails only if the client has disconnected
}
