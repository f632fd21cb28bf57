package backup

import (
	"fmt"
	"io"
	"strings"
	"time"

	"filippo.io/age"

	"kontiki/errs"
)

// minPassphrase is in bytes: whoever has the file can try as many as they like.
const minPassphrase = 12

// For gives those that a backup is encrypted for: one passphrase, or any number of public keys (age1…).
func For(passphrase string, keys []string) ([]age.Recipient, error) {
	switch {
	case passphrase != "" && len(keys) > 0:
		return nil, errs.New(errs.Invalid, "a backup is for a passphrase or for public keys, not for both").WithField("passphrase").WithHint("give one of them")
	case passphrase != "" && len(passphrase) < minPassphrase:
		return nil, errs.New(errs.Invalid, "the passphrase has %d bytes", len(passphrase)).WithField("passphrase").WithHint("give at least %d: the file has the keys to the whole cluster", minPassphrase)
	case passphrase != "":
		to, err := age.NewScryptRecipient(passphrase)
		if err != nil {
			return nil, errs.New(errs.Invalid, "the passphrase cannot be used: %w", err).WithField("passphrase")
		}
		return []age.Recipient{to}, nil
	case len(keys) == 0:
		return nil, errs.New(errs.Invalid, "a backup is not made without a passphrase or a public key").WithField("passphrase").WithHint("the file has the keys to the whole cluster: say who may open it")
	}
	to, err := age.ParseRecipients(trimLines(strings.Join(keys, "\n")))
	if err != nil {
		return nil, errs.New(errs.Invalid, "a public key cannot be used: %w", err).WithField("recipients").WithHint("give keys that age-keygen prints: age1…")
	}
	return to, nil
}

// With gives what opens a backup: a passphrase, or the private keys in the text of a file of age's.
func With(passphrase, keys string) ([]age.Identity, error) {
	if passphrase != "" {
		id, err := age.NewScryptIdentity(passphrase)
		if err != nil {
			return nil, errs.New(errs.Invalid, "the passphrase cannot be used: %w", err).WithField("passphrase")
		}
		return []age.Identity{id}, nil
	}
	ids, err := age.ParseIdentities(trimLines(keys))
	if err != nil {
		return nil, errs.New(errs.Invalid, "the file has no private key of age: %w", err).WithField("identity").WithHint("give the file that age-keygen has written")
	}
	return ids, nil
}

// trimLines removes the spaces that copying and pasting leaves around keys, which age rejects.
func trimLines(text string) io.Reader {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(strings.TrimSpace(line) + "\n")
	}
	return strings.NewReader(b.String())
}

// Recipients are those that a backup is encrypted for; For makes them.
type Recipients = []age.Recipient

// Openers open a backup; With makes them.
type Openers = []age.Identity

// NewKey makes a key: the public one, for For, and the text of a file with the private one, for With.
func NewKey(at time.Time) (public, file string, err error) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return "", "", fmt.Errorf("make a key: %w", err)
	}
	public = id.Recipient().String()
	return public, fmt.Sprintf("# created: %s\n# public key: %s\n%s\n", at.Format(time.RFC3339), public, id), nil
}
