package node

import (
	"crypto/hmac"
	"crypto/sha256"
	"path/filepath"

	"kontiki/internal/secret"
	"kontiki/pki"
)

// secretsDir holds the keys that encrypt secrets in the state. It is relative to the data directory.
var secretsDir = filepath.Join("tls", "secrets")

// openSecrets loads the node's encryption keys and creates the sealer, which encrypts and decrypts secrets. The sealer uses
// the node's other components only once the node runs.
func (n *Node) openSecrets(bundle *pki.Bundle) (err error) {
	if n.keys, err = secret.Open(n.cfg.path(secretsDir)); err != nil {
		return err
	}
	n.secrets = secret.NewSealer(secret.Config{Node: n.ID(), Keys: n.keys, State: n.fsm.State, Voters: n.voters, CallPeer: n.callPeer, Logger: n.cfg.Logger,
		Propose: n.proposeCommand})
	n.fingerprints, err = bundle.CA.DeriveKey("request fingerprints")
	return err
}

// maskSecrets returns a function that masks the values in a text.
func maskSecrets(values []string) func(text string) string { return secret.NewMasker(values).Mask }

// Fingerprint returns an HMAC of a request's content, used to recognise retries. Every node has the same permanent key,
// so someone who has only the Raft log cannot brute-force the content.
func (n *Node) Fingerprint(content []byte) []byte {
	mac := hmac.New(sha256.New, n.fingerprints)
	_, _ = mac.Write(content) // never fails
	return mac.Sum(nil)
}

// saveKeys creates the keyring of a joining or restored node.
func saveKeys(dir string, keys map[string][]byte) error {
	ring, err := secret.Open(dir)
	if err != nil {
		return err
	}
	for id, key := range keys {
		if err := ring.Add(id, key); err != nil {
			return err
		}
	}
	return nil
}
