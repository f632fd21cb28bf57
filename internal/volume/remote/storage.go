// Package remote stores volume snapshots in S3. docs/design/volumes.md specifies the layout.
//
// The leader uploads, verifies and deletes; see Uploader. Any node downloads. A cluster writes and deletes only below
// its own generation, and only reads the directories of other generations and clusters.
package remote

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup/store"
	"kontiki/internal/secret/credential"
	"kontiki/internal/volume/remote/layout"
)

// The entries of a project's directory.
const (
	filesDir      = "files"
	catalogDir    = "catalog"
	walDir        = "wal"
	deletedMarker = "deleted"
)

// Secrets encrypts and decrypts the secrets in the state; see secret.Sealer.
type Secrets interface {
	Credential(ctx context.Context, name string) (credential.Credential, error)
	SealSecret(ctx context.Context, scope, value string) (fsm.Sealed, error)
	OpenSecret(ctx context.Context, scope string, sealed fsm.Sealed) (string, error)
	SealEnv(ctx context.Context, env map[string]string) (map[string]fsm.Sealed, error)
	Env(ctx context.Context, sealed map[string]fsm.Sealed) (map[string]string, error)
}

// Storage accesses snapshots with the cluster's S3 settings. It is safe for concurrent use.
type Storage struct {
	State   func() *fsm.State
	Secrets Secrets
	Key     layout.ClusterKey
	// Fenced reports whether a recovered cluster has replaced this one. That cluster still reads this one's files, and a restore
	// must not take later ones for its data, so nothing is changed. It may be nil.
	Fenced func() bool
	// Copied reports whether this node may be a copy, whose original still writes to the state's generation. It may be nil.
	Copied func(*fsm.State) bool

	mu      sync.Mutex
	service [3]string               // the endpoint and credential of buckets
	buckets map[string]store.Bucket // by name; cached so that connections are reused
}

// GenerationsSince returns the directories that may have the snapshots of a project in one of this cluster's backups,
// newest first. backup is the directory that the cluster wrote to at the time, or "".
func GenerationsSince(s *fsm.State, backup string) []string {
	urls := []string{layout.OwnGeneration(s)}
	if c := s.Cluster(); urls[0] != "" && c.FormerGeneration != "" && (backup == "" || c.FormerGeneration > path.Base(backup)) {
		urls = append(urls, layout.GenerationURL(c.Settings.SnapshotsTo, c.ID, c.FormerGeneration))
	}
	return slices.Compact(append(urls, backup))
}

// OfAnotherCopy reports whether a backup with this cluster's ID was created by another cluster that ran beside it, such as production
// beside a restore drill. generation is the directory that the backup records, and at its time.
func OfAnotherCopy(s *fsm.State, generation string, at fsm.Time) bool {
	own := s.Cluster().Generation
	started, _, _ := strings.Cut(own, "-")
	since, err := time.Parse(fsm.GenerationTime, started)
	return err == nil && generation != "" && path.Base(generation) != own && at.Ahead(fsm.TimeOf(since))
}

// projectDir returns the name of a project's directory, which differs from that of a deleted project with the same name.
func projectDir(p *fsm.Project) string { return fmt.Sprintf("%s.%013d", p.Name, p.CreatedAt) }

// directory is a directory in a bucket.
type directory struct {
	bucket store.Bucket
	url    string
	// readOnly is the error for any change, or nil.
	readOnly error
}

// open returns the directory at an s3:// URL.
func (r *Storage) open(ctx context.Context, url string) (directory, error) {
	s := r.State()
	if s.Settings().BackupCredential == "" {
		return directory{}, errs.New(errs.Conflict, "cannot access %s: backup_credential is not set", url).
			WithHint("store an access key with kontiki credential set --kind s3, and set backup_credential to its name")
	}
	key, err := r.Secrets.Credential(ctx, s.Settings().BackupCredential)
	if err != nil {
		return directory{}, fmt.Errorf("failed to decrypt the S3 credential: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if service := [3]string{s.S3Endpoint(), key.Username, key.Secret}; service != r.service || r.buckets == nil {
		r.service, r.buckets = service, map[string]store.Bucket{}
	}
	name := fsm.BucketOf(url)
	if r.buckets[name] == nil {
		r.buckets[name], err = store.OpenBucket(store.Destination{Endpoint: s.S3Endpoint(), AccessKey: key.Username, Secret: key.Secret}, name)
	}
	return directory{r.buckets[name], url, r.checkWritable(s, url)}, err
}

func (r *Storage) copied(s *fsm.State) bool { return r.Copied != nil && r.Copied(s) }

// checkWritable returns an error if the directory at url may belong to another cluster. The caller may have derived url from an earlier state.
func (r *Storage) checkWritable(s *fsm.State, url string) error {
	switch c := s.Cluster(); {
	case r.Fenced != nil && r.Fenced():
		return errs.New(errs.Fenced, "this cluster is read-only (fenced), and leaves S3 to the recovered cluster").WithHint("see kontiki fence")
	case r.copied(s):
		return errs.New(errs.Unavailable, "the node was moved or copied to another machine, and does not write to S3 until the leader has confirmed that").
			WithHint("check that the cluster has a leader")
	case c.FormerGeneration != "" && strings.Contains(url+"/", "/"+c.FormerGeneration+"/"):
		return errs.New(errs.Unavailable, "the cluster no longer writes to %s, because it has started a new generation", url)
	}
	return nil
}

func (d directory) sub(name string) directory {
	d.url += "/" + name
	return d
}

// key returns the object key of name, or of the directory itself for "".
func (d directory) key(name string) string {
	_, dir, _ := strings.Cut(strings.TrimPrefix(d.url, "s3://"), "/")
	return path.Join(dir, name)
}

const (
	// Requests time out, so that a service that stops responding is reported as failing.
	requestTimeout = 2 * time.Minute
	readTimeout    = time.Hour
	minRate        = 20 << 10 // bytes per second
	// maxBuffered is the size of the largest file that is uploaded in one request. It exceeds the size of a pack.
	maxBuffered = 17 << 20
)

func (d directory) list(ctx context.Context) ([]store.Entry, error) {
	return d.bucket.List(ctx, d.key(""), requestTimeout)
}

func (d directory) read(ctx context.Context, name string, read func(io.Reader) error) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return d.bucket.Read(ctx, d.key(name), read)
}

func (d directory) put(ctx context.Context, name string, size int64, write func(context.Context, io.Writer) error) error {
	if d.readOnly != nil {
		return d.readOnly
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout+time.Duration(size/minRate)*time.Second)
	defer cancel()
	if size > maxBuffered {
		_, err := d.bucket.Put(ctx, d.key(name), size, func(w io.Writer) error { return write(ctx, w) })
		return err
	}
	content := bytes.NewBuffer(make([]byte, 0, size))
	if err := write(ctx, content); err != nil {
		return err
	}
	return d.bucket.Write(ctx, d.key(name), content.Bytes())
}

func (d directory) putBytes(ctx context.Context, name string, content []byte) error {
	return d.put(ctx, name, int64(len(content)), func(_ context.Context, w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
}

func (d directory) remove(ctx context.Context, name string) error {
	if d.readOnly != nil {
		return d.readOnly
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return d.bucket.Remove(ctx, d.key(name))
}

// fileName returns the name of a snapshot file, relative to its project's directory.
func fileName(digest string) string { return filesDir + "/" + strings.TrimPrefix(digest, "sha256:") }

// Download calls read with the unverified content of a file of the snapshots in dir; see fsm.VolumeSnapshot.S3.
func (r *Storage) Download(ctx context.Context, dir, digest string, read func(io.Reader) error) error {
	d, err := r.open(ctx, dir)
	if err != nil {
		return err
	}
	return d.read(ctx, fileName(digest), read)
}
