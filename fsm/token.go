package fsm

// Token grants access to the API. Only a hash of its secret is stored.
type Token struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	Role      string `json:"role"` // TokenAdmin or TokenLimited
	Hash      []byte `json:"-" cbor:"hash"`
	CreatedAt Time   `json:"created_at"`
	RevokedAt Time   `json:"revoked_at,omitzero"`

	// The permissions of a limited token; see RightsOf.
	Grants  []Grant  `json:"grants,omitempty" level:"6"`
	Actions []string `json:"actions,omitempty" level:"6"` // the only actions allowed; if empty, every action that the role allows
	User    string   `json:"user,omitempty" level:"6"`    // the token's owner, whose current roles also limit the token
	// Maker is the ID of the limited token that created this token. Revoking that token also revokes this token. Maker is ""
	// if this token was not created with a limited token.
	Maker     string `json:"maker,omitempty" level:"6"`
	Session   bool   `json:"session,omitempty" level:"6"` // created by signing in to the dashboard
	Address   string `json:"address,omitempty" level:"6"` // client address from which the user signed in
	ExpiresAt Time   `json:"expires_at,omitzero" level:"6"`
	// LastUsedAt is when the token was last used, to within TokenUseStep.
	LastUsedAt Time `json:"last_used_at,omitzero" level:"6"`
	Indexes
}

// The values of Token.Role. Version 0.1.0 treats TokenAdmin as unlimited and rejects every other value.
const (
	TokenAdmin   = "admin"
	TokenLimited = "limited"
)

// JoinToken admits one node, once.
type JoinToken struct {
	ID        string  `json:"id"` // hex of the secret's SHA-256
	ExpiresAt Time    `json:"expires_at"`
	UsedBy    string  `json:"used_by,omitempty"` // node ID
	Settled   bool    `json:"settled,omitempty"` // the node in UsedBy has made contact, so the token cannot be reused
	Issuer    *Issuer `json:"-" cbor:"issuer,omitempty" level:"9,optional"`
	CreatedAt Time    `json:"created_at"`
	Indexes
}
