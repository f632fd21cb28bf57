package node

import (
	"bytes"
	"crypto/sha256"
	"testing"
)

func TestFingerprintsNeedTheClustersKey(t *testing.T) {
	t.Parallel()
	cfg, created := initNode(t, "n1")
	n1 := start(t, cfg)
	n2 := join(t, dial(t, created.Token, n1), n1, "n2")
	cfg3, _ := initNode(t, "n1")
	foreign := start(t, cfg3)
	content := []byte("password=1234")
	plain := sha256.Sum256(content)
	got := n1.Fingerprint(content)
	if !bytes.Equal(got, n2.Fingerprint(content)) || bytes.Equal(got, n1.Fingerprint([]byte("password=1235"))) {
		t.Error("a retry has a different fingerprint")
	}
	if bytes.Equal(got, plain[:]) || bytes.Equal(got, foreign.Fingerprint(content)) {
		t.Error("the fingerprint can be computed without the cluster's key")
	}
}
