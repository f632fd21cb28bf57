package api

import "kontiki/fsm"

// ProjectCreate is the body of POST /api/projects.
type ProjectCreate struct {
	Name     string            `json:"name"`
	Domains  []string          `json:"domains,omitempty"`
	Metadata map[string]string `json:"metadata,omitempty"`
}

// ProjectUpdate is the body of PATCH /api/projects/{project}. Omitted fields are unchanged. Metadata is merged, and an
// empty value removes its key.
type ProjectUpdate struct {
	Domains  *[]string         `json:"domains,omitempty"`
	Metadata map[string]string `json:"metadata,omitempty"`
}

// TokenCreate is the body of POST /api/tokens.
type TokenCreate struct {
	Name string `json:"name"`
	// Role is viewer, deployer, operator or admin. If empty, the token gets its creator's permissions.
	Role     string      `json:"role,omitempty"`
	Projects []string    `json:"projects,omitempty"` // limits Role to these projects; empty for the cluster
	Grants   []fsm.Grant `json:"grants,omitempty"`   // several roles at once, instead of Role and Projects
	Actions  []string    `json:"actions,omitempty"`  // limits the token to these keys of Actions; empty for no limit
	TTL      fsm.Millis  `json:"ttl,omitempty"`      // 1m to 87600h; the token never expires if omitted
	// Hash is the hex-encoded SHA-256 of a secret that kontiki login generated. The token then belongs to the caller,
	// and the response has no secret.
	Hash string `json:"hash,omitempty"`
}

// TokenCreated is the response to a TokenCreate. Secret is returned only once.
type TokenCreated struct {
	Token  fsm.Token `json:"token"`
	Secret string    `json:"secret"`
}

// JoinTokenCreate is the body of POST /api/cluster/join-tokens.
type JoinTokenCreate struct {
	TTL fsm.Millis `json:"ttl,omitempty"` // 1m to 168h; defaults to 1h
}

// JoinTokenCreated is the response to a JoinTokenCreate. Token is returned only once.
type JoinTokenCreated struct {
	Token     string   `json:"token"`
	ExpiresAt fsm.Time `json:"expires_at"`
}

// RemovalsConfirm is the body of, and the response to, POST /api/cluster/peers/{id}/removals. Count must match the
// node's "removals.held".
type RemovalsConfirm struct {
	Count int `json:"count"`
}

// JoinRequest is the body of POST /api/cluster/join.
type JoinRequest struct {
	Token string   `json:"token"` // as printed by kontiki token join
	Node  JoinNode `json:"node"`
	CSR   []byte   `json:"csr"` // certificate request, DER; base64 in JSON
	// Level is the highest level that the joining node supports. It is sent as HeaderLevel, because release 112726b
	// rejects unknown fields.
	Level fsm.Level `json:"-"`
}

// JoinNode describes the joining node. Addresses are the host:port at which other nodes reach it.
type JoinNode struct {
	ID          string `json:"id"`
	ClusterAddr string `json:"cluster_addr"`
	APIAddr     string `json:"api_addr"`
	IngressAddr string `json:"ingress_addr"`
	Engine      string `json:"engine,omitempty"`
	Version     string `json:"version,omitempty"`
	Incarnation string `json:"incarnation,omitempty"`
}

// JoinAnswer holds what an admitted node needs to start. It contains the cluster's keys and must never be logged.
type JoinAnswer struct {
	ClusterID   string `json:"cluster_id"`
	Certificate []byte `json:"certificate"` // the node's own, PEM; base64 in JSON
	CACert      []byte `json:"ca_cert"`     // PEM
	CAKey       []byte `json:"ca_key"`      // PEM: every node can admit others
	// SecretKeys are the keys that encrypt secrets in the state, by ID.
	SecretKeys map[string][]byte `json:"secret_keys,omitempty"`
	Nodes      []fsm.Node        `json:"nodes"` // all members, including the new one
}
