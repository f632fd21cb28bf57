package api

import "kontiki/fsm"

// CredentialSet is the body of PUT /api/credentials/{name}. Secret is never returned.
type CredentialSet struct {
	Kind       fsm.CredentialKind `json:"kind"`
	Server     string             `json:"server"`
	Username   string             `json:"username,omitempty"`
	Secret     string             `json:"secret"`
	KnownHosts string             `json:"known_hosts,omitempty"`
	Projects   []string           `json:"projects,omitempty"` // projects that may use the credential; if omitted, the list is unchanged, and a new credential allows all projects
}

// CredentialAllow is the body of PATCH /api/credentials/{name}.
type CredentialAllow struct {
	Projects []string `json:"projects"` // projects that may use the credential; [] for all
}
