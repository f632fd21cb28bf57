package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"kontiki/errs"
	"kontiki/internal/base/bytesize"
	"kontiki/internal/base/disk"
	"kontiki/internal/blob"
)

// Store holds the snapshots of one node. A snapshot is named by the digest of its Root. All methods may be called
// concurrently, except that Collect must not overlap with a Builder or with Fetch. For imports, see Import.
type Store struct {
	Blobs *blob.Store
	// Space returns the available and total bytes of the store's disk.
	Space func() (free, total int64, err error)
	// OnDiskFull, if set, is called when a file is refused because it would use the reserve.
	OnDiskFull func()
	// ImportMemory limits the estimated bytes for the entries and blocks of all imports in progress. It is at least minImportMemory.
	ImportMemory int64

	importMemory atomic.Int64 // estimated bytes that the imports in progress use
	// verified maps digests to their last verification. It is not stored, so a node verifies all files when it starts.
	verified sync.Map
	losses   atomic.Uint64 // see Losses
	// spared maps each root that Collect cannot read to the files that existed when it first could not. Any of them may be the root's.
	spared map[string][]string

	pinned     sync.Map     // the set of packs that the imports in progress have stored; each pack has a random salt, so none is shared
	collecting sync.RWMutex // held exclusively by Collect, and shared while an import stores and pins a pack
}

// Open opens the store in dir, and creates it if necessary.
func Open(dir string) (*Store, error) {
	blobs, err := blob.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("failed to open the snapshot store: %w", err)
	}
	return &Store{Blobs: blobs, Space: func() (int64, int64, error) { return disk.Space(dir) }}, nil
}

// Root lists the files of a snapshot. It is not encrypted, so copying, verification and garbage collection need no key.
type Root struct {
	Version  int      `json:"version"`
	Manifest blob.Ref `json:"manifest"`
	Packs    []Pack   `json:"packs"`
}

// Pack is a file of blocks.
type Pack struct {
	blob.Ref
	Used int64 `json:"used"` // bytes that this snapshot refers to

	// Since format 2:
	Index int64  `json:"index"` // offset of the frame that lists the blocks
	Salt  []byte `json:"salt"`  // the pack's first bytes, so that no other pack can take its place
}

func (r Root) files() []blob.Ref {
	files := []blob.Ref{r.Manifest}
	for _, p := range r.Packs {
		files = append(files, p.Ref)
	}
	return files
}

func damaged(err error) error {
	return errs.New(errs.Digest, "the snapshot is damaged or incomplete: %w", err).WithHint("choose another snapshot")
}

func (s *Store) root(digest string) (r Root, err error) {
	f, err := s.Blobs.Get(digest)
	if err != nil {
		return r, err
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		return r, err
	}
	if fmt.Sprintf("sha256:%x", sha256.Sum256(b)) != digest {
		return r, damaged(errors.New("the snapshot's root record does not match its checksum"))
	}
	return parseRoot(b)
}

// Files returns the manifest and the packs that a root lists.
func Files(root []byte) ([]blob.Ref, error) {
	r, err := parseRoot(root)
	return r.files(), err
}

func parseRoot(b []byte) (r Root, err error) {
	if err := json.Unmarshal(b, &r); err != nil {
		return r, damaged(err)
	}
	if r.Version < 1 || r.Version > Version {
		return r, errs.New(errs.Invalid, "snapshot format %d is not supported", r.Version).WithHint("upgrade Kontiki on this node")
	}
	return r, nil
}

// Snapshots leave a tenth of the disk free, but at most maxReserve bytes.
const maxReserve = 5 << 30

// checkSpace returns errs.DiskFull if storing size bytes would use the reserve.
func (s *Store) checkSpace(size int64) error {
	if err := s.Blobs.Repair(); err != nil {
		return err
	}
	free, total, err := s.Space()
	if reserve := min(total/10, maxReserve); err == nil && free-size < reserve {
		if s.OnDiskFull != nil {
			s.OnDiskFull()
		}
		return errs.New(errs.DiskFull, "not enough disk space: %s is available, and at least %s must remain free after a snapshot", bytesize.Format(free), bytesize.Format(reserve)).
			WithHint("free disk space on the node; to see what can be deleted: kontiki alerts")
	}
	return err
}

func (s *Store) put(ctx context.Context, b []byte) (blob.Ref, error) {
	if err := s.checkSpace(int64(len(b))); err != nil {
		return blob.Ref{}, err
	}
	ref, err := s.Blobs.Put(ctx, bytes.NewReader(b), 0)
	if err == nil {
		s.markVerified(ref.Digest)
	}
	return ref, err
}

// Download stores a file from another copy of a snapshot. It must check the digest.
type Download func(ctx context.Context, digest string) error

// ErrIncomplete is returned by a Fetch that was told to stop.
var ErrIncomplete = errors.New("the snapshot has more files to fetch")

// Fetch makes sure that the store has all files of a snapshot. It calls download for each file that is missing, damaged or
// unreadable. It reads only the files that are not in verified, and adds them to it. After each such pack, it calls stop, unless that is
// nil, and returns ErrIncomplete if the result is true.
func (s *Store) Fetch(ctx context.Context, digest string, verified map[string]bool, download Download, stop func() bool) error {
	root, err := s.fetchManifest(ctx, digest, verified, download)
	if err == nil {
		err = s.checkRoomFor(root.Packs)
	}
	for i := 0; err == nil && i < len(root.Packs); i++ {
		known := verified[root.Packs[i].Digest]
		if err = s.fetchFile(ctx, root.Packs[i].Ref, verified, download); err == nil && !known && stop != nil && stop() {
			return ErrIncomplete
		}
	}
	return err
}

// checkRoomFor returns errs.DiskFull unless all missing packs fit. A part of them would only take the space of other snapshots.
func (s *Store) checkRoomFor(packs []Pack) error {
	var missing int64
	for _, p := range packs {
		if _, err := s.Blobs.Stat(p.Digest); errs.CodeOf(err) == errs.NotFound {
			missing += p.Size
		}
	}
	if missing == 0 {
		return nil
	}
	return s.checkSpace(missing)
}

// FetchVolumes is like Fetch, but fetches only the packs of the named volumes. all says that the snapshot has no others. After an
// error, it returns those of the volumes that need the file.
func (s *Store) FetchVolumes(ctx context.Context, key Key, digest string, volumes []string, all bool, verified map[string]bool, download Download) (affected []string, err error) {
	root, err := s.fetchManifest(ctx, digest, verified, download)
	if err != nil {
		return volumes, err
	}
	var users [][]string
	needed := root.Packs
	// Unless it can save work, the manifest is read only after a failure, because the services of a move are down meanwhile.
	if !all && slices.ContainsFunc(root.Packs, func(p Pack) bool { return !verified[p.Digest] }) {
		if users, err = s.packUsers(ctx, key, root, volumes); err != nil {
			return volumes, err
		}
		needed = nil
		for i, p := range root.Packs {
			if users[i] != nil {
				needed = append(needed, p)
			}
		}
	}
	if err := s.checkRoomFor(needed); err != nil {
		return volumes, err
	}
	for i, p := range root.Packs {
		if users != nil && users[i] == nil {
			continue
		}
		failed := s.fetchFile(ctx, p.Ref, verified, download)
		if failed != nil && users == nil {
			if users, err = s.packUsers(ctx, key, root, volumes); err != nil {
				return volumes, err
			}
		}
		if failed != nil && users[i] != nil {
			return users[i], failed
		}
	}
	return nil, nil
}

// packUsers returns, for each pack of a snapshot, those of the volumes that have blocks in it.
func (s *Store) packUsers(ctx context.Context, key Key, root Root, volumes []string) ([][]string, error) {
	users := make([][]string, len(root.Packs))
	err := s.walkManifest(key, root, func(e entry) error {
		name := e.volume()
		use := func(pack int) {
			if slices.Contains(volumes, name) && !slices.Contains(users[pack], name) {
				users[pack] = append(users[pack], name)
			}
		}
		for _, r := range e.runs {
			use(int(r.pack))
		}
		for _, b := range e.blocks { // format 1
			use(int(b.pack))
		}
		return ctx.Err()
	})
	return users, err
}

// fetchManifest fetches the root and the manifest of a snapshot.
func (s *Store) fetchManifest(ctx context.Context, digest string, verified map[string]bool, download Download) (root Root, err error) {
	if err := s.fetchFile(ctx, blob.Ref{Digest: digest}, verified, download); err != nil {
		return root, err
	}
	if root, err = s.root(digest); err != nil {
		return root, err
	}
	return root, s.fetchFile(ctx, root.Manifest, verified, download)
}

func (s *Store) fetchFile(ctx context.Context, f blob.Ref, verified map[string]bool, download Download) error {
	_, err := s.Blobs.Stat(f.Digest)
	if err == nil && !verified[f.Digest] {
		err = s.verify(ctx, f.Digest)
	}
	if err != nil && ctx.Err() == nil { // including I/O errors, which is how most disks report damage
		s.markLost(f.Digest)
		if err = s.checkSpace(f.Size); err == nil {
			err = download(ctx, f.Digest)
		}
		if err == nil {
			s.markVerified(f.Digest)
		}
	}
	verified[f.Digest] = err == nil
	return err
}

// Collect removes all files that do not belong to one of the given snapshots, or to an import in progress. While a root cannot be read, it
// removes only files that were added later, so that the snapshot can still be repaired and the disk does not fill up meanwhile.
func (s *Store) Collect(keep []string) error {
	s.collecting.Lock()
	defer s.collecting.Unlock()
	all, err := s.Blobs.List()
	if err != nil {
		return err
	}
	present := make([]string, len(all))
	for i, f := range all {
		present[i] = f.Digest
	}
	used, spared := map[string]bool{}, map[string][]string{}
	for _, digest := range keep {
		used[digest] = true
		if root, err := s.root(digest); err == nil {
			for _, f := range root.files() {
				used[f.Digest] = true
			}
			continue
		}
		files, known := s.spared[digest]
		if !known {
			files = present
		}
		spared[digest] = files
		for _, f := range files {
			used[f] = true
		}
	}
	s.spared = spared
	for _, digest := range present {
		if _, pinned := s.pinned.Load(digest); !used[digest] && !pinned {
			s.verified.Delete(digest)
			if err := s.Blobs.Remove(digest); err != nil {
				return err
			}
		}
	}
	return nil
}
