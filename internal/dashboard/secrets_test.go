package dashboard_test

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"

	"kontiki/api"
	"kontiki/fsm"
)

// sealer encrypts values like package secret, with a key derived from the scope.
type sealer struct{}

func (sealer) box(scope string) cipher.AEAD {
	key := sha256.Sum256([]byte(scope))
	block, err := aes.NewCipher(key[:])
	if err != nil {
		panic(err) // the key has the right length
	}
	box, err := cipher.NewGCM(block)
	if err != nil {
		panic(err) // the block size is valid
	}
	return box
}

func (x sealer) SealSecret(_ context.Context, scope, value string) (fsm.Sealed, error) {
	box := x.box(scope)
	nonce := sha256.Sum256([]byte(value))
	return fsm.Sealed{Key: "key-1", Box: box.Seal(nonce[:box.NonceSize()], nonce[:box.NonceSize()], []byte(value), nil)}, nil
}

func (x sealer) OpenSecret(_ context.Context, scope string, sealed fsm.Sealed) (string, error) {
	box := x.box(scope)
	n := box.NonceSize()
	value, err := box.Open(nil, sealed.Box[:n], sealed.Box[n:], nil)
	return string(value), err
}

func (x sealer) SealEnv(ctx context.Context, env map[string]string) (map[string]fsm.Sealed, error) {
	out := map[string]fsm.Sealed{}
	for name, value := range env {
		var err error
		if out[name], err = x.SealSecret(ctx, "env", value); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (sealer) Rotate(context.Context, func(context.Context, fsm.Body) (fsm.Result, error)) (api.SecretsRotated, error) {
	return api.SecretsRotated{Key: "key-2"}, nil
}

// anyGit accepts every repository URL.
func anyGit(url, _ string, _ fsm.SourceRules) (string, error) { return url, nil }
