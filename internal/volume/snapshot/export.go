package snapshot

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"kontiki/internal/base/disk"
	"kontiki/internal/volume"
)

// entry is a directory entry in a manifest.
type entry struct {
	*tar.Header
	blocks []fileBlock // sorted by index
}

type fileBlock struct {
	index int64
	location
}

func (e entry) length(b fileBlock) int64 { return min(blockSize, e.Size-b.index*blockSize) }

// walk calls visit with each entry of a snapshot's manifest.
func (s *Store) walk(key Key, root Root, visit func(entry) error) error {
	f, err := s.Blobs.Get(root.Manifest.Digest)
	if err != nil {
		return damaged(err)
	}
	defer f.Close()
	frames, err := newFrameReader(key, f)
	if err != nil {
		return damaged(err)
	}
	return readManifest(frames, len(root.Packs), visit)
}

func readManifest(r io.Reader, packs int, visit func(entry) error) error {
	for d := newDecoder(r); ; {
		record := d.byte()
		if record == recordEnd {
			return nil
		}
		e := entry{Header: d.header()}
		var next int64
		for n := d.number(maxSize); n > 0 && d.err == nil; n-- {
			b := fileBlock{next + d.number(maxSize/blockSize), location{pack: uint32(d.number(int64(packs) - 1)), offset: uint32(d.number(maxUint32)), size: uint32(d.number(maxUint32))}}
			if d.read(b.id[:]); e.length(b) <= 0 {
				d.fail(errMalformed)
			}
			e.blocks, next = append(e.blocks, b), b.index+1
		}
		if record != recordEntry || !filepath.IsLocal(e.Name) {
			d.fail(errMalformed)
		}
		if d.err != nil {
			return damaged(fmt.Errorf("read the manifest: %w", d.err))
		}
		if err := visit(e); err != nil {
			return err
		}
	}
}

// Export writes the named volumes of a snapshot as an archive for volume.Unpack. It authenticates every block, and does
// not complete the archive after an error. To check a snapshot before anything is overwritten, export it to io.Discard.
func (s *Store) Export(ctx context.Context, key Key, digest string, volumes []string, w io.Writer) error {
	root, err := s.root(digest)
	if err != nil {
		return err
	}
	r := &blockReader{store: s, key: key, root: root, hasher: newBlockHasher(key.derive("block", nil)), open: map[uint32]openPack{}}
	defer r.close()
	buffered := bufio.NewWriterSize(w, 256<<10)
	out, missing := volume.NewWriter(buffered), slices.Clone(volumes)
	err = s.walk(key, root, func(e entry) error {
		name, rest, _ := strings.Cut(e.Name, "/")
		if !slices.Contains(volumes, name) {
			return ctx.Err()
		}
		if rest == "" {
			missing = slices.DeleteFunc(missing, func(n string) bool { return n == name })
		}
		return r.export(ctx, out, e)
	})
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return damaged(fmt.Errorf("it does not contain volume %s", missing[0]))
	}
	return errors.Join(out.Close(), buffered.Flush())
}

// maxOpenPacks limits the file descriptors of one export.
const maxOpenPacks = 64

type openPack struct {
	file   disk.File
	frames *frameReader
}

type blockReader struct {
	store  *Store
	key    Key
	root   Root
	hasher *blockHasher
	open   map[uint32]openPack
	buf    []byte
}

func (r *blockReader) close() {
	for _, p := range r.open {
		p.file.Close()
	}
	clear(r.open)
}

func (r *blockReader) export(ctx context.Context, out *volume.Writer, e entry) error {
	var ranges []volume.Range
	for i, b := range e.blocks {
		if i == 0 || e.blocks[i-1].index+1 != b.index {
			ranges = append(ranges, volume.Range{Offset: b.index * blockSize})
		}
		ranges[len(ranges)-1].Length += e.length(b)
	}
	h, blocks := *e.Header, e.blocks
	return out.Add(&h, ranges, func(w io.Writer, part volume.Range) error {
		for ; len(blocks) > 0 && blocks[0].index*blockSize < part.Offset+part.Length; blocks = blocks[1:] {
			data, err := r.read(blocks[0].location)
			if err == nil && int64(len(data)) != e.length(blocks[0]) {
				err = errMalformed
			}
			if err != nil {
				return damaged(fmt.Errorf("read pack %s: %w", r.root.Packs[blocks[0].pack].Digest, err))
			}
			if _, err := w.Write(data); err != nil {
				return err
			}
		}
		return ctx.Err()
	})
}

// read returns a block's content, which is valid until the next call.
func (r *blockReader) read(l location) (_ []byte, err error) {
	p, found := r.open[l.pack]
	if !found {
		if len(r.open) == maxOpenPacks {
			r.close()
		}
		if p.file, err = r.store.Blobs.Get(r.root.Packs[l.pack].Digest); err != nil {
			return nil, err
		}
		if p.frames, err = newFrameReader(r.key, p.file); err != nil {
			return nil, errors.Join(err, p.file.Close())
		}
		r.open[l.pack] = p
	}
	if r.buf, _, err = p.frames.frame(int64(l.offset), r.buf[:0]); err == nil && r.hasher.id(r.buf) != l.id {
		err = errors.New("a block does not match its ID")
	}
	return r.buf, err
}
