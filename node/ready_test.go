package node

import (
	"errors"
	"testing"

	"kontiki/api"
	"kontiki/errs"
)

// A node starts from its last snapshot, in which the token is still valid.
func TestARestartingNodeRejectsARevokedToken(t *testing.T) {
	cfg, first := initNode(t, "n1")
	n1 := start(t, cfg)
	c := dial(t, first.Token, n1)
	n2 := joinAs(t, c, n1, "n2", func(joined *Config) { cfg = *joined })
	old, err := c.CreateToken(t.Context(), api.TokenCreate{Name: "old"})
	if err != nil {
		t.Fatal(err)
	}
	await(t, "a snapshot of n2 with the token", func() error { return errors.Join(n2.readiness.CatchUp(t.Context()), n2.cluster.Snapshot(t.Context())) })
	if err := c.RevokeToken(t.Context(), old.Token.ID); err != nil {
		t.Fatal(err)
	}
	await(t, "n2 to apply the revocation", func() error { return n2.readiness.CatchUp(t.Context()) })
	if err := errors.Join(n2.stop(), n1.stop()); err != nil {
		t.Fatal(err)
	}
	n2 = begin(t, cfg)
	if _, err := dial(t, old.Secret, n2).Me(t.Context()); errs.CodeOf(err) != errs.Unauthorized {
		t.Errorf("with the revoked token: %v", err)
	}
	if _, err := dial(t, first.Token, n2).Me(t.Context()); err != nil {
		t.Errorf("with a valid token, and without a leader: %v", err)
	}
}
