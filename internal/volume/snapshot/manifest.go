package snapshot

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
)

// entry is a directory entry in a manifest.
type entry struct {
	*tar.Header
	stamp  string      // see attributeStamp
	runs   []run       // sorted by index; only in format 2
	blocks []fileBlock // sorted by index; in format 2, walk derives them from the runs
}

type fileBlock struct {
	index int64
	location
}

// location is the position of a block.
type location struct {
	id           blockID
	pack, offset uint32 // of its frame
	start        uint32 // within the frame's content
}

func (e entry) length(b fileBlock) int64 { return min(blockSize, e.Size-b.index*blockSize) }

func (e entry) blockCount() (n int64) {
	for _, r := range e.runs {
		n += int64(r.count)
	}
	return n
}

// walk calls visit with each entry of the named volumes in a snapshot's manifest, and with its blocks. It reads no packs of other
// volumes. It stores the index of each pack that it reads in indexes, which another walk of the snapshot can reuse.
func (s *Store) walk(key Key, root Root, volumes []string, indexes [][]location, visit func(entry) error) error {
	return s.walkManifest(key, root, func(e entry) error {
		if !slices.Contains(volumes, e.volume()) {
			return nil
		}
		if len(e.runs) > 0 {
			e.blocks = make([]fileBlock, 0, e.blockCount())
		}
		for _, r := range e.runs {
			if indexes[r.pack] == nil {
				index, err := s.readIndex(key, root, r.pack)
				if err != nil {
					return damaged(fmt.Errorf("failed to read pack %s: %w", root.Packs[r.pack].Digest, err))
				}
				indexes[r.pack] = index.blocks
			}
			if int(r.first+r.count) > len(indexes[r.pack]) {
				return damaged(errMalformed)
			}
			for i, l := range indexes[r.pack][r.first:][:r.count] {
				e.blocks = append(e.blocks, fileBlock{r.index + int64(i), l})
			}
		}
		return visit(e)
	})
}

// walkManifest is like walk, but reads no packs.
func (s *Store) walkManifest(key Key, root Root, visit func(entry) error) error {
	f, err := s.Blobs.Get(root.Manifest.Digest)
	if err != nil {
		return damaged(err)
	}
	defer f.Close()
	// Encryption does not tie a manifest to its root, and another snapshot's would select the wrong blocks from the root's packs.
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return damaged(err)
	}
	if fmt.Sprintf("sha256:%x", sum.Sum(nil)) != root.Manifest.Digest {
		return damaged(errors.New("the manifest does not match its checksum"))
	}
	frames, err := newFrameReader(key, f)
	if err != nil {
		return damaged(err)
	}
	return readManifest(frames, root.Version, len(root.Packs), visit)
}

func readManifest(r io.Reader, version, packs int, visit func(entry) error) error {
	ends := make([]int32, packs) // where the last run in each pack ended
	for d := newDecoder(r); ; {
		record := d.byte()
		if record == recordEnd {
			return nil
		}
		e := entry{Header: d.header()}
		e.stamp = e.PAXRecords[attributeStamp]
		delete(e.PAXRecords, attributeStamp)
		if version == 1 {
			e.readBlocks(d, packs)
		} else {
			e.readRuns(d, ends)
		}
		if record != recordEntry || !filepath.IsLocal(e.Name) {
			d.fail(errMalformed)
		}
		if d.err != nil {
			return damaged(fmt.Errorf("failed to read the manifest: %w", d.err))
		}
		if err := visit(e); err != nil {
			return err
		}
	}
}

func (e *entry) readRuns(d *decoder, ends []int32) {
	for next := int64(0); ; {
		r := run{count: int32(d.number(maxPackBlocks))}
		if r.count == 0 {
			return
		}
		if r.index, r.pack = next+d.number(maxSize/blockSize), int32(d.number(int64(len(ends))-1)); d.err != nil {
			return
		}
		first := int64(ends[r.pack]) + d.signed()
		if first < 0 || first > int64(maxPackBlocks-r.count) || !r.fits(e.Size) {
			d.fail(errMalformed)
			return
		}
		r.first = int32(first)
		e.runs, next, ends[r.pack] = append(e.runs, r), r.end(), r.first+r.count
	}
}

// readBlocks reads the blocks of an entry in format 1, where each has its own frame.
func (e *entry) readBlocks(d *decoder, packs int) {
	var next int64
	n := d.number(maxSize)
	for e.blocks = make([]fileBlock, 0, min(n, 1<<20)); n > 0 && d.err == nil; n-- {
		b := fileBlock{next + d.number(maxSize/blockSize), location{pack: uint32(d.number(int64(packs) - 1)), offset: uint32(d.number(maxUint32))}}
		d.number(maxUint32) // the frame's size
		if d.read(b.id[:]); e.length(b) <= 0 {
			d.fail(errMalformed)
		}
		e.blocks, next = append(e.blocks, b), b.index+1
	}
}
