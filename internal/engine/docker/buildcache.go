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

// cached is something that BuildKit keeps for later builds and that only builds of this node have used.
type cached struct {
	Project string    `json:"project"`
	Used    time.Time `json:"used"` // last, by the engine's clock
}

// buildCache looks after our part of the engine's cache, beside the builds. BuildKit does not say whose something in its cache is.
// So the node notes in a file what steps of its own builds have made, as far as that can be told, and forgets what has been used at any other
// time: then somebody else needs it too.
type buildCache struct {
	list  sync.Mutex      // held while the file is changed
	mu    sync.Mutex      // guards the rest
	lists map[string]bool // files with the steps of builds that are under way
	ended bool
	stop  []context.CancelFunc
	work  sync.WaitGroup
}

// later does a piece of work without anybody waiting for it, unless the engine is being closed.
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

// close ends the work and waits for that.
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

// noteCache takes down what builds have left in the cache, also those that the node's end has cut off, and removes what was not used
// for longest when that is too much.
func (e *Engine) noteCache(ctx context.Context) error {
	e.cache.list.Lock()
	defer e.cache.list.Unlock()
	builds, err := e.listedSteps()
	if err != nil {
		return fmt.Errorf("read the steps of builds: %w", err)
	}
	if !slices.ContainsFunc(builds, func(b builtSteps) bool { return !b.underWay }) {
		return nil
	}
	err = e.changeCache(ctx, func(ours map[string]cached, there []*control.UsageRecord) (remove []string) {
		noteBuilds(ours, there, builds)
		return tooMuch(ours, there, e.cfg.BuildCache)
	})
	for _, b := range builds {
		if err == nil && !b.underWay {
			err = os.Remove(b.file)
		}
	}
	return err
}

// noteBuilds changes what is known for ours by what builds have made and used.
func noteBuilds(ours map[string]cached, there []*control.UsageRecord, builds []builtSteps) {
	for _, b := range builds {
		if b.underWay {
			continue // it is looked at when it has ended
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

// cacheSlack is how long after a build's last step the engine may still say that it uses something.
const cacheSlack = 10 * time.Second

// tooMuch gives what has to go, so that the rest has no more bytes than that. What is shared with images takes no room of its own.
func tooMuch(ours map[string]cached, there []*control.UsageRecord, most int64) (remove []string) {
	there = slices.DeleteFunc(slices.Clone(there), func(r *control.UsageRecord) bool { return r.Shared || ours[r.ID] == (cached{}) })
	slices.SortFunc(there, func(a, b *control.UsageRecord) int { return ours[b.ID].Used.Compare(ours[a.ID].Used) })
	for _, r := range there {
		if most -= r.Size; most < 0 {
			remove = append(remove, r.ID)
		}
	}
	return remove
}

// dropCache removes what builds of the project have left in the cache.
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

// cachedHere reads the list of what is ours.
func (e *Engine) cachedHere() map[string]cached {
	ours := map[string]cached{}
	text, err := os.ReadFile(e.cacheFile())
	if err == nil {
		err = json.Unmarshal(text, &ours)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // what it said goes on to be in the cache, and is nobody's
		e.cfg.Logger.Warn("the list of the build cache cannot be read; the node starts a new one", "file", e.cacheFile(), "error", err)
		return map[string]cached{}
	}
	return ours
}

// changeCache has f change what is known of our part of the cache, and say what of it is to go. The list is held meanwhile.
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

// copiesLayers reports whether the engine keeps images in containerd. There an image has its own copy of what its build has made, so that
// it stays whole without the cache, and the cache takes room also for what BuildKit calls shared.
func (e *Engine) copiesLayers(ctx context.Context) (bool, error) {
	info, err := e.api.Info(ctx)
	return slices.Contains(info.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"}), err
}

// prune removes what has these IDs, but for what is in use or has something built on it that stays, and what images share unless shared
// says so. It asks for one at a time: when who has asked for several is gone before it was told of all, BuildKit before 2023 waits for it
// for good, and builds nothing more.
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
		ids = left // what something was built on may be free now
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
		return fmt.Errorf("encode the list of the build cache: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(e.cacheFile()), 0o700); err != nil {
		return fmt.Errorf("store the list of the build cache: %w", err)
	}
	next := strings.TrimSuffix(e.cacheFile(), ".json") + ".next"
	if err := os.WriteFile(next, text, 0o600); err != nil {
		return fmt.Errorf("store the list of the build cache: %w", err)
	}
	return os.Rename(next, e.cacheFile())
}
