package snapshot

import (
	"bufio"
	"context"
	"sync"
	"sync/atomic"
)

// If a snapshot has more than maxSmallPacks packs below smallPack bytes, the next one stores their blocks again, so that small
// packs do not accumulate.
const (
	smallPack     = 256 << 10
	maxSmallPacks = 4
)

// writeRequest tells the scanner which blocks and files the previous snapshot has. It omits the parts that are damaged or missing.
func (b *Builder) writeRequest(ctx context.Context, w *bufio.Writer) error {
	_, _ = w.Write(appendOnline(appendString(b.key.derive("block", nil), b.Hook.Volume), b.Online)) // later writes return the same error
	if root, err := b.store.root(b.previous); err == nil && root.Version == Version {
		b.writeFiles(w, root, b.writeKnown(w, root, b.store.reusablePacks(ctx, root, b.Progress)))
	}
	return send(w, recordEnd)
}

// reusablePacks reports which packs are intact and worth sharing. The blocks of a pack that is mostly unused are stored again, so
// the pack can be deleted when the older snapshots expire.
func (s *Store) reusablePacks(ctx context.Context, root Root, progress func()) []bool {
	reusable := make([]bool, len(root.Packs))
	small := 0
	for _, p := range root.Packs {
		if p.Size < smallPack {
			small++
		}
	}
	var next atomic.Int64
	var wg sync.WaitGroup
	var reporting sync.Mutex
	for range workers() {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(reusable); i = int(next.Add(1)) - 1 {
				p := root.Packs[i]
				worthwhile := p.Used >= p.Size/2
				if p.Size < smallPack {
					worthwhile = small <= maxSmallPacks
				}
				reusable[i] = worthwhile && s.intact(ctx, p.Digest)
				if progress != nil {
					reporting.Lock()
					progress()
					reporting.Unlock()
				}
			}
		})
	}
	wg.Wait()
	return reusable
}

// writeKnown announces the blocks of the reusable packs. It returns those packs, by their index in root.
func (b *Builder) writeKnown(w *bufio.Writer, root Root, reusable []bool) map[int32]builderPack {
	shared := map[int32]builderPack{}
	for i := range int32(len(reusable)) {
		if !reusable[i] {
			continue
		}
		index, err := b.store.readIndex(b.key, root, i)
		if err != nil {
			continue
		}
		_, _ = w.Write(appendNumbers([]byte{recordKnown}, int64(len(index.blocks))))
		for n := range index.blocks {
			_, _ = w.Write(index.blocks[n].id[:])
		}
		b.costs = append(b.costs, index.costs...)
		shared[i] = b.addPack(root.Packs[i])
	}
	return shared
}

// writeFiles describes the previous snapshot's files, with those of their blocks that are in shared packs.
func (b *Builder) writeFiles(w *bufio.Writer, root Root, shared map[int32]builderPack) {
	var buf []byte
	// Ignore errors: the entries that were read before an error are authenticated, so they are safe to reuse.
	_ = b.store.walkManifest(b.key, root, func(e entry) error {
		if e.stamp == "" {
			return nil
		}
		buf = appendNumbers(appendString(append(buf[:0], recordEntry), e.stamp), e.Size, int64(len(e.PAXRecords)), e.blockCount())
		for _, r := range e.runs {
			if p, found := shared[r.pack]; found && p.first+r.first+r.count <= p.end {
				r.first += p.first
				buf = r.append(buf)
			}
		}
		_, err := w.Write(appendNumbers(buf, 0))
		return err
	})
}
