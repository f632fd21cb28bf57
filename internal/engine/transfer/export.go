package transfer

import (
	"context"
	"errors"
	"io"
	"sync"

	"kontiki/errs"
	"kontiki/internal/engine"
)

// Export calls read with the archive of an image, from this node's engine or else from another node's. An engine with a
// different image store may know the image only by its reference. If this node's archive is incomplete, read is called again.
func (t *Images) Export(ctx context.Context, id, reference string, read func(io.Reader) error) error {
	err := t.export(ctx, id, read)
	if errs.CodeOf(err) == errs.ImageMissing && reference != id {
		err = t.export(ctx, reference, read)
	}
	if errs.CodeOf(err) == errs.ImageMissing && !errors.Is(err, engine.ErrIncompleteImage) {
		return errs.New(errs.ImageMissing, "no reachable node has the image")
	}
	return err
}

func (t *Images) export(ctx context.Context, name string, read func(io.Reader) error) error {
	var local error
	if t.Engine != nil {
		image, err := t.Engine.FindImage(ctx, name)
		if local = err; err == nil {
			r, w := io.Pipe()
			var wg sync.WaitGroup
			defer wg.Wait()
			defer r.Close()
			wg.Go(func() { w.CloseWithError(t.Engine.Save(ctx, image, w)) })
			if local = read(r); !errors.Is(local, engine.ErrIncompleteImage) {
				return local
			}
		}
	}
	_, archive, err := t.FetchImage(ctx, name)
	if errs.CodeOf(err) == errs.ImageMissing && local != nil {
		return local // which may be a failure of the engine
	}
	if err != nil {
		return err
	}
	defer archive.Close()
	return read(archive)
}
