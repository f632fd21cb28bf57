package store

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"kontiki/errs"
	"kontiki/internal/base/watchdog"
)

// Bucket is a Store in an S3-compatible service, whose files can also be read and listed.
type Bucket interface {
	Store
	// Read calls read with the content of a file. It returns errs.NotFound only if the service reports that the file
	// does not exist. It resumes an interrupted download, and fails if the service keeps stalling or throttling.
	Read(ctx context.Context, name string, read func(io.Reader) error) error
	// Write stores a file that fits in memory, and verifies it by reading it back. It needs fewer requests than Put.
	Write(ctx context.Context, name string, content []byte) error
	// WriteUnverified is like Write, but makes a single request and does not read the file back.
	WriteUnverified(ctx context.Context, name string, content []byte) error
	// RemoveWritten is like Remove, for a file that Put did not store. It makes a single request.
	RemoveWritten(ctx context.Context, name string) error
	// List returns the files and directories directly below dir, sorted by name. It fails if no entry arrives for the given time.
	List(ctx context.Context, dir string, idle time.Duration) ([]Entry, error)
}

// Entry is a file or directory in a bucket.
type Entry struct {
	Name     string // without the parent directory and without a trailing slash
	Dir      bool
	Size     int64
	Modified time.Time
	Archived bool // the file is in a storage class that cannot be read directly
}

// OpenBucket returns the named bucket of the service in p, without checking that it exists. It ignores p.To.
func OpenBucket(p Destination, name string) (Bucket, error) {
	return openBucket(p, name, "", transport())
}

// Read implements Bucket.
func (b *bucket) Read(ctx context.Context, name string, read func(io.Reader) error) error {
	in, err := b.download(ctx, b.prefix+name, overloaded)
	if code := minio.ToErrorResponse(err).Code; code == "NoSuchKey" || code == "AccessDenied" && b.lacks(ctx, name) {
		return errs.New(errs.NotFound, "%s does not exist in the bucket %s", name, b.name)
	}
	if err != nil {
		return b.explain("read "+name, err)
	}
	defer in.Close()
	return b.explain("read "+name, read(in))
}

// lacks reports whether a listing shows that a file does not exist. Amazon S3 denies access to a missing file if the policy
// allows listings only below a prefix.
func (b *bucket) lacks(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, idleTimeout)
	defer cancel()
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + name}) {
		if o.Err != nil || o.Key == b.prefix+name {
			return false
		}
	}
	return ctx.Err() == nil
}

// Write implements Bucket.
func (b *bucket) Write(ctx context.Context, name string, content []byte) error {
	if err := b.WriteUnverified(ctx, name, content); err != nil {
		return err
	}
	written := File{Size: int64(len(content)), Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(content))}
	return b.explain("read "+name+" back", b.verify(ctx, b.prefix+name, written))
}

// WriteUnverified implements Bucket.
func (b *bucket) WriteUnverified(ctx context.Context, name string, content []byte) error {
	options := b.put
	options.ContentType, options.DisableMultipart = "application/octet-stream", true
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(content), int64(len(content)), options)
	return b.explain("write "+name, err)
}

// List implements Bucket.
func (b *bucket) List(ctx context.Context, dir string, idle time.Duration) ([]Entry, error) {
	out, err := b.list(ctx, idle, minio.ListObjectsOptions{Prefix: b.prefix + dir + "/"})
	if minio.ToErrorResponse(err).Code == minio.NotImplemented || errors.Is(err, errRepeats) { // some services cannot paginate ListObjectsV2
		out, err = b.list(ctx, idle, minio.ListObjectsOptions{Prefix: b.prefix + dir + "/", UseV1: true})
	}
	return out, b.explain("list "+dir, err)
}

var errRepeats = errors.New("failed to list S3 objects: the service keeps returning the same page of results")

func (b *bucket) list(ctx context.Context, idle time.Duration, options minio.ListObjectsOptions) (out []Entry, err error) {
	ctx, dog := watchdog.New(ctx, idle)
	defer func() {
		if dog.Stop(); err != nil && dog.Expired() {
			err = fmt.Errorf("no response for %s", idle)
		}
	}()
	seen, repeats := map[string]bool{}, 0
	for o := range b.client.ListObjectsIter(ctx, b.name, options) {
		name, isDir := strings.CutSuffix(strings.TrimPrefix(o.Key, options.Prefix), "/")
		switch {
		case o.Err != nil:
			return nil, cmp.Or(context.Cause(ctx), o.Err)
		case seen[o.Key]: // a directory may appear on consecutive pages
			if repeats++; repeats > len(seen)+10 {
				return nil, errRepeats
			}
		case name != "":
			dog.Reset()
			out = append(out, Entry{Name: name, Dir: isDir, Size: o.Size, Modified: o.LastModified, Archived: o.StorageClass == "GLACIER" || o.StorageClass == "DEEP_ARCHIVE"})
		}
		seen[o.Key] = true
	}
	if err := context.Cause(ctx); err != nil { // a canceled listing ends early, and must not pass for a complete one
		return nil, err
	}
	slices.SortFunc(out, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}
