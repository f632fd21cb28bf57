package fsm

import (
	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// JoinTokenCreate adds a token that admits one node.
type JoinTokenCreate struct {
	ID        string  `cbor:"id"` // hex SHA-256 of the secret
	ExpiresAt Time    `cbor:"expires_at"`
	Issuer    *Issuer `cbor:"issuer,omitempty" level:"9,optional"`
}

// Kind implements Body.
func (JoinTokenCreate) Kind() Kind { return "join_token.create" }

func init() {
	register(true, applyJoinTokenCreate, func(b JoinTokenCreate) string { return b.ID })
}

// keepJoinToken is how long an expired join token is kept, from Level2 on. Expired tokens are removed when the next token is
// created, based on the clock of the node that creates it, and that clock may be ahead. Keeping expired tokens also lets a
// late join attempt get a "token expired" error.
const keepJoinToken = Time(24 * 60 * 60 * 1000)

func applyJoinTokenCreate(t *tx, _ Command, b JoinTokenCreate) (any, error) {
	if len(b.ID) != 64 {
		return nil, errs.New(errs.BadCommand, "invalid join token ID: expected a SHA-256 hash in hexadecimal")
	}
	if t.state().JoinToken(b.ID) != nil {
		return nil, errs.New(errs.Exists, "the join token already exists").WithHint("create a new join token")
	}
	keep := Time(0)
	if t.has(feature.JoinTokenRetention) {
		keep = keepJoinToken
	}
	for _, old := range collect(t.state().JoinTokens()) {
		if old.ExpiresAt+keep < t.now {
			drop(t, tableJoinTokens, old.ID, old)
		}
	}
	j := &JoinToken{ID: b.ID, ExpiresAt: b.ExpiresAt, CreatedAt: t.now, Issuer: b.Issuer}
	put(t, tableJoinTokens, j, &j.Indexes)
	return nil, nil
}
