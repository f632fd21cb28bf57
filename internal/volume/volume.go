// Package volume packs folders with everything that their files have, and unpacks them: ownership, modes, times, links, extended attributes
// and holes. Sockets, which are nothing without the process that made them, and devices are left out.
//
// The form is a tar archive. A file with holes is there with its data only: each piece follows its place and its length, 8 bytes each.
package volume

import (
	"encoding/binary"
	"io"
)

// The records of a tar header that are ours or others' usual ones.
const (
	recordSize  = "KONTIKI.size" // of a file with holes, in bytes
	recordXattr = "SCHILY.xattr."
)

// end is the last name in an archive: one without it is cut off.
const end = "./"

// piece is data of a file with holes.
type piece struct{ at, length int64 }

const pieceHead = 16

func (p piece) write(w io.Writer) error {
	head := binary.BigEndian.AppendUint64(nil, uint64(p.at))
	_, err := w.Write(binary.BigEndian.AppendUint64(head, uint64(p.length)))
	return err
}

func readPiece(r io.Reader) (p piece, err error) {
	var head [pieceHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return p, err // io.EOF: there is no other
	}
	return piece{int64(binary.BigEndian.Uint64(head[:8])), int64(binary.BigEndian.Uint64(head[8:]))}, nil
}
