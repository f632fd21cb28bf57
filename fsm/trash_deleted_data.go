package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// DeletedData returns the entry with the last data of a volume that the project does not have, or nil. A deployment that mounts the
// volume starts without that data. The entries of a deleted project count only for a caller with clusterWide rights.
func (s *State) DeletedData(project, volume string, clusterWide bool) *TrashEntry {
	if p := s.Project(project); p != nil && slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return r.Name == volume }) {
		return nil
	}
	entries := slices.DeleteFunc(s.trashOf(project), func(e *TrashEntry) bool {
		return e.Name != volume || e.Purging || e.Missing && e.Snapshot == nil || !clusterWide && s.ProjectDeleted(e)
	})
	if len(entries) == 0 {
		return nil
	}
	return slices.MinFunc(entries, func(a, b *TrashEntry) int {
		return cmp.Or(cmp.Compare(b.CreateIndex, a.CreateIndex), trueFirst(s.UndoesDeletion(a), s.UndoesDeletion(b)))
	})
}

// DescribeDeletedData says which of the volumes have DeletedData, and returns the command that restores it. Both are "" if none has.
func (s *State) DescribeDeletedData(project string, uses []VolumeUse, clusterWide bool) (text, command string) {
	var names, ids []string
	for _, u := range uses {
		if e := s.DeletedData(project, u.Name, clusterWide); e != nil && !u.IfExists && !slices.Contains(ids, e.ID) {
			names, ids = append(names, e.Name), append(ids, e.ID)
		}
	}
	command = "kontiki volume trash restore " + strings.Join(ids, " ")
	switch len(names) {
	case 0:
		return "", ""
	case 1:
		return "volume " + names[0] + " starts empty, and its earlier data is in the trash", command
	}
	return "volumes " + strings.Join(names, ", ") + " start empty, and their earlier data is in the trash", command
}
