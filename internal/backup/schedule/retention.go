package schedule

import (
	"regexp"
	"slices"
	"strings"

	"kontiki/fsm"
)

// fsm.Backup.Lacks is the text that describes what a backup is missing. Each of its entries about volumes starts with a
// project and a node. It continues with the names of the missing volumes, or with the reason why all of them are missing.
var (
	volumesEntry = regexp.MustCompile(`the volumes of project \S+ on node \S+: `)
	namedVolume  = regexp.MustCompile(`(?:^|, )(?:(?:unused )?volume (\S+) is missing|the node's Docker engine does not have volume ([^\s,;]+))`)
)

// volumes identifies one of a project's volumes, or all of them if name is empty. entry has the project, and may have a node.
type volumes struct{ entry, name string }

// missingVolumes returns the volumes that b.Lacks lists.
func missingVolumes(b *fsm.Backup) (missing []volumes) {
	reasons := volumesEntry.Split(b.Lacks, -1)
	for i, entry := range volumesEntry.FindAllString(b.Lacks, -1) {
		named := namedVolume.FindAllStringSubmatch(reasons[i+1], -1)
		anywhere, _, _ := strings.Cut(entry, " on node ") // a volume that is missing on two nodes in turn is in neither backup
		for _, entry := range []string{entry, anywhere} {
			if len(named) == 0 || !strings.HasPrefix(reasons[i+1], named[0][0]) {
				missing = append(missing, volumes{entry, ""})
			}
			for _, m := range named {
				missing = append(missing, volumes{entry, m[1] + m[2]})
			}
		}
	}
	return missing
}

// expired returns the oldest of the sorted backups, as many as exceed the limit. It never returns the newest backup, the
// newest complete backup, or the newest backup that contains a volume which later backups lack. Part of the limit is
// reserved for scheduled backups, because a burst of manual ones may all have the same damage.
func expired(sorted []*fsm.Backup, limit, reserved int) []*fsm.Backup {
	if len(sorted) <= limit {
		return nil
	}
	keep := map[*fsm.Backup]bool{}
	keepNewest := func(match func(*fsm.Backup) bool) {
		for _, b := range slices.Backward(sorted) {
			if match(b) {
				keep[b] = true
				return
			}
		}
	}
	keepNewest(func(*fsm.Backup) bool { return true })
	keepNewest(func(b *fsm.Backup) bool { return b.Missing == 0 })
	keepNewest(func(b *fsm.Backup) bool { return b.Missing == 0 && !omitsVolumes(b) })
	keepNewest(func(b *fsm.Backup) bool { return !omitsVolumes(b) })
	keepNewest(listsAllVolumes)
	scheduled := slices.DeleteFunc(slices.Clone(sorted), func(b *fsm.Backup) bool { return b.Asked != "" })
	for _, b := range scheduled[max(0, len(scheduled)-reserved):] {
		keep[b] = true
	}
	missing, lacked := map[*fsm.Backup][]volumes{}, map[volumes]bool{}
	for _, b := range sorted {
		missing[b] = missingVolumes(b)
		for _, v := range missing[b] {
			lacked[v] = true
		}
	}
	for v := range lacked {
		keepNewest(func(b *fsm.Backup) bool {
			return listsAllVolumes(b) && !omitsVolumes(b) && !slices.Contains(missing[b], v) && !slices.Contains(missing[b], volumes{v.entry, ""})
		})
	}
	old := slices.DeleteFunc(slices.Clone(sorted), func(b *fsm.Backup) bool { return keep[b] })
	return old[:min(len(old), len(sorted)-limit)]
}

// omitsVolumes reports whether b was created without the data of the cluster's volumes.
func omitsVolumes(b *fsm.Backup) bool {
	return strings.Contains(b.Lacks, "the data of the volumes of ")
}

// listsAllVolumes reports whether b.Lacks names every volume that b lacks. b.Lacks is truncated if it is too long. It
// lists volumes before blobs, so a truncated text that mentions a blob still names all the volumes.
func listsAllVolumes(b *fsm.Backup) bool {
	return b.Missing == 0 || !strings.HasSuffix(b.Lacks, "…") || strings.Contains(b.Lacks, "the blob ")
}
