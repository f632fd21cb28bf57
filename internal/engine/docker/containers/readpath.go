package containers

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"path"
	"strings"
)

// readPath returns an archive of a path in a container, as CopyFromContainer does. That call fails if one of the container's mounts does,
// as with an unreachable NFS server, and reports every path as missing if the source of a bind mount is, as the guard's marker is after a
// reboot. readPath then reads an export of the container, which is slow but needs no mounts. The archive of a missing path is then empty.
func (sv *Supervisor) readPath(ctx context.Context, id, root string) (io.ReadCloser, error) {
	r, _, err := sv.API.CopyFromContainer(ctx, id, root)
	if err == nil || ctx.Err() != nil {
		return r, err
	}
	if _, failed := sv.API.ContainerStatPath(ctx, id, "/"); failed == nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	export, err := sv.API.ContainerExport(ctx, id)
	if err != nil {
		cancel()
		return nil, err
	}
	selected, w := io.Pipe()
	go func() {
		defer export.Close()
		w.CloseWithError(selectPath(w, export, root))
	}()
	return cancelingReader{selected, cancel}, nil
}

// cancelingReader also ends the request that feeds its pipe.
type cancelingReader struct {
	*io.PipeReader
	cancel func()
}

func (r cancelingReader) Close() error {
	r.cancel()
	return r.PipeReader.Close()
}

// selectPath copies the entries at and below root from an archive of a whole file system, and names them relative to root's directory.
func selectPath(w io.Writer, all io.Reader, root string) error {
	in, out := tar.NewReader(all), tar.NewWriter(w)
	relative := func(name string) string {
		return strings.TrimLeft(strings.TrimPrefix(path.Join("/", name), path.Dir(root)), "/")
	}
	for {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return out.Close()
		}
		if err != nil {
			return err
		}
		if !within(path.Join("/", h.Name), root) {
			continue
		}
		if h.Name = relative(h.Name); h.Typeflag == tar.TypeLink {
			h.Linkname = relative(h.Linkname)
		}
		if err := out.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.Copy(out, in); err != nil {
			return err
		}
	}
}
