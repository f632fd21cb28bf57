// Package chunk splits content into chunks that can be stored and sent once, however many versions contain them.
//
// Chunk boundaries depend on the content, so an insertion changes only the chunks around it. The modification times in
// tar headers are stored separately from the chunk data (see Patch), because a fresh checkout or a rebuilt layer
// changes all of them.
package chunk

import (
	"crypto/sha256"
	"encoding/hex"
	"io"
	"sort"
)

// The limits of a chunk's size in bytes. Only the last chunk of some content may be smaller than MinSize.
const (
	MinSize = 64 << 10
	MaxSize = 512 << 10
)

// Threshold is the size in bytes below which content is not worth splitting.
const Threshold = 1 << 20

// Field is the errs.Error.Field of the Conflict error for a delta that refers to an unavailable chunk.
const Field = "chunk"

// Sum is the SHA-256 of a chunk's data.
type Sum [sha256.Size]byte

// String returns the sum in hexadecimal.
func (s Sum) String() string { return hex.EncodeToString(s[:]) }

// Chunk is a contiguous piece of content. Applying Patches to Data gives the original bytes.
type Chunk struct {
	Sum     Sum
	Size    int
	Data    []byte  // nil in a reference to a chunk that the receiver has
	Patches []Patch // sorted by offset
}

// Patch holds the modification time and checksum of a tar header. These bytes are set to zero in the chunk's data.
type Patch struct {
	Offset uint32 // from the start of the chunk
	Data   [patchSize]byte
}

// Apply applies the patches to p, which holds the chunk's data starting at the given offset.
func (c Chunk) Apply(p []byte, offset int) {
	first := sort.Search(len(c.Patches), func(i int) bool { return int(c.Patches[i].Offset)+patchSize > offset })
	for _, patch := range c.Patches[first:] {
		at := int(patch.Offset) - offset
		if at >= len(p) {
			return
		}
		copy(p[max(at, 0):], patch.Data[max(-at, 0):])
	}
}

// Set is a set of chunks.
type Set map[Sum]bool

// maxSet is the size limit in bytes of an encoded Set. It is enough for the chunks of about 250 GiB of content.
const maxSet = 64 << 20

// Encode returns the concatenated sums, in no particular order.
func (s Set) Encode() []byte {
	out := make([]byte, 0, len(s)*sha256.Size)
	for sum := range s {
		out = append(out, sum[:]...)
	}
	return out
}

// ReadSet reads the output of Encode.
func ReadSet(r io.Reader) (Set, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxSet+1))
	if err != nil {
		return nil, err
	}
	if len(b)%sha256.Size != 0 {
		return nil, malformed("the chunk list (%d bytes) is too long or truncated", len(b))
	}
	s := make(Set, len(b)/sha256.Size)
	for ; len(b) > 0; b = b[sha256.Size:] {
		s[Sum(b)] = true
	}
	return s, nil
}
