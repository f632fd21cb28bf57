package auth

import (
	"encoding/base32"
	"math/rand/v2"
	"strings"
	"testing"

	"kontiki/errs"
)

func TestGuessablePasswordsAreRejected(t *testing.T) {
	for _, password := range []string{
		"password1234", "Password123!", "P@ssw0rd2026", "passwordpassword", "drowssap4321", "iloveyou12345", "letmein12345", "Welcome2026!", "Summer2026!!",
		"1234567890", "123456789012", "0987654321", "qwertyuiop", "qwertyuiopasdfghjkl", "1qaz2wsx3edc", "1q2w3e4r5t6y", "abcdefghijklmnop", "йцукенгшщз",
		"aaaaaaaaaaaa", "abababababab", "          ", strings.Repeat("xk7", 300), "changeme123", "administrator", "admin123456", "test123456",
		"kontiki123", "Kontiki2026!", "k0nt1k1-admin", "kontikikontiki", "kontiki-password", "oksana.wrobel1", "OksanaWrobel2026", "wrobelwrobel", "oksana1234",
	} {
		err := Accept("oksana.wrobel@example.org", password)
		if e := errs.From(err); err == nil || e.Code != errs.Invalid || e.Field != "password" || strings.Contains(e.Message, password) {
			t.Errorf("Accept(%.30q) = %v", password, err)
		}
	}
}

func TestStrongPasswordsNeedNoSpecialCharacters(t *testing.T) {
	passwords := []string{"four words in a row", "another four words", "mapleharborquietlantern", "my password is a blue heron", "kontiki sails past nine reefs",
		"vbqkzmwjxh", "830571946285", "тихая гавань", "静かな港の青い灯台と鳥", strings.Repeat("a long sentence, said again. ", 30)}
	random := rand.NewChaCha8([32]byte{})
	for range 200 {
		var b [10]byte
		_, _ = random.Read(b[:]) // never fails
		passwords = append(passwords, base32.StdEncoding.EncodeToString(b[:])[:12])
	}
	for _, password := range passwords {
		if err := Accept("oksana.wrobel@example.org", password); err != nil {
			t.Errorf("Accept(%.30q) = %v", password, err)
		}
	}
}

func FuzzGuessable(f *testing.F) {
	f.Add("ann", "password1234")
	f.Add("İ\xff", "")
	f.Fuzz(func(t *testing.T, name, password string) {
		if Guessable("", password) && !Guessable(name, password) {
			t.Errorf("knowing the name %q makes %q harder to guess", name, password)
		}
	})
}
