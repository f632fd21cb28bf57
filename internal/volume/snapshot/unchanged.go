package snapshot

import (
	"context"
	"crypto/sha256"
	"io"
	"reflect"
)

// sameAsPrevious reports whether root describes exactly what the previous snapshot does, and that snapshot is intact. Its packs
// have been checked already, because root shares them.
func (b *Builder) sameAsPrevious(ctx context.Context, root Root) bool {
	old, err := b.store.root(b.previous)
	if err != nil || old.Version != root.Version || old.Manifest.Size != root.Manifest.Size || !reflect.DeepEqual(old.Packs, root.Packs) ||
		b.store.verify(ctx, old.Manifest.Digest) != nil {
		return false
	}
	was, oldErr := b.manifestSum(old)
	is, err := b.manifestSum(root)
	return oldErr == nil && err == nil && was == is
}

// manifestSum returns the checksum of a manifest's content. Unlike the file's digest, it does not depend on the salt.
func (b *Builder) manifestSum(root Root) (string, error) {
	f, err := b.store.Blobs.Get(root.Manifest.Digest)
	if err != nil {
		return "", err
	}
	defer f.Close()
	frames, err := newFrameReader(b.key, f)
	if err != nil {
		return "", err
	}
	sum := sha256.New()
	_, err = io.Copy(sum, frames)
	return string(sum.Sum(nil)), err
}
