package exec

import (
	"cmp"
	"context"
	"io"
	"path"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/exec/archive"
)

func (x *session) download(ctx context.Context, source string) error {
	r, err := x.cfg.Engine.ReadPath(ctx, x.Workload, path.Clean(source))
	if err != nil {
		return err
	}
	x.cleanup = r.Close
	if err := x.started(); err != nil {
		return err
	}
	// The engine cannot inspect, pause, stop or restart the container until the archive has been read, so it must not wait for the client.
	var content io.Reader = r
	if spool, failed := newSpool(x.cfg.SpoolDir); failed == nil { // a node with a full disk can still send files
		defer spool.file.Close()
		free, _, _ := disk.Space(spool.dir) // 0 after an error
		content, err = spool.readAhead(r, free/10)
	}
	if err == nil {
		_, err = io.Copy(x.conn.Writer(api.ExecStdout), content)
	}
	if err != nil {
		return errs.New(errs.DockerError, "failed to read %s: %w", source, err)
	}
	return nil
}

// upload extracts the client's archive as cp would: into destination if that is a directory, and otherwise under the
// name destination.
func (x *session) upload(ctx context.Context, destination string) error {
	info, err := x.cfg.Engine.StatPath(ctx, x.Workload, path.Clean(destination))
	if err != nil {
		return err
	}
	dir := info.Path
	if !info.IsDir {
		dir = path.Dir(dir)
	}
	rename := func(root string, isDir bool) (string, error) {
		switch {
		case info.IsDir:
			return root, nil
		case isDir && info.Exists:
			return "", errs.New(errs.Conflict, "cannot replace the file %s with a directory", destination)
		case !isDir && strings.HasSuffix(destination, "/"):
			return "", errs.New(errs.NotFound, "the directory %s does not exist in the container", destination)
		}
		return path.Base(info.Path), nil
	}
	if err := x.started(); err != nil {
		return err
	}
	// The engine overwrites files in place, so it receives only a complete archive, and is not interrupted.
	spool, err := newSpool(x.cfg.SpoolDir)
	if err != nil {
		return err
	}
	x.cleanup = spool.file.Close
	if err := archive.Rewrite(spool, &input{session: x, ctx: ctx}, info.UID, info.GID, rename); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), extractTimeout)
	defer cancel()
	return x.cfg.Engine.ExtractArchive(ctx, x.Workload, dir, spool.reader())
}

// extractTimeout limits how long the engine may take to extract an upload that is already on its machine.
const extractTimeout = time.Hour
