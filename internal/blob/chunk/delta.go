package chunk

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"

	"kontiki/errs"
	"kontiki/internal/base/hashcache"
)

// A delta describes content as a sequence of chunks, each included or referenced. It is a zstd stream of:
//
//	delta  = version record* end
//	record = kind(1) size(4) count(4) patch*count (data(size) | sum(32))
//	patch  = offset(4) data(20)
//
// Numbers in parentheses are sizes in bytes. Integers are big-endian.
const (
	version = 1

	kindEnd       = 0
	kindData      = 1
	kindReference = 2

	window = 1 << 20 // bounds the decoder's memory
)

// Writer writes a delta.
type Writer struct {
	out  *zstd.Encoder
	head []byte // bytes to write before the next chunk's data
}

// NewWriter returns a Writer. The delta is complete only after Close.
func NewWriter(w io.Writer) *Writer {
	out, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(window), zstd.WithLowerEncoderMem(true))
	if err != nil {
		panic(err) // the options are constant
	}
	return &Writer{out: out, head: []byte{version}}
}

// Write appends a chunk, or a reference to it if its Data is nil.
func (w *Writer) Write(c Chunk) error {
	kind, body := byte(kindData), c.Data
	if c.Data == nil {
		kind, body = kindReference, c.Sum[:]
	}
	head := binary.BigEndian.AppendUint32(append(w.head, kind), uint32(c.Size))
	head = binary.BigEndian.AppendUint32(head, uint32(len(c.Patches)))
	for _, p := range c.Patches {
		head = append(binary.BigEndian.AppendUint32(head, p.Offset), p.Data[:]...)
	}
	w.head = head[:0]
	if _, err := w.out.Write(head); err != nil {
		return err
	}
	_, err := w.out.Write(body)
	return err
}

// Close ends the delta. It does not close the underlying writer.
func (w *Writer) Close() error {
	if _, err := w.out.Write(append(w.head, kindEnd)); err != nil {
		return err
	}
	return w.out.Close()
}

// Read calls fn with each chunk of a delta. The delta is known to be intact only if Read returns nil. A chunk's Data is
// valid only during the call, and its Sum is computed from that data. Read returns the errors of r and fn unchanged,
// and InvalidArchive for a malformed delta.
func Read(r io.Reader, fn func(Chunk) error) error {
	source := &sourceReader{r: r}
	z, err := zstd.NewReader(source, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(window), zstd.WithDecoderLowmem(true))
	if err != nil {
		return fmt.Errorf("failed to read an incremental upload: %w", err)
	}
	defer z.Close()
	d := &decoder{in: bufio.NewReader(z), previous: MinSize}
	err = d.start()
	for err == nil {
		var c Chunk
		if c, err = d.next(); err != nil {
			break
		}
		if c.Size == 0 {
			return nil
		}
		if err := fn(c); err != nil {
			return err
		}
	}
	if source.err != nil {
		return source.err
	}
	return malformed("%v", err)
}

func malformed(format string, args ...any) error {
	return errs.New(errs.InvalidArchive, "malformed chunk data: "+format, args...).WithHint("retry the upload")
}

// sourceReader records a read error, to distinguish it from a malformed delta.
type sourceReader struct {
	r   io.Reader
	err error
}

func (s *sourceReader) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && err != io.EOF {
		s.err = err
	}
	return n, err
}

type decoder struct {
	in       *bufio.Reader
	data     []byte
	previous int // size of the previous chunk
}

func (d *decoder) start() error {
	v, err := d.in.ReadByte()
	if err == nil && v != version {
		return fmt.Errorf("unsupported format version %d", v)
	}
	return err
}

// next returns the next chunk, or the zero Chunk at the end.
func (d *decoder) next() (c Chunk, err error) {
	kind, err := d.in.ReadByte()
	switch {
	case err != nil:
		return c, err
	case kind == kindEnd:
		if _, err = d.in.ReadByte(); err == io.EOF { // this also verifies the stream's checksum
			return c, nil
		}
		return c, errors.Join(errors.New("the incremental upload has an invalid end record"), err)
	case kind != kindData && kind != kindReference:
		return c, fmt.Errorf("unknown record type %d", kind)
	case d.previous < MinSize: // tiny chunks would exhaust the receiver's inodes
		return c, fmt.Errorf("a chunk is too short: %d bytes; only the last chunk may be shorter than the minimum", d.previous)
	}
	var head [8]byte
	if _, err := io.ReadFull(d.in, head[:]); err != nil {
		return c, err
	}
	size, count := binary.BigEndian.Uint32(head[:]), binary.BigEndian.Uint32(head[4:])
	if size == 0 || size > MaxSize || count > size/tarBlock+1 {
		return c, fmt.Errorf("malformed upload: invalid chunk: %d bytes with %d patches", size, count)
	}
	c.Size, d.previous = int(size), int(size)
	if c.Patches, err = d.patches(int(count), int64(size)); err != nil {
		return c, err
	}
	if kind == kindReference {
		_, err = io.ReadFull(d.in, c.Sum[:])
		return c, err
	}
	if d.data == nil {
		d.data = make([]byte, MaxSize)
	}
	c.Data = d.data[:size]
	_, err = io.ReadFull(d.in, c.Data)
	c.Sum = hashcache.Sum256(c.Data)
	return c, err
}

func (d *decoder) patches(count int, size int64) ([]Patch, error) {
	patches := make([]Patch, count)
	var raw [4 + patchSize]byte
	var end int64
	for i := range patches {
		if _, err := io.ReadFull(d.in, raw[:]); err != nil {
			return nil, err
		}
		p := Patch{Offset: binary.BigEndian.Uint32(raw[:]), Data: [patchSize]byte(raw[4:])}
		if int64(p.Offset) < end || int64(p.Offset)+patchSize > size {
			return nil, fmt.Errorf("the patch at offset %d overlaps another patch or extends past the end of its chunk", p.Offset)
		}
		patches[i], end = p, int64(p.Offset)+patchSize
	}
	return patches, nil
}
