package deployments

import (
	"io"
	"net/http"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
)

// maxDeltaBases is the number of a project's most recent source archives whose chunks a delta may refer to.
const maxDeltaBases = 8

// deltaBases returns the digests of the archives whose chunks a delta may refer to. Only archives of the project in the
// URL are included, so a caller cannot obtain another project's content by knowing its digest.
func (s *Handlers) deltaBases(c *rest.Call) (digests []string, err error) {
	state := c.Replica.State()
	if level := state.Level(); !level.Has(feature.ChunkedBlobs) {
		return nil, fsm.UpgradePending(fsm.Level(feature.ChunkedBlobs), level, nil).WithHint("upload the complete archive until all nodes are upgraded")
	}
	for d := range state.DeploymentsOf(c.Param("project"), 0) {
		if digest := d.Source.Digest; digest != "" && state.Blob(digest) != nil && !slices.Contains(digests, digest) {
			if digests = append(digests, digest); len(digests) == maxDeltaBases {
				break
			}
		}
	}
	return digests, nil
}

// ListChunks responds with the chunks that an upload to the project can omit.
func (s *Handlers) ListChunks(c *rest.Call) error {
	bases, err := s.deltaBases(c)
	if err != nil {
		return err
	}
	chunks, err := s.Uploads.Chunks(bases)
	if err != nil {
		return err
	}
	chunks.MaxSize = s.MaxUpload
	return c.Reply(http.StatusOK, chunks)
}

// storeDelta stores the archive that a delta describes.
func (s *Handlers) storeDelta(c *rest.Call, delta io.Reader) (Stored, error) {
	bases, err := s.deltaBases(c)
	if err != nil {
		return Stored{}, err
	}
	body := c.LimitedBody(delta, s.MaxUpload, s.overLimit)
	stored, err := s.Uploads.StoreDelta(c.Request.Context(), body, bases, s.MaxUpload)
	if errs.CodeOf(err) == errs.TooLarge {
		err = s.overLimit()
	}
	if code := errs.CodeOf(err); code == errs.Conflict || code == errs.TooLarge {
		// Drain the body, because a client that is still sending could miss the response. body.err records a read
		// error.
		_, _ = io.Copy(io.Discard, body)
	}
	c.Uploaded()
	if body.Err != nil {
		return Stored{}, body.Err
	}
	return stored, err
}
