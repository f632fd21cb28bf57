package secret

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"fmt"

	"kontiki/errs"
)

// A box is a version byte, and then what AES-256-GCM gives: nonce, ciphertext and tag.
const (
	boxVersion = 1
	padding    = 32   // values are padded to a multiple of this, bytes
	padMark    = 0x80 // ends the value; zeros follow
)

// Seal closes a value with the key of that ID, for one scope. A key that is not here is KeyMissing.
func (k *Keyring) Seal(keyID string, plain []byte, scope string) ([]byte, error) {
	gcm, err := k.cipher(keyID)
	if err != nil {
		return nil, err
	}
	return gcm.Seal([]byte{boxVersion}, nil, pad(plain), []byte(scope)), nil
}

// Open gives the value in a box. A key that is not here is KeyMissing; a box that was not sealed with this key for this
// scope, or is damaged, is Invalid.
func (k *Keyring) Open(keyID string, box []byte, scope string) ([]byte, error) {
	gcm, err := k.cipher(keyID)
	if err != nil {
		return nil, err
	}
	if len(box) > 0 && box[0] == boxVersion {
		if padded, err := gcm.Open(nil, nil, box[1:], []byte(scope)); err == nil {
			if plain, ok := unpad(padded); ok {
				return plain, nil
			}
		}
	}
	return nil, errs.New(errs.Invalid, "the value %q cannot be decrypted with key %q", scope, errs.Clip(keyID)).
		WithHint("the stored value is damaged or belongs to another object: set the value again")
}

func (k *Keyring) cipher(keyID string) (cipher.AEAD, error) {
	key := k.all()[keyID]
	if key == nil {
		return nil, missing(keyID)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("use key %s: %w", keyID, err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// pad adds the mark and zeros up to the next multiple.
func pad(plain []byte) []byte {
	out := make([]byte, (len(plain)/padding+1)*padding)
	out[copy(out, plain)] = padMark
	return out
}

func unpad(padded []byte) ([]byte, bool) {
	return bytes.CutSuffix(bytes.TrimRight(padded, "\x00"), []byte{padMark})
}
