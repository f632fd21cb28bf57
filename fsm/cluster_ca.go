package fsm

// Authority is a certificate authority (CA) that replaced the cluster's original CA. Nodes use it to authenticate each
// other. Its key is encrypted with the scope "authority".
type Authority struct {
	Fingerprint string `json:"fingerprint"`
	Cert        []byte `json:"-" cbor:"cert"` // PEM
	Key         Sealed `json:"-" cbor:"key"`
	CreatedAt   Time   `json:"created_at"`
	// AtOnce makes nodes switch to this CA immediately, instead of when the previous CA is about to expire.
	AtOnce bool `json:"at_once,omitempty"`
	// Alone makes nodes stop trusting all other CAs.
	Alone bool `json:"alone,omitempty"`
}

// maxAuthorities is the number of CAs kept: the newest and its predecessor, which may still be in use.
const maxAuthorities = 2

// NodeCertificate is a node's own report of its certificate and the CAs that it has.
type NodeCertificate struct {
	Authority string `json:"authority"` // fingerprint of the CA that signed the node's certificate
	From      Time   `json:"from"`
	Until     Time   `json:"until"` // when the node's certificate expires
	// Latest is the newest CA that the node has; LatestFrom and LatestUntil are its validity period.
	Latest      string `json:"latest"`
	LatestFrom  Time   `json:"latest_from"`
	LatestUntil Time   `json:"latest_until"`
}

// Authority returns the newest CA, or nil if the cluster's original CA has never been replaced.
func (s *State) Authority() *Authority {
	c := s.Cluster()
	if c == nil || len(c.Authorities) == 0 {
		return nil
	}
	return &c.Authorities[len(c.Authorities)-1]
}
