package blob

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"

	"kontiki/errs"
	"kontiki/internal/blob/chunk"
)

// Chunks returns the chunks of the given blobs. It skips blobs that are missing, damaged or not chunked.
func (s *Store) Chunks(digests ...string) (chunk.Set, error) {
	set := chunk.Set{}
	for _, digest := range digests {
		f, err := s.Get(digest)
		if code := errs.CodeOf(err); code == errs.NotFound || code == errs.Digest {
			continue
		}
		if err != nil {
			return nil, err
		}
		if chunked, ok := f.(*chunkedFile); ok {
			maps.Copy(set, chunked.sums())
		}
		_ = f.Close() // nothing was written
	}
	return set, nil
}

// PutDelta stores the content that a delta describes, like Put. The delta may refer only to chunks in allowed and to
// chunks whose data appeared earlier in the same delta. Any other reference is a Conflict error, even if the store has
// the chunk. A reference to a chunk that was removed or damaged is also a Conflict error.
func (s *Store) PutDelta(ctx context.Context, delta io.Reader, allowed chunk.Set, limit int64) (Ref, error) {
	included := chunk.Set{}
	return s.putDelta(ctx, delta, want{limit: limit}, func(c chunk.Chunk) bool {
		if c.Data != nil {
			included[c.Sum] = true
		}
		return allowed[c.Sum] || included[c.Sum]
	})
}

func anyChunk(chunk.Chunk) bool { return true }

func (s *Store) putDelta(ctx context.Context, delta io.Reader, w want, allow func(chunk.Chunk) bool) (Ref, error) {
	produce := func(add func(chunk.Chunk) error) error {
		return chunk.Read(&transfer{r: delta}, func(c chunk.Chunk) error {
			if !allow(c) {
				return missingChunk(c.Sum)
			}
			return add(c)
		})
	}
	return s.write(func() (Ref, error) { return s.putChunks(ctx, w, produce) })
}

// transfer is a reader that adds the error codes documented for Put to read errors.
type transfer struct {
	r    io.Reader
	size int64
}

func (t *transfer) Read(p []byte) (int, error) {
	n, err := t.r.Read(p)
	if t.size += int64(n); err != nil && err != io.EOF {
		err = readError(err, t.size)
	}
	return n, err
}

// missing returns the chunks of the set that are not in the pool.
func (s *Store) missing(set chunk.Set) chunk.Set {
	out := chunk.Set{}
	for sum := range set {
		if _, err := os.Lstat(s.pooled(sum.String())); err != nil {
			out[sum] = true
		}
	}
	return out
}

// writeDelta writes the blob as a delta that includes the wanted chunks, each once. It removes each chunk that it
// includes from wanted.
func (f *chunkedFile) writeDelta(w io.Writer, wanted chunk.Set) error {
	out, buf := chunk.NewWriter(w), make([]byte, chunk.MaxSize)
	for i, c := range f.chunks {
		if wanted[c.Sum] {
			delete(wanted, c.Sum)
			c.Data = buf[:c.Size]
			if err := f.readChunk(i, c.Data, 0); err != nil {
				return err
			}
		}
		if err := out.Write(c); err != nil {
			return err
		}
	}
	return out.Close()
}

// sendDelta calls send with the output of writeDelta.
func (f *chunkedFile) sendDelta(wanted chunk.Set, send func(io.Reader) error) error {
	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := f.writeDelta(w, wanted)
		_ = w.CloseWithError(err) // never fails
		written <- err
	}()
	err := send(r)
	_ = r.Close() // never fails
	if failed := <-written; failed != nil && !errors.Is(failed, io.ErrClosedPipe) {
		return failed
	}
	return err
}
