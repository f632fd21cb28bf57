package docker

import (
	"fmt"
	"strings"

	"github.com/docker/docker/api/types/filters"
)

// Container labels. The labels prove that Kontiki owns a container only if the container also runs the image named in
// labelImage. The reason is that an image committed from a container passes all labels on to new containers.
// labelConfig shows whether the container matches its spec.
const (
	labelCluster    = "kontiki.cluster"
	labelNode       = "kontiki.node"
	labelProject    = "kontiki.project"
	labelRole       = "kontiki.role"
	labelManaged    = "kontiki.managed"
	labelDeployment = "kontiki.deployment" // empty for a site server, which serves all releases of its project
	labelImage      = "kontiki.image"      // image ID; absent on containers older than this label
	labelConfig     = "kontiki.config"     // digest of the container's configuration, except the values of its variables

	roleStatic = "static"
	roleApp    = "app"
)

// part identifies a container's purpose: a project's site server or a deployment's application. An empty project or
// deployment acts as a wildcard.
type part struct{ role, project, deployment string }

func server(project string) part { return part{role: roleStatic, project: project} }

func application(project, deployment string) part {
	return part{role: roleApp, project: project, deployment: deployment}
}

// isHelper reports whether the part serves the whole node instead of one project.
func (p part) isHelper() bool { return p.isNetwork() || p.role == roleWatchdog }

// String describes the part for messages.
func (p part) String() string {
	switch {
	case p.isNetwork():
		return "the network " + p.role
	case p.role == roleWatchdog:
		return "the watchdog"
	case p.role == roleStatic && p.project == "":
		return "the static site servers"
	case p.role == roleStatic:
		return fmt.Sprintf("the static site server of project %q", p.project)
	case p.project == "":
		return "the applications"
	}
	return fmt.Sprintf("the container of project %q (deployment %s)", p.project, p.deployment)
}

// attrs returns the log attributes that identify the part.
func (p part) attrs(more ...any) []any {
	return append([]any{"project", p.project, "deployment", p.deployment}, more...)
}

// clusterMark returns the last characters of the cluster's ID. The first characters are similar in IDs created at about
// the same time.
func (e *Engine) clusterMark() string { return tail(e.cfg.ClusterID, 6) }

// tail returns the last n characters in lower case.
func tail(id string, n int) string { return strings.ToLower(id[max(0, len(id)-n):]) }

// name returns the container's name. It is deterministic, so that a retry after a lost response cannot create a
// duplicate.
func (e *Engine) name(p part) string {
	if p.isHelper() { // the underscore prevents collisions, because project names cannot contain one
		return strings.ToLower("kontiki_" + p.role + "-" + e.cfg.NodeID + "-" + e.clusterMark())
	}
	what := "static"
	if p.role == roleApp {
		what = tail(p.deployment, 10)
	}
	return strings.ToLower("kontiki-" + p.project + "-" + what + "-" + e.cfg.NodeID + "-" + e.clusterMark())
}

// labels returns the labels that mark a container as this node's.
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

// owned reports whether a container with these labels and this image ID belongs to this node and the part.
func (e *Engine) owned(labels map[string]string, image string, p part) bool {
	for k, v := range e.labels(p) {
		if labels[k] != v {
			return false
		}
	}
	return (labels[labelProject] != "" || p.isHelper()) && !copied(labels, image)
}

// copied reports whether a container inherited its labels from an image committed from one of Kontiki's containers.
func copied(labels map[string]string, image string) bool {
	return labels[labelImage] != "" && labels[labelImage] != image
}

// filter returns the engine filter for the part's containers.
func (e *Engine) filter(p part) filters.Args {
	return labelled(e.labels(p))
}

// labelled returns a filter that requires all the labels.
func labelled(labels map[string]string) filters.Args {
	args := filters.NewArgs()
	for k, v := range labels {
		args.Add("label", k+"="+v)
	}
	return args
}
