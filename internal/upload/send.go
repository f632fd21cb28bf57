package upload

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/blob/chunk"
	"kontiki/internal/source"
)

// Progress is the state of an upload.
type Progress struct {
	Packing     bool  // the files are still being read; nothing has been sent
	Done, Total int64 // bytes
	Reused      int64 // bytes of the archive that are not sent, because the cluster has them
}

// Send uploads a scanned folder or an archive and queues its deployment. For a large folder, it sends only the chunks
// that the cluster does not already store for the project.
func (c Content) Send(ctx context.Context, to *client.Client, project string, in api.Deploy, progress func(Progress)) (fsm.Deployment, error) {
	// One key for all attempts: a node may lack a chunk after another node has already created the deployment.
	ctx = client.WithKey(ctx, "c-"+rand.Text())
	u := client.Upload{Project: project, Deploy: in}
	if c.Archive || !source.Chunked(c.Files, c.Bytes) {
		return c.sendArchive(ctx, to, u, progress)
	}
	chunks, err := to.Chunks(ctx, project)
	if code := errs.CodeOf(err); code == errs.NotFound || code == errs.UpgradePending { // the node runs an earlier version without delta uploads
		return c.sendArchive(ctx, to, u, progress)
	}
	if err != nil {
		return fsm.Deployment{}, err
	}
	stored, err := chunk.ReadSet(bytes.NewReader(chunks.Sums))
	if err != nil {
		return fsm.Deployment{}, fmt.Errorf("failed to check which parts of the upload the cluster already has: %w", err)
	}
	d, err := c.sendDelta(ctx, to, u, stored, chunks.MaxSize, progress)
	if errors.Is(err, errDeltaTooLarge) { // the compressed archive may still be within the limit
		return c.sendArchive(ctx, to, u, progress)
	}
	// The node lacks a chunk: it was deleted or damaged, or a different node listed it. Resend with all chunks.
	if errs.CodeOf(err) == errs.Conflict && errs.From(err).Field == chunk.Field {
		return c.sendDelta(ctx, to, u, chunk.Set{}, chunks.MaxSize, progress)
	}
	return d, err
}

func (c Content) sendArchive(ctx context.Context, to *client.Client, u client.Upload, progress func(Progress)) (fsm.Deployment, error) {
	archive, done, err := c.Open(ctx)
	if err != nil {
		return fsm.Deployment{}, err
	}
	defer done()
	if u, err = withBody(u, archive, 0, progress); err != nil {
		return fsm.Deployment{}, err
	}
	return to.DeployUpload(ctx, u)
}

var errDeltaTooLarge = errors.New("the uncompressed archive is larger than the upload limit")

// sendDelta sends the folder as a delta that omits the data of the chunks in stored. It adds the chunks that it sends
// to stored. If the archive is larger than limit bytes, it sends nothing and returns errDeltaTooLarge.
func (c Content) sendDelta(ctx context.Context, to *client.Client, u client.Upload, stored chunk.Set, limit int64, progress func(Progress)) (fsm.Deployment, error) {
	if c.Bytes > limit {
		return fsm.Deployment{}, errDeltaTooLarge
	}
	f, done, err := createTemp()
	if err != nil {
		return fsm.Deployment{}, err
	}
	defer done()
	var size, reused int64
	delta := chunk.NewWriter(f)
	split := chunk.NewSplitter(func(part chunk.Chunk) error {
		if size += int64(part.Size); stored[part.Sum] {
			part.Data, reused = nil, reused+int64(part.Size)
		}
		stored[part.Sum] = true
		progress(Progress{Packing: true, Done: min(size, c.Bytes), Total: c.Bytes})
		return delta.Write(part)
	})
	if err := c.pack(ctx, source.Uncompressed{WriteCloser: split}); err != nil {
		return fsm.Deployment{}, err
	}
	if size > limit {
		return fsm.Deployment{}, errDeltaTooLarge
	}
	if err := delta.Close(); err != nil {
		return fsm.Deployment{}, fmt.Errorf("failed to write temporary archive: %w", err)
	}
	if u, err = withBody(u, f, reused, progress); err != nil {
		return fsm.Deployment{}, err
	}
	return to.DeployDelta(ctx, u, size)
}

// withBody returns the upload with its body and a function that reports its progress.
func withBody(u client.Upload, body *os.File, reused int64, progress func(Progress)) (client.Upload, error) {
	total, err := body.Seek(0, io.SeekEnd)
	if err != nil {
		return u, fmt.Errorf("failed to determine the archive's size: %w", err)
	}
	u.Archive = body
	u.OnSent = func(sent int64) { progress(Progress{Done: min(sent, total), Total: total, Reused: reused}) }
	return u, nil
}
