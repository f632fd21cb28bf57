package pki

import (
	"bytes"
	"testing"
)

func TestDerivedKeysAreTheSameOnEveryNodeAndInNoOtherCluster(t *testing.T) {
	derive := func(ca *CA, purpose string) []byte {
		t.Helper()
		key, err := ca.DeriveKey(purpose)
		if err != nil || len(key) != 32 {
			t.Fatal(key, err)
		}
		return key
	}
	ca, err := NewCA("c1")
	if err != nil {
		t.Fatal(err)
	}
	joined, err := ParseCA(ca.Cert, ca.Key) // as a joining node receives it
	if err != nil {
		t.Fatal(err)
	}
	other, err := NewCA("c1")
	if err != nil {
		t.Fatal(err)
	}
	key := derive(ca, "a")
	if !bytes.Equal(key, derive(joined, "a")) {
		t.Error("two nodes derive different keys")
	}
	if bytes.Equal(key, derive(ca, "b")) || bytes.Equal(key, derive(other, "a")) {
		t.Error("the key says nothing of its purpose or cluster")
	}
	scalar, err := ca.key.Bytes()
	if err != nil || bytes.Equal(key, scalar) {
		t.Error("the key is the CA's own", err)
	}
}
