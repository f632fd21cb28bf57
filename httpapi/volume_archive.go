package httpapi

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math"
	"net/http"
	"strconv"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// VolumeArchives converts between tar archives and snapshots.
type VolumeArchives interface {
	// Import stores an archive on this node, and calls start with the digest of its root. The data is kept only if start
	// commits an fsm.VolumeImport. It returns errs.InvalidArchive if the archive is damaged or unsafe. strip is
	// api.ImportVolume.StripComponents.
	Import(ctx context.Context, project, volume string, strip *int, archive io.Reader, start func(root string) error) error
	// Export verifies a snapshot, and then writes one of its volumes to the writer that open returns.
	Export(ctx context.Context, v *fsm.VolumeSnapshot, volume string, sparse bool, open func() io.Writer) error
}

func (s *server) volumeArchiveRoutes() []route {
	return []route{
		{method: http.MethodPost, path: "/api/projects/:project/volumes/import", write: true, query: []string{"volume", "to", "strip_components", "confirm"},
			body: []string{api.ContentTypeTar, "application/gzip"}, serve: (*server).importVolume,
			about: "Starts a restore of one volume from the tar archive in the request body. Set the confirm parameter to the project's name."},
		{method: http.MethodPost, path: "/api/projects/:project/snapshots/:number/export", write: true, body: jsonBody, serve: (*server).exportVolume,
			about: "Downloads one volume of a snapshot as a tar archive."},
	}
}

func confirmReplace(confirm, project string) error {
	if confirm != project {
		return errs.New(errs.Invalid, "replacing a volume's data requires confirmation").WithField("confirm").WithHint("enter %s to confirm", errs.Clip(project))
	}
	return nil
}

func (s *server) importVolume(c *call) error {
	b := fsm.VolumeImport{ID: fsm.NewID(), Project: c.Param("project"), Volume: c.query["volume"], To: c.query["to"], Node: s.Node.ID()}
	if err := confirmReplace(c.query["confirm"], b.Project); err != nil {
		return err
	}
	if s.VolumeArchives == nil {
		return notConfigured("snapshot storage")
	}
	var strip *int
	if text := c.query["strip_components"]; text != "" {
		n, err := strconv.Atoi(text)
		if strip = &n; err != nil || n < 0 {
			return errs.New(errs.Invalid, "invalid number of path components to strip: %q", errs.Clip(text)).WithField("strip_components").WithHint("use the number of leading directories to remove, such as 1")
		}
	}
	if _, err := archiveMedia(c.Request.Header.Get("Content-Type")); err != nil {
		return err
	}
	if err := s.catchUp(c); err != nil {
		return err
	}
	state := s.Replica.State()
	if !state.Has(feature.VolumeTransfers) {
		return fsm.UpgradePending(fsm.Level(feature.VolumeTransfers), state.Level(), nil).WithHint("finish the upgrade first: kontiki upgrade --finish")
	}
	if err := b.Check(state); err != nil {
		return err
	}
	body, sum := &uploadBody{call: c, from: c.Request.Body, limit: math.MaxInt64}, sha256.New() // the store rejects data that does not fit on the disk
	err := s.VolumeArchives.Import(c.Request.Context(), b.Project, b.Volume, strip, io.TeeReader(body, sum), func(root string) error {
		c.extend(time.Time{}, time.Now().Add(uploadResponseTimeout))
		b.Root = root
		_, err := s.propose(c, b, sum.Sum(nil))
		return err
	})
	c.extend(time.Time{}, time.Now().Add(uploadResponseTimeout))
	if body.err != nil {
		return body.err
	}
	if err != nil {
		return err
	}
	return c.reply(http.StatusAccepted, snapshotsOf(s.Replica.State(), b.Project, []uint64{}))
}

func (s *server) exportVolume(c *call) error {
	var in api.ExportVolume
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	number, err := c.snapshotNumber()
	if err != nil {
		return err
	}
	if s.VolumeArchives == nil {
		return notConfigured("snapshot storage")
	}
	project := c.Param("project")
	if _, err := s.propose(c, fsm.VolumeExport{Project: project, Snapshot: number, Volume: in.Volume}, c.doc); err != nil {
		return err
	}
	v, err := s.Replica.State().FindSnapshot(project, number)
	if err != nil {
		return err
	}
	c.extend(time.Time{}, time.Time{}) // fetching the snapshot from other nodes can take long
	started := false
	err = s.VolumeArchives.Export(c.Request.Context(), v, in.Volume, in.Sparse, func() io.Writer {
		started = true
		c.Writer.Header().Set("Content-Type", api.ContentTypeTar)
		c.Writer.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%s-%s-%d.tar"`, project, in.Volume, number))
		c.Writer.WriteHeader(http.StatusOK)
		return deadlineWriter{c}
	})
	if err != nil && started {
		s.Logger.Warn("volume export was interrupted", "project", project, "error", err, "request_id", c.id)
		panic(http.ErrAbortHandler) // ending the response normally would make a partial archive look complete
	}
	c.extend(time.Time{}, time.Time{}) // the connection may serve other requests
	return err
}
