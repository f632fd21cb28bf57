package blob

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
	"kontiki/internal/blob/chunk"
)

// chunkingStore opens a store that writes chunks. It does not sync, because that would flush other tests' files too.
func chunkingStore(t *testing.T, dir string) *Store {
	t.Helper()
	testtier.Slow(t)
	s, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	syncer, err := NewSyncer(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syncer.Close() })
	syncer.sync = func(int) error { return nil }
	s.ShareSyncs(syncer)
	s.EnableChunking(func() bool { return true })
	return s
}

var base = sync.OnceValue(func() string {
	b := make([]byte, chunk.Threshold+1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	copy(b[1024+257:], "ustar")                // gives the first chunk a patch
	return string(b)
})

// version returns content that differs from other versions only in its last chunk.
func version(n int) string { return base() + fmt.Sprint(n) }

func wantContent(t *testing.T, s *Store, content string) {
	t.Helper()
	f, err := s.Get(digestOf(content))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if got, err := io.ReadAll(f); err != nil || string(got) != content {
		t.Fatalf("read %d of %d bytes, or wrong ones: %v", len(got), len(content), err)
	}
}

func poolSize(t *testing.T, s *Store) (size int64) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(s.dir, poolDir))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		info, err := e.Info()
		if err != nil {
			t.Fatal(err)
		}
		size += info.Size()
	}
	return size
}

// firstChunk returns the path of the first chunk of a blob, which all versions share.
func firstChunk(t *testing.T, s *Store, content string) string {
	t.Helper()
	f, err := s.Get(digestOf(content))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	return filepath.Join(f.(*chunkedFile).root.Name(), f.(*chunkedFile).chunks[0].Sum.String())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func damage(t *testing.T, path string) {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	b[len(b)/2] ^= 1
	must(t, os.WriteFile(path, b, 0o600))
}

// deltaOf returns a delta that omits the given chunks.
func deltaOf(t *testing.T, content string, omit chunk.Set) io.Reader {
	t.Helper()
	var out bytes.Buffer
	w := chunk.NewWriter(&out)
	split := chunk.NewSplitter(func(c chunk.Chunk) error {
		if omit[c.Sum] {
			c.Data = nil
		}
		return w.Write(c)
	})
	_, err := io.WriteString(split, content)
	must(t, errors.Join(err, split.Close(), w.Close()))
	return &out
}

func TestVersionsShareChunksUntilTheLastIsRemoved(t *testing.T) {
	s := chunkingStore(t, t.TempDir())
	first, second := mustPut(t, s, version(1)), mustPut(t, s, version(2))
	if size := poolSize(t, s); size > first.Size+chunk.MaxSize {
		t.Errorf("two versions of %d bytes take %d", first.Size, size)
	}
	if refs, err := s.List(); err != nil || len(refs) != 2 || refs[0].Size != int64(len(version(1))) {
		t.Errorf("listed %v: %v", refs, err)
	}
	wantCode(t, s.RemoveOlder(first.Digest, time.Hour), errs.Conflict)
	must(t, s.Remove(first.Digest))
	wantContent(t, s, version(2))

	hold, err := s.Hold()
	must(t, err)
	must(t, hold.Add(second.Digest))
	f, err := s.Get(second.Digest)
	must(t, err)
	must(t, errors.Join(s.Remove(second.Digest), s.SweepChunks()))
	part := make([]byte, 300_000) // begins inside the patch and spans chunks
	if _, err := f.ReadAt(part, 1024+140); err != nil || string(part) != version(2)[1024+140:][:len(part)] {
		t.Errorf("an open blob is unreadable after its removal: %v", err)
	}
	must(t, f.Close())
	wantContent(t, hold.Store, version(2))
	must(t, errors.Join(hold.Release(), s.SweepChunks()))
	if size := poolSize(t, s); size != 0 {
		t.Errorf("%d bytes of chunks remain", size)
	}
	wantNoTemps(t, s)
}

// Services with the same build save their images at the same time.
func TestConcurrentWritersShareChunks(t *testing.T) {
	s := chunkingStore(t, t.TempDir())
	var writers sync.WaitGroup
	for n := range 4 {
		writers.Go(func() {
			if _, err := s.Put(t.Context(), strings.NewReader(version(n%3)), 0); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	for n := range 3 {
		wantContent(t, s, version(n))
		dir := filepath.Dir(firstChunk(t, s, version(n)))
		entries, err := os.ReadDir(dir)
		must(t, err)
		for _, e := range entries {
			own, _ := e.Info()
			if pooled, _ := os.Stat(s.pooled(e.Name())); e.Name() != indexFile && !os.SameFile(own, pooled) {
				t.Errorf("version %d has its own copy of chunk %s", n, e.Name())
			}
		}
	}
	wantNoTemps(t, s)
}

func TestFailedChunkedWriteLeavesNothing(t *testing.T) {
	s := chunkingStore(t, t.TempDir())
	_, err := s.PutExpect(t.Context(), digestOf("other"), -1, strings.NewReader(version(1)))
	wantCode(t, err, errs.Digest)
	_, err = s.PutDelta(t.Context(), deltaOf(t, version(1), nil), nil, chunk.Threshold)
	wantCode(t, err, errs.TooLarge)
	_, err = s.PutDelta(t.Context(), io.MultiReader(io.LimitReader(deltaOf(t, version(1), nil), 900_000), iotest.ErrReader(io.ErrClosedPipe)), nil, 0)
	wantCode(t, err, errs.Unavailable)
	if refs, err := s.List(); err != nil || len(refs) > 0 || poolSize(t, s) > 0 {
		t.Errorf("blobs %v and %d bytes of chunks remain: %v", refs, poolSize(t, s), err)
	}
	wantNoTemps(t, s)
}

func TestDeltaMayUseOnlyAllowedIntactChunks(t *testing.T) {
	s := chunkingStore(t, t.TempDir())
	chunks, err := s.Chunks(mustPut(t, s, version(1)).Digest, digestOf("missing"), mustPut(t, s, "small").Digest)
	must(t, err)
	_, forbidden := s.PutDelta(t.Context(), deltaOf(t, version(1), chunks), nil, 0)
	_, unknown := chunkingStore(t, t.TempDir()).PutDelta(t.Context(), deltaOf(t, version(1), chunks), chunks, 0)
	if wantCode(t, forbidden, errs.Conflict); forbidden.Error() != unknown.Error() {
		t.Errorf("the error reveals that the store has the chunk: %q, %q", forbidden, unknown)
	}
	_, err = s.PutDelta(t.Context(), deltaOf(t, version(2), chunks), chunks, 0)
	must(t, err)
	wantContent(t, s, version(2))
	damage(t, firstChunk(t, s, version(1)))
	_, err = s.PutDelta(t.Context(), deltaOf(t, version(3), chunks), chunks, 0)
	wantCode(t, err, errs.Conflict)
}

// metered serves a store and counts the body bytes in both directions.
func metered(t *testing.T, h http.Handler) (string, *atomic.Int64) {
	t.Helper()
	var total atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		res := httptest.NewRecorder()
		h.ServeHTTP(res, r)
		total.Add(int64(len(body) + res.Body.Len()))
		maps.Copy(w.Header(), res.Header())
		w.WriteHeader(res.Code)
		_, _ = res.Body.WriteTo(w) // the client reports a failure
	}))
	t.Cleanup(server.Close)
	return server.URL, &total
}

func TestNodesCopyOnlyMissingChunks(t *testing.T) {
	for _, method := range []string{"push", "fetch"} {
		from, to := chunkingStore(t, t.TempDir()), chunkingStore(t, t.TempDir())
		url, sent := metered(t, Handler(map[string]*Store{"push": to, "fetch": from}[method]))
		transfer := func(n int) int64 {
			t.Helper()
			sent.Store(0)
			digest := mustPut(t, from, version(n)).Digest
			if method == "push" {
				must(t, from.Push(t.Context(), http.DefaultClient, url, digest))
			} else {
				_, err := to.Fetch(t.Context(), http.DefaultClient, url, digest)
				must(t, err)
			}
			wantContent(t, to, version(n))
			return sent.Load()
		}
		if first, second := transfer(1), transfer(2); first < chunk.Threshold || second > chunk.Threshold/3 {
			t.Errorf("%s: sent %d bytes, then %d", method, first, second)
		}
		damage(t, firstChunk(t, to, version(1)))
		transfer(3)
		wantContent(t, to, version(1))
	}
}

// An earlier version ignores the query and rejects POST. Its blobs are files of any size.
func TestChunkedBlobsAreCopiedToAndFromEarlierVersions(t *testing.T) {
	s, old := chunkingStore(t, t.TempDir()), openStore(t)
	url, _ := metered(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.RawQuery = ""
		Handler(old).ServeHTTP(w, r)
	}))
	must(t, s.Push(t.Context(), http.DefaultClient, url, mustPut(t, s, version(1)).Digest))
	_, err := s.Fetch(t.Context(), http.DefaultClient, url, mustPut(t, old, version(2)).Digest)
	must(t, err)
	wantContent(t, s, version(2))
	url, _ = metered(t, Handler(s))
	_, err = old.Fetch(t.Context(), http.DefaultClient, url, mustPut(t, s, version(3)).Digest)
	must(t, err)
	if _, err := os.Stat(filepath.Join(old.dir, poolDir)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a store without chunking wrote chunks: %v", err)
	}
	upgraded := chunkingStore(t, old.dir)
	mustPut(t, upgraded, version(1))
	for n := 1; n <= 3; n++ {
		wantContent(t, upgraded, version(n))
	}
	wantNoTemps(t, upgraded)
}

func TestRefetchRepairsAChunkedBlob(t *testing.T) {
	good := chunkingStore(t, t.TempDir())
	digest := mustPut(t, good, version(1)).Digest
	url, _ := metered(t, Handler(good))
	s := chunkingStore(t, t.TempDir())
	mustPut(t, s, version(1))
	mustPut(t, s, version(2))
	path := firstChunk(t, s, version(1))
	index := filepath.Join(filepath.Dir(path), indexFile)
	for name, harm := range map[string]func(){
		"changed chunk":   func() { damage(t, path) },
		"truncated chunk": func() { must(t, os.Truncate(path, 1)) },
		"deleted chunk":   func() { must(t, os.Remove(path)) },
		"changed index":   func() { damage(t, index) },
		"deleted index":   func() { must(t, os.Remove(index)) },
	} {
		t.Run(name, func(t *testing.T) {
			harm()
			wantCode(t, s.Verify(t.Context(), digest, nil), errs.Digest)
			must(t, s.Refetch(t.Context(), http.DefaultClient, url, digest))
			wantContent(t, s, version(1))
			wantContent(t, s, version(2))
			wantNoTemps(t, s)
		})
	}
}

func TestFetchReplacesABlobWithoutAnIndex(t *testing.T) {
	good, s := chunkingStore(t, t.TempDir()), chunkingStore(t, t.TempDir())
	url, _ := metered(t, Handler(good))
	digest := mustPut(t, good, version(1)).Digest
	path, err := s.path(digest)
	must(t, errors.Join(err, os.MkdirAll(path, 0o700)))
	_, err = s.Fetch(t.Context(), http.DefaultClient, url, digest)
	must(t, err)
	wantContent(t, s, version(1))
	wantNoTemps(t, s)
}

// The fault point follows the sync that makes the removal durable, and precedes the deletion of the chunks.
func TestLastReaderSyncsARemovalBeforeDeletingChunks(t *testing.T) {
	if dir := os.Getenv("KONTIKI_TEST_STORE"); dir != "" {
		s := chunkingStore(t, dir)
		digest := mustPut(t, s, version(1)).Digest
		f, err := s.Get(digest)
		must(t, err)
		must(t, errors.Join(s.Remove(digest), f.Close()))
		return
	}
	const point = "artifact.chunk.remove"
	s, marks := chunkingStore(t, t.TempDir()), t.TempDir()
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "KONTIKI_TEST_STORE="+s.dir, "KONTIKI_FAULT="+point+"=kill", "KONTIKI_FAULT_DIR="+marks)
	out, err := child.CombinedOutput()
	if _, fired := os.Stat(filepath.Join(marks, point+".fired")); err == nil || fired != nil {
		t.Fatalf("%s did not fire: %v\n%s", point, err, out)
	}
	s = chunkingStore(t, s.dir)
	_, err = s.Stat(digestOf(version(1)))
	wantCode(t, err, errs.NotFound)
	wantNoTemps(t, s)
}

// A delta may be rejected when its base is removed, but a blob that was stored is always complete.
func TestGarbageCollectionDuringUploads(t *testing.T) {
	s := chunkingStore(t, t.TempDir())
	for n := range 3 {
		old := mustPut(t, s, version(2*n)).Digest
		chunks, err := s.Chunks(old)
		must(t, err)
		next := version(2*n + 1)
		delta := deltaOf(t, next, chunks)
		var collector sync.WaitGroup
		collector.Go(func() {
			if err := errors.Join(s.Remove(old), s.SweepChunks()); err != nil {
				t.Error(err)
			}
		})
		_, err = s.PutDelta(t.Context(), delta, chunks, 0)
		if errs.CodeOf(err) == errs.Conflict {
			_, err = s.PutDelta(t.Context(), deltaOf(t, next, nil), nil, 0)
		}
		collector.Wait()
		must(t, errors.Join(err, s.SweepChunks()))
		wantContent(t, s, next)
		must(t, s.Remove(digestOf(next)))
	}
	must(t, s.SweepChunks())
	if size := poolSize(t, s); size != 0 {
		t.Errorf("%d bytes of chunks remain", size)
	}
}

// The process is killed while it stores version 2, which repairs a chunk of version 1, or while it removes version 2.
func TestCrashAtEveryChunkFaultPoint(t *testing.T) {
	work := func(s *Store) { must(t, s.Remove(mustPut(t, s, version(2)).Digest)) }
	if dir := os.Getenv("KONTIKI_TEST_STORE"); dir != "" {
		work(chunkingStore(t, dir))
		return
	}
	for _, point := range []string{"artifact.chunk.repair", "artifact.chunk.added", "artifact.put.rename", "artifact.put.after", "artifact.chunk.remove"} {
		s, marks := chunkingStore(t, t.TempDir()), t.TempDir()
		mustPut(t, s, version(1))
		damage(t, firstChunk(t, s, version(1)))
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "KONTIKI_TEST_STORE="+s.dir, "KONTIKI_FAULT="+point+"=kill", "KONTIKI_FAULT_DIR="+marks)
		out, err := child.CombinedOutput()
		if _, fired := os.Stat(filepath.Join(marks, point+".fired")); err == nil || fired != nil {
			t.Fatalf("%s did not fire: %v\n%s", point, err, out)
		}
		s = chunkingStore(t, s.dir)
		if err := s.Verify(t.Context(), digestOf(version(2)), nil); errs.CodeOf(err) != errs.NotFound && (err != nil || point != "artifact.put.after") {
			t.Errorf("%s: version 2: %v", point, err)
		}
		must(t, s.SweepChunks())
		work(s)
		wantContent(t, s, version(1))
		if size := poolSize(t, s); size != int64(len(version(1))) {
			t.Errorf("%s: %d bytes of chunks remain for a blob of %d", point, size, len(version(1)))
		}
		wantNoTemps(t, s)
	}
}
