// Package snapshot stores incremental, compressed and encrypted snapshots of volumes. docs/design/volumes.md specifies the
// format.
//
// Scan runs next to the volumes and sends their changes to Builder.Create, which runs in the node. Store.Export turns a
// snapshot into an archive for volume.Unpack.
package snapshot

import (
	"archive/tar"
	"bufio"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash"
	"io"
	"maps"
	"slices"
	"time"
)

// Version is the version of the snapshot format that is written. Version 1 can still be read.
const Version = 2

const (
	blockSize = 16 << 10  // blocks have a fixed size and offset, which suits databases that overwrite pages in place
	frameSize = 256 << 10 // blocks are compressed together up to this size, which saves over a third on a database's log
	packSize  = 16 << 20

	maxFrameBlocks = 1 << 10
	maxPackBlocks  = 1 << 14 // keeps a pack's index within one frame

	maxString = 1 << 17 // limits names and attribute values when decoding
)

// Key is the secret of a project's snapshots.
type Key [32]byte

// derive returns a subkey for one purpose.
func (k Key) derive(purpose string, salt []byte) []byte {
	mac := hmac.New(sha256.New, k[:])
	mac.Write([]byte("kontiki snapshot 1 " + purpose + "\x00"))
	mac.Write(salt)
	return mac.Sum(nil)
}

// blockID identifies a block's content without revealing it.
type blockID [16]byte

// blockHasher computes block IDs.
type blockHasher struct {
	mac hash.Hash
	sum [sha256.Size]byte
}

func newBlockHasher(key []byte) *blockHasher { return &blockHasher{mac: hmac.New(sha256.New, key)} }

func (h *blockHasher) id(data []byte) blockID {
	h.mac.Reset()
	h.mac.Write(data)
	return blockID(h.mac.Sum(h.sum[:0]))
}

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.AppendVarint(b, n)
	}
	return b
}

func appendString(b []byte, s string) []byte { return append(appendNumbers(b, int64(len(s))), s...) }

// appendHeader encodes a file's metadata.
func appendHeader(b []byte, h *tar.Header) []byte {
	b = appendString(appendString(append(b, h.Typeflag), h.Name), h.Linkname)
	b = appendNumbers(b, h.Mode, int64(h.Uid), int64(h.Gid), h.ModTime.Unix(), int64(h.ModTime.Nanosecond()), h.Size, int64(len(h.PAXRecords)))
	for _, name := range slices.Sorted(maps.Keys(h.PAXRecords)) {
		b = appendString(appendString(b, name), h.PAXRecords[name])
	}
	return b
}

// decoder reads what the append functions write. After the first error, it returns zero values.
type decoder struct {
	r   *bufio.Reader
	err error
}

func newDecoder(r io.Reader) *decoder { return &decoder{r: bufio.NewReaderSize(r, 256<<10)} }

var errMalformed = errors.New("malformed record")

func (d *decoder) fail(err error) {
	if errors.Is(err, io.EOF) { // every stream has an explicit end
		err = io.ErrUnexpectedEOF
	}
	if d.err == nil {
		d.err = err
	}
}

func (d *decoder) read(b []byte) {
	if d.err == nil {
		_, err := io.ReadFull(d.r, b)
		d.fail(err)
	}
}

func (d *decoder) byte() (b byte) {
	if d.err == nil {
		var err error
		b, err = d.r.ReadByte()
		d.fail(err)
	}
	return b
}

func (d *decoder) signed() (n int64) {
	if d.err == nil {
		var err error
		n, err = binary.ReadVarint(d.r)
		d.fail(err)
	}
	return n
}

// number reads a number from 0 to limit.
func (d *decoder) number(limit int64) int64 {
	n := d.signed()
	if n < 0 || n > limit {
		d.fail(errMalformed)
	}
	if d.err != nil {
		return 0
	}
	return n
}

const (
	maxUint32 = 1<<32 - 1
	maxSize   = 1 << 60
)

func (d *decoder) string() string {
	b := make([]byte, d.number(maxString))
	d.read(b)
	return string(b)
}

// end fails unless record, which has just been read, is recordEnd. It returns the decoder's error.
func (d *decoder) end(record byte) error {
	if record != recordEnd {
		d.fail(errMalformed)
	}
	return d.err
}

func (d *decoder) header() *tar.Header {
	h := &tar.Header{Typeflag: d.byte(), Name: d.string(), Linkname: d.string(), Mode: d.number(0o7777), Uid: int(d.number(maxUint32)), Gid: int(d.number(maxUint32)),
		ModTime: time.Unix(d.signed(), d.number(1e9-1)), Size: d.number(maxSize), Format: tar.FormatPAX, PAXRecords: map[string]string{}}
	for n := d.number(maxString); n > 0 && d.err == nil; n-- {
		name := d.string()
		h.PAXRecords[name] = d.string()
	}
	return h
}

// The record types of a manifest, and of the streams between Builder and Scan.
const (
	recordEntry = 'e' // a directory entry
	recordEnd   = 'z'

	// Only in the streams.
	recordFrame      = 'd' // compressed blocks, which get the next numbers
	recordKnown      = 'k' // the IDs of blocks that the store has, which get the next numbers
	recordReady      = 'p' // the scanner waits for the hook, or for the writers to be paused
	recordScanned    = 'r' // the writers may resume
	recordProgress   = 'g' // the scanner is still reading, but may have no new blocks
	recordHookFailed = 'x' // followed by a hookFailure
)
