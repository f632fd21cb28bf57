package hashcache

import (
	"bytes"
	"crypto/sha256"
	"math/rand/v2"
	"testing"
)

// Contents share prefixes, blocks and suffixes, and are written in pieces of random sizes.
func TestDigestsAreThoseOfSHA256(t *testing.T) {
	source := rand.NewChaCha8([32]byte{1})
	random, h, original := rand.New(source), New(), make([]byte, 2*blockSize+minSize)
	_, _ = source.Read(original)
	for _, size := range []int{0, minSize - 1, minSize, blockSize, blockSize + 1, len(original)} {
		for _, flipped := range []int{-1, 0, size - 1, -1} {
			data := bytes.Clone(original[len(original)-size:])
			if flipped >= 0 && size > 0 {
				data[flipped] ^= 1
			}
			h.Reset()
			for rest := data; len(rest) > 0; {
				n, _ := h.Write(rest[:1+random.IntN(len(rest))])
				rest = rest[n:]
			}
			if want := sha256.Sum256(data); Sum256(data) != want || !bytes.Equal(h.Sum([]byte{7}), append([]byte{7}, want[:]...)) {
				t.Errorf("wrong digest of %d bytes with byte %d changed", size, flipped)
			}
		}
	}
}

func TestTheCacheIsBoundedAndKeepsWhatIsUsed(t *testing.T) {
	c, computed := &cache{current: map[step][]byte{}}, 0
	for i := range 3 * generationSize {
		c.result(step{block: tag{byte(i), byte(i >> 8), byte(i >> 16)}}, func() []byte { return []byte{1} })
		if i%1000 == 0 {
			c.result(step{last: true}, func() []byte { computed++; return []byte{2} })
		}
	}
	if size := len(c.current) + len(c.former); computed != 1 || size > 2*generationSize {
		t.Errorf("computed %d times, with %d results", computed, size)
	}
}

func BenchmarkKnownContent(b *testing.B) {
	data := make([]byte, 256<<10)
	for name, sum := range map[string]func([]byte) [sha256.Size]byte{"cached": Sum256, "sha256": sha256.Sum256} {
		b.Run(name, func(b *testing.B) {
			for b.SetBytes(int64(len(data))); b.Loop(); {
				sum(data)
			}
		})
	}
}
