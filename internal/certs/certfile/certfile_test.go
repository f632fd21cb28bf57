package certfile

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"math/big"
	"slices"
	"strings"
	"testing"

	"github.com/smallstep/pkcs7"
	"software.sslmate.com/src/go-pkcs12"

	"kontiki/errs"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func block(label string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
}

// utf16 encodes ASCII text with a byte order mark.
func utf16(text string, bigEndian bool) string {
	if bigEndian {
		return "\xfe\xff\x00" + strings.Join(strings.Split(text, ""), "\x00")
	}
	return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
}

// fixture is a key with two certificates.
type fixture struct {
	key          *ecdsa.PrivateKey
	certificates []*x509.Certificate
}

func newFixture() fixture {
	f := fixture{key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	for serial := range int64(2) {
		c := &x509.Certificate{SerialNumber: big.NewInt(serial + 1), DNSNames: []string{"shop.example.org"}}
		f.certificates = append(f.certificates, must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, c, c, f.key.Public(), f.key)))))
	}
	return f
}

func (f fixture) pfx(e *pkcs12.Encoder, password string) string {
	return string(must(e.WithIterations(1).Encode(f.key, f.certificates[0], f.certificates[1:], password)))
}

type sample struct {
	name, file, password string
	certificates, keys   int
}

func (f fixture) samples() []sample {
	a, b := block("CERTIFICATE", f.certificates[0].Raw), block("CERTIFICATE", f.certificates[1].Raw)
	der := slices.Concat(f.certificates[0].Raw, f.certificates[1].Raw)
	pkcs8, p7b := must(x509.MarshalPKCS8PrivateKey(f.key)), must(pkcs7.DegenerateCertificate(der))
	key := block("PRIVATE KEY", pkcs8)
	return []sample{
		{"PEM", a + b + key, "", 2, 1},
		{"byte order marks", "\ufeff" + a + "\ufeff" + b, "", 2, 0},
		{"UTF-16LE", utf16(a+b+key, false), "", 2, 1},
		{"UTF-16BE", utf16(a+b, true), "", 2, 0},
		{"UTF-16 joined with UTF-8", utf16(a, false) + b, "", 2, 0},
		{"CRLF", strings.ReplaceAll(a+b, "\n", "\r\n"), "", 2, 0},
		{"CR", strings.ReplaceAll(a+b, "\n", "\r"), "", 2, 0},
		{"no newline between files", strings.TrimSpace(a) + strings.TrimSpace(b) + key, "", 2, 1},
		{"pasted as one line", strings.ReplaceAll(a+key, "\n", " "), "", 1, 1},
		{"copied from YAML", "  " + strings.ReplaceAll(a, "\n", "\n  "), "", 1, 0},
		{"copied from JSON", string(must(json.Marshal(a + key))), "", 1, 1},
		{"duplicates", a + a + b + a, "", 2, 0},
		{"openssl output in Latin-1", "0 s:CN = caf\xe9\n" + a + "Bag Attributes\n" + b, "", 2, 0},
		{"trust settings", block("TRUSTED CERTIFICATE", append(slices.Clone(f.certificates[0].Raw), 0x30, 0)), "", 1, 0},
		{"EC parameters", block("EC PARAMETERS", []byte{6, 0}) + block("EC PRIVATE KEY", must(x509.MarshalECPrivateKey(f.key))), "", 0, 1},
		{"key and CSR", key + block("CERTIFICATE REQUEST", []byte{0}), "", 0, 1},
		{"Kubernetes secret", base64.StdEncoding.EncodeToString([]byte(a+b)) + "\n", "", 2, 0},
		{"DER", string(der), "", 2, 0},
		{"DER key", string(pkcs8), "", 0, 1},
		{"P7B", string(p7b), "", 2, 0},
		{"P7B in PEM", block("PKCS7", p7b), "", 2, 0},
		{"P7B from a Microsoft CA", block("CERTIFICATE", p7b), "", 2, 0},
		{"PFX with AES", f.pfx(pkcs12.Modern2023, "pässword"), "pässword", 2, 1},
		{"PFX with RC2", f.pfx(pkcs12.LegacyRC2, "secret"), "secret", 2, 1},
		{"PFX with an empty password", f.pfx(pkcs12.LegacyDES, ""), "", 2, 1},
		{"unknown format", "<html>Sign in</html>", "", 0, 0},
	}
}

func TestReadAcceptsCommonFormats(t *testing.T) {
	f := newFixture()
	for _, s := range f.samples() {
		var sent string // as the API receives it
		if err := json.Unmarshal(must(json.Marshal(Encode([]byte(s.file)))), &sent); err != nil {
			t.Fatal(err)
		}
		got, err := Read(sent, s.password)
		if err != nil || !slices.EqualFunc(got.Certificates, f.certificates[:s.certificates], (*x509.Certificate).Equal) ||
			len(got.Keys) != s.keys || s.keys > 0 && !f.key.Equal(got.Keys[0]) {
			t.Errorf("%s: %d certificates, %d keys, %v", s.name, len(got.Certificates), len(got.Keys), err)
		}
	}
}

func TestReadNamesTheCause(t *testing.T) {
	f := newFixture()
	a, pfx := block("CERTIFICATE", f.certificates[0].Raw), f.pfx(pkcs12.Modern2023, "secret")
	for _, tt := range []struct{ file, password, want string }{
		{a[:200] + a, "", "PEM block 1 is truncated"},
		{a + a[:100] + "!" + a[100:], "", "PEM block 2 is truncated or damaged"},
		{a + block("CERTIFICATE", f.certificates[1].Raw[:99]), "", "cannot parse certificate 2"},
		{strings.Repeat(a, maxItems+1), "", "more than 50"},
		{block("NEW CERTIFICATE REQUEST", []byte{0}), "", "signing request"},
		{block("OPENSSH PRIVATE KEY", []byte{0}), "", "SSH key"},
		{block("ENCRYPTED PRIVATE KEY", []byte{0}), "", "encrypted with a password"},
		{block("PRIVATE KEY", []byte{0}), "", "cannot parse the private key"},
		{pfx, "", "requires a password"},
		{pfx, "wrong", "incorrect password"},
		{pfx[:300], "secret", "cannot read the PFX file"},
	} {
		_, err := Read(Encode([]byte(tt.file)), tt.password)
		if err == nil || !strings.Contains(err.Error(), tt.want) || errs.From(err).Hint == "" {
			t.Errorf("got %v, want %q with a hint", err, tt.want)
		}
	}
}

func TestReadLimitsPFXIterations(t *testing.T) {
	f := newFixture()
	for name, e := range map[string]*pkcs12.Encoder{"DES": pkcs12.LegacyDES, "AES": pkcs12.Modern2023, "PBMAC1": pkcs12.Modern2026} {
		pfx := must(e.WithIterations(100).Encode(f.key, f.certificates[0], nil, "secret"))
		if got := iterations(pfx, maxDepth); got < 300 || got > 301 { // PBMAC1 may have an unused count of 1
			t.Errorf("%s: %d iterations, want 100 each for the MAC, the certificates and the key", name, got)
		}
	}
	var pfx pfxFile
	must(asn1.Unmarshal([]byte(f.pfx(pkcs12.Modern2023, "secret")), &pfx))
	pfx.MAC.Iterations = maxIterations + 1
	if _, err := Read(Encode(must(asn1.Marshal(pfx))), "secret"); err == nil || !strings.Contains(err.Error(), "key derivation iterations") {
		t.Errorf("got %v, want an error about the iterations", err)
	}
}

// FuzzRead checks that every error is explained, and that the certificates read from any file survive conversion to PEM.
func FuzzRead(f *testing.F) {
	for _, s := range newFixture().samples() {
		f.Add([]byte(s.file), s.password)
	}
	f.Fuzz(func(t *testing.T, file []byte, password string) {
		got, err := Read(Encode(file), password)
		if err != nil {
			if e := errs.From(err); e.Code != errs.Invalid || e.Hint == "" {
				t.Fatalf("unexplained error: %+v", e)
			}
			return
		}
		var text bytes.Buffer
		for _, c := range got.Certificates {
			text.WriteString(block("CERTIFICATE", c.Raw))
		}
		if again, err := Read(text.String(), ""); err != nil || !slices.EqualFunc(again.Certificates, got.Certificates, (*x509.Certificate).Equal) {
			t.Fatalf("%d certificates became %d: %v", len(got.Certificates), len(again.Certificates), err)
		}
	})
}
