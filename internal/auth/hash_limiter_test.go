package auth

import (
	"testing"
	"testing/synctest"

	"kontiki/errs"
)

func TestCorrectAndIncorrectPasswords(t *testing.T) {
	c := NewChecker()
	hash, err := c.Hash(t.Context(), "a", "right")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		hash, password string
		right          bool
	}{{hash, "right", true}, {hash, "wrong", false}, {hash, "", false}, {"", "right", false}, {"", "", false}, {"$argon2id$", "right", false}} {
		if right, err := c.Check(t.Context(), "a", row.hash, row.password); right != row.right || err != nil {
			t.Errorf("%q for %q: %v, %v", row.password, row.hash, right, err)
		}
	}
}

// An unknown user is checked against a dummy hash, so that response times do not reveal which users exist.
func TestUnknownUserCostsAsMuchAsAKnownOne(t *testing.T) {
	somebody, ok := parse(newHash("p"))
	if !ok || dummyHash.cost != somebody.cost || len(dummyHash.key) != len(somebody.key) || len(dummyHash.salt) != len(somebody.salt) {
		t.Errorf("a wrong name is compared with %+v, a right one with %+v", dummyHash, somebody)
	}
}

func TestConcurrencyIsLimitedOverallAndPerClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewChecker()
		goOn := make(chan struct{})
		running, crowd := 0, make(chan error, 3*maxQueued)
		work := func() { running++; <-goOn; running-- }
		go func() { crowd <- c.runQueued(t.Context(), "a", work) }()
		synctest.Wait()
		for range maxQueued + 4 {
			go func() { crowd <- c.runQueued(t.Context(), "a", func() { t.Error("a client has two turns at a time") }) }()
		}
		synctest.Wait()
		if running != 1 || len(crowd) != 5 {
			t.Errorf("%d run and %d were refused at once", running, len(crowd))
		}
		for range maxQueued - 1 + 5 { // the others give up waiting
			if err := <-crowd; errs.CodeOf(err) != errs.TooMany {
				t.Errorf("who cannot wait is told %v", err)
			}
		}
		close(goOn)
		if err := <-crowd; err != nil || len(c.waiting) != 0 {
			t.Errorf("the first one ends with %v, and %v wait", err, c.waiting)
		}
	})
}
