package monitor

import (
	"fmt"
	"slices"
	"strings"

	"kontiki/api"
)

// damagedCopyAlerts returns an alert for each project that has a damaged copy of a snapshot on a member of the cluster.
func (o View) damagedCopyAlerts() (out []api.Alert) {
	for p := range o.State.Projects("") {
		var copies []string
		for _, v := range slices.Backward(o.State.VolumeSnapshots(p.Name)) {
			nodes := slices.DeleteFunc(slices.Clone(v.Damaged), func(id string) bool { return o.State.Node(id) == nil })
			if len(nodes) == 0 {
				continue
			}
			intact := "no intact copy"
			if places := o.State.WithS3Status(v).Locations(); len(places) > 0 { // the node has tried them all, so they may be damaged too
				intact = "could not be repaired from " + strings.Join(places, ", ")
			}
			copies = append(copies, fmt.Sprintf("snapshot %d on %s (%s)", v.Number, strings.Join(nodes, ", "), intact))
		}
		if more := len(copies) - namesInAlert; more > 0 {
			copies = append(copies[:namesInAlert], fmt.Sprintf("and %d more", more))
		}
		if len(copies) > 0 {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: api.AlertSnapshotDamaged, Object: p.Name, Project: p.Name,
				Message: fmt.Sprintf("project %s has damaged snapshot copies: %s", p.Name, strings.Join(copies, "; ")),
				Hint:    "check the disks of those nodes. Copies are repaired automatically once an intact one is reachable; if there is none, keep the snapshot only for its undamaged volumes, and create a new one: kontiki volume snapshot " + p.Name})
		}
	}
	return out
}
