package auth

import (
	"strings"
	"testing"

	"golang.org/x/crypto/argon2"

	"kontiki/errs"
)

func TestAHashIsArgon2idWithItsCost(t *testing.T) {
	hash := newHash("four words in a row")
	if !strings.HasPrefix(hash, "$argon2id$v=19$m=19456,t=2,p=1$") || hash == newHash("four words in a row") {
		t.Fatalf("it is %s", hash)
	}
	s, ok := parse(hash)
	if !ok || string(s.key) != string(argon2.IDKey([]byte("four words in a row"), s.salt, 2, 19456, 1, 32)) {
		t.Errorf("%s is read as %+v", hash, s)
	}
}

func TestHashesOfAnotherCostStayValid(t *testing.T) {
	old := stored{memory: 64, passes: 3, lanes: 2, salt: []byte("12345678")}
	old.key = argon2.IDKey([]byte("p"), old.salt, 3, 64, 2, 32)
	if s, ok := parse(old.String()); !ok || !s.is("p") || s.is("q") {
		t.Errorf("%s is read as %+v, %v", old, s, ok)
	}
}

func FuzzParse(f *testing.F) {
	good := newHash("p")
	for _, text := range []string{good, good + "$", good + "=", strings.Replace(good, "m=19456", "m=4294967295", 1), strings.Replace(good, "t=2", "t=0", 1),
		strings.Replace(good, "p=1", "p=0", 1), strings.Replace(good, "v=19", "v=16", 1), "$argon2id$v=19$m=19456,t=2,p=1$$", "", "$$$$$"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		s, ok := parse(text)
		if ok && (s.String() != text || s.memory > maxCost.memory || s.passes > maxCost.passes || s.lanes == 0 || len(s.key) == 0) {
			t.Errorf("%q is read as %+v", text, s)
		}
	})
}

func TestAcceptedPasswords(t *testing.T) {
	for password, good := range map[string]bool{
		"short": false, "ninechars": false, "ten-chars!": true, "пароль-два": true, "Ann@Example.org": false, strings.Repeat("x", MaxLength+1): false, "with\x00zero-in-it": false, "no\xfftext-here": false,
	} {
		if err := Accept("ann@example.org", password); (err == nil) != good || err != nil && errs.CodeOf(err) != errs.Invalid {
			t.Errorf("%q: %v", password, err)
		}
	}
}
