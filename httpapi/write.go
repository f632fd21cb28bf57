package httpapi

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// propose commits body and waits until this node has applied it. content is the request's payload (nil if none), which
// distinguishes a retry from a different request with the same idempotency key. If Apply rejects the command, its error
// is returned.
func (s *server) propose(c *call, body fsm.Body, content any) (fsm.Result, error) {
	if err := c.checkHostClaims(s.Replica.State(), body); err != nil {
		return fsm.Result{}, err
	}
	cmd := s.command(c, body)
	key, err := c.idempotencyKey()
	if err != nil {
		return fsm.Result{}, err
	}
	if key != "" {
		if cmd.Request, err = s.fingerprint(c, content); err != nil {
			return fsm.Result{}, err
		}
		sum := sha256.Sum256([]byte(c.token.ID + ":" + key)) // fixed length, whatever the key's length
		cmd.ID = "k:" + hex.EncodeToString(sum[:])
		if c.round > 0 {
			cmd.ID += "#" + strconv.Itoa(c.round)
		}
	}
	return s.commit(c, cmd)
}

// command builds the command for a request, including the caller's details for the audit log.
func (s *server) command(c *call, body fsm.Body) fsm.Command {
	cmd := fsm.NewCommand(body, c.actor())
	if s.Replica.State().Level() >= fsm.Level6 {
		cmd.Caller = &fsm.Caller{Token: c.token.Name, Via: api.Via(c.Request.Context()), Address: s.address(c.Request), Request: c.id}
	}
	return cmd
}

// commit proposes a command and waits until this node has applied it.
func (s *server) commit(c *call, cmd fsm.Command) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(c.Request.Context(), waitForWrite)
	defer cancel()
	result, err := s.Replica.Propose(ctx, cmd)
	if err != nil && result.Err == nil { // a command that Apply rejected was still committed
		return fsm.Result{}, err
	}
	if result.Replayed {
		c.Writer.Header()[api.HeaderReplayed] = []string{"true"}
	}
	if err := s.Replica.Wait(ctx, result.Index); err != nil {
		return fsm.Result{}, errs.New(errs.Timeout, "the change is committed, but this node has not applied it yet: %w", err).
			WithHint("retry with the same Idempotency-Key, or use another node")
	}
	s.stamp(c, result.Index)
	return result, err
}

// idempotencyKey returns the request's idempotency key, or "" if it has none.
func (c *call) idempotencyKey() (string, error) {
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
			WithHint("send it once, with 1 to 100 printable ASCII characters and no spaces")
	}
	return key, nil
}

// confidential marks content that contains secrets. Its fingerprint is keyed, so that someone with a copy of the Raft
// log cannot brute-force the content.
type confidential struct{ content any }

// MarshalJSON implements json.Marshaler.
func (x confidential) MarshalJSON() ([]byte, error) { return json.Marshal(x.content) }

// fingerprint returns a digest of the request's method, path, query and content. If the cluster has no key for
// confidential content, the caller's secret is the key; idempotency keys are per token, so a retry has the same secret.
func (s *server) fingerprint(c *call, content any) ([]byte, error) {
	names := make([]string, 0, len(c.query))
	for name := range c.query {
		names = append(names, name)
	}
	slices.Sort(names)
	parts := []string{c.Request.Method, c.Request.URL.Path}
	for _, name := range names {
		parts = append(parts, name, c.query[name])
	}
	b, err := json.Marshal([]any{parts, content})
	if err != nil {
		return nil, errs.New(errs.Internal, "fingerprint the request: %w", err)
	}
	if _, ok := content.(confidential); ok {
		if s.Fingerprint != nil {
			return s.Fingerprint(b), nil
		}
		return s.keyed(c, "request", b), nil
	}
	sum := sha256.Sum256(b)
	return sum[:], nil
}

// keyed returns an HMAC of content that is keyed with the caller's token.
func (s *server) keyed(c *call, purpose string, content []byte) []byte {
	_, own, _ := strings.Cut(c.Request.Header.Get("Authorization"), " ")
	if c.session != nil && c.session != c.token { // the sessions of a token share its idempotency keys, so they share this key too
		own = hex.EncodeToString(s.signInState.digest(append([]byte("token\x00"), c.token.Hash...)))
	}
	mac := hmac.New(sha256.New, []byte(strings.TrimSpace(own)))
	_, _ = mac.Write(append([]byte("kontiki "+purpose+"\x00"), content...)) // never fails
	return mac.Sum(nil)
}

// newSecret generates a secret. With an idempotency key, the secret is derived from that key and the caller's own
// secret, so a retry gets the same response although the secret is never stored.
func (s *server) newSecret(c *call, purpose string) (string, error) {
	key, err := c.idempotencyKey()
	if err != nil {
		return "", err
	}
	if key == "" {
		return rand.Text() + rand.Text(), nil
	}
	return hex.EncodeToString(s.keyed(c, purpose, []byte(key))), nil
}
