package node

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"path/filepath"

	"kontiki/fsm"
	"kontiki/internal/secret"
)

// secretsDir is where a node keeps the keys that values in the state are sealed with, below its data directory.
var secretsDir = filepath.Join("tls", "secrets")

// openSecrets loads the node's keys. What the sealer takes of other parts of the node is used once it runs.
func (n *Node) openSecrets() (err error) {
	if n.keys, err = secret.Open(n.cfg.path(secretsDir)); err != nil {
		return err
	}
	n.secrets = secret.NewSealer(secret.Config{Node: n.ID(), Keys: n.keys, State: n.fsm.State, Voters: n.voters, Ask: n.askPeer, Logger: n.cfg.Logger,
		Propose: func(ctx context.Context, cmd fsm.Command) (fsm.Result, error) { return n.cluster.Propose(ctx, cmd) }})
	n.fingerprints, err = n.bundle().CA.DeriveKey("request fingerprints")
	return err
}

// maskSecrets gives a function that hides the values in a text.
func maskSecrets(values []string) func(text string) string { return secret.NewMasker(values).Mask }

// Fingerprint gives a digest of a request's content to tell its repetition by. It is made with a key that every node
// has and that stays the same: whoever has the log alone cannot try out what the content may have been.
func (n *Node) Fingerprint(content []byte) []byte {
	mac := hmac.New(sha256.New, n.fingerprints)
	_, _ = mac.Write(content) // never fails
	return mac.Sum(nil)
}
