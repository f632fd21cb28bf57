package backup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/iofunc"
)

// ReadFile is like Read for a file.
func ReadFile(ctx context.Context, file string, with Openers, v Visitor) (Manifest, error) {
	f, err := os.Open(file)
	if err != nil {
		return Manifest{}, errs.New(errs.Invalid, "failed to read the backup: %w", err).WithHint("specify a file that kontiki backup created")
	}
	defer f.Close()
	m, err := Read(iofunc.WithContext(ctx, f), with, v)
	return m, cmp.Or(ctx.Err(), err) // Read takes a cancellation for damage
}

// NewVolumeReader returns a stream of the given volume data in a backup file. data must be an entry of the backup's
// Manifest.Data.
func NewVolumeReader(ctx context.Context, file string, with Openers, data VolumeData) *Stream {
	return NewStream(func(w io.Writer) error {
		_, err := ReadFile(ctx, file, with, Visitor{Data: func(d VolumeData, content io.Reader) error {
			if d.Digest != data.Digest {
				return nil
			}
			_, err := io.Copy(w, content)
			return cmp.Or(err, io.EOF) // skip the rest of the file
		}})
		return err
	})
}

// Stream is a request body that is produced from an encrypted backup for each attempt, so that no decrypted copy is
// written to disk. Seek to the start before reading, and call Stop afterwards.
type Stream struct {
	write func(io.Writer) error
	pipe  *io.PipeReader
	done  chan struct{}
}

// NewStream returns a stream of what write writes.
func NewStream(write func(io.Writer) error) *Stream { return &Stream{write: write} }

// Read implements io.Reader.
func (b *Stream) Read(p []byte) (int, error) { return b.pipe.Read(p) }

// Seek implements io.Seeker. It can only seek to the start.
func (b *Stream) Seek(offset int64, whence int) (int64, error) {
	if offset != 0 || whence != io.SeekStart {
		return 0, errors.ErrUnsupported
	}
	b.Stop()
	r, w := io.Pipe()
	done := make(chan struct{})
	b.pipe, b.done = r, done
	go func() {
		defer close(done)
		w.CloseWithError(b.write(w))
	}()
	return 0, nil
}

// Stop ends reading and closes the file.
func (b *Stream) Stop() {
	if b.pipe != nil {
		b.pipe.Close()
		<-b.done
	}
}

// DataFor chooses the backup data from which to restore a volume that is missing on a node. It prefers the data that
// was backed up from the same node. Otherwise the backup must have exactly one copy of the volume. If from is not
// empty, only data from that node is considered.
func (m Manifest) DataFor(project, volume, node, from string) (VolumeData, error) {
	var copies []VolumeData
	var nodes []string
	for _, d := range m.Data {
		if d.Project != project || !slices.Contains(d.Names, volume) || from != "" && d.Node != from {
			continue
		}
		if d.Node == node {
			return d, nil
		}
		copies, nodes = append(copies, d), append(nodes, d.Node)
	}
	switch len(copies) {
	case 0:
		return VolumeData{}, errs.New(errs.NotFound, "the backup has no matching data for volume %q of project %q", volume, project).
			WithHint("use a backup that was created with --volumes before the data was lost, or select another volume or node")
	case 1:
		return copies[0], nil
	}
	return VolumeData{}, errs.New(errs.Invalid, "the backup contains volume %q from nodes %s, but not from node %s", volume, strings.Join(nodes, ", "), node).WithHint("choose the source node with --from")
}

// Lacks returns the entries of DataMissing that concern a project.
func (m Manifest) Lacks(project string) []string {
	return slices.DeleteFunc(slices.Clone(m.DataMissing), func(text string) bool { return !strings.HasPrefix(text, "project "+project+" on node ") })
}
