package api

import "kontiki/fsm"

// Project is the response to GET /api/projects/{project}.
type Project struct {
	fsm.Project
	// Rollback is the rollback in progress, if any. The artifacts that it needs are protected from garbage collection.
	Rollback *RollbackAtWork `json:"rollback,omitempty"`
}

// RollbackAtWork is a queued or running rollback.
type RollbackAtWork struct {
	Deployment string     `json:"deployment"` // ID of the new deployment
	Target     string     `json:"target"`     // ID of the deployment whose artifact and spec it reuses
	Status     fsm.Status `json:"status"`     // queued or running
	Automatic  bool       `json:"automatic,omitempty"`
}

// ProjectCreate is the body of POST /api/projects.
type ProjectCreate struct {
	Name     string            `json:"name"`
	Domains  []string          `json:"domains,omitempty"`
	Metadata map[string]string `json:"metadata,omitempty"`
}

// ProjectUpdate is the body of PATCH /api/projects/{project}. Omitted fields are unchanged. Metadata is merged, and an
// empty value removes its key.
type ProjectUpdate struct {
	Domains       *[]string         `json:"domains,omitempty"` // replaces all domains
	AddDomains    []string          `json:"add_domains,omitempty"`
	RemoveDomains []string          `json:"remove_domains,omitempty"`
	Metadata      map[string]string `json:"metadata,omitempty"`
}
