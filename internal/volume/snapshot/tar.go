package snapshot

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"

	"kontiki/internal/volume"
)

const tarBlock = 512

// ExportTar writes one volume of a snapshot as a POSIX tar archive, with names relative to the volume. It does not complete
// the archive after an error. If sparse is true, files with holes are written in GNU's PAX sparse format 1.0.
func (s *Store) ExportTar(ctx context.Context, key Key, digest, name string, sparse bool, w io.Writer) error {
	root, err := s.root(digest)
	if err != nil {
		return err
	}
	r := s.newBlockReader(key, root)
	defer r.close()
	out, found := bufio.NewWriterSize(w, 256<<10), false
	err = s.walk(key, root, []string{name}, make([][]location, len(root.Packs)), func(e entry) error {
		found = true
		return r.exportTar(ctx, out, e, sparse)
	})
	if err != nil {
		return err
	}
	if !found {
		return damaged(errors.New("the snapshot does not contain volume " + name))
	}
	_, _ = out.Write(make([]byte, 2*tarBlock)) // Flush returns the error
	return out.Flush()
}

// plainHeader returns an entry's header without the volume's name and without Kontiki's own records.
func plainHeader(e entry) (*tar.Header, error) {
	h := *e.Header
	h.Name = "." + strings.TrimPrefix(e.Name, e.volume())
	if h.Typeflag == tar.TypeLink {
		h.Linkname = "." + strings.TrimPrefix(e.Linkname, e.volume())
	}
	var err error
	h.PAXRecords, err = volume.PlainRecords(e.Header)
	return &h, err
}

// archive/tar drops the records of sparse files, so they are written with a prefix of the same length that is then replaced.
const sparsePrefix, sparsePlaceholder = "GNU.sparse.", "GNU_sparse."

// sparseMap returns the padded map of a sparse file, and the size of its data. The map is nil if the file has no holes, or more
// than archive/tar reads.
func sparseMap(e entry) (ranges []byte, size int64) {
	if int64(len(e.blocks))*blockSize >= e.Size {
		return nil, 0
	}
	parts := append(e.ranges(), volume.Range{Offset: e.Size}) // an empty range marks the end of the file
	ranges = fmt.Appendf(nil, "%d\n", len(parts))
	for _, part := range parts {
		ranges, size = fmt.Appendf(ranges, "%d\n%d\n", part.Offset, part.Length), size+part.Length
	}
	if len(ranges) > 1<<20 {
		return nil, 0
	}
	return append(ranges, make([]byte, -len(ranges)&(tarBlock-1))...), size
}

func (r *blockReader) exportTar(ctx context.Context, out *bufio.Writer, e entry, sparse bool) error {
	h, err := plainHeader(e)
	if err != nil {
		return err
	}
	ranges, size := sparseMap(e)
	if sparse = sparse && ranges != nil; sparse {
		for key, value := range map[string]string{"major": "1", "minor": "0", "name": h.Name, "realsize": strconv.FormatInt(h.Size, 10)} {
			h.PAXRecords[sparsePlaceholder+key] = value
		}
		h.Name, h.Size = "./"+path.Join(path.Dir(h.Name), "GNUSparseFile.0", path.Base(h.Name)), size+int64(len(ranges))
	} else {
		ranges = nil
	}
	var header bytes.Buffer
	if err := tar.NewWriter(&header).WriteHeader(h); err != nil {
		return fmt.Errorf("failed to write the header of %q: %w", e.Name, err)
	}
	volume.SetLargeFields(header.Bytes(), h)
	if encoded := header.Bytes(); sparse { // the records follow the first block, and are sorted, so these come first
		records := encoded[tarBlock:]
		copy(records, bytes.Replace(records, []byte(" "+sparsePlaceholder), []byte(" "+sparsePrefix), 3))
		copy(records, bytes.Replace(records, []byte(" "+sparsePlaceholder+"realsize="), []byte(" "+sparsePrefix+"realsize="), 1))
	}
	_, _ = out.Write(append(header.Bytes(), ranges...)) // later writes return the same error
	var at int64
	zerosUntil := func(end int64) (err error) {
		for ; !sparse && at < end && err == nil; at += min(blockSize, end-at) {
			_, err = out.Write(zeroBlock[:min(blockSize, end-at)])
		}
		return err
	}
	for _, b := range e.blocks {
		if err := zerosUntil(b.index * blockSize); err != nil {
			return err
		}
		if err := r.copyBlock(out, e, b); err != nil {
			return err
		}
		at += e.length(b)
	}
	if err := zerosUntil(e.Size); err != nil {
		return err
	}
	_, err = out.Write(zeroBlock[:-h.Size&(tarBlock-1)])
	return errors.Join(err, ctx.Err())
}

var zeroBlock [blockSize]byte
