package fsm

import (
	"slices"
	"strings"

	"kontiki/errs"
)

// TrashRestore makes trash entries the volumes of the project with their project's name, and creates that project if necessary.
// No data is copied. The project's current volumes of the same names go to the trash. Variables that were deleted with the
// data are restored too, and so is its last snapshot. The volume of an entry that has nothing else is recorded as missing.
type TrashRestore struct {
	Project string   `cbor:"project"`
	IDs     []string `cbor:"ids"`
	// KeepVariables keeps the project's variables, and discards deleted ones of the same names.
	KeepVariables bool `cbor:"keep_variables,omitempty"`
	// ReplaceVariables restores the deleted ones instead, and keeps the project's values with its volumes in the trash. It requires
	// that all of the current volumes are replaced. Without either, such a restore is refused.
	ReplaceVariables bool `cbor:"replace_variables,omitempty"`
	// Same has the project's variables that have the values of the deleted ones, although their ciphertexts differ. SameRunning has
	// such State.RunningVariables.
	Same        map[string]Sealed `cbor:"same,omitempty"`
	SameRunning map[string]Sealed `cbor:"same_running,omitempty"`
	// Missing has the IDs of the entries whose node has just failed to find their Docker volume.
	Missing []string `cbor:"missing,omitempty"`
}

// Kind implements Body.
func (TrashRestore) Kind() Kind { return "trash.restore" }

func init() {
	registerAt(Level9, true, applyTrashRestore, func(b TrashRestore) string { return b.Project })
}

func (b TrashRestore) changes(s *State) []string {
	changes := s.describeTrash(b.IDs...)
	if names := sortedKeys(b.variables(s)); len(names) > 0 {
		changes = append(changes, labelled("variables", names))
	}
	return changes
}

// Select returns the entries to restore and the volumes that they replace, or an error if they cannot be restored now.
func (b TrashRestore) Select(s *State) (entries []*TrashEntry, replaced []VolumeRecord, err error) {
	if len(b.IDs) == 0 {
		return nil, nil, errs.New(errs.Invalid, "no trash entry was specified").WithField("ids").WithHint("list the entries: kontiki volume trash list")
	}
	if b.KeepVariables && b.ReplaceVariables {
		return nil, nil, errs.New(errs.Invalid, "the variables cannot be both kept and replaced").WithField("replace_variables").WithHint("choose one")
	}
	var names []string
	for _, id := range b.IDs {
		e := s.TrashEntry(id)
		switch {
		case e == nil || e.Project != b.Project:
			return nil, nil, TrashEntryNotFound(id)
		case e.Purging:
			return nil, nil, errs.New(errs.Conflict, "trash entry %s is being purged", id)
		case b.lacksData(e) && e.Snapshot == nil:
			return nil, nil, s.missingError(e)
		case e.Reason == trashedByRestore && !e.Recorded && !e.Measured: // see mayHaveUnrecorded
			return nil, nil, errs.New(errs.Conflict, "node %s has not confirmed yet that trash entry %s has any data", e.Node, id).
				WithHint("try again when kontiki volume trash list shows its size")
		case !b.lacksData(e) && !s.staying(e.Node):
			return nil, nil, errs.New(errs.Conflict, "trash entry %s is on node %s, which is being removed", id, e.Node).WithHint("download its files: kontiki volume trash export %s", id)
		case slices.ContainsFunc(entries, func(o *TrashEntry) bool { return o.is(e.Name, e.Node) }):
			return nil, nil, errs.New(errs.Invalid, "more than one entry was specified for volume %q on node %s", e.Name, e.Node).WithField("ids").WithHint("choose one of them")
		case slices.ContainsFunc(entries, e.Excludes):
			return nil, nil, errs.New(errs.Invalid, "more than one entry was specified for volume %q, and its database can start on only one", e.Name).
				WithField("ids").WithHint("choose one of them; the others stay in the trash")
		}
		entries, names = append(entries, e), with(names, e.Name)
	}
	if err := b.checkVariables(s, entries); err != nil {
		return nil, nil, err
	}
	p := s.Project(b.Project)
	if p == nil {
		return entries, nil, b.checkSnapshots(s, entries)
	}
	replaced = slices.DeleteFunc(slices.Clone(p.Volumes), func(r VolumeRecord) bool { return !slices.Contains(names, r.Name) })
	if err := s.checkNotRestoring(p, replaced); err != nil {
		return nil, nil, err
	}
	for _, e := range entries {
		if b.lacksData(e) && slices.ContainsFunc(replaced, func(r VolumeRecord) bool { return r.Name == e.Name }) {
			return nil, nil, errs.New(errs.Conflict, "trash entry %s cannot replace the current data, because it has only a snapshot", e.ID).
				WithHint("%s", b.startOver())
		}
		if len(replaced) > 0 && !s.isReady(e.Node) {
			hint := "start the node, and try again"
			if e.Snapshot != nil {
				hint += ". If it is permanently lost, " + b.startOver()
			}
			return nil, nil, errs.New(errs.Conflict, "trash entry %s cannot replace the current data, because node %s is unreachable", e.ID, e.Node).WithHint("%s", hint)
		}
		if db, err := s.checkWriter(p.Name, e.Name, e.WrittenBy); err != nil && db.Attached != "" { // any other is running, which is refused below
			remove := "`kontiki db remove " + p.Name + " " + db.Service + "`"
			if s.hasOneService(p.Name) {
				remove = "`kontiki projects delete " + p.Name + "` (which deletes the project's snapshots, except the last one)"
			}
			next := "run `" + db.addCommand(p.Name, e.WrittenBy.Engine) + " --reuse-volume`"
			if e.WrittenBy.Declared {
				next = "deploy the service that wrote it"
			}
			return nil, nil, err.WithHint("move the current data to the trash with %s, restore the entry, and %s", remove, next)
		}
		if err := s.checkVolumeIdle(p, e.Name, ""); err != nil {
			return nil, nil, err
		}
		if err := s.checkSameNode(p, e, entries); err != nil {
			return nil, nil, err
		}
	}
	return entries, replaced, b.checkSnapshots(s, entries)
}

// startOver says how to restore entries that cannot replace the current volumes.
func (b TrashRestore) startOver() string {
	return "move the current volumes to the trash with `kontiki projects delete " + b.Project + "`, and then run: kontiki volume trash restore " + strings.Join(b.IDs, " ")
}

// missingError returns the error for a restore of an entry whose node cannot find the data.
func (s *State) missingError(e *TrashEntry) error {
	source := "a backup, and remove the entry: kontiki volume trash purge " + e.ID
	if others := slices.DeleteFunc(s.copiesOf(e), func(o *TrashEntry) bool { return o == e || !s.readable(o) }); len(others) > 0 {
		source = "its other copy: kontiki volume trash restore " + others[0].ID
	}
	return errs.New(errs.Conflict, "cannot restore trash entry %s: its Docker volume is no longer on node %s", e.ID, e.Node).
		WithHint("if Docker's disk is not mounted, mount it, restart Docker and try again in a minute. If the volume was removed, for example by "+
			"docker volume prune, restore the other entries by ID and this volume from %s", source)
}

// checkSameNode returns an error if restoring the entries would leave a service with e on one node and a volume on another.
func (s *State) checkSameNode(p *Project, e *TrashEntry, entries []*TrashEntry) error {
	for _, w := range s.volumeUsers(p, []string{e.Name}) {
		for _, v := range w.Spec.Container.Volumes {
			var nodes []string
			for _, o := range entries {
				if o.Name == v.Name {
					nodes = with(nodes, o.Node)
				}
			}
			if nodes == nil {
				for _, r := range p.Volumes {
					if r.Name == v.Name {
						nodes = with(nodes, r.Node)
					}
				}
			}
			if nodes != nil && !slices.Contains(nodes, e.Node) {
				return errs.New(errs.Conflict, "trash entry %s is on node %s, but %s also mounts volume %q, which is on %s", e.ID, e.Node, w.DisplayName(), v.Name, strings.Join(nodes, ", ")).
					WithHint("restore both volumes in one command, or move the volumes first: kontiki volume move %s --volume %s --to %s", p.Name, v.Name, e.Node)
			}
		}
	}
	return nil
}

func applyTrashRestore(t *tx, cmd Command, b TrashRestore) (any, error) {
	entries, replaced, err := b.Select(t.state())
	if err != nil {
		return nil, err
	}
	if t.state().Project(b.Project) == nil {
		err = t.createProject(ProjectCreate{Name: b.Project})
	} else {
		err = t.checkLeases(b.Project, replaced)
	}
	if err != nil {
		return nil, err
	}
	former, err := t.restoreVariables(cmd, b)
	if err != nil {
		return nil, err
	}
	t.supersedeCopies(entries, t.state().Project(b.Project))
	var epoch uint64
	for _, r := range replaced {
		epoch = max(epoch, r.Epoch)
		t.discardVolume(b.Project, r, trashedByRestore)
	}
	for _, e := range entries {
		if t.state().TrashEntryOf(b.Project, e.Name, e.Node, t.state().Project(b.Project).VolumeGeneration(e.Name, e.Node)) == nil &&
			!slices.ContainsFunc(replaced, func(r VolumeRecord) bool { return e.is(r.Name, r.Node) }) && t.state().mayHaveUnrecorded(b.Project, e.Name) {
			t.trashVolume(b.Project, e.Name, e.Node, trashedByRestore) // the node drops the entry if there is no such volume
		}
		erase(t, tableTrash, e)
		t.putGeneration(b.Project, VolumeGeneration{Name: e.Name, Node: e.Node, Generation: e.Generation})
		added := e.Added && slices.ContainsFunc(entries, func(o *TrashEntry) bool { return o.Name == e.Name && !o.Added })
		t.editVolumes(b.Project, func(p *Project) {
			r := VolumeRecord{Name: e.Name, Node: e.Node, Path: e.Path, Epoch: epoch + 1, Added: added}
			if t.state().Node(e.Node) == nil {
				r.Missing, r.MissingAt = nodeRemoved, t.now
			} else if b.lacksData(e) {
				r.ID, r.Missing, r.MissingAt = e.VolumeID, r.Mismatch(FoundVolume{}), t.now
			}
			*p.record(e.Name, e.Node) = r
			writer := e.WrittenBy
			writer.Restored = true
			p.setWriter(e.Name, writer)
			p.Recovered = p.Recovered || e.ProjectIndex != p.CreateIndex
		})
	}
	t.keepInTrash(b.Project, former)
	var nodes []string
	restored := map[string][]string{}
	for _, e := range entries {
		t.adoptSnapshot(e, b.lacksData(e) || !t.state().isReady(e.Node))
		t.followRestored(e)
		if !b.lacksData(e) {
			nodes, restored[e.Node] = with(nodes, e.Node), append(restored[e.Node], e.Name)
		}
	}
	for _, node := range nodes {
		if len(t.state().VolumeSnapshots(b.Project)) > 0 { // they no longer protect the current data
			t.snapshotAfter(b.Project, node, SnapshotPostRestore, restored[node]...)
		}
	}
	return nil, nil
}

// mayHaveUnrecorded reports whether a failed deployment may have created the volume without its node having recorded it yet.
func (s *State) mayHaveUnrecorded(project, name string) bool {
	return slices.ContainsFunc(collect(s.WorkloadsOf(project)), func(w *Deployment) bool { return w.Status.InVain() && w.mounts(name) })
}

// followRestored makes the services that mount a restored volume start on the nodes that have it now.
func (t *tx) followRestored(e *TrashEntry) {
	p := t.state().Project(e.Project)
	users := t.state().volumeUsers(p, []string{e.Name})
	// A stopped service can have been assigned to a node on which it never created the volume.
	former := t.state().historyNodes(&Deployment{Project: p.Name, Spec: Spec{Container: Container{Volumes: []Volume{{Name: e.Name}}}}})
	for _, g := range p.VolumeGenerations {
		if g.Name == e.Name && g.Trashed {
			former = with(former, g.Node)
		}
	}
	for _, node := range former {
		if p.volume(e.Name, node) >= 0 {
			continue
		}
		// For placement, the volume has moved away from this node.
		t.putGeneration(p.Name, VolumeGeneration{Name: e.Name, Node: node, Generation: p.VolumeGeneration(e.Name, node)})
		for _, w := range users {
			if w = t.state().Deployment(w.ID); slices.Contains(w.Targets, node) {
				t.reassignWorkload(w, reassignment{From: node, To: e.Node, Reason: "a volume was restored from the trash"})
			}
		}
	}
}
