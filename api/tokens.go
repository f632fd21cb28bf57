package api

import "kontiki/fsm"

// TokenCreate is the body of POST /api/tokens.
type TokenCreate struct {
	Name string `json:"name"`
	// Role is viewer, deployer, operator or admin. If empty, the token gets its creator's permissions.
	Role     string      `json:"role,omitempty"`
	Projects []string    `json:"projects,omitempty"` // limits Role to these projects; empty for the cluster
	Grants   []fsm.Grant `json:"grants,omitempty"`   // several roles at once, instead of Role and Projects
	Actions  []string    `json:"actions,omitempty"`  // limits the token to these keys of Actions; empty for no limit
	TTL      fsm.Millis  `json:"ttl,omitempty"`      // 1m to 87600h; the token never expires if omitted
	// Hash is the hex-encoded SHA-256 of a secret that kontiki login generated. If Hash is set, the token belongs to the
	// caller, and the response has no secret.
	Hash string `json:"hash,omitempty"`
}

// TokenCreated is the response to a TokenCreate. Secret is returned only once.
type TokenCreated struct {
	Token  fsm.Token `json:"token"`
	Secret string    `json:"secret"`
}
