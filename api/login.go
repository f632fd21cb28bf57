package api

import (
	"encoding/base32"
	"encoding/hex"
)

// LoginCode returns the confirmation code that both the terminal and the browser show during kontiki login, for the user to
// compare. hash is the hex-encoded SHA-256 that is sent to POST /api/tokens. LoginCode returns "" if hash is invalid.
func LoginCode(hash string) string {
	b, err := hex.DecodeString(hash)
	if err != nil || len(b) != 32 {
		return ""
	}
	code := base32.StdEncoding.EncodeToString(b)
	return code[:4] + "-" + code[4:8]
}
