package create

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/blob"
)

// Volumes reads volume data on any node; see transfer.Volumes.
type Volumes interface {
	Open(ctx context.Context, node, project string, progress func()) (r io.ReadCloser, names func() []string, err error)
	OpenStaged(ctx context.Context, staged fsm.KeptVolumes) (io.ReadCloser, error)
}

// sameProjects refuses the volumes of a project that has replaced the one with the same name in the backup's state, or whose
// database has another image by now. A restore would start the earlier image on them.
type sameProjects struct {
	Volumes
	creator *Creator
	state   *fsm.State
}

func (v sameProjects) Open(ctx context.Context, node, project string, progress func()) (io.ReadCloser, func() []string, error) {
	r, names, err := v.Volumes.Open(ctx, node, project, progress)
	if err != nil {
		return nil, nil, err
	}
	_ = v.creator.CatchUp(ctx) // without a leader, no project is created
	now := v.creator.Replica.State()
	if err := cmp.Or(checkSame(v.state.Project(project), now.Project(project)), checkConversions(now, project)); err != nil {
		_ = r.Close() // nothing of it is used
		return nil, nil, err
	}
	return r, names, nil
}

func checkSame(before, now *fsm.Project) error {
	if now == nil {
		return nil
	}
	if now.CreateIndex != before.CreateIndex {
		return errs.New(errs.Conflict, "the project was deleted and created again during the backup")
	}
	for volume, was := range before.VolumeWriters {
		if is := now.VolumeWriters[volume]; is.Engine != "" && (is.Image != was.Image || is.Major != was.Major) {
			return errs.New(errs.Conflict, "the database in volume %s got another image during the backup", volume)
		}
	}
	return nil
}

// checkConversions returns an error if a deployment in progress may have converted a database's files. Its image is recorded only when it goes live.
func checkConversions(s *fsm.State, project string) error {
	for w := range s.DeploymentsIn(fsm.StatusRunning) {
		if w.Project == project && w.PhaseMetadata[fsm.MetadataConversion] != "" {
			return errs.New(errs.Conflict, "deployment #%d is opening a database with another image", w.Number)
		}
	}
	return nil
}

// readAttempts is how often a node's volumes are read if the connection breaks. The next backup may be a day away.
const readAttempts = 3

// AddVolumes copies the data of all volumes from their nodes into hold, the backup's temporary blob store. Data
// that cannot be read, or whose read stalls, is listed as missing. That of a pull request's preview is not: it is disposable, and
// closing a pull request during a backup must not make the backup incomplete. Data that does not fit is an error, unless
// lastResort is set. The projects in except are omitted.
func AddVolumes(ctx context.Context, volumes Volumes, s *fsm.State, hold *blob.Hold, c *backup.Content, lastResort bool, progress func(), except ...string) error {
	volumes = watchedVolumes{volumes, progress}
	add := func(data backup.VolumeData, err error) error {
		switch {
		case ctx.Err() != nil || errors.Is(err, errNoSpace) && !lastResort:
			return cmp.Or(err, ctx.Err())
		case err != nil && !fsm.IsPreviewName(data.Project):
			c.DataMissing = append(c.DataMissing, missingEntry(data.Project, data.Node)+errs.Line(errs.From(err).Message))
		}
		if data.Digest != "" {
			c.Data = append(c.Data, data)
		}
		return nil
	}
	for p := range s.Projects("") {
		if slices.Contains(except, p.Name) {
			continue
		}
		expected := s.ExpectedVolumes(p)
		for _, node := range nodesWithVolumes(s, p, expected) {
			data := backup.VolumeData{Project: p.Name, Node: node}
			var err error
			if r := p.Restore; r.Active() && r.Node == node {
				err = errs.New(errs.Conflict, "its volumes are being restored from %s", r.Origin())
			} else if s.Node(node) != nil {
				for range readAttempts {
					if err = readVolumes(ctx, currentVolumes(volumes, s, p, node), &data, hold, progress); !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.ETIMEDOUT) {
						break
					}
				}
			}
			if err == nil && s.Node(node) == nil && slices.ContainsFunc(expected, func(r fsm.VolumeRecord) bool { return r.Node == node && r.Missing == "" }) {
				err = errs.New(errs.NotFound, "the node was removed, and no standby has taken over")
			} else if err == nil {
				err = checkExpected(p, slices.Concat(expected, seenUnused(s, p, expected)), &data)
			}
			if err := add(data, err); err != nil {
				return err
			}
		}
		if !fsm.IsPreviewName(p.Name) {
			c.DataMissing = append(c.DataMissing, missingUnused(p, expected)...)
		}
		for _, k := range p.Kept {
			if k.Done {
				continue
			}
			data := backup.VolumeData{Project: p.Name, Node: k.From, Names: k.Names, Digest: k.Digest, Size: k.Size, ReadAt: k.ReadAt}
			err := readStaged(ctx, volumes, k, hold, progress)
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

// missingEntry returns the beginning of an entry in backup.Content.DataMissing.
func missingEntry(project, node string) string {
	return "project " + project + " on node " + node + ": "
}

// checkExpected returns an error that names the expected volumes that are not in data. If a volume is recorded as
// missing but data contains one of that name, it is a substitute without the original data. checkExpected then clears
// data.Digest to exclude the data from the backup, because restoring it would hide the loss.
func checkExpected(p *fsm.Project, expected []fsm.VolumeRecord, data *backup.VolumeData) error {
	var problems []string
	substituted := false
	for _, r := range expected {
		read := slices.Contains(data.Names, r.Name)
		switch {
		case r.Node != data.Node:
		case r.Missing != "":
			substituted = substituted || read
			if read || !p.Restoring(r) {
				problems = append(problems, fmt.Sprintf("volume %s is missing: %s", r.Name, r.Missing))
			}
		case len(data.Names) == 0:
			return errs.New(errs.NotFound, "the node's Docker engine has none of the project's volumes")
		case !read:
			problems = append(problems, "the node's Docker engine does not have volume "+r.Name)
		}
	}
	if problems == nil {
		return nil
	}
	if substituted {
		data.Digest = ""
		return errs.New(errs.NotFound, "none is included because one was replaced, %s", strings.Join(problems, ", "))
	}
	return errs.New(errs.NotFound, "%s", strings.Join(problems, ", "))
}

// seenUnused returns the project's unused volumes that their nodes have reported. Nodes check those only every few
// minutes, so one may be gone without being recorded as missing.
func seenUnused(s *fsm.State, p *fsm.Project, expected []fsm.VolumeRecord) []fsm.VolumeRecord {
	return slices.DeleteFunc(slices.Clone(s.CurrentVolumes(p)), func(r fsm.VolumeRecord) bool {
		return r.ID == "" || r.Missing != "" || s.GroupOfVolume(p.Name, r.Name) != nil || hasName(expected, r.Name)
	})
}

func hasName(volumes []fsm.VolumeRecord, name string) bool {
	return slices.ContainsFunc(volumes, func(r fsm.VolumeRecord) bool { return r.Name == name })
}

// missingUnused describes the project's volumes that are missing and that the live deployment does not mount. An
// earlier backup may hold the only copy of their data, so every new backup counts as incomplete until the volumes are
// restored or their loss is accepted.
func missingUnused(p *fsm.Project, expected []fsm.VolumeRecord) (out []string) {
	for _, r := range p.Volumes {
		if r.Missing != "" && !slices.Contains(expected, r) && !p.Restoring(r) {
			out = append(out, fmt.Sprintf("project %s on node %s: unused volume %s is missing (see `kontiki volume list`; if it is not needed, run `kontiki volume accept-empty %[1]s --volume %[3]s`)",
				p.Name, r.Node, r.Name))
		}
	}
	return out
}

// readStaged copies volume data that an earlier restore has staged but not yet written to the volumes.
func readStaged(ctx context.Context, volumes Volumes, k fsm.KeptVolumes, hold *blob.Hold, progress func()) error {
	r, err := volumes.OpenStaged(ctx, k)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = copyInto(hold, r, progress, func(r io.Reader) (blob.Ref, error) { return hold.PutExpect(ctx, k.Digest, k.Size, r) })
	return err
}

// nodesWithVolumes returns the nodes that have, or should have, the project's current data. The nodes of the live
// deployment come first, because below level 9 a restored container takes the first archive.
func nodesWithVolumes(s *fsm.State, p *fsm.Project, expected []fsm.VolumeRecord) (nodes []string) {
	for _, d := range s.ActiveWorkloads(p) {
		nodes = append(nodes, s.VolumeNodes(d.Keeping())...)
	}
	for _, r := range expected {
		nodes = append(nodes, r.Node)
	}
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)
	for _, r := range s.CurrentVolumes(p) { // a rollback or the next deployment may mount an unused volume
		if r.Missing == "" && !hasName(expected, r.Name) && !slices.Contains(nodes, r.Node) {
			nodes = append(nodes, r.Node)
		}
	}
	if len(nodes) == 0 && len(p.Kept) == 0 { // older images' volumes may have no record
		for node := range s.Nodes() {
			if len(s.VolumesOn(node.ID, p)) > 0 {
				nodes = append(nodes, node.ID)
			}
		}
	}
	return nodes
}

// readVolumes copies a project's volume data from one node and fills in data. It does nothing if the node has no such
// data.
func readVolumes(ctx context.Context, volumes Volumes, data *backup.VolumeData, hold *blob.Hold, progress func()) error {
	r, names, err := volumes.Open(ctx, data.Node, data.Project, progress)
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
	data.ReadAt = fsm.Now()
	archive, summary := summarizing(io.MultiReader(strings.NewReader(string(first)), r))
	ref, err := copyInto(hold, archive, progress, func(r io.Reader) (blob.Ref, error) { return hold.Put(ctx, r, 0) })
	content := summary()
	if err != nil {
		return err
	}
	if found := names(); len(found) > 0 {
		data.Names, data.Digest, data.Size = found, ref.Digest, ref.Size
		for name, size := range content.Sizes {
			data.Volumes = append(data.Volumes, fsm.BackupVolume{Project: data.Project, Name: name, Size: size, Initialized: fsm.Time(content.Initialized[name])})
		}
	}
	return nil
}
