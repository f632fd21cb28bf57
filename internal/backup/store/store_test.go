package store_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"kontiki/errs"
	"kontiki/internal/backup/store"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/testtier"
)

var content = bytes.Repeat([]byte("0123456789abcdef"), 10_000)

func write(w io.Writer) error { _, err := w.Write(content); return err }

// twoParts writes enough data for a multipart upload.
func twoParts(w io.Writer) error {
	_, err := io.CopyN(w, rand.Reader, 17<<20)
	return err
}

// place is a backup destination whose files the test can list.
type place struct {
	store.Destination
	list func() map[string]int64 // by name
}

func inFolder(t *testing.T) place {
	dir := t.TempDir()
	return place{store.Destination{To: dir}, func() map[string]int64 {
		out := map[string]int64{}
		entries, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			info, err := e.Info()
			if err != nil {
				t.Fatal(err)
			}
			out[e.Name()] = info.Size()
		}
		return out
	}}
}

// inBucket returns a bucket in a fake S3 server. begin sees each request first, and returns true if it has responded.
func inBucket(t *testing.T, begin func(w http.ResponseWriter, r *http.Request) bool) place {
	backend := s3mem.New()
	if err := backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	s3 := gofakes3.New(backend).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if begin == nil || !begin(w, r) {
			s3.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return place{store.Destination{To: "s3://backups/kontiki/", Endpoint: server.URL, AccessKey: "key", Secret: "secret"}, func() map[string]int64 {
		all, err := backend.ListBucket("backups", &gofakes3.Prefix{}, gofakes3.ListBucketPage{})
		if err != nil {
			t.Fatal(err)
		}
		out := map[string]int64{}
		for _, o := range all.Contents {
			out[strings.TrimPrefix(o.Key, "kontiki/")] = o.Size
		}
		return out
	}}
}

func everywhere(t *testing.T, test func(t *testing.T, p place)) {
	t.Run("folder", func(t *testing.T) { test(t, inFolder(t)) })
	t.Run("bucket", func(t *testing.T) { test(t, inBucket(t, nil)) })
}

func open(t *testing.T, p store.Destination) store.Store {
	t.Helper()
	s, err := store.Open(p)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestAFileIsPutAndRemoved(t *testing.T) {
	everywhere(t, func(t *testing.T, p place) {
		s := open(t, p.Destination)
		sum := sha256.Sum256(content)
		file, err := s.Put(t.Context(), "a.age", 0, write)
		if err != nil || file.Size != int64(len(content)) || file.Digest != "sha256:"+hex.EncodeToString(sum[:]) {
			t.Fatalf("%+v: %v", file, err)
		}
		if _, err := s.Put(t.Context(), "a.age", 0, write); err != nil { // its report was lost
			t.Fatal(err)
		}
		if got := p.list(); len(got) != 1 || got["a.age"] != file.Size {
			t.Errorf("there is %v", got)
		}
		for range 2 {
			if err := s.Remove(t.Context(), "a.age"); err != nil {
				t.Error(err)
			}
		}
		if got := p.list(); len(got) != 0 {
			t.Errorf("after its removal there is %v", got)
		}
	})
}

func TestPartialFileIsNotVisible(t *testing.T) {
	everywhere(t, func(t *testing.T, p place) {
		s, stop := open(t, p.Destination), errs.New(errs.StaleReport, "another node has the order")
		_, err := s.Put(t.Context(), "a.age", 0, func(w io.Writer) error { return errors.Join(write(w), stop) })
		if errs.CodeOf(err) != errs.StaleReport {
			t.Errorf("the error is %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		if _, err = s.Put(ctx, "a.age", 0, func(w io.Writer) error { defer cancel(); return write(w) }); err == nil {
			t.Error("one that was given up is put")
		}
		if got := p.list(); len(got) != 0 {
			t.Errorf("there is %v", got)
		}
	})
}

// Wherever a process crashes, the next one stores the complete file and leaves nothing else behind.
func TestPutSucceedsAfterAnInterruptedPut(t *testing.T) {
	t.Cleanup(func() { _ = fault.Arm("", "") })
	for _, point := range []string{"backup.file.before", "backup.file.written", "backup.file.after", "backup.upload.before", "backup.upload.written", "backup.upload.after"} {
		p := inFolder(t)
		if strings.Contains(point, "upload") {
			p = inBucket(t, nil)
		}
		if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
			t.Fatal(err)
		}
		s := open(t, p.Destination)
		if _, err := s.Put(t.Context(), "a.age", 0, write); !errors.Is(err, fault.ErrInjected) {
			t.Errorf("%s did not fire: %v", point, err)
		}
		if _, err := s.Put(t.Context(), "a.age", 0, write); err != nil {
			t.Errorf("after %s: %v", point, err)
		}
		if got := p.list(); len(got) != 1 || got["a.age"] != int64(len(content)) {
			t.Errorf("after %s there is %v", point, got)
		}
	}
}

func TestWrongFolderIsRejected(t *testing.T) {
	p := inFolder(t)
	for name, at := range map[string]store.Destination{
		"mkdir -p":             {To: filepath.Join(p.To, "no", "such")},
		"mount the network":    {To: p.To, Known: []string{"one.age", "two.age"}},
		"touch":                {To: p.To, Others: []string{"one.age"}},
		"kontiki settings set": {To: filepath.Join(p.To, "file")},
	} {
		if err := os.WriteFile(filepath.Join(p.To, "file"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		for what, err := range map[string]error{
			"put":    func() error { _, err := open(t, at).Put(t.Context(), "a.age", 0, write); return err }(),
			"remove": open(t, at).Remove(t.Context(), "one.age"),
		} {
			if errs.CodeOf(err) != errs.Unavailable || !strings.Contains(errs.From(err).Hint, name) {
				t.Errorf("%s, %s: %v, %s", name, what, err, errs.From(err).Hint)
			}
		}
	}
	if got := p.list(); len(got) != 1 {
		t.Errorf("there is %v", got)
	}
}

func TestAFolderIsRecognizedByOtherNodesBackupsOrAMarker(t *testing.T) {
	for _, tt := range []struct {
		file  string
		known []string
		ok    bool
	}{
		{"other.age", nil, true},
		{"other.age", []string{"own.age"}, true},
		{".kontiki-local", nil, true},
		{".kontiki-local", []string{"own.age"}, false},
	} {
		p := inFolder(t)
		p.Known, p.Others = tt.known, []string{"other.age"}
		if err := os.WriteFile(filepath.Join(p.To, tt.file), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := open(t, p.Destination).Put(t.Context(), "a.age", 0, write); (err == nil) != tt.ok {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

func TestARestoredClusterRecognizesAFolderByAnyBackup(t *testing.T) {
	p := inFolder(t)
	p.Others, p.Inherited = []string{"kontiki-expired.age"}, true
	if _, err := open(t, p.Destination).Put(t.Context(), "a.age", 0, write); errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("an empty folder: %v", err)
	}
	if err := os.WriteFile(filepath.Join(p.To, "kontiki-newer.age"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := open(t, p.Destination).Put(t.Context(), "a.age", 0, write); err != nil {
		t.Error(err)
	}
}

func TestDeadProcessLeftoverIsRemoved(t *testing.T) {
	p := inFolder(t)
	for _, name := range []string{".old.age.partial", ".a.age.partial", ".of-others.age.partial", "old.age"} {
		if err := os.WriteFile(filepath.Join(p.To, name), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p.Known = []string{"old.age"}
	if _, err := open(t, p.Destination).Put(t.Context(), "a.age", 0, write); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(p.list()); got != fmt.Sprintf("map[.of-others.age.partial:1 a.age:%d old.age:1]", len(content)) {
		t.Errorf("there is %s", got)
	}
}

// If the store loses a byte, Put detects it and removes the file.
func TestCorruptFileIsRemoved(t *testing.T) {
	p := inBucket(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodGet || !strings.HasSuffix(r.URL.Path, ".age") || r.URL.RawQuery != "" {
			return false
		}
		w.Header().Set("ETag", `"x"`)
		w.Header().Set("Last-Modified", "Thu, 24 Dec 2026 06:00:00 GMT")
		_, _ = w.Write(content[1:])
		return true
	})
	if _, err := open(t, p.Destination).Put(t.Context(), "a.age", 0, write); errs.CodeOf(err) != errs.Digest {
		t.Errorf("it is %v", err)
	}
	if got := p.list(); len(got) != 0 {
		t.Errorf("there is %v", got)
	}
}

func TestServiceErrorsAreExplained(t *testing.T) {
	for code, hint := range map[string]string{"NoSuchBucket": "create the bucket", "AccessDenied": "kontiki credential set", "RequestTimeTooSkewed": "clock"} {
		p := inBucket(t, func(w http.ResponseWriter, _ *http.Request) bool {
			w.WriteHeader(http.StatusBadRequest)
			_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
			return true
		})
		if _, err := open(t, p.Destination).Put(t.Context(), "a.age", 0, write); errs.CodeOf(err) != errs.Unavailable || !strings.Contains(errs.From(err).Hint, hint) {
			t.Errorf("%s: %v, %s", code, err, errs.From(err).Hint)
		}
	}
	if _, err := store.Open(store.Destination{To: "s3://backups", Endpoint: "minio:9000"}); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("an address without a scheme: %v", err)
	}
}

// A failed multipart upload is aborted, so that it leaves no billable parts.
func TestAnUploadThatFailsIsAborted(t *testing.T) {
	testtier.Slow(t)
	var parts, aborted atomic.Int32
	p := inBucket(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodDelete && r.URL.Query().Has("uploadId") {
			aborted.Add(1)
		}
		if r.Method == http.MethodPut && r.URL.Query().Get("partNumber") == "2" {
			parts.Add(1)
			w.WriteHeader(http.StatusForbidden)
			return true
		}
		return false
	})
	if _, err := open(t, p.Destination).Put(t.Context(), "a.age", 0, twoParts); err == nil || parts.Load() == 0 || aborted.Load() == 0 {
		t.Errorf("%d second parts, %d aborts: %v", parts.Load(), aborted.Load(), err)
	}
}
