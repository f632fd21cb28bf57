package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"encoding/base64"
	"strings"
)

// Mark makes what a browser keeps to show later that somebody has signed in with it: a number of its own, and the digest of that with
// the account. digest is made with a key that every node has. It lets nobody in.
func Mark(digest func([]byte) []byte, account string) string {
	own := rand.Text()
	return own + "." + sign(digest, account, own)
}

// Marked gives the browser's own number when the mark is of that account, "" for any other text.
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
