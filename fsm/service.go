package fsm

import (
	"cmp"
	"crypto/sha256"
	"slices"
	"strings"
)

// Limits per project.
const (
	MaxServices = 128
	maxChildren = 256 // total replicas across all services
)

// Service is a service as the builder declares it in StepReport.Services.
type Service struct {
	ServiceConfig
	// Image is the image to pull. If it is nil, the image is built from the parent's source as Spec.Build describes.
	Image *Image `json:"image,omitempty"`
	// Spec is the service's complete spec. Its Env holds only the variables that the service uses. Domains, RollbackWindow
	// and every field of Edge except Protocol must be empty, because those settings belong to the parent deployment.
	Spec Spec `json:"spec"`
	// Scheduling applies to each replica.
	Scheduling Scheduling `json:"scheduling,omitzero"`
	// Input identifies everything that the service's containers are created from: the image reference or the build context,
	// the spec, the values of the variables and the mounted files. A service whose Input equals that of its live deployment
	// keeps running. Apply only compares Input values and never interprets them. Input must not reveal a secret, and must
	// not change when the encryption key is rotated.
	Input string `json:"input"`
}

// ServiceConfig is the part of a service that is stored in the parent deployment. It can change without restarting the
// service.
type ServiceConfig struct {
	Name      string       `json:"name"`
	DependsOn []Dependency `json:"depends_on,omitempty"`
	// ZeroReplicas is set if the compose file asks for no replicas. The service is stopped until a user scales or starts it.
	ZeroReplicas bool `json:"zero_replicas,omitempty" level:"9"`
	// OneShot services run to completion once per deployment, before it goes live. A rollback does not run them.
	OneShot bool `json:"one_shot,omitempty"`
	// Routes send HTTP requests to the service's Spec.Container.Port.
	Routes []Route `json:"routes,omitempty"`
	// RouteInferred is set if the route is new and no setting asked for it. The port must then respond to HTTP.
	RouteInferred bool `json:"route_inferred,omitempty" level:"9,optional"`
	// Passthrough sends TLS connections to the service without decrypting them.
	Passthrough Passthrough `json:"passthrough,omitzero"`
}

// Dependency delays the start of a service until another service meets a condition.
type Dependency struct {
	Service   string              `json:"service"`
	Condition DependencyCondition `json:"condition"`
	// Restart replaces the dependent service, even if it is unchanged, whenever Service is replaced.
	Restart bool `json:"restart,omitempty"`
}

// DependencyCondition is a condition of depends_on.
type DependencyCondition string

// The conditions, named as in Compose.
const (
	ServiceStarted   DependencyCondition = "service_started"
	ServiceHealthy   DependencyCondition = "service_healthy"
	ServiceCompleted DependencyCondition = "service_completed_successfully" // requires a one-shot service
)

// Route selects the requests that go to a service. A route with a host takes precedence over a route without a host; among
// the remaining routes, the longest path wins. The zero Route matches every request to the project.
type Route struct {
	Host string `json:"host,omitempty"` // one of the project's domains; "" for all of its hosts
	Path string `json:"path,omitempty"` // a prefix of whole segments, such as /api; "" for all paths
}

// String returns the host and path, with * for any host.
func (r Route) String() string { return cmp.Or(r.Host, "*") + cmp.Or(r.Path, "/") }

// Member is a service of a parent deployment.
type Member struct {
	ServiceConfig
	// Deployment is the ID of the child deployment that runs the service. If the service was unchanged, that child was
	// created by an earlier parent.
	Deployment string `json:"deployment"`
	// Replicas are the IDs of the children that run the service's additional replicas. They are created once
	// the first child has its image.
	Replicas []string `json:"replicas,omitempty"`
	// ScaledFrom is the number of replicas in the compose file if the service has been scaled, and otherwise 0.
	ScaledFrom int `json:"scaled_from,omitempty"`
	// Attached is set for a database that was added to the project, and is not part of its source.
	Attached bool `json:"attached,omitempty" level:"9"`
}

// Children returns the IDs of the member's children, one per replica.
func (m Member) Children() []string { return append([]string{m.Deployment}, m.Replicas...) }

// Membership links the deployments of a multi-service project; from Level8 on. The parent deployment holds the
// deployment number, the source and the project's settings, and runs no containers. Each child deployment runs one
// replica of a service or, for a service with ReplicasAll, one replica on every node. Plain deployments have only
// PlacementReason and WaitingFor. A single container with several replicas on a node is also a parent; see tx.replicate.
type Membership struct {
	Members []Member `json:"members,omitempty"` // a parent's services, sorted by name
	// Services is set only in API responses; see State.WithServices.
	Services []ServiceStatus `json:"services,omitempty" cbor:"-"`
	// Reverting is set only in API responses: on a failed or cancelled deployment while its update of replicated databases is being
	// undone, and meanwhile on the active one.
	Reverting []Revert `json:"reverting,omitempty" cbor:"-"`
	// Parent is the ID of the deployment that created this child. The child has the same number as its parent, and may
	// outlive the parent.
	Parent  string `json:"parent,omitempty"`
	Service string `json:"service,omitempty"`
	OneShot bool   `json:"one_shot,omitempty"`
	Input   string `json:"-" cbor:"input,omitempty"` // see Service
	// Attached is the engine of a database that was added to the project, and is not part of its source.
	Attached DatabaseEngine `json:"attached,omitempty" level:"9"`
	// Connections lists the variables in Spec.Env that hold the URL of an attached database. The value is the ID of the deployment
	// that created that database. An attached database lists its own URL.
	Connections map[string]string `json:"-" cbor:"connections,omitempty" level:"9"`
	// Scale is the number of replicas that the service had when this child was created, if it had more than one; see
	// State.ReplicasOf for the current number. Replica is this child's index among the replicas, from 0.
	Scale      int        `json:"scale,omitempty"`
	Replica    int        `json:"replica,omitempty"`
	Scheduling Scheduling `json:"scheduling,omitzero"`
	// PlacementReason says why the scheduler chose the workload's nodes.
	PlacementReason string `json:"placement_reason,omitempty"`
	// NodeUsage is a copy of DeploymentStart.Usage. It is cleared once the deployment has been placed.
	NodeUsage map[string]NodeUsage `json:"-" cbor:"node_usage,omitempty"`
	// WaitingFor describes what blocks a running deployment that has finished its current phase, or is "". In API responses, it
	// also describes the repair that a queued deployment waits for.
	WaitingFor string `json:"waiting_for,omitempty"`
	// Rechecked is set once a child deployment has been asked to repeat its health check before going live.
	Rechecked bool `json:"-" cbor:"rechecked,omitempty"`
	// TasksPending is set if the service was deployed while it was stopped, so its release commands have not run yet.
	// They run when this child starts it.
	TasksPending bool `json:"-" cbor:"tasks_pending,omitempty"`
	// Edits is set if updates have changed the service's settings.
	Edits *ServiceEdits `json:"-" cbor:"edits,omitempty" level:"9"`
	// OverlapRequested is set if the user is known to have asked for Spec.Container.Overlap; see dropInferredOverlap.
	OverlapRequested bool `json:"-" cbor:"overlap_requested,omitempty" level:"9"`
	// FilesOf is the ID of the earlier child whose copy of the mounted source files this child took over, or "".
	FilesOf string `json:"-" cbor:"files_of,omitempty" level:"9"`
	// Health is the overall health of a live child deployment, across its replicas.
	Health Condition `json:"health,omitzero"`
	// Rebuilds is the ID of the parent whose source this deployment builds again, to promote a preview or to
	// apply changed variables.
	Rebuilds string `json:"rebuilds,omitempty"`
	// ConfirmStateful is set on a rollback that may change the images of stateful services.
	ConfirmStateful bool `json:"confirm_stateful,omitempty"`
}

// IsParent reports whether the deployment has services. It is false until the builder has declared them.
func (d *Deployment) IsParent() bool { return len(d.Members) > 0 }

// IsChild reports whether the deployment runs one service of a parent.
func (d *Deployment) IsChild() bool { return d.Parent != "" }

// DisplayName returns "service <name>" for a named service, and otherwise "project <name>".
func (d *Deployment) DisplayName() string {
	if d.Service != "" {
		return "service " + d.Service
	}
	return "project " + d.Project
}

// Member returns the named service of a parent deployment, or nil.
func (d *Deployment) Member(service string) *Member {
	i, found := slices.BinarySearchFunc(d.Members, service, func(m Member, name string) int { return strings.Compare(m.Name, name) })
	if !found {
		return nil
	}
	return &d.Members[i]
}

// Includes reports whether w is d itself or runs one of d's services. d may be nil.
func (d *Deployment) Includes(w *Deployment) bool {
	if d == nil {
		return false
	}
	m := d.Member(w.Service)
	return d.ID == w.ID || m != nil && (m.Deployment == w.ID || slices.Contains(m.Replicas, w.ID))
}

// ChildID returns the ID of the child that a parent creates for a service: a ULID with the parent's timestamp.
func ChildID(parent, service string) string {
	const timestamp, alphabet = 10, "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
	id := []byte(parent)
	sum := sha256.Sum256([]byte(parent + "/" + service))
	for i := timestamp; i < len(id); i++ {
		id[i] = alphabet[sum[i]%32]
	}
	return string(id)
}
