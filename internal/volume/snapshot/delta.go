package snapshot

import (
	"archive/tar"
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"kontiki/internal/volume"
)

// Delta exports the changes between a base snapshot and a later one. It reads only their manifests and the blocks that differ.
type Delta struct {
	store   *Store
	key     Key
	volumes []string
	base    map[string]baseEntry // by name
	indexes [][]location         // see Store.walk
}

// baseEntry is an entry of the base snapshot.
type baseEntry struct {
	header [16]byte // digest of the metadata
	kind   byte
	blocks []fileBlock
}

func headerDigest(h *tar.Header) [16]byte {
	sum := sha256.Sum256(appendHeader(nil, h))
	return [16]byte(sum[:])
}

func (e entry) volume() string {
	name, _, _ := strings.Cut(e.Name, "/")
	return name
}

// NewDelta reads the manifest of the base snapshot, for the named volumes.
func (s *Store) NewDelta(key Key, base string, volumes []string) (*Delta, error) {
	root, err := s.root(base)
	if err != nil {
		return nil, err
	}
	d := &Delta{store: s, key: key, volumes: volumes, base: map[string]baseEntry{}}
	err = d.walk(root, func(e entry) error {
		d.base[e.Name] = baseEntry{headerDigest(e.Header), e.Typeflag, slices.Clone(e.blocks)}
		return nil
	})
	d.indexes = nil // Export walks another snapshot
	return d, err
}

func (d *Delta) walk(root Root, visit func(entry) error) error {
	if d.indexes == nil {
		d.indexes = make([][]location, len(root.Packs))
	}
	return d.store.walk(d.key, root, d.volumes, d.indexes, visit)
}

// Export writes an archive that volume.Unpack applies to the base snapshot's content to get that of the given snapshot. It
// does not complete the archive after an error. It may be called once.
func (d *Delta) Export(ctx context.Context, digest string, w io.Writer) error {
	root, err := d.store.root(digest)
	if err != nil {
		return err
	}
	buffered := bufio.NewWriterSize(w, 256<<10)
	out := volume.NewWriter(buffered)
	if err := d.remove(root, out); err != nil {
		return err
	}
	r := d.store.newBlockReader(d.key, root)
	defer r.close()
	missing := slices.Clone(d.volumes)
	err = d.walk(root, func(e entry) error {
		missing = slices.DeleteFunc(missing, func(name string) bool { return e.Name == name+"/" })
		old, found := d.base[e.Name]
		if found && e.Typeflag != tar.TypeDir { // directories are always sent, because changes to their entries update their times
			changed, patch := changedBlocks(old.blocks, e)
			if patch && len(changed) == 0 && old.header == headerDigest(e.Header) {
				return ctx.Err()
			}
			if volume.MarkExisting(e.Header, patch); patch {
				e.blocks = changed
			}
		}
		return r.export(ctx, out, e)
	})
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return damaged(errors.New("the snapshot does not contain volume " + missing[0]))
	}
	return errors.Join(out.Close(), buffered.Flush())
}

// remove writes the removal of each base entry that is gone or cannot be updated in place, and forgets it. Files are always
// updated in place, which keeps their unchanged hard links valid.
func (d *Delta) remove(root Root, out *volume.Writer) error {
	if len(d.base) == 0 {
		return nil
	}
	kept := make(map[string]baseEntry, len(d.base))
	var added []addedFile
	err := d.walk(root, func(e entry) error {
		switch old, found := d.base[e.Name]; {
		case found && old.kind == e.Typeflag && (old.kind == tar.TypeReg || old.kind == tar.TypeDir || old.header == headerDigest(e.Header)):
			kept[e.Name] = old
			delete(d.base, e.Name)
		case !found && len(e.blocks) >= minRenamedBlocks:
			added = append(added, addedFile{e.Name, endsOf(e.blocks)})
		}
		return nil
	})
	if err == nil {
		err = d.linkRenamed(added, kept, out)
	}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(d.base))) { // a very long path cannot be resolved once its parent is gone
		if err == nil {
			err = out.Remove(name)
		}
	}
	d.base = kept
	return err
}

// minRenamedBlocks is the size from which a new file is compared with the removed ones.
const minRenamedBlocks = 4

// addedFile is a file whose name is not in the base snapshot.
type addedFile struct {
	name string
	ends [2]blockID
}

// endsOf returns the IDs of a file's first and last block. One of them remains when a file is appended to, or overwritten from
// its start.
func endsOf(blocks []fileBlock) [2]blockID { return [2]blockID{blocks[0].id, blocks[len(blocks)-1].id} }

// linkRenamed finds the added files that resemble a file in d.base, which is about to be removed. It writes a hard link from
// the new name to that file and adds the name to kept, so that only the differences are sent. PostgreSQL, for example, renames
// old log segments for reuse when it shuts down. A wrong match only makes the differences larger.
func (d *Delta) linkRenamed(added []addedFile, kept map[string]baseEntry, out *volume.Writer) error {
	removed := map[blockID][]string{}
	for name, old := range d.base {
		if len(old.blocks) >= minRenamedBlocks {
			for _, id := range endsOf(old.blocks) {
				removed[id] = append(removed[id], name)
			}
		}
	}
	linked := map[string]bool{}
	take := func(id blockID) string {
		for names := removed[id]; len(names) > 0; names = names[1:] {
			if removed[id] = names[1:]; !linked[names[0]] {
				linked[names[0]] = true
				return names[0]
			}
		}
		return ""
	}
	for _, file := range added {
		_, hasParent := kept[path.Dir(file.name)+"/"]
		if _, replacesDir := d.base[file.name+"/"]; replacesDir || !hasParent {
			continue
		}
		old := take(file.ends[0])
		if old == "" {
			old = take(file.ends[1])
		}
		if old == "" {
			continue
		}
		link := &tar.Header{Typeflag: tar.TypeLink, Name: file.name, Linkname: old, Format: tar.FormatPAX, PAXRecords: map[string]string{}}
		if err := out.Add(link, nil, nil); err != nil {
			return err
		}
		kept[file.name] = d.base[old] // its header has another name, so the metadata is sent too
	}
	return nil
}

// changedBlocks returns the blocks of e that differ from old. patch is false if writing them is not enough, because a block
// has become a hole.
func changedBlocks(old []fileBlock, e entry) (changed []fileBlock, patch bool) {
	for _, b := range e.blocks {
		if len(old) > 0 && old[0].index < b.index {
			return nil, false
		}
		same := len(old) > 0 && old[0].index == b.index
		if !same || old[0].id != b.id {
			changed = append(changed, b)
		}
		if same {
			old = old[1:]
		}
	}
	return changed, len(old) == 0 || old[0].index*blockSize >= e.Size
}
