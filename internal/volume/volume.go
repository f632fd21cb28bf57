// Package volume packs and unpacks directories, preserving ownership, modes, times, links, extended attributes and
// sparse files. It skips device files and sockets; a socket is useless without the process that created it.
//
// The format is tar. A sparse file stores only its data ranges, and each range is preceded by an 8-byte offset and an
// 8-byte length.
package volume

import (
	"archive/tar"
	"encoding/binary"
	"io"
	"net/url"
	"strings"
)

// PAX record keys: our own, and the conventional prefix for extended attributes.
const (
	recordSize  = "KONTIKI.size" // full size of a sparse file, in bytes
	recordXattr = "SCHILY.xattr."
	// recordEscapedXattr is followed by the URL-encoded name of an attribute that contains "=", which PAX keys cannot.
	recordEscapedXattr = "KONTIKI.xattr."
	// recordUpdate marks an entry of an incremental archive that changes an existing file.
	recordUpdate = "KONTIKI.update"
)

// The values of recordUpdate.
const (
	updateRemove  = "remove"
	updatePatch   = "patch"   // the file keeps its content outside the entry's ranges
	updateRewrite = "rewrite" // the file keeps only its inode
)

// XattrsOf returns the extended attributes in an entry's PAX records.
func XattrsOf(h *tar.Header) (map[string]string, error) {
	attributes := map[string]string{}
	for key, value := range h.PAXRecords {
		if name, found := strings.CutPrefix(key, recordXattr); found {
			attributes[name] = value
		} else if escaped, found := strings.CutPrefix(key, recordEscapedXattr); found {
			name, err := url.QueryUnescape(escaped)
			if err != nil {
				return nil, err
			}
			attributes[name] = value
		}
	}
	return attributes, nil
}

// end is the name of the last entry. An archive without it is truncated.
const end = "./"

// Source provides the data to stage. staged is the version that is staged already, or "". Source returns a function that
// writes an archive, and whether that archive contains only the changes since that version.
type Source func(staged string) (write func(io.Writer) error, incremental bool)

// Range is a part of a file that holds data, as opposed to a hole.
type Range struct{ Offset, Length int64 }

const pieceHead = 16

func (p Range) write(w io.Writer) error {
	head := binary.BigEndian.AppendUint64(nil, uint64(p.Offset))
	_, err := w.Write(binary.BigEndian.AppendUint64(head, uint64(p.Length)))
	return err
}

func readPiece(r io.Reader) (p Range, err error) {
	var head [pieceHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return p, err // io.EOF after the last piece
	}
	return Range{int64(binary.BigEndian.Uint64(head[:8])), int64(binary.BigEndian.Uint64(head[8:]))}, nil
}

// StagedDir is the entry of a staging directory that has one directory per volume.
const StagedDir = "new"
