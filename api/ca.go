package api

import "kontiki/fsm"

// Authority is the response to GET /api/authority: the internal CA with which nodes and clients verify the cluster.
type Authority struct {
	Fingerprint string   `json:"fingerprint"` // fingerprint of the CA that currently signs certificates
	Until       fsm.Time `json:"until"`
	// Next is the fingerprint of the CA that will replace the current one, or "" if there is none yet.
	Next      string           `json:"next,omitempty"`
	NextUntil fsm.Time         `json:"next_until,omitzero"`
	Nodes     []NodeCertifying `json:"nodes"`
}

// NodeCertifying is the status of a node's certificate during CA rotation.
type NodeCertifying struct {
	ID        string        `json:"id"`
	State     fsm.NodeState `json:"state"`
	Authority string        `json:"authority,omitempty"` // fingerprint of the CA that issued the node's certificate; "" until the node reports it
	Until     fsm.Time      `json:"until,omitzero"`      // when the node's certificate expires
	Newest    bool          `json:"newest"`              // the node already uses the newest CA
}
