package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// propose commits body and waits until this node has applied it. content is the request's payload (nil if none), and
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
	if s.Replica.State().Has(feature.AuditDetails) {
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
		return fsm.Result{}, errs.New(errs.Timeout, "the change was saved, but is not visible on this node yet: %w", err).
			WithHint("retry with the same Idempotency-Key, or use another node")
	}
	s.stamp(c, result.Index)
	return result, err
}
