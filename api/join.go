package api

import "kontiki/fsm"

// JoinTokenCreate is the body of POST /api/cluster/join-tokens.
type JoinTokenCreate struct {
	TTL fsm.Millis `json:"ttl,omitempty"` // 1m to 168h; defaults to 1h
}

// JoinTokenCreated is the response to a JoinTokenCreate. Token is returned only once.
type JoinTokenCreated struct {
	Token     string   `json:"token"`
	ExpiresAt fsm.Time `json:"expires_at"`
}

// JoinRequest is the body of POST /api/cluster/join.
type JoinRequest struct {
	Token string   `json:"token"` // as printed by kontiki token join
	Node  JoinNode `json:"node"`
	CSR   []byte   `json:"csr"` // certificate request, DER; base64 in JSON
	// Level is the highest feature level that the joining node supports. It is sent in HeaderLevel instead of the body,
	// because nodes of version 0.1.0 reject unknown body fields.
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
	Certificate []byte `json:"certificate"` // the joining node's certificate in PEM format; base64 in JSON
	CACert      []byte `json:"ca_cert"`     // PEM
	CAKey       []byte `json:"ca_key"`      // the CA's private key in PEM format, so that every node can admit new nodes
	// SecretKeys are the keys that encrypt secrets in the state, by ID.
	SecretKeys map[string][]byte `json:"secret_keys,omitempty"`
	Nodes      []fsm.Node        `json:"nodes"` // all members, including the new one
}
