package volumes

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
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

// confirm returns an error unless the caller has confirmed an action by entering the project's name.
func confirm(action, entered, project string) error {
	if entered != project {
		return errs.New(errs.Invalid, "%s requires confirmation", action).WithField("confirm").WithHint("enter %s to confirm", errs.Clip(project))
	}
	return nil
}

const replaceData = "replacing a volume's data"

func (s *Handlers) ImportVolume(c *rest.Call) error {
	b := fsm.VolumeImport{ID: fsm.NewID(), Project: c.Param("project"), Volume: c.Query["volume"], To: c.Query["to"], Node: c.Node.ID()}
	if err := confirm(replaceData, c.Query["confirm"], b.Project); err != nil {
		return err
	}
	if s.VolumeArchives == nil {
		return rest.NotConfigured("snapshot storage")
	}
	var strip *int
	if text := c.Query["strip_components"]; text != "" {
		n, err := strconv.Atoi(text)
		if strip = &n; err != nil || n < 0 {
			return errs.New(errs.Invalid, "invalid number of path components to strip: %q", errs.Clip(text)).WithField("strip_components").WithHint("use the number of leading directories to remove, such as 1")
		}
	}
	if text := c.Query["written_by"]; text != "" && json.Unmarshal([]byte(text), &b.WrittenBy) != nil {
		return errs.New(errs.Invalid, "invalid written_by %q", errs.Clip(text)).WithField("written_by").WithHint(`use a JSON object, such as {"engine":"postgres","image":"postgres:17-bookworm"}`)
	}
	if _, err := rest.ArchiveMedia(c.Request.Header.Get("Content-Type")); err != nil {
		return err
	}
	if err := c.CatchUp(); err != nil {
		return err
	}
	state := c.Replica.State()
	if !state.Has(feature.VolumeTransfers) {
		return fsm.UpgradePending(fsm.Level(feature.VolumeTransfers), state.Level(), nil).WithHint("finish the upgrade first: kontiki upgrade --finish")
	}
	if err := b.Check(state); err != nil && !c.Repeated() {
		return err
	}
	if p := state.Project(b.Project); p != nil && !c.Repeated() {
		if err := state.CheckRemovedLeases(p, []string{b.Volume}, fsm.Now()); err != nil {
			return err
		}
	}
	body, sum := c.DataBody(), sha256.New()
	err := s.VolumeArchives.Import(c.Request.Context(), b.Project, b.Volume, strip, io.TeeReader(body, sum), func(root string) error {
		c.Uploaded()
		b.Root = root
		_, err := c.Propose(b, sum.Sum(nil))
		return err
	})
	c.Uploaded()
	if body.Err != nil {
		return body.Err
	}
	if err != nil {
		return err
	}
	return c.Reply(http.StatusAccepted, snapshotsOf(c.Replica.State(), b.Project, []uint64{}))
}

func (s *Handlers) ExportVolume(c *rest.Call, in api.ExportVolume) error {
	number, err := snapshotNumber(c)
	if err != nil {
		return err
	}
	if s.VolumeArchives == nil {
		return rest.NotConfigured("snapshot storage")
	}
	project := c.Param("project")
	if _, err := c.Propose(fsm.VolumeExport{Project: project, Snapshot: number, Volume: in.Volume}, c.Doc); err != nil {
		return err
	}
	v, err := c.Replica.State().FindSnapshot(project, number)
	if err != nil {
		return err
	}
	return c.Attach(api.ContentTypeTar, fmt.Sprintf("%s-%s-%d.tar", project, in.Volume, number), func(w io.Writer) error {
		return s.VolumeArchives.Export(c.Request.Context(), v, in.Volume, in.Sparse, func() io.Writer { return w })
	})
}
