package rest

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// IdempotencyKey returns the request's idempotency key, or "" if it has none.
func (c *Call) IdempotencyKey() (string, error) {
	values := c.Request.Header.Values(api.HeaderKey)
	if len(values) == 0 {
		return "", nil
	}
	key := values[0]
	ok := len(values) == 1 && len(key) >= 1 && len(key) <= 100
	for i := range len(key) {
		ok = ok && key[i] > ' ' && key[i] <= '~'
	}
	if !ok {
		return "", errs.New(errs.Invalid, "invalid %s header", api.HeaderKey).WithField(api.HeaderKey).
			WithHint("send the header once, with 1 to 100 printable ASCII characters and no spaces")
	}
	return key, nil
}

// identify derives the command's ID from the request's idempotency key, if there is one.
func (c *Call) identify(cmd *fsm.Command, content any) error {
	key, err := c.IdempotencyKey()
	if key == "" {
		return err
	}
	sum := sha256.Sum256([]byte(c.Token.ID + ":" + key)) // fixed length, whatever the key's length
	cmd.ID = "k:" + hex.EncodeToString(sum[:])
	if c.Round > 0 {
		cmd.ID += "#" + strconv.Itoa(c.Round)
	}
	cmd.Request, err = c.fingerprint(content)
	return err
}

// Repeated reports whether this node has applied a request with the same idempotency key. A handler's own checks may then
// fail because of what that request did.
func (c *Call) Repeated() bool {
	_, ok := c.remembered(nil)
	return ok
}

// ReplayOr returns what Propose returned for an earlier attempt of the request. If there was none, it returns refusal.
func (c *Call) ReplayOr(refusal error, content any) (fsm.Result, error) {
	result, ok := c.remembered(content)
	if !ok {
		return fsm.Result{}, refusal
	}
	if result.Replayed {
		c.Writer.Header()[api.HeaderReplayed] = []string{"true"}
	}
	if c.Stamp(result.Index); result.Err != nil {
		return result, result.Err
	}
	return result, nil
}

func (c *Call) remembered(content any) (fsm.Result, bool) {
	var cmd fsm.Command
	if err := c.identify(&cmd, content); err != nil || cmd.ID == "" {
		return fsm.Result{}, false
	}
	return c.Replica.Remembered(cmd)
}

// Confidential marks content that contains secrets. Its fingerprint is keyed, so that someone with a copy of the Raft
// log cannot brute-force the content.
type Confidential struct{ Content any }

// MarshalJSON implements json.Marshaler.
func (x Confidential) MarshalJSON() ([]byte, error) { return json.Marshal(x.Content) }

// fingerprint returns a digest of the request's method, path, query and content. For confidential content the digest is
// keyed with the cluster's key or, if there is none, with the caller's token. The token works as a key because
// idempotency keys are scoped to a token, so a retry always uses the same one.
func (c *Call) fingerprint(content any) ([]byte, error) {
	parts := []string{c.Request.Method, c.Request.URL.Path}
	for _, name := range slices.Sorted(maps.Keys(c.Query)) {
		parts = append(parts, name, c.Query[name])
	}
	b, err := json.Marshal([]any{parts, content})
	if err != nil {
		return nil, errs.New(errs.Internal, "failed to hash the request: %w", err)
	}
	if _, ok := content.(Confidential); ok {
		if c.Fingerprint != nil {
			return c.Fingerprint(b), nil
		}
		return c.keyed("request", b), nil
	}
	sum := sha256.Sum256(b)
	return sum[:], nil
}

// keyed returns an HMAC of content that is keyed with the caller's token.
func (c *Call) keyed(purpose string, content []byte) []byte {
	_, own, _ := strings.Cut(c.Request.Header.Get("Authorization"), " ")
	// The sessions of a token share its idempotency keys, so they must also share the HMAC key.
	if c.Session != nil && c.Session != c.Token {
		own = hex.EncodeToString(c.Digest(append([]byte("token\x00"), c.Token.Hash...)))
	}
	mac := hmac.New(sha256.New, []byte(strings.TrimSpace(own)))
	_, _ = mac.Write(append([]byte("kontiki "+purpose+"\x00"), content...)) // never fails
	return mac.Sum(nil)
}

// NewSecret generates a secret. If the request has an idempotency key, the secret is derived from that key and the
// caller's token. A retry then gets the same secret, even though the secret is never stored.
func (c *Call) NewSecret(purpose string) (string, error) {
	key, err := c.IdempotencyKey()
	if err != nil {
		return "", err
	}
	if key == "" {
		return rand.Text() + rand.Text(), nil
	}
	return hex.EncodeToString(c.keyed(purpose, []byte(key))), nil
}
