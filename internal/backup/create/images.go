package create

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/blob"
)

// Images reads images from the engine of any node; see transfer.Images.
type Images interface {
	// Export calls read with the image's archive, and returns its error.
	Export(ctx context.Context, id, reference string, read func(io.Reader) error) error
}

// addImages copies the images in c.Images into hold. An image that no node can provide makes the backup incomplete, unless
// only a pull request's preview needs it.
func addImages(ctx context.Context, images Images, hold *blob.Hold, c *backup.Content, progress func()) error {
	digests := map[string]string{} // by image ID
	for i := range c.Images {
		image := &c.Images[i]
		if image.Digest = digests[image.ID]; image.Digest != "" {
			continue
		}
		var ref blob.Ref
		err := images.Export(ctx, image.ID, image.Reference, func(r io.Reader) (err error) {
			ref, err = copyInto(hold, r, progress, func(r io.Reader) (blob.Ref, error) { return hold.Put(ctx, r, 0) })
			return err
		})
		switch {
		case ctx.Err() != nil || errors.Is(err, errNoSpace):
			return cmp.Or(err, ctx.Err())
		case err == nil:
			image.Digest, digests[image.ID] = ref.Digest, ref.Digest
			if b := (backup.Blob{Digest: ref.Digest, Size: ref.Size}); !slices.Contains(c.Blobs, b) {
				c.Blobs = append(c.Blobs, b)
			}
		case !fsm.IsPreviewName(image.Project):
			image.Error = errs.Line(errs.From(err).Message)
		}
	}
	return nil
}
