package certfile

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math"
	"strings"
	"testing"

	"software.sslmate.com/src/go-pkcs12"
)

func algorithm[T any](id asn1.ObjectIdentifier, parameters T) pkix.AlgorithmIdentifier {
	return pkix.AlgorithmIdentifier{Algorithm: id, Parameters: asn1.RawValue{FullBytes: must(asn1.Marshal(parameters))}}
}

// pbes2 describes AES-128-CBC with a key from PBKDF2. The salt and the IV are 16 zero bytes.
func pbes2(count int64) pkix.AlgorithmIdentifier {
	type derivation struct {
		Salt  []byte
		Count int64
	}
	return algorithm(asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 13}, []pkix.AlgorithmIdentifier{
		algorithm(asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 12}, derivation{make([]byte, 16), count}),
		algorithm(asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 1, 2}, make([]byte, 16))})
}

func encryptedPart(bags []contentInfo, password string) contentInfo {
	data := must(asn1.Marshal(bags))
	padding := 16 - len(data)%16
	data = append(data, bytes.Repeat([]byte{byte(padding)}, padding)...)
	key := must(pbkdf2.Key(sha1.New, password, make([]byte, 16), 1, 16))
	cipher.NewCBCEncrypter(must(aes.NewCipher(key)), make([]byte, 16)).CryptBlocks(data, data)
	var encrypted struct {
		Version int
		Info    struct {
			Type      asn1.ObjectIdentifier
			Algorithm pkix.AlgorithmIdentifier
			Data      []byte `asn1:"tag:0"`
		}
	}
	encrypted.Info.Type, encrypted.Info.Algorithm, encrypted.Info.Data = oidData, pbes2(1), data
	return contentInfo{asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 6}, explicit(must(asn1.Marshal(encrypted)))}
}

func TestIterationsCannotBeHiddenInAnEncryptedPart(t *testing.T) {
	var (
		file               pfxFile
		safe, octets       []byte
		parts, certsInBags []contentInfo
	)
	must(asn1.Unmarshal([]byte(newFixture().pfx(pkcs12.Passwordless, "")), &file))
	must(asn1.Unmarshal(file.Content.Content.Bytes, &safe))
	must(asn1.Unmarshal(safe, &parts))
	must(asn1.Unmarshal(parts[0].Content.Bytes, &octets))
	must(asn1.Unmarshal(octets, &certsInBags))
	endless := contentInfo{asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 10, 1, 2}, explicit(must(asn1.Marshal(struct {
		Algorithm pkix.AlgorithmIdentifier
		Data      []byte
	}{pbes2(math.MaxInt64), make([]byte, 16)})))}

	for _, c := range []struct {
		password string
		encoded  []byte
	}{{"sécret", bmpString("sécret")}, {strings.Repeat("long", 20), bmpString(strings.Repeat("long", 20))}, {"", bmpString("")}, {"", nil}} {
		read := func(bags ...contentInfo) error {
			_, err := Read(Encode(must(encodePFX([]contentInfo{encryptedPart(bags, c.password), parts[1]}, c.encoded))), c.password)
			return err
		}
		if err := read(certsInBags[0], endless); err == nil || !strings.Contains(err.Error(), "other than certificates") {
			t.Errorf("a hidden key, with password %q: %v", c.password, err)
		}
		if err := read(certsInBags...); err != nil {
			t.Errorf("only certificates, with password %q: %v", c.password, err)
		}
	}
}
