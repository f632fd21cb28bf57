package chunk

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"
)

// The layout of a tar header.
const (
	tarBlock    = 512
	patchOffset = 136 // the modification time, followed by the checksum
	patchSize   = 20
	magicOffset = 257
	tarMagic    = "ustar"
)

const (
	batchSize = 4 << 20 // bytes that are buffered, so that several chunks are hashed in parallel
	// A chunk ends where the top 16 bits of the rolling hash are zero: on average 64 KiB after MinSize.
	boundary = 1 << 48
)

// gear holds the values of the rolling hash. Changing them loses no data, but new chunks no longer match stored ones.
var gear = func() (table [256]uint64) {
	for i := range table {
		sum := sha256.Sum256([]byte{byte(i)})
		table[i] = binary.BigEndian.Uint64(sum[:])
	}
	return table
}()

// Splitter splits the content written to it. The result does not depend on the sizes of the writes.
type Splitter struct {
	// Hash computes a chunk's SHA-256. A process that sees the same chunks repeatedly can set a faster function.
	Hash func([]byte) [sha256.Size]byte

	emit    func(Chunk) error
	buf     []byte  // content that is not in a chunk yet
	scanned int     // offset in buf of the next block to check for a tar header
	patches []Patch // with offsets in buf
}

// NewSplitter returns a Splitter that calls emit with each chunk in order. The chunk's Data is valid only during the
// call.
func NewSplitter(emit func(Chunk) error) *Splitter {
	return &Splitter{Hash: sha256.Sum256, emit: emit, buf: make([]byte, 0, batchSize)}
}

// Write implements io.Writer. It returns emit's errors, after which the Splitter is unusable.
func (s *Splitter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), batchSize-len(s.buf))
		s.buf, rest = append(s.buf, rest[:n]...), rest[n:]
		if len(s.buf) < batchSize {
			break
		}
		if err := s.flush(MaxSize + 2*tarBlock); err != nil {
			return len(p) - len(rest), err
		}
	}
	return len(p), nil
}

// Close emits the remaining chunks.
func (s *Splitter) Close() error { return s.flush(0) }

// flush emits chunks until at most keep bytes are left.
func (s *Splitter) flush(keep int) error {
	s.extractPatches()
	var chunks []*Chunk
	var hashing sync.WaitGroup
	start := 0
	for len(s.buf)-start > keep {
		c := s.next(start)
		hashing.Go(func() { c.Sum = s.Hash(c.Data) })
		chunks, start = append(chunks, c), start+c.Size
	}
	hashing.Wait()
	for _, c := range chunks {
		if err := s.emit(*c); err != nil {
			return err
		}
	}
	s.buf, s.scanned = s.buf[:copy(s.buf, s.buf[start:])], s.scanned-start
	for i := range s.patches {
		s.patches[i].Offset -= uint32(start)
	}
	return nil
}

// extractPatches moves the modification time and checksum of each tar header into a patch. It recognizes a header only
// by its magic bytes, so it also finds the headers of the layers inside an image archive. A false match is harmless,
// because the patch restores the bytes.
func (s *Splitter) extractPatches() {
	for ; s.scanned+tarBlock <= len(s.buf); s.scanned += tarBlock {
		block := s.buf[s.scanned:]
		if string(block[magicOffset:magicOffset+len(tarMagic)]) == tarMagic {
			fields := block[patchOffset : patchOffset+patchSize]
			s.patches = append(s.patches, Patch{Offset: uint32(s.scanned + patchOffset), Data: [patchSize]byte(fields)})
			clear(fields)
		}
	}
}

// next returns the chunk that begins at start, without its sum.
func (s *Splitter) next(start int) *Chunk {
	c := &Chunk{Size: cut(s.buf[start:])}
	for len(s.patches) > 0 && int(s.patches[0].Offset) < start+c.Size {
		patch := s.patches[0]
		patch.Offset -= uint32(start)
		c.Size = max(c.Size, int(patch.Offset)+patchSize) // a patch never spans two chunks
		c.Patches, s.patches = append(c.Patches, patch), s.patches[1:]
	}
	c.Data = s.buf[start : start+c.Size]
	return c
}

// cut returns the size of the first chunk of data, leaving room to extend the chunk to the end of a patch.
func cut(data []byte) int {
	end := min(len(data), MaxSize-patchSize)
	if end <= MinSize {
		return end
	}
	var hash uint64
	for i, b := range data[MinSize:end] {
		if hash = hash<<1 + gear[b]; hash < boundary {
			return MinSize + i + 1
		}
	}
	return end
}
