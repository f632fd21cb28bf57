package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/blob"
	"kontiki/internal/peer"
)

// headerVolumes is the HTTP trailer that lists the volumes in a response.
const headerVolumes = "Kontiki-Volumes"

// volumesWrite is how long a reader of volume data may stall. It is short because containers are paused during the
// copy.
const volumesWrite = 30 * time.Second

// collectVolumes copies the data of all volumes from their nodes into the backup's hold. Containers are thus paused
// only for this copy, not for the whole download. Data that cannot be read is listed as missing in the backup.
func (n *Node) collectVolumes(ctx context.Context, s *fsm.State, held *blob.Hold, c *backup.Content, alive func()) error {
	add := func(data backup.VolumeData, err error) error {
		switch {
		case ctx.Err() != nil || errs.CodeOf(err) == errs.DiskFull:
			return cmp.Or(err, ctx.Err())
		case err != nil:
			c.DataMissing = append(c.DataMissing, fmt.Sprintf("project %s on node %s: %s", data.Project, data.Node, errs.Line(errs.From(err).Message)))
		}
		if data.Digest != "" {
			c.Data = append(c.Data, data)
		}
		return nil
	}
	for p := range s.Projects("") {
		expected := s.ExpectedVolumes(p)
		for _, node := range nodesWithVolumes(s, p, expected) {
			data := backup.VolumeData{Project: p.Name, Node: node}
			var err error
			if s.Node(node) != nil {
				err = n.readVolumes(ctx, &data, held, alive)
			}
			if err == nil {
				err = checkExpected(p, expected, &data)
			}
			if err := add(data, err); err != nil {
				return err
			}
		}
		c.DataMissing = append(c.DataMissing, missingUnused(p, expected)...)
		for _, k := range p.Kept {
			if k.Done {
				continue
			}
			data := backup.VolumeData{Project: p.Name, Node: k.From, Names: k.Names, Digest: k.Digest, Size: k.Size}
			err := n.holdKept(ctx, k, held, alive)
			if err != nil {
				data.Digest = ""
			}
			if err := add(data, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkExpected returns an error that names the expected volumes that data lacks. If data contains a volume that took the place of a
// missing one, its digest is cleared: restoring it would hide the loss.
func checkExpected(p *fsm.Project, expected []fsm.VolumeRecord, data *backup.VolumeData) error {
	var problems []string
	for _, r := range expected {
		read := slices.Contains(data.Names, r.Name)
		switch {
		case r.Node != data.Node:
		case r.Missing != "":
			if read {
				data.Digest = ""
			}
			if read || !p.Restoring(r) {
				problems = append(problems, fmt.Sprintf("volume %s is missing: %s", r.Name, r.Missing))
			}
		case len(data.Names) == 0:
			return errs.New(errs.NotFound, "its Docker engine has none of them")
		case !read:
			problems = append(problems, "its Docker engine does not have volume "+r.Name)
		}
	}
	if problems == nil {
		return nil
	}
	return errs.New(errs.NotFound, "%s", strings.Join(problems, ", "))
}

// missingUnused describes the project's missing volumes that its live deployment does not mount. An earlier backup may hold the only
// copy of their data, so a new one is incomplete until they are restored or their loss is accepted.
func missingUnused(p *fsm.Project, expected []fsm.VolumeRecord) (out []string) {
	for _, r := range p.Volumes {
		if r.Missing != "" && !slices.Contains(expected, r) && !p.Restoring(r) {
			out = append(out, fmt.Sprintf("project %s on node %s: unused volume %s is missing (if it is not needed, run `kontiki volume accept-empty %s --volume %s`)",
				p.Name, r.Node, r.Name, p.Name, r.Name))
		}
	}
	return out
}

// holdKept copies volume data that is still waiting from an earlier restore.
func (n *Node) holdKept(ctx context.Context, k fsm.KeptVolumes, held *blob.Hold, alive func()) error {
	r, err := n.openKeptData(ctx, k)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = held.PutExpect(ctx, k.Digest, k.Size, &progressReader{r, alive})
	return err
}

// nodesWithVolumes returns the nodes that have, or should have, the project's current data, sorted. If the live deployment has no
// volumes, they are the nodes with the data that a rollback would use.
func nodesWithVolumes(s *fsm.State, p *fsm.Project, expected []fsm.VolumeRecord) (nodes []string) {
	if d := s.ActiveOf(p); d != nil {
		nodes = s.VolumeNodes(d.Keeping())
	}
	for _, r := range expected {
		nodes = append(nodes, r.Node)
	}
	if len(nodes) == 0 && len(p.Kept) == 0 {
		for node := range s.Nodes() {
			if len(s.VolumesOn(node.ID, p)) > 0 {
				nodes = append(nodes, node.ID)
			}
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// readVolumes copies a project's volume data from one node and fills in data. It does nothing if there is none.
func (n *Node) readVolumes(ctx context.Context, data *backup.VolumeData, held *blob.Hold, alive func()) error {
	r, names, err := n.openVolumes(ctx, data.Node, data.Project)
	if err != nil {
		return err
	}
	defer r.Close()
	first := make([]byte, 1)
	if _, err := io.ReadFull(r, first); errors.Is(err, io.EOF) {
		return nil
	} else if err != nil {
		return err
	}
	ref, err := held.Put(ctx, io.MultiReader(strings.NewReader(string(first)), &progressReader{r, alive}), 0)
	if err != nil {
		return err
	}
	data.Names, data.Digest, data.Size = names(), ref.Digest, ref.Size
	return nil
}

// progressReader is a reader that calls alive on every read.
type progressReader struct {
	r     io.Reader
	alive func()
}

func (l *progressReader) Read(b []byte) (int, error) {
	l.alive()
	return l.r.Read(b)
}

// openVolumes opens a project's volume data on any node. names is valid once r has been read to the end.
func (n *Node) openVolumes(ctx context.Context, node, project string) (r io.ReadCloser, names func() []string, err error) {
	if node != n.ID() {
		other := n.fsm.State().Node(node)
		if other == nil {
			return nil, nil, errs.New(errs.NotFound, "the node is no longer a member of the cluster")
		}
		res, err := peer.Client{HTTP: n.port.Client()}.Open(ctx, cluster.PeerURL(node, other.ClusterAddr, ""), peer.Call{Path: "/volumes/" + project})
		if err != nil {
			return nil, nil, err
		}
		return res.Body, func() []string { return strings.Fields(res.Trailer.Get(headerVolumes)) }, nil
	}
	if n.containers == nil {
		return nil, nil, errs.New(errs.NoEngine, "node %q has no Docker engine", n.ID())
	}
	var found []string
	r, w := io.Pipe()
	go func() {
		var err error
		found, err = n.containers.ReadVolumes(ctx, project, w)
		w.CloseWithError(err)
	}()
	return r, func() []string { return found }, nil
}

// serveVolumes streams a project's local volume data to another node.
func (n *Node) serveVolumes(w http.ResponseWriter, r *http.Request) {
	if n.containers == nil {
		peer.Refuse(w, errs.New(errs.NoEngine, "node %q has no Docker engine", n.ID()))
		return
	}
	w.Header().Set("Trailer", headerVolumes)
	names, err := n.containers.ReadVolumes(r.Context(), r.PathValue("project"), deadlineWriter{w, http.NewResponseController(w)})
	if err != nil {
		n.cfg.Logger.Warn("failed to read volume data", "project", r.PathValue("project"), "error", err)
		panic(http.ErrAbortHandler) // a clean end would make the data look complete
	}
	w.Header().Set(headerVolumes, strings.Join(names, " "))
}

// deadlineWriter extends the write deadline before each write, so that a stalled reader times out.
type deadlineWriter struct {
	w http.ResponseWriter
	c *http.ResponseController
}

func (h deadlineWriter) Write(b []byte) (int, error) {
	_ = h.c.SetWriteDeadline(time.Now().Add(volumesWrite)) // fails only if the connection does not support deadlines
	return h.w.Write(b)
}
