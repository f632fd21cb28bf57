package fsm

import (
	"crypto/sha256"
	"encoding/hex"
	"testing"
	"unicode"

	"kontiki/internal/base/testtier"
)

// The replay tests build the released versions with the current toolchain, so they miss a change of Go's Unicode tables. These
// digests are from Go 1.26.
func TestApplyAcceptsTheSameCharactersWithEveryGoVersion(t *testing.T) {
	testtier.Slow(t)
	for _, tt := range []struct {
		name   string
		match  func(string) bool
		digest string
	}{
		{"in variable names", IsComposeEnvName, "eca8500802afaf196b4aee62c28e3a4ee4f07b37614f22a74f14422dc08899e1"},
		{"unprintable", func(s string) bool { return !Printable(s) }, "49567d6eb4174eb328ee27b9fcc940702efe9a6d1083ac27ec0593adeff8f052"},
	} {
		var matched []byte
		for r := range unicode.MaxRune + 1 {
			if tt.match(string(r)) {
				matched = append(matched, string(r)...)
			}
		}
		if sum := sha256.Sum256(matched); hex.EncodeToString(sum[:]) != tt.digest {
			t.Errorf("the set of characters %s has changed", tt.name)
		}
	}
}
