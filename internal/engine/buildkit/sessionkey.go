package buildkit

import (
	"crypto/rand"
	"hash/maphash"
	"io/fs"
	"sync"
)

// maxTrackedFiles limits the memory of sessionKeys to about 10 MB.
const maxTrackedFiles = 250_000

// sessionKeys chooses the keys under which BuildKit caches build contexts. Reusing a key saves transfers, but BuildKit
// then misses two kinds of change. It does not fetch a file whose content changed while its size and modification time
// stayed the same. It also ignores a change of a directory's mode (moby/buildkit#7176), so a COPY stays cached.
// sessionKeys detects both and switches to a new key. The zero value is ready to use.
type sessionKeys struct {
	mu     sync.Mutex
	scopes map[string]*sessionKey
	files  int // total number of tracked files
}

type sessionKey struct {
	key   string
	files map[fileVersion]uint64 // content hashes of files, and modes of directories
}

// fileVersion is a hash of a file's path, size and time, or of a directory's path.
type fileVersion uint64

// contentSeed is random, so that hash collisions cannot be prepared.
var contentSeed = maphash.MakeSeed()

// version returns a hash of the metadata that BuildKit uses to detect changes, and the value that BuildKit does not
// check: a file's content hash or a directory's mode. If only the second result changes, BuildKit's cache is stale.
func (e contextEntry) version() (fileVersion, uint64) {
	type version struct {
		path       string
		size, time int64
	}
	if fs.FileMode(e.stat.Mode).IsDir() {
		return fileVersion(maphash.String(contentSeed, e.stat.Path)), uint64(e.stat.Mode)
	}
	return fileVersion(maphash.Comparable(contentSeed, version{e.stat.Path, e.stat.Size, e.stat.ModTime})), e.sum
}

// choose returns the key for a build context. Different scopes never share a key.
func (k *sessionKeys) choose(scope string, tree *buildContext) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.scopes == nil || k.files > maxTrackedFiles {
		k.scopes, k.files = map[string]*sessionKey{}, 0
	}
	s := k.scopes[scope]
	if s != nil && s.conflicts(tree) {
		k.files, s = k.files-len(s.files), nil
	}
	if s == nil {
		s = &sessionKey{key: scope + "/" + rand.Text(), files: map[fileVersion]uint64{}}
		k.scopes[scope] = s
	}
	k.files -= len(s.files)
	for _, e := range tree.entries {
		version, sum := e.version()
		s.files[version] = sum
	}
	k.files += len(s.files)
	return s.key
}

// conflicts reports whether BuildKit could mistake an entry of the tree for a different one that it has cached.
func (s *sessionKey) conflicts(tree *buildContext) bool {
	for _, e := range tree.entries {
		version, sum := e.version()
		if before, ok := s.files[version]; ok && before != sum {
			return true
		}
	}
	return false
}
