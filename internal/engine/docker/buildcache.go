package docker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	control "github.com/moby/buildkit/api/services/control"
)

// cached is a BuildKit cache record that only this node's builds have used.
type cached struct {
	Project string    `json:"project"`
	Used    time.Time `json:"used"` // last use, by the engine's clock
}

// buildCache manages this node's share of the engine's build cache in the background. BuildKit does not record who owns
// a cache entry, so the node lists in a file the entries that it can attribute to its own build steps. It drops an
// entry from the list if it is used at any other time, because then someone else needs it too.
type buildCache struct {
	list  sync.Mutex      // held while the file is changed
	mu    sync.Mutex      // guards the rest
	lists map[string]bool // step files of running builds
	ended bool
	stop  []context.CancelFunc
	work  sync.WaitGroup
}

// later runs f in the background, unless the Engine is closing.
func (c *buildCache) later(f func(context.Context)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	c.stop = append(c.stop, cancel)
	c.work.Go(func() {
		defer cancel()
		f(ctx)
	})
}

// close cancels the background work and waits for it.
func (c *buildCache) close() {
	c.mu.Lock()
	c.ended = true
	for _, cancel := range c.stop {
		cancel()
	}
	c.mu.Unlock()
	c.work.Wait()
}

func (e *Engine) cacheFile() string {
	return filepath.Join(e.cfg.DataDir, "docker", "build-cache.json")
}

// noteCache records the cache entries of finished builds, including those interrupted by a node shutdown, and evicts
// the least recently used ones beyond the size limit.
func (e *Engine) noteCache(ctx context.Context) error {
	e.cache.list.Lock()
	defer e.cache.list.Unlock()
	builds, err := e.listedSteps()
	if err != nil {
		return fmt.Errorf("read the recorded build steps: %w", err)
	}
	if !slices.ContainsFunc(builds, func(b builtSteps) bool { return !b.underWay }) {
		return nil
	}
	err = e.changeCache(ctx, func(ours map[string]cached, there []*control.UsageRecord) (remove []string) {
		noteBuilds(ours, there, builds)
		return overLimit(ours, there, e.cfg.BuildCache)
	})
	for _, b := range builds {
		if err == nil && !b.underWay {
			err = os.Remove(b.file)
		}
	}
	return err
}

// noteBuilds updates ours with the cache entries that the builds created or used.
func noteBuilds(ours map[string]cached, there []*control.UsageRecord, builds []builtSteps) {
	for _, b := range builds {
		if b.underWay {
			continue // handled when it finishes
		}
		ids := made(b.steps, there)
		for _, r := range there {
			if ids[r.ID] {
				ours[r.ID] = cached{Project: b.project, Used: lastUse(r)}
			}
		}
	}
	for _, r := range there {
		c, known := ours[r.ID]
		used := lastUse(r)
		by := slices.IndexFunc(builds, func(b builtSteps) bool {
			return slices.ContainsFunc(b.steps, func(s span) bool { return s.has(used) })
		})
		switch {
		case known && by >= 0:
			ours[r.ID] = cached{Project: builds[by].project, Used: used}
		case known && used.After(c.Used.Add(cacheSlack)):
			delete(ours, r.ID)
		}
	}
}

func lastUse(r *control.UsageRecord) time.Time {
	if r.LastUsedAt != nil {
		return r.LastUsedAt.AsTime()
	}
	return r.CreatedAt.AsTime()
}

// cacheSlack is how long after a build's last step the engine may still record a cache use.
const cacheSlack = 10 * time.Second

// overLimit returns the entries to evict so that the rest fit in most bytes. Entries shared with images use no extra
// space.
func overLimit(ours map[string]cached, there []*control.UsageRecord, most int64) (remove []string) {
	there = slices.DeleteFunc(slices.Clone(there), func(r *control.UsageRecord) bool { return r.Shared || ours[r.ID] == (cached{}) })
	slices.SortFunc(there, func(a, b *control.UsageRecord) int { return ours[b.ID].Used.Compare(ours[a.ID].Used) })
	for _, r := range there {
		if most -= r.Size; most < 0 {
			remove = append(remove, r.ID)
		}
	}
	return remove
}

// dropCache removes the project's cache entries.
func (e *Engine) dropCache(ctx context.Context, project string) error {
	e.cache.list.Lock()
	defer e.cache.list.Unlock()
	ours := e.cachedHere()
	if !slices.ContainsFunc(slices.Collect(maps.Values(ours)), func(c cached) bool { return c.Project == project }) {
		return nil
	}
	return e.changeCache(ctx, func(ours map[string]cached, _ []*control.UsageRecord) (remove []string) {
		for id, c := range ours {
			if c.Project == project {
				remove = append(remove, id)
			}
		}
		return remove
	})
}

// cachedHere reads the list of this node's cache entries.
func (e *Engine) cachedHere() map[string]cached {
	ours := map[string]cached{}
	text, err := os.ReadFile(e.cacheFile())
	if err == nil {
		err = json.Unmarshal(text, &ours)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the listed entries stay in the cache without an owner
		e.cfg.Logger.Warn("cannot read the build cache index; starting a new one", "file", e.cacheFile(), "error", err)
		return map[string]cached{}
	}
	return ours
}

// changeCache calls f to update the list of this node's cache entries, and removes the entries that f returns. The
// caller holds the list lock.
func (e *Engine) changeCache(ctx context.Context, f func(ours map[string]cached, there []*control.UsageRecord) (remove []string)) error {
	ours := e.cachedHere()
	conn, err := e.buildKit("")
	if err != nil {
		return err
	}
	defer conn.Close()
	return call(ctx, e.limits.image, "clean up the build cache", func(ctx context.Context) error {
		kit := control.NewControlClient(conn)
		usage, err := kit.DiskUsage(ctx, &control.DiskUsageRequest{})
		if err != nil {
			return err
		}
		maps.DeleteFunc(ours, func(id string, _ cached) bool {
			return !slices.ContainsFunc(usage.Record, func(r *control.UsageRecord) bool { return r.ID == id })
		})
		copies, err := e.copiesLayers(ctx)
		if err != nil {
			return err
		}
		for _, r := range usage.Record {
			r.Shared = r.Shared && !copies
		}
		if remove := f(ours, usage.Record); len(remove) > 0 {
			if err := prune(ctx, kit, remove, copies); err != nil {
				return err
			}
		}
		return e.saveCache(ours)
	})
}

// copiesLayers reports whether the engine uses the containerd image store. There, an image has its own copy of its
// layers, so it survives without the cache, and even entries that BuildKit calls shared use extra space.
func (e *Engine) copiesLayers(ctx context.Context) (bool, error) {
	info, err := e.api.Info(ctx)
	return slices.Contains(info.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"}), err
}

// prune removes the cache entries with these IDs, except those in use or with remaining children. It removes entries
// shared with images only if shared is set. It prunes one entry per request, because BuildKit before 2023 hangs forever
// and stops building if a client disconnects before it has read all results.
func prune(ctx context.Context, kit control.ControlClient, ids []string, shared bool) error {
	for {
		left := ids[:0:0]
		for _, id := range ids {
			gone, err := pruneOne(ctx, kit, id, shared)
			if err != nil {
				return err
			}
			if !gone {
				left = append(left, id)
			}
		}
		if len(left) == len(ids) {
			return nil
		}
		ids = left // parents of removed entries may be removable now
	}
}

func pruneOne(ctx context.Context, kit control.ControlClient, id string, shared bool) (gone bool, err error) {
	stream, err := kit.Prune(ctx, &control.PruneRequest{Filter: []string{"id==" + id}, All: shared})
	for err == nil {
		if _, err = stream.Recv(); err == nil {
			gone = true
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return gone, err
}

func (e *Engine) saveCache(ours map[string]cached) error {
	text, err := json.Marshal(ours)
	if err != nil {
		return fmt.Errorf("encode the build cache index: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(e.cacheFile()), 0o700); err != nil {
		return fmt.Errorf("save the build cache index: %w", err)
	}
	next := strings.TrimSuffix(e.cacheFile(), ".json") + ".next"
	if err := os.WriteFile(next, text, 0o600); err != nil {
		return fmt.Errorf("save the build cache index: %w", err)
	}
	return os.Rename(next, e.cacheFile())
}
