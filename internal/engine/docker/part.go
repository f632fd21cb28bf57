package docker

import (
	"fmt"
	"strings"

	"github.com/docker/docker/api/types/filters"
)

// The labels of a container. Those of the part say that it is ours, if it was made from the image that they name: an image
// that somebody commits from it has them all, and so has what is run from that. Config tells whether it is as it should be.
const (
	labelCluster    = "kontiki.cluster"
	labelNode       = "kontiki.node"
	labelProject    = "kontiki.project"
	labelRole       = "kontiki.role"
	labelManaged    = "kontiki.managed"
	labelDeployment = "kontiki.deployment" // empty: a static server serves all releases of its project
	labelImage      = "kontiki.image"      // ID; containers that were made before there was this label have none
	labelConfig     = "kontiki.config"     // digest of everything the container was made from, but for the values of its environment

	roleStatic = "static"
	roleApp    = "app"
)

// part is what a container is there for: the server of a project's static sites, or the application of one deployment.
// With an empty project or deployment it stands for all of them.
type part struct{ role, project, deployment string }

func server(project string) part { return part{role: roleStatic, project: project} }

func application(project, deployment string) part {
	return part{role: roleApp, project: project, deployment: deployment}
}

// String is for messages.
func (p part) String() string {
	switch {
	case p.role == roleStatic && p.project == "":
		return "the project servers"
	case p.role == roleStatic:
		return fmt.Sprintf("the server of project %q", p.project)
	case p.project == "":
		return "the applications"
	}
	return fmt.Sprintf("the container of project %q (deployment %s)", p.project, p.deployment)
}

// attrs says which part is meant on a log line.
func (p part) attrs(e *Engine, more ...any) []any {
	return append([]any{"project", p.project, "deployment", p.deployment, "node", e.cfg.NodeID}, more...)
}

// clusterMark names the cluster by the last characters of its ID: the first ones of IDs made at about the same time are
// alike.
func (e *Engine) clusterMark() string { return tail(e.cfg.ClusterID, 6) }

// tail gives the last n characters in lower case.
func tail(id string, n int) string { return strings.ToLower(id[max(0, len(id)-n):]) }

// name is the same each time, so that a reply that was lost leaves no second container.
func (e *Engine) name(p part) string {
	what := "static"
	if p.role == roleApp {
		what = tail(p.deployment, 10)
	}
	return strings.ToLower("kontiki-" + p.project + "-" + what + "-" + e.cfg.NodeID + "-" + e.clusterMark())
}

// labels are those that make a container ours.
func (e *Engine) labels(p part) map[string]string {
	l := map[string]string{labelCluster: e.cfg.ClusterID, labelNode: e.cfg.NodeID, labelRole: p.role, labelManaged: "true"}
	if p.project != "" {
		l[labelProject] = p.project
	}
	if p.deployment != "" {
		l[labelDeployment] = p.deployment
	}
	return l
}

// owned reports whether a container of the image, by ID, with these labels is ours and of that part.
func (e *Engine) owned(labels map[string]string, image string, p part) bool {
	for k, v := range e.labels(p) {
		if labels[k] != v {
			return false
		}
	}
	return labels[labelProject] != "" && !copied(labels, image)
}

// copied reports whether a container has its labels from an image that was committed from one of ours.
func copied(labels map[string]string, image string) bool {
	return labels[labelImage] != "" && labels[labelImage] != image
}

// filter asks the engine for what is owned.
func (e *Engine) filter(p part) filters.Args {
	return labelled(e.labels(p))
}

// labelled is a filter for all of the labels.
func labelled(labels map[string]string) filters.Args {
	args := filters.NewArgs()
	for k, v := range labels {
		args.Add("label", k+"="+v)
	}
	return args
}
