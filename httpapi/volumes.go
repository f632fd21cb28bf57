package httpapi

import (
	"context"
	"io"
	"math"
	"net/http"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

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

func (s *server) volumeRoutes() []route {
	const path = "/api/projects/:project/volumes"
	post := http.MethodPost
	return []route{
		{method: http.MethodGet, path: "/api/volumes", serve: (*server).listAllVolumes, about: "Lists the volumes of all projects that the caller may view, with their newest snapshots."},
		{method: http.MethodGet, path: path, serve: (*server).listVolumes, about: "Lists the project's volumes. If a volume is missing, the response includes the reason."},
		{method: post, path: path + "/restore", write: true, query: []string{"node", "name"}, body: []string{"application/x-tar"}, serve: (*server).restoreVolumes,
			about: "Restores a node's missing volumes. The request body is that node's volume data from a backup."},
		{method: post, path: path + "/adopt", write: true, body: jsonBody, serve: (*server).adoptVolumes, about: "Confirms that missing volumes were restored manually on a Docker engine."},
		{method: post, path: path + "/accept-empty", write: true, body: jsonBody, serve: (*server).acceptEmptyVolumes,
			about: "Discards the data of missing volumes and starts the project with empty volumes. The confirm field must be the project's name."},
		{method: post, path: path + "/delete-stale", write: true, body: jsonBody, serve: (*server).deleteStaleVolume,
			about: "Permanently deletes the old copy of a volume that remains on a node after a move or failover. Set confirm to the project's name."},
		{method: post, path: path + "/accept-change", write: true, body: jsonBody, serve: (*server).acceptVolumeChange,
			about: "Approves a deployment's changed volume paths, so that the deployment can start without the existing data."},
	}
}

func (s *server) listVolumes(c *call) error {
	state, err := s.view(c)
	if err != nil {
		return err
	}
	return s.replyVolumes(c, state)
}

func (s *server) replyVolumes(c *call, state *fsm.State) error {
	p := state.Project(c.Param("project"))
	if p == nil {
		return notFound("project", c.Param("project"))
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
		out.Change = &api.VolumeChange{Deployment: d.ID, Number: d.Number, Description: fsm.VolumeChange(state.Predecessor(d), d), Accepted: state.CheckVolumeChange(d) == nil}
	}
	return c.reply(http.StatusOK, out)
}

func (s *server) describeVolume(state *fsm.State, p *fsm.Project, r fsm.VolumeRecord) api.Volume {
	v := api.Volume{Project: p.Name, Name: r.Name, Node: r.Node, Path: r.Path, Status: api.VolumeUnused, Needed: state.VolumeInUse(p.Name, r.Name), Reason: r.Missing, MissingAt: r.MissingAt}
	v.Services, v.ReplicatedSnapshot = state.VolumeServices(p, r.Name), state.LatestReplicatedSnapshot(p.Name, r.Name, r.Node)
	if v.Snapshot = state.LatestSnapshot(p.Name, r.Name, r.Node); v.Snapshot != nil {
		v.Size = v.Snapshot.Size
		if size, known := v.Snapshot.Sizes[r.Name]; known {
			v.Size = size
		}
	}
	v.RestoreError = state.RecoveryProblem(p, r)
	switch {
	case r.Adopt || p.Restoring(r) && v.RestoreError == "" || state.Recovering(p, r):
		v.Status = api.VolumeRestoring
	case r.Missing != "":
		v.Status = api.VolumeMissing
		v.Manual = s.manualVolumes(state, p, r)
	case state.VolumeMounted(p.Name, r):
		v.Status = api.VolumeInUse
	}
	return v
}

func (s *server) manualVolumes(state *fsm.State, p *fsm.Project, r fsm.VolumeRecord) (out []api.ManualVolume) {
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
func (s *server) changeVolumes(c *call, body fsm.Body, content any) error {
	if _, err := s.propose(c, body, content); err != nil {
		return err
	}
	return s.replyVolumes(c, s.Replica.State())
}

func (s *server) acceptEmptyVolumes(c *call) error {
	var in api.VolumeAcceptEmpty
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	project := c.Param("project")
	if in.Confirm != project {
		return errs.New(errs.Invalid, "discarding a volume's data requires confirmation").WithField("confirm").WithHint("enter %s to confirm", errs.Clip(project))
	}
	return s.changeVolumes(c, fsm.VolumeAcceptEmpty{Project: project, Name: in.Name, Node: in.Node}, c.doc)
}

func (s *server) deleteStaleVolume(c *call) error {
	var in api.VolumeDeleteStale
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	project := c.Param("project")
	if in.Confirm != project {
		return errs.New(errs.Invalid, "deleting a stale volume requires confirmation").WithField("confirm").WithHint("enter %s to confirm", errs.Clip(project))
	}
	return s.changeVolumes(c, fsm.StaleVolumeDelete{Project: project, Name: in.Name, Node: in.Node, Generation: in.Generation}, c.doc)
}

func (s *server) adoptVolumes(c *call) error {
	var in api.VolumeAdopt
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	return s.changeVolumes(c, fsm.VolumeAdopt{Project: c.Param("project"), Name: in.Name, Node: in.Node, To: in.To}, c.doc)
}

func (s *server) acceptVolumeChange(c *call) error {
	var in api.VolumeAcceptChange
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	return s.changeVolumes(c, fsm.VolumeAcceptChange{Project: c.Param("project"), Deployment: in.Deployment}, c.doc)
}

func (s *server) restoreVolumes(c *call) error {
	if s.VolumeData == nil {
		return notConfigured("volume data storage")
	}
	project, node := c.Param("project"), c.query["node"]
	if node == "" {
		return errs.New(errs.Invalid, "a node name is required").WithField("node").WithHint("specify the node on which the volumes are missing")
	}
	if _, err := archiveMedia(c.Request.Header.Get("Content-Type")); err != nil {
		return err
	}
	if err := s.catchUp(c); err != nil {
		return err
	}
	state := s.Replica.State()
	if !state.Has(feature.ProjectRestore) {
		return fsm.UpgradePending(fsm.Level(feature.ProjectRestore), state.Level(), nil).WithHint("finish the upgrade first: kontiki upgrade --finish")
	}
	missing, err := state.SelectMissing(project, c.query["name"], node)
	if err != nil {
		return err
	}
	var names []string
	for _, r := range missing {
		names = append(names, r.Name)
	}
	body := &uploadBody{call: c, from: c.Request.Body, limit: math.MaxInt64} // no size limit is needed: the store rejects data that does not fit on the disk
	data, release, err := s.VolumeData.Stage(c.Request.Context(), body, slices.Compact(names))
	c.extend(time.Time{}, time.Now().Add(uploadResponseTimeout))
	if err != nil {
		if body.err != nil {
			return body.err
		}
		return err
	}
	defer release()
	data.From = node
	return s.changeVolumes(c, fsm.VolumeRestore{Project: project, Data: data}, data.Digest)
}
