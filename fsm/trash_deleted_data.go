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
// it. Both are "" if there is none. A first deployment also lacks the other volumes of a deleted project, which its plan may not know.
func (s *State) DescribeDeletedData(project string, uses []VolumeUse, clusterWide bool) (text, command string) {
	first := s.ActiveOf(s.Project(project)) == nil
	var candidates, names, ids []string
	for _, e := range s.trashOf(project) {
		if first && e.WasCurrent() || slices.ContainsFunc(uses, func(u VolumeUse) bool { return u.Name == e.Name && !u.IfExists }) {
			candidates = with(candidates, e.Name)
		}
	}
	note := ""
	for _, name := range candidates {
		last, older := s.DeletedData(project, name, clusterWide)
		for _, e := range last {
			names, ids = with(names, name), append(ids, e.ID)
		}
		if older {
			note = " (deleted more than once; compare the entries with kontiki volume trash list " + project + ")"
		}
	}
	if len(names) == 0 {
		return "", ""
	}
	return "the project starts without the earlier data of " + strings.Join(names, ", ") + ", which is in the trash" + note, "kontiki volume trash restore " + strings.Join(ids, " ")
}
