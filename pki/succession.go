package pki

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
)

// A cluster's authority is replaced before it ends. The new one's certificate has the one before in it, with that one's signature over the
// new key. So whoever trusts an authority can follow to all that came after it, also years later, with nothing but what a server shows:
// contexts and join tokens with an old fingerprint, and nodes that were down meanwhile.

// succession is the extension with the authority before. The number is random, below the arc for those.
var succession = asn1.ObjectIdentifier{2, 25, 1637284510}

// predecessor is the extension's content.
type predecessor struct {
	Certificate []byte // DER
	Signature   []byte // of that authority, over the digest of the new one's public key
}

// mostGenerations bounds how far back an authority is followed.
const mostGenerations = 100

func successionDigest(publicKey []byte) []byte {
	sum := sha256.Sum256(append([]byte("kontiki successor\x00"), publicKey...))
	return sum[:]
}

// stablePurposes are those of derived keys that a new authority takes over: what was made with them is compared later.
var stablePurposes = []string{"request fingerprints"}

const (
	pemDerived    = "KONTIKI DERIVED KEY"
	headerPurpose = "Purpose"
)

// Successor makes the authority that is to follow.
func (ca *CA) Successor() (*CA, error) {
	next, err := makeCA(ca.ClusterID(), ca)
	if err != nil {
		return nil, fmt.Errorf("make a new authority: %w", err)
	}
	keyPEM := next.Key
	for _, purpose := range stablePurposes {
		derived, err := ca.DeriveKey(purpose)
		if err != nil {
			return nil, err
		}
		keyPEM = append(keyPEM, pem.EncodeToMemory(&pem.Block{Type: pemDerived, Headers: map[string]string{headerPurpose: purpose}, Bytes: derived})...)
	}
	cross, err := ca.crossSign(next)
	if err != nil {
		return nil, fmt.Errorf("cross-sign the new CA: %w", err)
	}
	return ParseCA(next.Cert, append(keyPEM, cross...))
}

// endorse gives the extension for the certificate of a successor with this public key.
func (ca *CA) endorse(key *ecdsa.PublicKey) (pkix.Extension, error) {
	public, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return pkix.Extension{}, err
	}
	signature, err := ecdsa.SignASN1(rand.Reader, ca.key, successionDigest(public))
	if err != nil {
		return pkix.Extension{}, err
	}
	value, err := asn1.Marshal(predecessor{ca.cert.Raw, signature})
	return pkix.Extension{Id: succession, Value: value}, err
}

// before gives the authority that has endorsed this one, nil when there is none, or when its signature is not good.
func before(c *x509.Certificate) *x509.Certificate {
	for _, e := range c.Extensions {
		if !e.Id.Equal(succession) {
			continue
		}
		var p predecessor
		if rest, err := asn1.Unmarshal(e.Value, &p); err != nil || len(rest) > 0 {
			return nil
		}
		old, err := x509.ParseCertificate(p.Certificate)
		if err != nil || !old.IsCA || clusterOf(old) != clusterOf(c) {
			return nil
		}
		key, ok := old.PublicKey.(*ecdsa.PublicKey)
		if !ok || !ecdsa.VerifyASN1(key, successionDigest(c.RawSubjectPublicKeyInfo), p.Signature) {
			return nil
		}
		return old
	}
	return nil
}

// follows reports whether an authority is the one with the fingerprint, or came after it.
func follows(c *x509.Certificate, caFingerprint string) bool {
	for range mostGenerations {
		if c == nil {
			return false
		}
		if fingerprint(c) == caFingerprint {
			return true
		}
		c = before(c)
	}
	return false
}

// Follows reports whether the authority is the one with the fingerprint, or came after it.
func (ca *CA) Follows(caFingerprint string) bool { return follows(ca.cert, caFingerprint) }

// derivedKeys reads the keys that an authority has taken over, by purpose.
func derivedKeys(keyPEM []byte) map[string][]byte {
	out := map[string][]byte{}
	for block, rest := pem.Decode(keyPEM); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == pemDerived {
			out[block.Headers[headerPurpose]] = block.Bytes
		}
	}
	return out
}

// JoinPEM gives several authorities as one text each of certificates and keys, which ParseAuthorities reads.
func JoinPEM(all []*CA) (certPEM, keyPEM []byte) {
	for _, ca := range all {
		certPEM, keyPEM = append(certPEM, ca.Cert...), append(keyPEM, ca.Key...)
	}
	return certPEM, keyPEM
}

// ParseAuthorities reads one authority or several. A certificate without its key, and a key without its certificate, are left out: the
// files of the two are written one after the other. Without any that is whole the error is that of ParseCA.
func ParseAuthorities(certPEM, keyPEM []byte) ([]*CA, error) {
	certs, keys := split(certPEM, pemCert), split(keyPEM, pemKey)
	var all []*CA
	for _, cert := range certs {
		for _, key := range keys {
			if ca, err := ParseCA(cert, key); err == nil {
				all = append(all, ca)
				break
			}
		}
	}
	if len(all) > 0 {
		return all, nil
	}
	ca, err := ParseCA(certPEM, keyPEM)
	return []*CA{ca}, err
}

// split gives the parts of a text that begin with a block of the type each.
func split(text []byte, begin string) (parts [][]byte) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == begin {
			parts = append(parts, nil)
		}
		if len(parts) > 0 {
			parts[len(parts)-1] = append(parts[len(parts)-1], pem.EncodeToMemory(block)...)
		}
	}
	return parts
}
