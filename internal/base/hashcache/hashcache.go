// Package hashcache computes SHA-256 digests of content that this process may have hashed before, such as the unchanged files
// of a site.
//
// It still reads every byte, so it detects damage as SHA-256 does. But it recognizes a block by its GMAC, which is several times
// faster, and then reuses the result. The key is random and no tag leaves the process, so nobody can construct a collision.
package hashcache

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding"
	"hash"
	"sync"
)

const (
	blockSize = 512 << 10 // bytes per cached step; a multiple of sha256.BlockSize
	minSize   = 8 << 10   // smaller content is hashed directly
	// generationSize is the number of results in each of the two generations, which take up to 6 MB in total.
	generationSize = 1 << 15
)

type tag [16]byte

// step is a block together with all that precedes it. last is set for the rest of the content after the full blocks.
type step struct {
	before, block tag
	last          bool
}

// cache maps a step to the state of SHA-256 after it, or to the digest if it is the last.
type cache struct {
	mac cipher.AEAD

	mu              sync.Mutex
	current, former map[step][]byte
}

var shared = sync.OnceValue(func() *cache {
	key := make([]byte, 16)
	rand.Read(key)
	block, _ := aes.NewCipher(key) // the size is valid
	mac, _ := cipher.NewGCM(block) // fails only in FIPS 140-only mode, which leaves it nil
	return &cache{mac: mac, current: map[step][]byte{}}
})

func (c *cache) tag(data []byte) (t tag) {
	var nonce [12]byte // may be constant, because nothing is encrypted and the tags stay secret
	c.mac.Seal(t[:0], nonce[:], nil, data)
	return t
}

// result returns the cached result of a step, or else computes and caches it.
func (c *cache) result(s step, compute func() []byte) []byte {
	c.mu.Lock()
	out, fresh := c.current[s]
	if !fresh {
		out = c.former[s]
	}
	c.mu.Unlock()
	if fresh {
		return out
	}
	if out == nil {
		out = compute()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.current) >= generationSize {
		c.current, c.former = map[step][]byte{}, c.current
	}
	c.current[s] = out
	return out
}

// Sum256 is like sha256.Sum256.
func Sum256(data []byte) [sha256.Size]byte {
	c := shared()
	if len(data) < minSize || c.mac == nil {
		return sha256.Sum256(data)
	}
	return [sha256.Size]byte(c.result(step{block: c.tag(data), last: true}, func() []byte { sum := sha256.Sum256(data); return sum[:] }))
}

// New is like sha256.New. The hash buffers up to 512 KiB, so reset it instead of creating one for each file.
func New() hash.Hash {
	if shared().mac == nil {
		return sha256.New()
	}
	return &digest{cache: shared()}
}

type digest struct {
	*cache
	before  tag    // identifies the full blocks so far
	state   []byte // of SHA-256 after them; nil if there are none
	pending []byte
}

func (d *digest) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), blockSize-len(d.pending))
		if d.pending, rest = append(d.pending, rest[:n]...), rest[n:]; len(d.pending) < blockSize {
			break
		}
		s := step{before: d.before, block: d.tag(d.pending)}
		d.state = d.result(s, func() []byte {
			state, _ := d.resume().(encoding.BinaryMarshaler).MarshalBinary() // never fails
			return state
		})
		d.before, d.pending = d.tag(d.state), d.pending[:0]
	}
	return len(p), nil
}

// resume returns a SHA-256 that has been given all content so far.
func (d *digest) resume() hash.Hash {
	h := sha256.New()
	if d.state != nil {
		_ = h.(encoding.BinaryUnmarshaler).UnmarshalBinary(d.state) // it is the output of MarshalBinary
	}
	h.Write(d.pending)
	return h
}

func (d *digest) Sum(b []byte) []byte {
	if len(d.pending) < minSize {
		return d.resume().Sum(b)
	}
	return append(b, d.result(step{d.before, d.tag(d.pending), true}, func() []byte { return d.resume().Sum(nil) })...)
}

func (d *digest) Reset()         { d.before, d.state, d.pending = tag{}, nil, d.pending[:0] }
func (d *digest) Size() int      { return sha256.Size }
func (d *digest) BlockSize() int { return sha256.BlockSize }
