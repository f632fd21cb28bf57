package docker

import (
	"fmt"
	"slices"
	"strconv"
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
	labelProcess    = "kontiki.process"    // the process that created a helper or one-off container; see process
	labelIndex      = "kontiki.index"      // log index at which a volume's deployment or a job's run was created
	labelTask       = "kontiki.task"       // index of the task that an application's container runs
	labelHostPort   = "kontiki.host-port"  // port that requests are routed to, for a container on the host's network
	labelAddress    = "kontiki.address"    // <address on the project network>@<ID of the engine's network>
)

// Roles of containers, and of locks.
const (
	roleStatic   = "static"
	roleApp      = "app"
	roleRun      = "run" // created by kontiki run
	roleJob      = "job"
	roleCopy     = "copy"     // any helper container; as a lock, the copying of a project's volumes
	rolePull     = "pull"     // the lock that serializes pulls of one image
	roleWatchdog = "watchdog" // enforces the node's leases
	roleGuard    = "guard"
	roleHolder   = "holder"
	roleRouter   = "router"
)

// networkRoles are the roles of a node's network containers, in the order in which they start.
var networkRoles = []string{roleGuard, roleHolder, roleRouter}

// isWorkload reports whether containers with the role run an application's image.
func isWorkload(role string) bool { return role == roleApp || role == roleRun || role == roleJob }

// process returns the value of labelProcess for this process.
func (e *Engine) process() string { return strconv.FormatInt(e.opened.UnixNano(), 36) }

// part identifies a container's purpose: a project's site server or a deployment's application. An empty project or
// deployment acts as a wildcard.
type part struct{ role, project, deployment string }

func server(project string) part { return part{role: roleStatic, project: project} }

func application(project, deployment string) part {
	return part{role: roleApp, project: project, deployment: deployment}
}

// isNodeWide reports whether the part serves the whole node instead of one project.
func (p part) isNodeWide() bool {
	return slices.Contains(networkRoles, p.role) || p.role == roleWatchdog
}

// String describes the part for messages.
func (p part) String() string {
	switch {
	case p.role == roleWatchdog:
		return "the watchdog"
	case p.isNodeWide():
		return "the network " + p.role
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
	if p.isNodeWide() { // the underscore prevents collisions, because project names cannot contain one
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
	return (labels[labelProject] != "" || p.isNodeWide()) && !copied(labels, image)
}

// copied reports whether a container inherited its labels from an image committed from one of Kontiki's containers.
func copied(labels map[string]string, image string) bool {
	return labels[labelImage] != "" && labels[labelImage] != image
}

// labelled returns a filter that requires all the labels.
func labelled(labels map[string]string) filters.Args {
	args := filters.NewArgs()
	for k, v := range labels {
		args.Add("label", k+"="+v)
	}
	return args
}
