package backup

import (
	"fmt"
	"io"
	"strings"
	"time"

	"filippo.io/age"

	"kontiki/errs"
)

// MinPassphrase is the minimum passphrase length in bytes. Short passphrases are rejected because anyone with the file
// can run an offline brute-force attack.
const MinPassphrase = 12

// For returns the recipients of a backup: one passphrase, or any number of public keys (age1…).
func For(passphrase string, keys []string) ([]age.Recipient, error) {
	switch {
	case passphrase != "" && len(keys) > 0:
		return nil, errs.New(errs.Invalid, "a backup can be encrypted with a passphrase or with public keys, not both").WithField("passphrase").WithHint("specify only one of them")
	case passphrase != "" && len(passphrase) < MinPassphrase:
		return nil, errs.New(errs.Invalid, "the passphrase is too short: %d bytes", len(passphrase)).WithField("passphrase").WithHint("use at least %d bytes: the backup contains the keys to the whole cluster", MinPassphrase)
	case passphrase != "":
		to, err := age.NewScryptRecipient(passphrase)
		if err != nil {
			return nil, errs.New(errs.Invalid, "the passphrase cannot be used: %w", err).WithField("passphrase")
		}
		return []age.Recipient{to}, nil
	case len(keys) == 0:
		return nil, errs.New(errs.Invalid, "a passphrase or a public key is required").WithField("passphrase").WithHint("backups are always encrypted, because they contain the keys to the whole cluster")
	}
	to, err := age.ParseRecipients(trimLines(strings.Join(keys, "\n")))
	if err != nil {
		return nil, errs.New(errs.Invalid, "invalid public key: %w", err).WithField("recipients").WithHint("use a key as printed by age-keygen: age1…")
	}
	return to, nil
}

// With returns the identities that decrypt a backup: a passphrase, or the private keys in an age key file.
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
		return nil, errs.New(errs.Invalid, "the file contains no age private key: %w", err).WithField("identity").WithHint("use the file written by age-keygen")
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

// Recipients are the keys that a backup is encrypted to, as returned by For.
type Recipients = []age.Recipient

// Openers are the identities that decrypt a backup, as returned by With.
type Openers = []age.Identity

// NewKey generates a key pair: the public key for For, and the content of a private key file for With.
func NewKey(at time.Time) (public, file string, err error) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return "", "", fmt.Errorf("generate a key: %w", err)
	}
	public = id.Recipient().String()
	return public, fmt.Sprintf("# created: %s\n# public key: %s\n%s\n", at.Format(time.RFC3339), public, id), nil
}
