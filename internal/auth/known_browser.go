package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"encoding/base64"
	"strings"
)

// Mark returns a token that a browser stores to prove later that it has signed in to account. The token consists of a
// random ID and a MAC of the ID and the account. The digest function computes the MAC with a cluster-wide key. The
// token does not grant access.
func Mark(digest func([]byte) []byte, account string) string {
	own := rand.Text()
	return own + "." + sign(digest, account, own)
}

// Marked returns the browser's ID if mark is valid for account, and otherwise "".
func Marked(digest func([]byte) []byte, account, mark string) string {
	own, signature, _ := strings.Cut(mark, ".")
	if own == "" || !hmac.Equal([]byte(signature), []byte(sign(digest, account, own))) {
		return ""
	}
	return own
}

func sign(digest func([]byte) []byte, account, own string) string {
	return base64.RawURLEncoding.EncodeToString(digest([]byte("signed in before\x00" + own + "\x00" + account)))
}
