package volume

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// Extract copies one top-level directory of an archive that Pack wrote to the root of a standard tar archive, in which holes are
// zeros. It completes that archive only if r is complete.
func Extract(w io.Writer, r io.Reader, name string) error {
	in, out := tar.NewReader(r), tar.NewWriter(w)
	for {
		h, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return fmt.Errorf("failed to read the archive: %w", io.ErrUnexpectedEOF)
		case err != nil:
			return fmt.Errorf("failed to read the archive: %w", err)
		case h.Name == end:
			return out.Close()
		case strings.HasPrefix(h.Name, name+"/"):
			if h.Name = "." + strings.TrimPrefix(h.Name, name); h.Typeflag == tar.TypeLink {
				h.Linkname = "." + strings.TrimPrefix(h.Linkname, name)
			}
			if err := extractEntry(out, h, in); err != nil {
				return fmt.Errorf("failed to copy %q: %w", h.Name, err)
			}
		}
	}
}

var gnuEscaper = strings.NewReplacer("%", "%25", "=", "%3D")

// GNUXattrKey returns the key of the PAX record in which GNU tar stores an extended attribute.
func GNUXattrKey(name string) string { return recordXattr + gnuEscaper.Replace(name) }

func extractEntry(out *tar.Writer, h *tar.Header, content io.Reader) error {
	attributes, err := XattrsOf(h)
	size, sparse := h.PAXRecords[recordSize]
	if sparse && err == nil {
		h.Size, err = strconv.ParseInt(size, 10, 64)
	}
	if err != nil {
		return err
	}
	h.Format, h.PAXRecords = tar.FormatPAX, map[string]string{}
	for name, value := range attributes {
		h.PAXRecords[GNUXattrKey(name)] = value
	}
	if err := out.WriteHeader(h); err != nil {
		return err
	}
	if !sparse {
		_, err := io.Copy(out, content)
		return err
	}
	for at := int64(0); ; {
		p, err := readPiece(content)
		if errors.Is(err, io.EOF) {
			_, err := io.CopyN(out, zeros{}, h.Size-at)
			return err
		}
		if err == nil {
			_, err = io.CopyN(out, zeros{}, p.Offset-at)
		}
		if err == nil {
			_, err = io.CopyN(out, content, p.Length)
		}
		if err != nil {
			return err
		}
		at = p.Offset + p.Length
	}
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}
