package dashboard_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/httpapi"
	"kontiki/internal/source"
)

// uploads stores uploads in files and reads them as a node does.
type uploads struct {
	dir string
	mu  sync.Mutex
	all []string // digests, in upload order
}

// takeUploads configures the API to accept deployments of all kinds.
func (c *cluster) takeUploads(t *testing.T, d *httpapi.Deps) {
	c.blobs.dir = t.TempDir()
	d.Uploads = &c.blobs
	d.CheckGit = func(url, ref string, rules fsm.SourceRules) (string, error) {
		return url, source.CheckGit(url, ref, source.GitRules{Local: rules.Local, Private: rules.Private})
	}
	d.NormalizeImage = func(reference string) (string, error) { return reference, nil }
}

func (u *uploads) StoreUpload(_ context.Context, body io.Reader, _ int64) (httpapi.Stored, error) {
	f, err := os.CreateTemp(u.dir, "upload")
	if err != nil {
		return httpapi.Stored{}, err
	}
	defer f.Close()
	hash := sha256.New()
	n, err := io.Copy(io.MultiWriter(f, hash), body)
	if err != nil {
		return httpapi.Stored{}, errs.New(errs.Unavailable, "store the upload: %w", err)
	}
	sum := hex.EncodeToString(hash.Sum(nil))
	u.mu.Lock()
	defer u.mu.Unlock()
	u.all = append(u.all, "sha256:"+sum)
	return httpapi.Stored{Digest: "sha256:" + sum, Size: n, Nodes: []string{"n1"}}, os.Rename(f.Name(), filepath.Join(u.dir, sum))
}

func (u *uploads) StoreDelta(context.Context, io.Reader, []string, int64) (httpapi.Stored, error) {
	return httpapi.Stored{}, errs.New(errs.Conflict, "no chunks are stored")
}

func (u *uploads) Chunks([]string) (api.Chunks, error) { return api.Chunks{}, nil }

func (u *uploads) CheckHead(head []byte, kind string) error {
	_, err := source.DetectHead(head, kind)
	return err
}

func (u *uploads) open(digest string) (*os.File, error) {
	return os.Open(filepath.Join(u.dir, strings.TrimPrefix(digest, "sha256:")))
}

func (u *uploads) DetectFormat(_ context.Context, digest, kind string) (string, error) {
	f, err := u.open(digest)
	if err != nil {
		return "", err
	}
	defer f.Close()
	format, err := source.Detect(f, kind)
	return string(format), err
}

// files returns the sorted paths and contents of an upload.
func (u *uploads) files(t *testing.T, digest string) []string {
	t.Helper()
	f, err := u.open(digest)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	format, err := source.Detect(f, "")
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	err = source.Walk(t.Context(), f, format, source.DefaultLimits, func(e source.Entry, r io.Reader) error {
		b, err := io.ReadAll(r)
		out = append(out, e.Name+"="+string(b))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(out)
	return out
}

// tokenFor returns the secret of a token that has the role for all projects.
func (c *cluster) tokenFor(t *testing.T, role fsm.UserRole) string {
	t.Helper()
	if role == fsm.Admin {
		return fsmtest.Secret
	}
	if c.State().Level() < fsm.Level6 {
		c.Must(t, fsm.ClusterLevel{Level: fsm.Level6})
	}
	secret := "s3cret-of-a-" + string(role)
	hash := sha256.Sum256([]byte(secret))
	c.Must(t, fsm.TokenCreate{Token: fsm.Token{ID: fsm.NewID(), Name: string(role), Role: fsm.TokenLimited, Hash: hash[:], Grants: []fsm.Grant{{Role: role}}}})
	return secret
}
