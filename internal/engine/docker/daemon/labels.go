package daemon

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"
)

// Container labels. The labels prove that Kontiki owns a container only if the container also runs the image named in
// LabelImage. The reason is that an image committed from a container passes all labels on to new containers.
// LabelConfig shows whether the container matches its spec.
const (
	LabelCluster    = "kontiki.cluster"
	LabelNode       = "kontiki.node"
	LabelProject    = "kontiki.project"
	LabelService    = "kontiki.service" // only for log collectors; the project's name for a single container
	LabelRole       = "kontiki.role"
	LabelManaged    = "kontiki.managed"
	LabelDeployment = "kontiki.deployment" // empty for a site server, which serves all releases of its project
	LabelImage      = "kontiki.image"      // image ID; absent on containers older than this label
	LabelConfig     = "kontiki.config"     // digest of the container's configuration, except the values of its variables
	LabelProcess    = "kontiki.process"    // the claim on a helper or one-off container; see Claim
	LabelIndex      = "kontiki.index"      // log index at which a volume's deployment or a job's run was created
	LabelTask       = "kontiki.task"       // index of the task that an application's container runs
	LabelDatabase   = "kontiki.database"   // the database server that the container's image starts, if it is a known one
	LabelHostPort   = "kontiki.host-port"  // port that requests are routed to, for a container on the host's network
	LabelAddress    = "kontiki.address"    // <address on the project network>@<ID of the engine's network>
)

// Roles of containers, and of locks.
const (
	RoleStatic   = "static"
	RoleApp      = "app"
	RoleRun      = "run" // created by kontiki run
	RoleJob      = "job"
	RoleCopy     = "copy"     // any helper container; as a lock, the copying of a project's volumes
	RolePull     = "pull"     // the lock that serializes pulls of one image
	RoleWatchdog = "watchdog" // enforces the node's leases
	RoleGuard    = "guard"
	RoleHolder   = "holder"
	RoleRouter   = "router"
)

// NetworkRoles are the roles of a node's network containers, in the order in which they start.
var NetworkRoles = []string{RoleGuard, RoleHolder, RoleRouter}

// IsWorkload reports whether containers with the role run an application's image.
func IsWorkload(role string) bool { return role == RoleApp || role == RoleRun || role == RoleJob }

// Claim returns a unique value of LabelProcess. Sweeps skip the container with that label until release is called.
func (cli *Client) Claim() (label string, release func()) {
	label = rand.Text()
	cli.claims.Store(label, true)
	return label, func() { cli.claims.Delete(label) }
}

// Claimed reports whether this process is creating or using the container with these labels.
func (cli *Client) Claimed(labels map[string]string) bool {
	_, ok := cli.claims.Load(labels[LabelProcess])
	return ok
}

// Part identifies a container's purpose: a project's site server or a deployment's application. An empty project or
// deployment acts as a wildcard.
type Part struct{ Role, Project, Deployment string }

// Server returns the part of a project's site server.
func Server(project string) Part { return Part{Role: RoleStatic, Project: project} }

// App returns the part of a deployment's application.
func App(project, deployment string) Part {
	return Part{Role: RoleApp, Project: project, Deployment: deployment}
}

// isNodeWide reports whether the part serves the whole node instead of one project.
func (p Part) isNodeWide() bool {
	return slices.Contains(NetworkRoles, p.Role) || p.Role == RoleWatchdog
}

// String describes the part for messages.
func (p Part) String() string {
	switch {
	case p.Role == RoleWatchdog:
		return "the watchdog"
	case p.isNodeWide():
		return "the network " + p.Role
	case p.Role == RoleStatic && p.Project == "":
		return "the static site servers"
	case p.Role == RoleStatic:
		return fmt.Sprintf("the static site server of project %q", p.Project)
	case p.Project == "":
		return "the applications"
	}
	return fmt.Sprintf("the container of project %q (deployment %s)", p.Project, p.Deployment)
}

// Attrs returns the log attributes that identify the part.
func (p Part) Attrs(more ...any) []any {
	return append([]any{"project", p.Project, "deployment", p.Deployment}, more...)
}

// ClusterMark returns the last characters of the cluster's ID. The first characters are similar in IDs created at about
// the same time.
func (cli *Client) ClusterMark() string { return Suffix(cli.Config.ClusterID, 6) }

// Suffix returns the last n characters in lower case.
func Suffix(id string, n int) string { return strings.ToLower(id[max(0, len(id)-n):]) }

// ContainerName returns the container's name. It is deterministic, so that a retry after a lost response cannot create a
// duplicate.
func (cli *Client) ContainerName(p Part) string {
	if p.isNodeWide() { // the underscore prevents collisions, because project names cannot contain one
		return strings.ToLower("kontiki_" + p.Role + "-" + cli.Config.NodeID + "-" + cli.ClusterMark())
	}
	what := "static"
	if p.Role == RoleApp {
		what = Suffix(p.Deployment, 10)
	}
	return strings.ToLower("kontiki-" + p.Project + "-" + what + "-" + cli.Config.NodeID + "-" + cli.ClusterMark())
}

// Labels returns the labels that mark a container as this node's.
func (cli *Client) Labels(p Part) map[string]string {
	l := map[string]string{LabelCluster: cli.Config.ClusterID, LabelNode: cli.Config.NodeID, LabelRole: p.Role, LabelManaged: "true"}
	if p.Project != "" {
		l[LabelProject] = p.Project
	}
	if p.Deployment != "" {
		l[LabelDeployment] = p.Deployment
	}
	return l
}

// Owns reports whether a container with these labels and this image ID belongs to this node and the part.
func (cli *Client) Owns(labels map[string]string, image string, p Part) bool {
	for k, v := range cli.Labels(p) {
		if labels[k] != v {
			return false
		}
	}
	return (labels[LabelProject] != "" || p.isNodeWide()) && !Copied(labels, image)
}

// Copied reports whether a container inherited its labels from an image committed from one of Kontiki's containers.
func Copied(labels map[string]string, image string) bool {
	return labels[LabelImage] != "" && labels[LabelImage] != image
}

// Labelled returns a filter that requires all the labels.
func Labelled(labels map[string]string) filters.Args {
	args := filters.NewArgs()
	for k, v := range labels {
		args.Add("label", k+"="+v)
	}
	return args
}

// NodeLabels returns the labels that all objects of this node have.
func (cli *Client) NodeLabels() map[string]string {
	return map[string]string{LabelCluster: cli.Config.ClusterID, LabelNode: cli.Config.NodeID, LabelManaged: "true"}
}

// HasNodeLabels reports whether the labels belong to this node and cluster, without relying on the engine's filter.
func (cli *Client) HasNodeLabels(labels map[string]string) bool {
	for k, v := range cli.NodeLabels() {
		if labels[k] != v {
			return false
		}
	}
	return true
}
