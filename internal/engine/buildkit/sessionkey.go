package buildkit

import (
	"crypto/rand"
	"hash/maphash"
	"sync"
)

// maxTrackedFiles limits the memory of sessionKeys to about 10 MB.
const maxTrackedFiles = 250_000

// sessionKeys chooses the keys under which BuildKit caches build contexts. For a key that it knows, BuildKit fetches
// only the files whose metadata has changed, and so misses a change that keeps the size and time. A key is therefore
// reused only while these identify the content of every file that was offered under it. The zero value is ready to use.
type sessionKeys struct {
	mu     sync.Mutex
	scopes map[string]*sessionKey
	files  int // total number of tracked files
}

type sessionKey struct {
	key   string
	files map[fileVersion]uint64 // content hashes
}

// fileVersion is a hash of a file's path, size and time.
type fileVersion uint64

// contentSeed is random, so that hash collisions cannot be prepared.
var contentSeed = maphash.MakeSeed()

func (e contextEntry) version() fileVersion {
	type version struct {
		path       string
		size, time int64
	}
	return fileVersion(maphash.Comparable(contentSeed, version{e.stat.Path, e.stat.Size, e.stat.ModTime}))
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
		s.files[e.version()] = e.sum
	}
	k.files += len(s.files)
	return s.key
}

// conflicts reports whether BuildKit could mistake a file of the tree for a different one that it has cached.
func (s *sessionKey) conflicts(tree *buildContext) bool {
	for _, e := range tree.entries {
		if sum, ok := s.files[e.version()]; ok && sum != e.sum {
			return true
		}
	}
	return false
}
