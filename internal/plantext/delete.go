package plantext

import (
	"fmt"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/internal/base/bytesize"
)

// ProjectDelete renders the plan for deleting a project with the given volumes.
func ProjectDelete(project api.Project, volumes api.VolumeDeletePlan) []Line {
	var b lines
	what := "no live deployment"
	if project.Stopped() {
		what = "stopped"
	} else if project.Active != "" {
		what = "currently live"
	}
	b.add(End, "delete project %s (%s) and all its deployments", project.Name, what)
	fate := "move the standbys' copies of volume %s on %s to the trash for 7 days"
	if volumes.Permanent {
		fate = "permanently delete the standbys' copies of volume %s on %s"
	}
	b = append(b, deletedVolumes(volumes, fate)...)
	if project.PreviewsEnabled() {
		b.add(End, "delete its pull request previews and their volumes")
	}
	if project.LastSnapshot > 0 {
		kept := ""
		if !volumes.Permanent {
			kept = ", except that the trash keeps one for each volume"
		}
		b.add(End, "delete all snapshots of the project's volumes%s; copies in S3 expire after 7 days", kept)
	}
	if volumes.Limited && len(volumes.Items) > 0 {
		b.add(Warning, "you cannot undo this: only an operator of the whole cluster can see and restore a deleted project's volumes")
	}
	for _, v := range volumes.Items {
		if v.WALArchived && len(v.Standbys) > 0 {
			b.add(End, "delete the archived WAL of volume %s, so that only node %s and any standbys that have caught up have its commits after the last snapshot", v.Name, v.Node)
		} else if v.WALArchived {
			b.add(End, "delete the archived WAL of volume %s, so that only node %s has its commits after the last snapshot", v.Name, v.Node)
		}
		lost := fmt.Sprintf("volume %s is lost unless node %s returns", v.Name, v.Node)
		if v.Snapshot != 0 {
			lost = fmt.Sprintf("volume %s loses its writes after %s (snapshot %d) unless node %s returns", v.Name, v.SnapshotAt.Std().UTC().Format(time.RFC3339), v.Snapshot, v.Node)
		}
		switch {
		case !v.Unreachable || v.Stale || volumes.Permanent:
		case v.CanFailOver:
			b.add(Warning, "%s; to keep the newest recoverable data, first run: kontiki node failover %s %s", lost, v.Node, project.Name)
		case project.LastSnapshot > 0 && v.Snapshot == 0:
			b.add(Warning, "%s; first export a snapshot of it, if there is one: kontiki volume snapshots %s", lost, project.Name)
		default:
			b.add(Warning, "%s", lost)
		}
	}
	return b
}

// VolumeDelete renders the plan for deleting volumes.
func VolumeDelete(plan api.VolumeDeletePlan) []Line {
	return deletedVolumes(plan, "keep the standbys' copies of volume %s on %s as stale volumes, until you run kontiki volume delete-stale")
}

// deletedVolumes renders a plan. standbys formats the name of a replicated volume and the nodes of its standbys.
func deletedVolumes(plan api.VolumeDeletePlan, standbys string) []Line {
	var b lines
	if plan.ServesS3 {
		b.add(Warning, "this project serves the cluster's S3 endpoint, so its volumes may contain the backups and snapshots of all projects")
	}
	for _, v := range plan.Items {
		what, details := "volume "+v.Name, "size unknown"
		if v.Stale {
			what = "stale " + what
		}
		if v.Node != "" {
			what += " on " + v.Node
		}
		switch {
		case v.Missing:
			details = "missing"
		case v.Estimated:
			details = bytesize.Format(*v.Size) + " at its last snapshot"
		case v.Size != nil:
			details = bytesize.Format(*v.Size)
		}
		if v.Path != "" {
			details = v.Path + ", " + details
		}
		if v.Missing && v.Snapshot != 0 {
			b.add(End, "move snapshot %d of %s (%s) to the trash for 7 days", v.Snapshot, what, details)
		} else if plan.Permanent || v.Missing {
			b.add(End, "permanently delete %s (%s)", what, details)
		} else {
			b.add(End, "move %s (%s) to the trash for 7 days", what, details)
		}
		if len(v.Standbys) > 0 {
			b.add(End, standbys, v.Name, strings.Join(v.Standbys, ", "))
		}
	}
	return b
}
