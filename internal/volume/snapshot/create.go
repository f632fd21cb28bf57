package snapshot

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sort"
	"time"

	"kontiki/internal/base/fault"
	"kontiki/internal/volume"
)

// Result describes a new snapshot.
type Result struct {
	Root  string        // digest of the Root
	Size  int64         // bytes of data in the volumes
	Pause time.Duration // what the pause function returned
	Added int64         // bytes that the snapshot added to the store
	volume.Summary
}

// Builder creates one snapshot.
type Builder struct {
	Hook   Hook     // optional
	Online []Online // optional
	// ReuseRoot makes Create return the previous snapshot's root if nothing has changed, so that there is nothing to copy.
	ReuseRoot bool
	// Progress, if set, is called after each pack of the previous snapshot is checked. The calls do not overlap.
	Progress func()

	store    *Store
	key      Key
	previous string
	packs    []builderPack
	costs    []uint16 // by block number; see appendCosts
	result   Result

	// The pack that is being filled.
	buffer bytes.Buffer
	pack   *frameWriter // nil if buffer is empty
	index  []byte
}

// builderPack is a stored pack, and the range of its blocks' numbers.
type builderPack struct {
	Pack
	first, end int32
}

// NewBuilder returns a Builder for a snapshot that shares blocks with the snapshot previous, which may be "". Damaged or missing
// parts of that snapshot are not used.
func (s *Store) NewBuilder(key Key, previous string) *Builder {
	return &Builder{store: s, key: key, previous: previous}
}

// Create stores the volumes that Scan reads. in and out are Scan's input and output. pause must call its argument while
// nothing writes to the volumes, and return an error if it could not ensure that. The snapshot is durable when Create returns.
func (b *Builder) Create(ctx context.Context, in io.Writer, out io.Reader, pause func(during func() error) (time.Duration, error)) (Result, error) {
	w := bufio.NewWriterSize(in, 64<<10)
	if err := b.writeRequest(ctx, w); err != nil {
		return Result{}, err
	}
	d := newDecoder(out)
	if b.Hook.Volume != "" {
		if err := b.runHook(w, d); err != nil {
			return Result{}, err
		}
	}
	if err := b.receive(ctx, d, recordReady); err != nil {
		return Result{}, err
	}
	var err error
	b.result.Pause, err = pause(func() error {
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
	return b.finish(ctx, d)
}

// finish stores the last pack, the manifest with the entries in d, and the root.
func (b *Builder) finish(ctx context.Context, d *decoder) (Result, error) {
	if err := b.flush(ctx); err != nil {
		return Result{}, err
	}
	root, err := b.storeManifest(ctx, d)
	if err != nil {
		return Result{}, err
	}
	if b.ReuseRoot && b.sameAsPrevious(ctx, root) {
		b.result.Root, b.result.Added = b.previous, 0
		return b.result, b.store.Blobs.Remove(root.Manifest.Digest)
	}
	encoded, err := json.Marshal(root)
	if err != nil {
		return Result{}, err
	}
	ref, err := b.store.put(ctx, encoded)
	b.result.Root, b.result.Added = ref.Digest, b.result.Added+root.Manifest.Size+ref.Size
	return b.result, err
}

// receive stores frames until it reaches a record of type until. It reads only that record's type byte.
func (b *Builder) receive(ctx context.Context, d *decoder, until byte) error {
	for f := new(frame); ; {
		switch d.byte() {
		case until:
			return nil
		case recordProgress:
			continue
		case recordHookFailed:
			return b.hookError(d.string())
		case recordFrame:
			f.receive(d)
		default:
			d.fail(errMalformed)
		}
		err := d.err
		if err == nil {
			err = b.storeFrame(ctx, f)
		}
		if err != nil {
			return fmt.Errorf("failed to copy the volumes: %w", err)
		}
	}
}

// storeFrame adds a frame to the pack that is being filled. Its blocks get the next numbers.
func (b *Builder) storeFrame(ctx context.Context, f *frame) (err error) {
	if b.pack == nil {
		b.buffer.Grow(packSize)
		if b.pack, err = newFrameWriter(b.key, &b.buffer); err != nil {
			return err
		}
	}
	offset := b.pack.size
	if err := b.pack.seal(f.compressed); err != nil {
		return err
	}
	stored := b.pack.size - offset
	b.index, b.costs = appendFrameBlocks(appendNumbers(b.index, stored), f.blocks), appendCosts(b.costs, f.blocks, stored)
	if int(b.pack.size)+len(b.index) > packSize-2*frameSize || len(b.costs)-int(b.packed()) > maxPackBlocks-maxFrameBlocks {
		return b.flush(ctx)
	}
	return nil
}

// packed returns the number of blocks in stored packs.
func (b *Builder) packed() int32 {
	if len(b.packs) == 0 {
		return 0
	}
	return b.packs[len(b.packs)-1].end
}

// addPack records the pack that has the blocks since the last pack.
func (b *Builder) addPack(p Pack) builderPack {
	p.Used = 0
	b.packs = append(b.packs, builderPack{p, b.packed(), int32(len(b.costs))})
	return b.packs[len(b.packs)-1]
}

// flush stores the pack that is being filled.
func (b *Builder) flush(ctx context.Context) (err error) {
	if b.pack == nil {
		return nil
	}
	p := Pack{Index: b.pack.size, Salt: b.pack.salt}
	if _, err := b.pack.Write(b.index); err != nil {
		return err
	}
	if p.Ref, err = b.store.put(ctx, b.buffer.Bytes()); err != nil {
		return err
	}
	b.addPack(p)
	b.buffer.Reset()
	b.pack, b.index, b.result.Added = nil, b.index[:0], b.result.Added+p.Size
	return fault.Point("snapshot.pack.after")
}

// storeManifest converts the scanner's entries into a manifest. The type of the first entry has already been read.
func (b *Builder) storeManifest(ctx context.Context, d *decoder) (root Root, err error) {
	if err := b.store.checkSpace(int64(len(b.costs)) * 32); err != nil {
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
	m := manifestWriter{Builder: b, listed: map[int]int{}}
	b.result.Summary = volume.Summary{}
	var buf []byte
	record := byte(recordEntry)
	for ; record == recordEntry; record = d.byte() {
		h := d.header()
		buf = appendHeader(append(buf[:0], recordEntry), h)
		var next, size int64
		for r := range d.runs(h.Size, b.packed()) {
			buf = m.appendRun(buf, r, r.index-next)
			next, size = r.end(), size+min(h.Size, r.end()*blockSize)-r.index*blockSize
		}
		b.result.Size += size
		b.result.Add(h, size)
		if _, err := w.Write(appendNumbers(buf, 0)); err != nil {
			return nil, err
		}
	}
	return m.used, errors.Join(d.end(record), send(w, recordEnd))
}

// manifestWriter converts the scanner's block numbers to packs and the numbers within them.
type manifestWriter struct {
	*Builder
	used   []Pack      // the packs of the new root
	ends   []int32     // where the last run in each of them ended
	listed map[int]int // maps an index in packs to an index in used
}

// appendRun encodes a run that follows the given number of holes. It splits the run where a pack ends.
func (m *manifestWriter) appendRun(buf []byte, r run, holes int64) []byte {
	for first, end := r.first, r.first+r.count; first < end; holes = 0 {
		i := sort.Search(len(m.packs), func(i int) bool { return m.packs[i].end > first })
		p := m.packs[i]
		n, found := m.listed[i]
		if !found {
			n = len(m.used)
			m.listed[i], m.used, m.ends = n, append(m.used, p.Pack), append(m.ends, 0)
		}
		count := min(end, p.end) - first
		buf = appendNumbers(buf, int64(count), holes, int64(n), int64(first-p.first-m.ends[n]))
		for range count {
			m.used[n].Used += int64(m.costs[first])
			m.costs[first] = 0 // a block counts once
			first++
		}
		m.ends[n] = first - p.first
	}
	return buf
}
