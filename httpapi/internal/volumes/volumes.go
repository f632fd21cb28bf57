// Package volumes handles the API routes of volumes: snapshots, restores, imports, moves, failovers and the trash.
package volumes

import (
	"context"
	"crypto/sha256"
	"io"
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
)

// Handlers holds the handlers' dependencies, which httpapi.Deps documents.
type Handlers struct {
	Observer       *rest.Observer
	VolumeData     VolumeData
	VolumeArchives VolumeArchives
	VolumeReader   VolumeReader
	Imports        Imports
}

func (s *Handlers) ListAllVolumes(c *rest.Call, state *fsm.State) error {
	return c.Reply(http.StatusOK, api.Volumes{Items: s.Visible(c, state)})
}

// Visible returns the volumes of all projects that the caller may view.
func (s *Handlers) Visible(c *rest.Call, state *fsm.State) []api.Volume {
	out := []api.Volume{}
	for p := range state.Projects("") {
		if !c.CanView(p.Name) {
			continue
		}
		for _, r := range state.Volumes(p) {
			out = append(out, s.describeVolume(state, p, r))
		}
	}
	return out
}

// VolumeData restores missing volumes for the API.
type VolumeData interface {
	// Stage extracts the named volumes from a volume archive and stores them on this node, skipping any that the
	// archive lacks. The stored volumes are kept until release is called, and afterwards for as long as the state
	// refers to them. It returns errs.InvalidArchive if the archive is damaged or has none of the named volumes.
	Stage(ctx context.Context, archive io.Reader, names []string) (data fsm.KeptVolumes, release func(), err error)
	// Manual returns the engine's name for a missing volume on a node, and the command that creates it there.
	Manual(cluster, node string, p *fsm.Project, r fsm.VolumeRecord) (name, create string)
	// StaleName returns the engine's name for a stale volume.
	StaleName(cluster, project string, v fsm.StaleVolume) string
}

func (s *Handlers) ListVolumes(c *rest.Call, state *fsm.State) error {
	return s.replyVolumes(c, state)
}

func (s *Handlers) replyVolumes(c *rest.Call, state *fsm.State) error {
	p := state.Project(c.Param("project"))
	if p == nil {
		return fsm.NotFound("project", c.Param("project"))
	}
	out := api.Volumes{Items: []api.Volume{}, Move: describeMove(state, p), UsesTrash: state.UsesTrash(p)}
	for _, r := range state.Volumes(p) {
		out.Items = append(out.Items, s.describeVolume(state, p, r))
	}
	for _, v := range p.StaleVolumes {
		stale := api.StaleVolume{StaleVolume: v}
		if s.VolumeData != nil {
			stale.DockerVolume = s.VolumeData.StaleName(state.Cluster().ID, p.Name, v)
		}
		out.Stale = append(out.Stale, stale)
	}
	if d := state.RefusedVolumeChange(p); d != nil {
		out.Change = &api.VolumeChange{Deployment: d.ID, Number: d.Number, Description: state.DescribeVolumeChanges(d), Accepted: state.CheckVolumeChange(d) == nil}
		switch state.DescribeVolumeChange(d) {
		case state.MajorVersionChange(d):
			out.Change.MajorVersion, out.Change.Accepted = true, p.VolumeChange == d.ID
		case state.DistributionChange(d):
			out.Change.Distribution, out.Change.Accepted = true, p.VolumeChange == d.ID
		}
	}
	return c.Reply(http.StatusOK, out)
}

func (s *Handlers) describeVolume(state *fsm.State, p *fsm.Project, r fsm.VolumeRecord) api.Volume {
	v := api.Volume{Project: p.Name, Name: r.Name, Node: r.Node, Path: r.Path, Status: api.VolumeUnused, Needed: state.VolumeInUse(p.Name, r.Name), Reason: r.Missing, MissingAt: r.MissingAt}
	v.Services, v.ReplicatedSnapshot = state.VolumeServices(p, r.Name), state.LatestReplicatedSnapshot(p.Name, r.Name, r.Node)
	if v.Snapshot = state.WithS3Status(state.LatestSnapshot(p.Name, r.Name, r.Node)); v.Snapshot != nil {
		v.Size = v.Snapshot.Size
		if size, known := v.Snapshot.Sizes[r.Name]; known {
			v.Size = size
		}
		if newest := state.LatestSnapshotAnywhere(p.Name, r.Name, r.Node); newest.Number != v.Snapshot.Number {
			v.SkippedSnapshot = newest.Number
		}
	}
	v.WALArchived, v.OpenedBy = state.ProtectedByWAL(v.ReplicatedSnapshot, r.Name, r.Node), state.OpenedBy(p, r.Name)
	v.RestoreError, v.Standbys = state.RecoveryProblem(p, r), state.StandbyNodes(p.Name, r.Name)
	switch {
	case r.Adopt || p.Restoring(r) && v.RestoreError == "" || state.Recovering(p, r):
		v.Status = api.VolumeRestoring
	case r.Missing != "":
		v.Status = api.VolumeMissing
		v.Manual, v.RollForward, v.RestoreSteps = s.manualVolumes(state, p, r), state.RollForwardCommand(p, r), state.RecoverySteps(p, r)
	case state.VolumeMounted(p.Name, r):
		v.Status = api.VolumeInUse
	}
	v.RestoreCopy = state.RestoreCopyCommand(p, r)
	return v
}

func (s *Handlers) manualVolumes(state *fsm.State, p *fsm.Project, r fsm.VolumeRecord) (out []api.ManualVolume) {
	if s.VolumeData == nil {
		return nil
	}
	for n := range state.Nodes() {
		if (fsm.VolumeAdopt{Project: p.Name, To: n.ID}).CheckTarget(state, []fsm.VolumeRecord{r}) == nil {
			name, create := s.VolumeData.Manual(state.Cluster().ID, n.ID, p, r)
			out = append(out, api.ManualVolume{Node: n.ID, DockerVolume: name, Command: create})
		}
	}
	return out
}

// changeVolumes commits a command and responds with the project's volumes.
func (s *Handlers) changeVolumes(c *rest.Call, body fsm.Body, content any) error {
	if _, err := c.Propose(body, content); err != nil {
		return err
	}
	return s.replyVolumes(c, c.Replica.State())
}

func (s *Handlers) AcceptEmptyVolumes(c *rest.Call, in api.VolumeAcceptEmpty) error {
	project := c.Param("project")
	if err := confirm("discarding a volume's data", in.Confirm, project); err != nil {
		return err
	}
	return s.changeVolumes(c, fsm.VolumeAcceptEmpty{Project: project, Name: in.Name, Node: in.Node}, c.Doc)
}

func (s *Handlers) DeleteStaleVolume(c *rest.Call, in api.VolumeDeleteStale) error {
	project := c.Param("project")
	if err := confirm("deleting a stale volume", in.Confirm, project); err != nil {
		return err
	}
	return s.changeVolumes(c, fsm.StaleVolumeDelete{Project: project, Name: in.Name, Node: in.Node, Generation: in.Generation}, c.Doc)
}

func (s *Handlers) AdoptVolumes(c *rest.Call, in api.VolumeAdopt) error {
	return s.changeVolumes(c, fsm.VolumeAdopt{Project: c.Param("project"), Name: in.Name, Node: in.Node, To: in.To}, c.Doc)
}

func (s *Handlers) AcceptVolumeChange(c *rest.Call, in api.VolumeAcceptChange) error {
	return s.changeVolumes(c, fsm.VolumeAcceptChange{Project: c.Param("project"), Deployment: in.Deployment}, c.Doc)
}

func (s *Handlers) RestoreVolumes(c *rest.Call) error {
	if s.VolumeData == nil {
		return rest.NotConfigured("volume data storage")
	}
	project, node := c.Param("project"), c.Query["node"]
	if node == "" {
		return errs.New(errs.Invalid, "a node name is required").WithField("node").WithHint("specify the node on which the volumes are missing")
	}
	if _, err := rest.ArchiveMedia(c.Request.Header.Get("Content-Type")); err != nil {
		return err
	}
	if err := c.CatchUp(); err != nil {
		return err
	}
	state := c.Replica.State()
	if !state.Has(feature.ProjectRestore) {
		return fsm.UpgradePending(fsm.Level(feature.ProjectRestore), state.Level(), nil).WithHint("finish the upgrade first: kontiki upgrade --finish")
	}
	body, sum := c.DataBody(), sha256.New()
	var data fsm.KeptVolumes
	if !c.Repeated() { // a retry's result is replayed, and its volumes may no longer be missing
		missing, err := state.SelectMissing(project, c.Query["name"], node)
		if err != nil {
			return err
		}
		var names []string
		for _, r := range missing {
			names = append(names, r.Name)
		}
		var release func()
		if data, release, err = s.VolumeData.Stage(c.Request.Context(), io.TeeReader(body, sum), slices.Compact(names)); err != nil {
			c.Uploaded()
			if body.Err != nil {
				return body.Err
			}
			return err
		}
		defer release()
	}
	_, err := io.Copy(sum, body)
	c.Uploaded()
	if body.Err != nil {
		return body.Err
	}
	if err != nil {
		return err
	}
	data.From = node
	return s.changeVolumes(c, fsm.VolumeRestore{Project: project, Data: data}, sum.Sum(nil))
}
