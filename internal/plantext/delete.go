package plantext

import (
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/internal/base/bytesize"
)

// ProjectDelete renders the plan for deleting a project with the given volumes.
func ProjectDelete(project api.Project, volumes api.VolumeDeletePlan) []Line {
	var b lines
	what := "no live deployment"
	if project.Active != "" {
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
		b.add(End, "delete all snapshots of the project's volumes; copies in S3 expire after 7 days")
	}
	for _, node := range unreachableNodes(volumes) {
		if project.LastSnapshot > 0 {
			b.add(Warning, "node %s is unreachable, so its volumes are lost unless it returns: their snapshots on other nodes are deleted. "+
				"To keep that data in the trash, first run: kontiki node failover %s %s", node, node, project.Name)
		} else {
			b.add(Warning, "node %s is unreachable, so its volumes can be restored only if it returns", node)
		}
	}
	return b
}

// unreachableNodes returns the unreachable nodes with current data that the plan moves to the trash, and of which no standby has a copy.
func unreachableNodes(plan api.VolumeDeletePlan) (nodes []string) {
	for _, v := range plan.Items {
		if v.Unreachable && !plan.Permanent && !v.Stale && len(v.Standbys) == 0 && !slices.Contains(nodes, v.Node) {
			nodes = append(nodes, v.Node)
		}
	}
	return nodes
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
		if plan.Permanent || v.Missing {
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
