package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// DeletedData returns the entries with the last data of a volume that the project does not have: one for each replica. A deployment that
// mounts the volume starts without that data. older reports whether the trash also has data from an earlier deletion. The entries of
// a deleted project count only for a caller with clusterWide rights.
func (s *State) DeletedData(project, volume string, clusterWide bool) (last []*TrashEntry, older bool) {
	if p := s.Project(project); p != nil && slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return r.Name == volume }) {
		return nil, false
	}
	entries := slices.DeleteFunc(s.trashOf(project), func(e *TrashEntry) bool {
		return e.Name != volume || e.Purging || e.Missing && e.Snapshot == nil || !clusterWide && s.ProjectDeleted(e)
	})
	slices.SortStableFunc(entries, func(a, b *TrashEntry) int {
		return cmp.Or(trueFirst(a.Recorded, b.Recorded), cmp.Compare(b.CreateIndex, a.CreateIndex), trueFirst(s.UndoesDeletion(a), s.UndoesDeletion(b)), cmp.Compare(a.Node, b.Node))
	})
	for _, e := range entries {
		if best := entries[0]; e.CreateIndex != best.CreateIndex {
			older = older || e.Recorded
		} else if e.Reason == best.Reason && !slices.ContainsFunc(last, e.Excludes) {
			last = append(last, e)
		}
	}
	return last, older
}

// DescribeDeletedData says which DeletedData a deployment with the given volumes starts without, and returns the command that restores
// it. Both are "" if there is none. A first deployment also lacks the other volumes of the last deletion, which its plan may not know.
func (s *State) DescribeDeletedData(project string, uses []VolumeUse, clusterWide bool) (text, command string) {
	var candidates, names []string
	for _, u := range uses {
		if !u.IfExists {
			candidates = with(candidates, u.Name)
		}
	}
	if s.ActiveOf(s.Project(project)) == nil {
		last, _ := s.LastDeletion(project)
		for _, e := range last {
			candidates = with(candidates, e.Name)
		}
	}
	var entries []*TrashEntry
	several, newest := false, uint64(0)
	for _, name := range candidates {
		last, older := s.DeletedData(project, name, clusterWide)
		for _, e := range last {
			names, entries, newest = with(names, name), append(entries, e), max(newest, e.ProjectIndex)
		}
		several = several || older
	}
	if len(names) == 0 {
		return "", ""
	}
	text, command = "the project starts without the earlier data of "+strings.Join(names, ", ")+", which is in the trash", "kontiki volume trash restore"
	for _, e := range entries {
		if e.ProjectIndex == newest { // the data of another project may need other variables
			command += " " + e.ID
		} else {
			several = true
		}
	}
	if several {
		text += " (deleted more than once, and the command restores the volumes from the last deletion; compare the entries with kontiki volume trash list " + project + ")"
	}
	return text, command
}

// LastDeletion returns the entries that undo the last deletion of a project with the name, which are those that kontiki volume trash restore
// --project selects. older reports whether an earlier deletion can be undone too.
func (s *State) LastDeletion(project string) (last []*TrashEntry, older bool) {
	entries := slices.DeleteFunc(s.trashOf(project), func(e *TrashEntry) bool { return !s.UndoesDeletion(e) })
	slices.SortFunc(entries, func(a, b *TrashEntry) int {
		return cmp.Or(cmp.Compare(b.CreateIndex, a.CreateIndex), cmp.Compare(a.Name, b.Name))
	})
	if i := slices.IndexFunc(entries, func(e *TrashEntry) bool { return e.CreateIndex != entries[0].CreateIndex }); i >= 0 {
		return entries[:i], true
	}
	return entries, false
}
