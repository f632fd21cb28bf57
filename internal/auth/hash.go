package auth

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/crypto/argon2"

	"kontiki/errs"
)

// The fewest characters and the most bytes of a password.
const (
	Shortest = 10
	Longest  = 1024
)

// cost is what a hash takes to make. It is stored with each, so that it can be raised for new ones.
type cost struct {
	memory uint32 // KiB
	passes uint32
	lanes  uint8
}

// present is the cost of new hashes: what OWASP recommends at least. The others bound what a stored hash may ask for.
var (
	present = cost{memory: 19 << 10, passes: 2, lanes: 1}
	least   = cost{memory: 8, passes: 1, lanes: 1}
	most    = cost{memory: 64 << 10, passes: 10, lanes: 4}
)

const (
	saltSize = 16
	keySize  = 32
)

// stored is a hash in parts. Its text is the PHC string $argon2id$v=19$m=19456,t=2,p=1$<salt>$<key>.
type stored struct {
	cost
	salt, key []byte
}

func (s stored) String() string {
	b64 := base64.RawStdEncoding.EncodeToString
	return fmt.Sprintf("$argon2id$v=%d$m=%d,t=%d,p=%d$%s$%s", argon2.Version, s.memory, s.passes, s.lanes, b64(s.salt), b64(s.key))
}

func (s stored) is(password string) bool {
	key := argon2.IDKey([]byte(password), s.salt, s.passes, s.memory, s.lanes, uint32(len(s.key)))
	return subtle.ConstantTimeCompare(key, s.key) == 1
}

func newHash(password string) string {
	s := stored{cost: present, salt: make([]byte, saltSize)}
	_, _ = rand.Read(s.salt) // never fails
	s.key = argon2.IDKey([]byte(password), s.salt, s.passes, s.memory, s.lanes, keySize)
	return s.String()
}

// parse reads a hash as String writes it, and nothing else.
func parse(text string) (stored, bool) {
	var s stored
	parts := strings.Split(text, "$")
	if len(parts) != 6 {
		return s, false
	}
	if _, err := fmt.Sscanf(parts[3], "m=%d,t=%d,p=%d", &s.memory, &s.passes, &s.lanes); err != nil {
		return s, false
	}
	var saltErr, keyErr error
	s.salt, saltErr = base64.RawStdEncoding.DecodeString(parts[4])
	s.key, keyErr = base64.RawStdEncoding.DecodeString(parts[5])
	ok := saltErr == nil && keyErr == nil && len(s.salt) >= 8 && len(s.key) >= 16 && len(s.key) <= 64 &&
		s.memory >= least.memory*uint32(max(s.lanes, 1)) && s.passes >= least.passes && s.lanes >= least.lanes &&
		s.memory <= most.memory && s.passes <= most.passes && s.lanes <= most.lanes
	return s, ok && s.String() == text
}

// Accept returns an error of code Invalid if a new password is too short, too long or Guessable.
func Accept(name, password string) error {
	refused := func(format string, args ...any) error {
		return errs.New(errs.Invalid, format, args...).WithField("password").WithHint("choose one of %d characters or more, such as four words", Shortest)
	}
	switch {
	case !utf8.ValidString(password) || strings.ContainsRune(password, 0):
		return refused("the password is not text in UTF-8")
	case utf8.RuneCountInString(password) < Shortest:
		return refused("the password has %d characters", utf8.RuneCountInString(password))
	case len(password) > Longest:
		return refused("the password has %d bytes, and at most %d are taken", len(password), Longest)
	case strings.EqualFold(password, name):
		return refused("the password is the name")
	case Guessable(name, password):
		return errs.New(errs.Invalid, "the password is too easy to guess").WithField("password").
			WithHint("use several unrelated words; avoid common passwords, your name, the product's name, sequences and repetitions")
	}
	return nil
}
