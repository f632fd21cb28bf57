package snapshot

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"kontiki/internal/base/fault"
	"kontiki/internal/blob"
)

// Result describes a new snapshot.
type Result struct {
	Root  string // digest of the Root
	Size  int64  // bytes of data in the volumes
	Added int64  // bytes that the snapshot added to the store
}

// minReusedPack is the minimum size of a pack that a new snapshot may reuse. The blocks of a smaller pack are stored
// again, so that small packs do not accumulate.
const minReusedPack = 256 << 10

// location is the position of a block's frame.
type location struct {
	id                 blockID
	pack, offset, size uint32
}

// blockRef records which block is at a given index of a file.
type blockRef struct {
	index int64
	block int32 // index in Builder.blocks, or -1 for a hole
}

// Builder creates one snapshot.
type Builder struct {
	store  *Store
	key    Key
	hasher *blockHasher
	blocks []location
	byID   map[blockID]int32
	packs  []blob.Ref
	files  map[int64][]blockRef // by file number; a later reference replaces an earlier one with the same index
	buffer bytes.Buffer         // the pack that is being filled
	pack   *frameWriter         // nil if buffer is empty
	result Result
}

// NewBuilder prepares a snapshot that shares blocks with the snapshot previous, which may be "". Damaged or missing
// parts of that snapshot are not used.
func (s *Store) NewBuilder(ctx context.Context, key Key, previous string) *Builder {
	b := &Builder{store: s, key: key, hasher: newBlockHasher(key.derive("block", nil)), byID: map[blockID]int32{}, files: map[int64][]blockRef{}}
	root, err := s.root(previous)
	if err != nil {
		return b
	}
	reusable := make([]bool, len(root.Packs))
	// Do not reuse packs that are mostly unused. Their blocks are stored again, so the packs can be deleted when the
	// older snapshots expire.
	for i, p := range root.Packs {
		b.packs = append(b.packs, p.Ref)
		reusable[i] = p.Size >= minReusedPack && p.Used >= p.Size/2 && s.Blobs.Verify(ctx, p.Digest, nil) == nil
	}
	// Ignore errors: the entries that were read before an error are authenticated, so they are safe to reuse.
	_ = s.walk(key, root, func(e entry) error {
		for _, block := range e.blocks {
			if _, seen := b.byID[block.id]; !seen && reusable[block.pack] {
				b.add(block.location)
			}
		}
		return nil
	})
	return b
}

func (b *Builder) add(l location) int32 {
	n := int32(len(b.blocks))
	b.byID[l.id], b.blocks = n, append(b.blocks, l)
	return n
}

// Create stores the volumes that Scan reads. in and out are Scan's input and output. pause must call its argument while
// nothing writes to the volumes, and return an error if it could not ensure that. The snapshot is durable when Create returns.
func (b *Builder) Create(ctx context.Context, in io.Writer, out io.Reader, pause func(during func() error) error) (Result, error) {
	w := bufio.NewWriter(in)
	_, _ = w.Write(appendNumbers(b.key.derive("block", nil), int64(len(b.blocks)))) // Flush returns the error
	for i := range b.blocks {
		_, _ = w.Write(b.blocks[i].id[:])
	}
	if err := w.Flush(); err != nil {
		return Result{}, err
	}
	d := newDecoder(out)
	if err := b.receive(ctx, d, recordReady); err != nil {
		return Result{}, err
	}
	err := pause(func() error {
		if err := fault.Point("snapshot.paused"); err != nil {
			return err
		}
		if err := send(w, recordReady); err != nil {
			return err
		}
		return b.receive(ctx, d, recordScanned)
	})
	if err != nil {
		return Result{}, err
	}
	if err := b.receive(ctx, d, recordEntry); err != nil {
		return Result{}, err
	}
	if err := b.flush(ctx); err != nil {
		return Result{}, err
	}
	root, err := b.storeManifest(ctx, d)
	if err != nil {
		return Result{}, err
	}
	encoded, err := json.Marshal(root)
	if err != nil {
		return Result{}, err
	}
	ref, err := b.store.put(ctx, encoded)
	b.result.Root, b.result.Added = ref.Digest, b.result.Added+root.Manifest.Size+ref.Size
	return b.result, err
}

// receive stores blocks until it reaches a record of type until. It reads only that record's type byte.
func (b *Builder) receive(ctx context.Context, d *decoder, until byte) error {
	buf := make([]byte, blockSize)
	for {
		record := d.byte()
		if record == until {
			return nil
		}
		file, ref := d.number(maxSize), blockRef{index: d.number(maxSize / blockSize), block: -1}
		payload := buf[:d.number(blockSize)]
		d.read(payload)
		err, found := d.err, true
		switch {
		case err != nil:
		case record == recordData && len(payload) > 0:
			ref.block, err = b.storeBlock(ctx, payload)
		case record == recordKnown && len(payload) == len(blockID{}):
			ref.block, found = b.byID[blockID(payload)]
		default:
			found = record == recordHole
		}
		if !found {
			err = errMalformed
		}
		if err != nil {
			return fmt.Errorf("copy the volumes: %w", err)
		}
		b.files[file] = append(b.files[file], ref)
	}
}

func (b *Builder) storeBlock(ctx context.Context, data []byte) (n int32, err error) {
	id := b.hasher.id(data)
	if n, found := b.byID[id]; found {
		return n, nil
	}
	if b.pack == nil {
		if b.pack, err = newFrameWriter(b.key, &b.buffer); err != nil {
			return 0, err
		}
	}
	offset := b.pack.size
	if _, err := b.pack.Write(data); err != nil {
		return 0, err
	}
	n = b.add(location{id, uint32(len(b.packs)), uint32(offset), uint32(b.pack.size - offset)})
	if b.pack.size > packSize-2*blockSize {
		err = b.flush(ctx)
	}
	return n, err
}

// flush stores the pack that is being filled.
func (b *Builder) flush(ctx context.Context) error {
	if b.pack == nil {
		return nil
	}
	ref, err := b.store.put(ctx, b.buffer.Bytes())
	if err != nil {
		return err
	}
	b.buffer.Reset()
	b.pack, b.packs, b.result.Added = nil, append(b.packs, ref), b.result.Added+ref.Size
	return fault.Point("snapshot.pack.after")
}

// storeManifest converts the scanner's entries into a manifest. The type of the first entry has already been read.
func (b *Builder) storeManifest(ctx context.Context, d *decoder) (root Root, err error) {
	if err := b.store.checkSpace(int64(len(b.blocks)) * 32); err != nil {
		return root, err
	}
	r, w := io.Pipe()
	done := make(chan []Pack)
	go func() {
		packs, err := b.writeManifest(w, d)
		w.CloseWithError(err)
		done <- packs
	}()
	root.Manifest, err = b.store.Blobs.Put(ctx, r, 0)
	r.CloseWithError(err)
	root.Version, root.Packs = Version, <-done
	return root, err
}

func (b *Builder) writeManifest(to io.Writer, d *decoder) (packs []Pack, err error) {
	frames, err := newFrameWriter(b.key, to)
	if err != nil {
		return nil, err
	}
	w := bufio.NewWriterSize(frames, maxFrame)
	numbers, counted := map[uint32]int{}, make([]bool, len(b.blocks)) // numbers maps an index in b.packs to an index in packs
	var buf []byte
	record := byte(recordEntry)
	for ; record == recordEntry; record = d.byte() {
		h := d.header()
		refs := latest(b.files[d.number(maxSize)])
		buf = appendNumbers(appendHeader(append(buf[:0], recordEntry), h), int64(len(refs)))
		var next int64
		for _, ref := range refs {
			l := b.blocks[ref.block]
			n, found := numbers[l.pack]
			if !found {
				n, numbers[l.pack], packs = len(packs), len(packs), append(packs, Pack{Ref: b.packs[l.pack]})
			}
			if !counted[ref.block] {
				counted[ref.block], packs[n].Used = true, packs[n].Used+int64(l.size)
			}
			if ref.index*blockSize >= h.Size {
				d.fail(errMalformed)
			}
			buf = append(appendNumbers(buf, ref.index-next, int64(n), int64(l.offset), int64(l.size)), l.id[:]...)
			next, b.result.Size = ref.index+1, b.result.Size+min(blockSize, h.Size-ref.index*blockSize)
		}
		if _, err := w.Write(buf); err != nil {
			return nil, err
		}
	}
	if record != recordEnd {
		d.fail(errMalformed)
	}
	return packs, errors.Join(d.err, send(w, recordEnd))
}

// latest returns the last reference for each index, sorted and without holes. It modifies refs.
func latest(refs []blockRef) []blockRef {
	slices.Reverse(refs)
	slices.SortStableFunc(refs, func(a, b blockRef) int { return cmp.Compare(a.index, b.index) })
	refs = slices.CompactFunc(refs, func(a, b blockRef) bool { return a.index == b.index })
	return slices.DeleteFunc(refs, func(r blockRef) bool { return r.block < 0 })
}
