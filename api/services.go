package api

import "kontiki/fsm"

// ServiceSelection is the body of POST /api/projects/{project}/restart, stop and start.
type ServiceSelection struct {
	Services []string `json:"services,omitempty"` // empty for all services
}

// UpdateServices is the body of PATCH /api/projects/{project}/services and POST /api/projects/{project}/services/plan.
type UpdateServices struct {
	Services []fsm.ServiceUpdate `json:"services"`
	// From, if set, is the ID of the deployment that the caller expects to be live, such as Plan.Replaces.ID. The
	// request fails if another deployment is live.
	From string `json:"from,omitempty"`
}

// Replicas is the response to GET /api/replicas.
type Replicas struct {
	Items []Replica `json:"items"` // sorted by project, service and replica
	// Unknown holds, by node ID, the reason why a node reported no usage.
	Unknown map[string]string `json:"unknown,omitempty"`
}

// Replica is one replica of a live deployment. A replica that is stopped, or has not been placed, has no node.
type Replica struct {
	Project    string           `json:"project"`
	Service    string           `json:"service,omitempty"` // omitted unless the project is a Compose application
	Replica    int              `json:"replica"`           // index within the service, from 1
	Deployment string           `json:"deployment"`        // ID of the deployment, or child deployment, that runs the replica
	Number     uint64           `json:"number"`            // number of the deployment that started the replica
	Node       string           `json:"node,omitempty"`
	Container  string           `json:"container,omitempty"`
	Health     fsm.HealthStatus `json:"health"`
	Reason     string           `json:"reason,omitempty"`
	Restarts   int              `json:"restarts"`
	PlacedAt   fsm.Time         `json:"placed_at,omitzero"`
	// CPU is in percent of one core and Memory in bytes. Each is null if it was not measured in the last minute.
	CPU         *float64 `json:"cpu"`
	Memory      *float64 `json:"memory"`
	MemoryLimit float64  `json:"memory_limit,omitempty"`
}
