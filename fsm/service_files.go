package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/internal/base/feature"
)

// keepsWrites reports whether m is a file or folder of the source whose changes must not be lost.
func (m Mount) keepsWrites() bool { return m.Type == MountTree && !m.ReadOnly && !m.DiscardWrites }

// WritableFolders returns the container paths of the source folders and single files that the service may store data in.
func (s Spec) WritableFolders() (paths []string) {
	if c := s.Container.Compose; c != nil {
		for _, m := range c.Mounts {
			if m.keepsWrites() {
				paths = append(paths, m.Target)
			}
		}
	}
	return paths
}

// changesDiscardWrites reports whether c must replace live, which has the same input, because it keeps the writes to other paths.
// A service that was created below Level9 may have had discard_writes all along, so it gets new entries from adoptDiscardWrites.
func changesDiscardWrites(live, c *Deployment) bool {
	was, now := live.Spec.WritableFolders(), c.Spec.WritableFolders()
	return slices.ContainsFunc(now, func(p string) bool { return !slices.Contains(was, p) }) || len(now) < len(was) && live.Spec.Container.Compose.ExactFiles
}

// adoptDiscardWrites copies the discard_writes setting of c to the running workloads of m, whose mounts are otherwise equal.
func (t *tx) adoptDiscardWrites(m Member, c *Deployment) {
	for _, id := range m.Children() {
		if w := t.state().Deployment(id); t.has(feature.SourceFolders) && w != nil && len(c.Spec.WritableFolders()) < len(w.Spec.WritableFolders()) {
			changed := *w.Spec.Container.Compose
			w = w.clone()
			changed.Mounts, w.Spec.Container.Compose = c.Spec.Container.Options().Mounts, &changed
			put(t, tableDeployments, w, &w.Indexes)
		}
	}
}

// FilesOwner returns the ID of the workload for which d's copy of the mounted source files was created.
func (d *Deployment) FilesOwner() string { return cmp.Or(d.FilesOf, d.ID) }

// SharedFiles returns the IDs of the copies of source files that the service shares with others; see Mount.Shared.
func (s Spec) SharedFiles() (ids []string) {
	if c := s.Container.Compose; c != nil {
		for _, m := range c.Mounts {
			if m.Shared != "" {
				ids = with(ids, m.Shared)
			}
		}
	}
	return ids
}

// SharesFiles reports whether two specs mount the same copy of a source file or folder.
func (s Spec) SharesFiles(o Spec) bool {
	return slices.ContainsFunc(s.SharedFiles(), func(id string) bool { return slices.Contains(o.SharedFiles(), id) })
}

// UsesFiles reports whether d mounts the copy of source files that FilesOwner or Mount.Shared identifies as id.
func (d *Deployment) UsesFiles(id string) bool {
	return d.FilesOwner() == id || slices.Contains(d.Spec.SharedFiles(), id)
}

// sharedFilesNodes returns the nodes of the workloads that d keeps running and that share files, or nil.
func sharedFilesNodes(d *Deployment, group []*Deployment) []string {
	for _, w := range group {
		if w.CreatedBy() != d.ID && len(w.Spec.SharedFiles()) > 0 && len(w.Instances) > 0 {
			return w.nodes()
		}
	}
	return nil
}

// inheritFiles lets c, the new child of an operation such as a restart, take over the live replica's copy of the source
// folders, with everything that was written to them. Any other deployment starts with a new copy, except for shared folders.
func (t *tx) inheritFiles(d, c *Deployment) {
	live := t.state().ActiveFor(c)
	if live != nil && c.Scale <= 1 && !c.OneShot && slices.ContainsFunc(c.Spec.Container.Options().Mounts, func(m Mount) bool {
		return m.Shared != "" && m.keepsWrites() && live.UsesFiles(m.Shared)
	}) {
		c.setHandover(true)
	}
	if c.FilesOf = ""; d.Operation == "" || live == nil || live.Replica != c.Replica || c.Preview || len(live.Spec.WritableFolders()) == 0 {
		return
	}
	c.FilesOf = live.FilesOwner()
	c.setHandover(c.Scale <= 1 && c.Spec.Replicas != ReplicasAll)
}

// releaseFolders handles the writable source folders that d, a parent that goes live, does not take over. It names them in d's
// events. Nodes save them when they retire a workload, so it orders that for stopped workloads, which have no instances.
func (t *tx) releaseFolders(d *Deployment) {
	s := t.state()
	if !t.has(feature.SourceFolders) || d.Preview {
		return
	}
	for _, old := range s.ActiveWorkloads(s.Project(d.Project)) {
		nodes := old.nodes()
		if old.Stopped {
			nodes = old.Targets
		}
		if len(old.SavedFolders()) == 0 || slices.ContainsFunc(s.Workloads(d), func(w *Deployment) bool {
			return w.ID == old.ID || w.FilesOf == old.FilesOwner() && (w.Stopped || slices.ContainsFunc(w.Targets, func(n string) bool { return slices.Contains(nodes, n) }))
		}) {
			continue
		}
		t.event(d, "", eventFoldersTrashed, old.Service, strings.Join(old.Spec.WritableFolders(), ", "))
		if old.Stopped {
			for _, node := range nodes {
				t.retireOn(node, old)
			}
		}
	}
}

// setHandover sets Compose.Handover, without modifying the settings that d shares with other deployments.
func (d *Deployment) setHandover(on bool) {
	if c := d.Spec.Container.Compose; c != nil && c.Handover != on {
		changed := *c
		changed.Handover, d.Spec.Container.Compose = on, &changed
	}
}

// FilesInUse reports whether a workload that runs on the node, or may start there, uses the copy of the source files with the
// given owner; see UsesFiles.
func (s *State) FilesInUse(project, owner, node string) bool {
	for w := range s.WorkloadsOf(project) {
		if !w.UsesFiles(owner) {
			continue
		}
		if w.Status == StatusRunning || w.Live() && (w.Serves(node) || len(w.Instances) == 0) || w.Status == StatusActive && w.Stopped {
			return true
		}
	}
	return false
}

// SavedFolder says where the changes to a mounted folder or file of the source are saved.
type SavedFolder struct {
	Volume string `json:"volume"`
	File   string `json:"file"` // the name that a single file gets in the volume
}

// SavedFolders names the volumes in which changes to d's writable source folders are saved for the trash. The keys are
// indexes of Compose.TreePaths. Previews are disposable, so nothing of theirs is saved.
func (d *Deployment) SavedFolders() map[int]SavedFolder { return d.SavedFoldersOf(d.FilesOwner()) }

// SavedFoldersOf is like SavedFolders, for any copy that d uses; see UsesFiles. A shared copy has only the key 0.
func (d *Deployment) SavedFoldersOf(owner string) map[int]SavedFolder {
	c, names := d.Spec.Container.Compose, map[int]SavedFolder{}
	if c == nil || d.Preview || IsPreviewName(d.Project) {
		return names
	}
	for _, m := range c.Mounts {
		switch {
		case m.Shared != "" && m.Shared == owner && !m.DiscardWrites: // another service writes to it, if this one does not
			// Identical content has the same owner, so d's ID keeps the copy from replacing an earlier one in the trash.
			names[0] = savedFolder("shared/"+m.Source, owner+d.ID, m)
		case m.Shared == "" && owner == d.FilesOwner() && m.keepsWrites():
			names[slices.Index(c.TreePaths(), m.Source)] = savedFolder(d.Service+m.Target, owner, m)
		}
	}
	return names
}

func savedFolder(label, owner string, m Mount) SavedFolder {
	// A compose file can mount a volume under its own name only if that has at most 48 characters.
	name, sum := notInVolumeName.ReplaceAllString(strings.ToLower("source/"+label), "-"), sha256.Sum256([]byte(owner+m.Source))
	return SavedFolder{Volume: strings.TrimSuffix(name[:min(len(name), 39)], "-") + "-" + hex.EncodeToString(sum[:4]), File: path.Base(m.Source)}
}

var notInVolumeName = regexp.MustCompile(`[^a-z0-9]+`)
