package source

import (
	"archive/zip"
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/klauspost/compress/flate"
)

// Packer packs a folder whose files come one after the other, from who cannot say more of them than their paths and contents. Nothing is
// kept of them, and equal files in equal order give equal bytes.
type Packer struct {
	name  string
	out   *zip.Writer
	names *tree
	files int
	bytes int64
}

// NewPacker gives one that writes to w. folder is its name, for messages.
func NewPacker(w io.Writer, folder string) *Packer {
	p := &Packer{name: folder, out: zip.NewWriter(w), names: newTree(DefaultLimits.Files)}
	p.out.RegisterCompressor(zip.Deflate, func(w io.Writer) (io.WriteCloser, error) { return flate.NewWriter(w, flate.BestSpeed) })
	return p
}

// Add packs a file by its path in the folder. Names that no node would accept are refused with code Invalid, and so is more than
// DefaultLimits. Programs and scripts are made executable: nobody says which are. An error of the content is returned as it is.
func (p *Packer) Add(name string, changed time.Time, content io.Reader) error {
	reason := checkName(name)
	if reason == nil {
		reason = p.names.add(name, false)
	}
	if reason != nil {
		return cannotPack(name, reason)
	}
	p.files++
	if err := overLimits(p.name, p.files, p.bytes); err != nil {
		return err
	}
	in := bufio.NewReader(content)
	head, err := in.Peek(4)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	h := &zip.FileHeader{Name: name, Method: zip.Deflate, Modified: changed}
	h.SetMode(modeOf(head))
	to, err := p.out.CreateHeader(h)
	if err != nil {
		return fmt.Errorf("pack %q: %w", name, err)
	}
	n, err := io.Copy(to, io.LimitReader(in, DefaultLimits.Bytes-p.bytes+1))
	p.bytes += n
	if err != nil {
		return err
	}
	return overLimits(p.name, p.files, p.bytes)
}

// Close ends the archive.
func (p *Packer) Close() error {
	if p.files == 0 {
		return errNoFiles()
	}
	if err := p.out.Close(); err != nil {
		return fmt.Errorf("pack: %w", err)
	}
	return nil
}

// modeOf gives the permissions of a file by how it begins.
func modeOf(head []byte) fs.FileMode {
	if bytes.HasPrefix(head, []byte("#!")) || bytes.HasPrefix(head, []byte("\x7fELF")) {
		return 0o755
	}
	return 0o644
}
