package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/blob"
	"kontiki/internal/peer"
	"kontiki/internal/volume"
)

// Staging holds volume data from backups until a node has written it to the volumes. Its directory exists only while it has data.
type Staging struct {
	// OnDiskFull, if set, is called when an upload stops at the disk reserve.
	OnDiskFull func()

	dir, node string

	mu      sync.Mutex
	store   *blob.Store // nil while the directory does not exist
	uploads int         // uploads that may not be in the state yet; prune does nothing while there are any
	started int         // counts all uploads, so that prune notices one that overlaps with it
}

// OpenStaging opens the store in dir, without creating it.
func OpenStaging(dir, node string) (*Staging, error) {
	k := &Staging{dir: dir, node: node}
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return k, nil
	}
	var err error
	if k.store, err = blob.Open(dir); err != nil {
		return nil, fmt.Errorf("failed to open the volume data that is waiting to be restored: %w", err)
	}
	return k, nil
}

func (k *Staging) existing() (*blob.Store, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.store == nil {
		return nil, errs.New(errs.NotFound, "the directory %s on node %s does not exist", k.dir, k.node).WithHint("restore the directory, or restore from the backup again")
	}
	return k.store, nil
}

// ServeHTTP serves the data to other nodes.
func (k *Staging) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	store, err := k.existing()
	if err != nil {
		peer.Refuse(w, err)
		return
	}
	blob.Handler(store).ServeHTTP(w, r)
}

// hold creates the store if necessary, and suspends prune until release is called.
func (k *Staging) hold() (store *blob.Store, release func(), err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.store == nil {
		if k.store, err = blob.Open(k.dir); err != nil {
			return nil, nil, err
		}
	}
	k.uploads++
	k.started++
	return k.store, func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.uploads--
	}, nil
}

// Stage implements httpapi.VolumeData.
func (k *Staging) Stage(ctx context.Context, archive io.Reader, names []string) (fsm.KeptVolumes, func(), error) {
	store, release, err := k.hold()
	if err != nil {
		return fsm.KeptVolumes{}, nil, err
	}
	data, err := stageVolumes(ctx, store, k.dir, archive, names)
	if errors.Is(err, disk.ErrReserve) {
		err = errs.New(errs.DiskFull, "cannot store the backup's volumes on node %s: %w", k.node, err).
			WithHint("free disk space on the node; to see what can be deleted: kontiki alerts")
	}
	if errs.CodeOf(err) == errs.DiskFull && k.OnDiskFull != nil {
		k.OnDiskFull()
	}
	if err != nil {
		release()
		return data, nil, err
	}
	data.Holder = k.node
	return data, release, nil
}

func stageVolumes(ctx context.Context, store *blob.Store, dir string, archive io.Reader, names []string) (data fsm.KeptVolumes, err error) {
	if err := fault.Point("restore.stage.before"); err != nil {
		return data, err
	}
	r, w := io.Pipe()
	var wg sync.WaitGroup
	wg.Go(func() {
		var err error
		if data.Names, err = volume.Select(w, archive, names); err == nil && len(data.Names) == 0 {
			err = fmt.Errorf("the backup does not contain any of the missing volumes %q", names)
		}
		if err != nil {
			err = errs.New(errs.InvalidArchive, "the volume data cannot be restored: %w", err).WithHint("use a backup that was created with --volumes")
		}
		w.CloseWithError(err)
	})
	ref, err := store.Put(ctx, disk.KeepReserve(r, dir), 0)
	r.CloseWithError(err)
	wg.Wait()
	if err != nil {
		return data, err
	}
	data.Digest, data.Size = ref.Digest, ref.Size
	return data, fault.Point("restore.stage.after")
}

// prune removes the data that the state no longer refers to, and the directory once it is empty. It calls catchUp first, because an
// upload's command may be committed although its request failed. If catchUp fails, the next call retries.
func (k *Staging) prune(state func() *fsm.State, catchUp func() error) error {
	k.mu.Lock()
	store, busy, started := k.store, k.uploads > 0, k.started
	k.mu.Unlock()
	if store == nil || busy {
		return nil
	}
	all, err := store.List()
	if err != nil || len(all) > 0 && (len(k.unused(all, state())) == 0 || catchUp() != nil) {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.started != started { // the state may lack that upload's command
		return nil
	}
	unused := k.unused(all, state())
	for _, ref := range unused {
		if err := store.Remove(ref.Digest); err != nil {
			return err
		}
	}
	if len(unused) < len(all) {
		return nil
	}
	k.store = nil
	return os.RemoveAll(k.dir)
}

// unused returns the files that the state does not refer to.
func (k *Staging) unused(files []blob.Ref, s *fsm.State) []blob.Ref {
	needed := map[string]bool{}
	for _, data := range s.KeptOn(k.node) {
		needed[data.Digest] = true
	}
	return slices.DeleteFunc(slices.Clone(files), func(f blob.Ref) bool { return needed[f.Digest] })
}

// OpenStaged opens volume data that is waiting to be restored, on any node.
func (t *Volumes) OpenStaged(ctx context.Context, kept fsm.KeptVolumes) (io.ReadCloser, error) {
	if kept.Holder == t.Node {
		store, err := t.Staging.existing()
		if err != nil {
			return nil, err
		}
		return store.Get(kept.Digest)
	}
	holder := t.Replica.State().Node(kept.Holder)
	if holder == nil {
		return nil, errs.New(errs.NodeLost, "node %s held the volume data, but is no longer a member of the cluster", kept.Holder).WithHint("restore the cluster from its backup again, or delete the project and redeploy it")
	}
	return blob.Read(ctx, t.Peers.Client.Downloads(), peer.URL(holder.ID, holder.ClusterAddr)+"/kept", kept.Digest)
}

// pruneInterval is how often a node checks whether its staged volume data is still needed.
const pruneInterval = 2 * time.Second

// PruneStaged removes volume data once it has been restored, until ctx ends.
func (t *Volumes) PruneStaged(ctx context.Context) {
	tick := time.NewTicker(pruneInterval)
	defer tick.Stop()
	for {
		if err := t.Staging.prune(t.Replica.State, func() error { return t.CatchUp(ctx) }); err != nil {
			t.Logger.Warn("failed to clean up the backup data after restoring a volume", "error", err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
