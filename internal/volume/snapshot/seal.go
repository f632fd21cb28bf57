package snapshot

import (
	"crypto/rand"
	"fmt"
)

// sealVersion is the first byte of a sealed file.
const sealVersion = 1

// Seal encrypts a file that is stored beside the snapshots, such as a database's WAL. The result can be opened only under the same name.
func (k Key) Seal(name string, content []byte) []byte {
	head := make([]byte, 1+saltSize, 1+saltSize+len(content)+16)
	head[0] = sealVersion
	rand.Read(head[1:])
	return k.cipher(head[1:]).Seal(head, nonce(0), content, []byte(name))
}

// Open reverses Seal. It overwrites sealed.
func (k Key) Open(name string, sealed []byte) ([]byte, error) {
	if len(sealed) < 1+saltSize || sealed[0] != sealVersion {
		return nil, fmt.Errorf("%s is damaged, or has the format of a later version", name)
	}
	body := sealed[1+saltSize:]
	content, err := k.cipher(sealed[1:1+saltSize]).Open(body[:0], nonce(0), body, []byte(name))
	if err != nil {
		return nil, fmt.Errorf("%s is damaged: %w", name, err)
	}
	return content, nil
}
