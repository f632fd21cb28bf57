package schedule

import (
	"regexp"
	"slices"
	"strings"

	"kontiki/fsm"
)

// missingVolumes matches one entry of fsm.Backup.Lacks, the text that describes what a backup is missing. The entry
// names a project's volumes on one node.
var missingVolumes = regexp.MustCompile(`the volumes of project \S+ on node \S+:`)

// oldest returns the first of the sorted backups that retention may remove, or nil. It is called when there are more
// backups than the backup_keep setting allows (fsm.DefaultBackupKeep by default). It never returns the newest backup,
// the newest complete backup, or the newest backup that contains a volume which later backups lack.
func oldest(sorted []*fsm.Backup) *fsm.Backup {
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
	keepNewest(listsAllVolumes)
	lacked := map[string]bool{}
	for _, b := range sorted {
		for _, volumes := range missingVolumes.FindAllString(b.Lacks, -1) {
			lacked[volumes] = true
		}
	}
	for volumes := range lacked {
		keepNewest(func(b *fsm.Backup) bool { return listsAllVolumes(b) && !strings.Contains(b.Lacks, volumes) })
	}
	if i := slices.IndexFunc(sorted, func(b *fsm.Backup) bool { return !keep[b] }); i >= 0 {
		return sorted[i]
	}
	return nil
}

// listsAllVolumes reports whether b.Lacks names every volume that b lacks. b.Lacks is truncated if it is too long. It
// lists volumes before blobs, so a truncated text that mentions a blob still names all the volumes.
func listsAllVolumes(b *fsm.Backup) bool {
	return b.Missing == 0 || !strings.HasSuffix(b.Lacks, "…") || strings.Contains(b.Lacks, "the blob ")
}
