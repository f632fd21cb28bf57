package fsm

import (
	"testing"

	"kontiki/errs"
)

func TestClusterCAs(t *testing.T) {
	m := three(t)
	m.ok(ClusterLevel{Level: Level7})
	key := Sealed{Key: "k1", Box: []byte("box")}
	add := func(after, next string) AuthorityAdd {
		return AuthorityAdd{After: secret(after), Fingerprint: secret(next), Cert: []byte("pem of " + next), Key: key}
	}
	m.ok(add("first", "second"))
	m.refuse(errs.Conflict, add("first", "another")) // two leaders
	m.refuse(errs.Conflict, AuthorityAlone{Fingerprint: secret("second")})
	third := add("second", "third")
	third.AtOnce = true
	m.ok(third)
	m.refuse(errs.Conflict, AuthorityAlone{Fingerprint: secret("second")})
	if n := len(m.state().Cluster().Authorities); n != 2 {
		t.Errorf("%d authorities", n)
	}

	m.ok(SecretKey{Key: "k2"})
	sealed := Sealed{Key: "k2", Box: []byte("another box")}
	m.ok(SecretReseal{Object: "authority:" + secret("third"), Values: []Reseal{{Old: key, New: sealed}}})
	m.refuse(errs.NotFound, SecretReseal{Object: "authority:" + secret("first"), Values: []Reseal{{Old: key, New: sealed}}})
	m.ok(AuthorityAlone{Fingerprint: secret("third")})
	if a := m.state().Authority(); !a.Alone || !a.Key.equal(sealed) || len(m.state().Cluster().Authorities) != 1 {
		t.Errorf("it is %+v", a)
	}

	for _, bad := range []AuthorityAdd{{}, {After: secret("third"), Fingerprint: "x", Cert: []byte("c"), Key: key},
		{After: secret("third"), Fingerprint: secret("x"), Key: key}, {After: secret("third"), Fingerprint: secret("x"), Cert: make([]byte, maxChain+1), Key: key}} {
		m.refuse(errs.BadCommand, bad)
	}
	has := NodeCertificate{Authority: secret("third"), From: 1, Until: 2, Latest: secret("third"), LatestFrom: 1, LatestUntil: 2}
	m.ok(NodeCertified{ID: "n2", Certificate: has})
	if m.state().Node("n2").Certificate != has {
		t.Errorf("n2 has %+v", m.state().Node("n2").Certificate)
	}
	m.refuse(errs.NotFound, NodeCertified{ID: "n9", Certificate: has})
	m.refuse(errs.BadCommand, NodeCertified{ID: "n2"})
}
