package api

// SecretsRotated is the response to POST /api/secrets/rotate.
type SecretsRotated struct {
	Key      string `json:"key"`      // ID of the new key
	Resealed int    `json:"resealed"` // number of values that were re-encrypted
}
