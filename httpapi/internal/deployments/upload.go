package deployments

import (
	"bytes"
	"context"
	"io"
	"net/http"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// HeadSize is the number of bytes of an upload that are checked before anything is stored.
const HeadSize = 512

// Stored describes an upload that is stored on a majority of the nodes.
type Stored struct {
	Digest string // sha256:<hex>
	Size   int64
	Nodes  []string // nodes that store the upload
}

// Uploads stores uploaded archives.
type Uploads interface {
	// StoreUpload returns once the content is on a majority of the nodes. It fails with errs.TooLarge if the content is
	// larger than limit bytes.
	StoreUpload(ctx context.Context, body io.Reader, limit int64) (Stored, error)
	// StoreDelta is like StoreUpload, but reconstructs the archive from a delta; limit applies to the reconstructed
	// archive. It fails with errs.Conflict if the delta refers to a chunk that is unavailable or is not in the base
	// archives.
	StoreDelta(ctx context.Context, delta io.Reader, bases []string, limit int64) (Stored, error)
	// Chunks lists this node's chunks of the given archives.
	Chunks(digests []string) (api.Chunks, error)
	// CheckHead fails with errs.InvalidArchive if the first HeadSize bytes (fewer for a short upload) cannot start an
	// archive. DetectFormat may still reject content that passes.
	CheckHead(head []byte, contentType string) error
	// DetectFormat returns the format of a stored archive, or errs.InvalidArchive if it is not an archive.
	DetectFormat(ctx context.Context, digest, contentType string) (string, error)
}

// deployQuery parses the deployment options in the query.
func deployQuery(c *rest.Call) (api.Deploy, error) {
	in := api.Deploy{Label: c.Query["label"], Environment: c.Query["environment"]}
	var err error
	if in.Create, err = c.Query.Flag("create"); err != nil {
		return in, err
	}
	if in.Preview, err = c.Query.Flag("preview"); err != nil {
		return in, err
	}
	if in.ReplaceEnvironment, err = c.Query.Flag("replace_environment"); err != nil {
		return in, err
	}
	if _, ok := c.Query["replicas"]; ok {
		n, err := parseReplicas(c)
		if err != nil {
			return in, err
		}
		in.Spec.Replicas = &n
	}
	in.Spec.Health, err = healthQuery(c)
	return in, err
}

// healthQuery parses the health check options in the query. It returns nil if there are none.
func healthQuery(c *rest.Call) (*api.HealthSpec, error) {
	var h api.HealthSpec
	given := false
	if path, ok := c.Query["health_path"]; ok {
		h.Path, given = &path, true
	}
	for name, to := range map[string]**fsm.Millis{"health_interval": &h.Interval, "health_timeout": &h.Timeout, "health_start_period": &h.StartPeriod} {
		if _, ok := c.Query[name]; ok {
			d, err := c.Query.Duration(name, 0)
			if err != nil {
				return nil, err
			}
			*to, given = &d, true
		}
	}
	if _, ok := c.Query["health_retries"]; ok {
		n, err := c.Query.Number("health_retries", 0, 1, 100)
		if err != nil {
			return nil, err
		}
		h.Retries, given = &n, true
	}
	if !given {
		return nil, nil
	}
	return &h, nil
}

// checkUpload rejects an upload by its headers if it is empty, too large or of the wrong type. It returns the media
// type.
func (s *Handlers) checkUpload(r *http.Request) (string, error) {
	media, err := rest.ArchiveMedia(r.Header.Get("Content-Type"))
	if err != nil {
		return "", err
	}
	if r.ContentLength == 0 {
		return media, s.Uploads.CheckHead(nil, media)
	}
	if r.ContentLength > s.MaxUpload {
		return "", s.overLimit()
	}
	return media, nil
}

func (s *Handlers) overLimit() error {
	return errs.New(errs.TooLarge, "the upload is larger than the limit of %d bytes", s.MaxUpload).
		WithHint("upload a smaller archive, or raise max_upload in the node configuration")
}

// mustExist rejects a deployment early if its project does not exist and is not to be created. If the project is not
// found locally, it catches up with the leader and looks again.
func (s *Handlers) mustExist(c *rest.Call, r *request) error {
	project := r.cmd.Project
	if r.Create || c.Replica.State().Project(project) != nil {
		return nil
	}
	if err := c.CatchUp(); err != nil {
		return err
	}
	if c.Replica.State().Project(project) == nil {
		return noProject(project)
	}
	return nil
}

// storeSource stores an archive in the cluster and sets it as the deployment's source.
func (s *Handlers) storeSource(c *rest.Call, r *request, archive io.Reader, media string) error {
	stored, err := s.store(c, archive, media)
	if err != nil {
		return err
	}
	format, err := s.Uploads.DetectFormat(c.Request.Context(), stored.Digest, media)
	if err != nil {
		return err
	}
	r.cmd.Nodes = stored.Nodes
	r.cmd.Source.Digest, r.cmd.Source.Size, r.cmd.Source.Format = stored.Digest, stored.Size, format
	return nil
}

// store checks that the upload starts like an archive and then stores it, so that nothing is stored on any node for an
// upload that fails the check. An error from reading the body takes precedence over the store's error.
func (s *Handlers) store(c *rest.Call, archive io.Reader, media string) (Stored, error) {
	if media == api.ContentTypeDelta {
		return s.storeDelta(c, archive)
	}
	body := c.LimitedBody(archive, s.MaxUpload, s.overLimit)
	head := make([]byte, HeadSize)
	n, _ := io.ReadFull(body, head) // body records any read error; a short upload is not an error
	if body.Err != nil {
		return Stored{}, body.Err
	}
	if err := s.Uploads.CheckHead(head[:n], media); err != nil {
		return Stored{}, err
	}
	stored, err := s.Uploads.StoreUpload(c.Request.Context(), io.MultiReader(bytes.NewReader(head[:n]), body), s.MaxUpload)
	c.Uploaded()
	if body.Err != nil {
		return Stored{}, body.Err
	}
	return stored, err
}
