package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/base/bytesize"
)

// maxReclaimable limits each kind of data in the hint, which must fit in fsm.MaxAlertText.
const maxReclaimable = 2

// reclaimable is data that an operator can delete to free disk space.
type reclaimable struct {
	what    string
	size    int64 // 0 if unknown
	command string
}

// freeSpaceHint says how to free space on a node. It names the largest trash entries, stale volumes and snapshots there.
func freeSpaceHint(s *fsm.State, node string) string {
	var trash, stale, snapshots []reclaimable
	for _, e := range s.Trash() {
		if e.Node == node && !e.Purging {
			what := "deleted volume " + e.Project + "/" + e.Name
			if e.FromContainer() {
				what = "data saved from a container of " + e.Project + ", which may exist nowhere else"
			}
			trash = append(trash, reclaimable{what, e.Size, "kontiki volume trash purge " + e.ID})
		}
	}
	for p := range s.Projects("") {
		if slices.ContainsFunc(p.StaleVolumes, func(v fsm.StaleVolume) bool { return v.Node == node && !v.Deleting }) {
			stale = append(stale, reclaimable{"stale volumes of " + p.Name + ", which may have writes that exist nowhere else", 0, fmt.Sprintf("kontiki volume delete-stale %s --node %s", p.Name, node)})
		}
		var stored int64
		for _, v := range s.VolumeSnapshots(p.Name) {
			if slices.Contains(v.Copies, node) {
				stored += v.Added
			}
		}
		if stored > 0 {
			snapshots = append(snapshots, reclaimable{"snapshots of " + p.Name, stored, "kontiki volume delete-snapshot " + p.Name + " <number>"})
		}
	}
	var options []string
	for _, kind := range [][]reclaimable{trash, stale, snapshots} {
		slices.SortStableFunc(kind, func(a, b reclaimable) int { return cmp.Compare(b.size, a.size) })
		for _, r := range kind[:min(len(kind), maxReclaimable)] {
			if r.size > 0 {
				r.what += " (" + bytesize.Format(r.size) + ")"
			}
			options = append(options, r.what+": "+r.command)
		}
	}
	const deployments = "keep fewer deployments: kontiki settings set keep=…; kontiki gc"
	if len(options) == 0 {
		return "free up disk space, or " + deployments
	}
	return "free up disk space by removing " + strings.Join(options, "; ") + "; or " + deployments
}
