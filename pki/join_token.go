package pki

import (
	"strings"

	"kontiki/errs"
)

const (
	tokenVersion = "kj1"
	hexDigits    = "0123456789abcdef"
)

// FormatJoinToken returns a join token as printed by `kontiki token join`: kj1.<fingerprint>.<secret>.
func FormatJoinToken(caFingerprint, secret string) string {
	return tokenVersion + "." + caFingerprint + "." + secret
}

// ParseJoinToken parses a join token. Errors have the code JoinToken and never include the token.
func ParseJoinToken(token string) (caFingerprint, secret string, err error) {
	parts := strings.Split(strings.TrimSpace(token), ".")
	if len(parts) != 3 || parts[0] != tokenVersion {
		return "", "", badToken("expected the form kj1.<fingerprint>.<secret>")
	}
	if len(parts[1]) != 64 || strings.Trim(parts[1], hexDigits) != "" {
		return "", "", badToken("the fingerprint must be 64 hex digits")
	}
	if parts[2] == "" {
		return "", "", badToken("the secret is missing")
	}
	return parts[1], parts[2], nil
}

func badToken(why string) error {
	return errs.New(errs.JoinToken, "invalid join token: %s", why).WithField("token").
		WithHint("copy the whole line that `kontiki token join` prints on a node of the cluster")
}
