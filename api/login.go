package api

import (
	"encoding/base32"
	"encoding/hex"
)

// LoginCode returns the code that a user compares between the terminal and the browser. hash is the hex-encoded SHA-256
// that is sent to POST /api/tokens. It returns "" if hash is invalid.
func LoginCode(hash string) string {
	b, err := hex.DecodeString(hash)
	if err != nil || len(b) != 32 {
		return ""
	}
	code := base32.StdEncoding.EncodeToString(b)
	return code[:4] + "-" + code[4:8]
}
