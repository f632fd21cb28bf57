package store

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"

	"kontiki/errs"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
)

// bucket stores files in an S3-compatible service. A file appears atomically when its multipart upload completes.
type bucket struct {
	client       *minio.Client
	put          minio.PutObjectOptions
	name, prefix string
	host         string
	alive        func()
}

const (
	minPartSize    = 16 << 20 // minimum part size; one part is buffered in memory
	maxParts       = 10_000
	cleanupTimeout = 30 * time.Second
	maxPartSize    = 5 << 30
)

func openBucket(p Destination, name, prefix string, via http.RoundTripper) (Bucket, error) {
	at, err := url.Parse(p.Endpoint)
	if err != nil || at.Host == "" {
		return nil, errs.New(errs.Invalid, "%q is not a valid S3 endpoint", errs.Clip(p.Endpoint)).WithField("backup_endpoint").WithHint("specify a URL, such as https://s3.example.org")
	}
	options := &minio.Options{Creds: credentials.NewStaticV4(p.AccessKey, p.Secret, ""), Secure: at.Scheme == "https", Transport: delayRetries{checkResponses{limitStalls(via)}}, MaxRetries: maxAttempts}
	// S3 Object Lock requires a checksum. The checksum is omitted for Google Cloud Storage, because the library uploads
	// to that service in a single stream, which cannot carry one.
	put := minio.PutObjectOptions{ContentType: "application/age-encryption", SendContentMd5: !s3utils.IsGoogleEndpoint(*at)}
	// Some dashboards, such as Cloudflare's, show the endpoint with the bucket's name appended.
	if base := strings.TrimSuffix(at.Path, "/"); base != "" && base != "/"+name {
		options.Transport, options.BucketLookup = belowPath{options.Transport, base, p.AccessKey, p.Secret}, minio.BucketLookupPath
		put.DisableContentSha256 = true // disable per-chunk signatures, which derive from the request signature that belowPath replaces
	}
	client, err := minio.New(at.Host, options)
	if err != nil {
		return nil, errs.New(errs.Invalid, "the S3 service at %s cannot be used: %w", at.Host, err).WithField("backup_endpoint")
	}
	return &bucket{client: client, put: put, name: name, prefix: prefix, host: at.Host, alive: p.Alive}, nil
}

// belowPath is the transport for an endpoint with a path, which the library does not support. It adds the path to each
// request and signs it again, because the signature covers the full path.
type belowPath struct {
	next                    http.RoundTripper
	path, accessKey, secret string
}

// signedRegion extracts the region from the credential scope of an Authorization header.
var signedRegion = regexp.MustCompile(`/\d{8}/([^/]*)/s3/aws4_request`)

// RoundTrip implements http.RoundTripper.
func (t belowPath) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Path, r.URL.RawPath = t.path+r.URL.Path, t.path+r.URL.EscapedPath()
	if scope := signedRegion.FindStringSubmatch(r.Header.Get("Authorization")); scope != nil {
		r = signer.SignV4(*r, t.accessKey, t.secret, "", scope[1])
	}
	return t.next.RoundTrip(r)
}

// partSize returns the part size for a file of about expected bytes, so that the upload stays within the S3 limit on
// the number of parts.
func partSize(expected int64) uint64 {
	size := max(minPartSize, (expected+expected/8)/maxParts+1)
	return uint64(min((size+(1<<20)-1)>>20<<20, maxPartSize))
}

// Put implements Store.
func (b *bucket) Put(ctx context.Context, name string, expected int64, write func(io.Writer) error) (File, error) {
	key := b.prefix + name
	err := b.cleanUp(ctx, key) // a crashed process may have left an incomplete upload
	for failures := 1; throttled(err) && failures < maxAttempts && backoff.For(ctx, retryDelay(failures)) == nil; failures++ {
		err = b.cleanUp(ctx, key)
	}
	if err != nil {
		return File{}, b.explain("look for unfinished uploads", err)
	}
	if err := fault.Point("backup.upload.before"); err != nil {
		return File{}, err
	}
	written, err := b.upload(ctx, key, expected, write)
	if err != nil {
		late, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		return File{}, errors.Join(b.explain("write "+name, err), b.cleanUp(late, key))
	}
	if err := fault.Point("backup.upload.written"); err != nil {
		return File{}, err
	}
	if err := b.verify(ctx, key, written); err != nil {
		late, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		return File{}, errors.Join(b.explain("read "+name+" back", err), b.Remove(late, name))
	}
	return written, fault.Point("backup.upload.after")
}

func (b *bucket) upload(ctx context.Context, key string, expected int64, write func(io.Writer) error) (File, error) {
	r, w := io.Pipe()
	to := counting(w)
	done := make(chan error, 1)
	go func() {
		err := write(to)
		w.CloseWithError(err) // a nil error closes the pipe with io.EOF
		done <- err
	}()
	options := b.put
	options.PartSize = partSize(expected)
	_, err := b.client.PutObject(withDelayedRetries(ctx), b.name, key, r, -1, options)
	r.CloseWithError(cmp.Or(err, io.ErrClosedPipe))
	if own := <-done; own != nil && !errors.Is(own, cmp.Or(err, io.ErrClosedPipe)) {
		return File{}, own // return the write callback's error, which is the cause of the failed upload
	}
	return to.file(), err
}

func (b *bucket) verify(ctx context.Context, key string, written File) error {
	in, err := b.download(ctx, key, transient)
	if err != nil {
		return err
	}
	defer in.Close()
	return same(ctx, in, b.alive, written, "s3://"+b.name+"/"+key)
}

// cleanUp removes the incomplete uploads of a file. If the service does not let this access key list incomplete
// uploads, they are left for the service's automatic cleanup or a lifecycle rule to remove.
func (b *bucket) cleanUp(ctx context.Context, key string) error {
	err := b.client.RemoveIncompleteUpload(ctx, b.name, key)
	switch minio.ToErrorResponse(err).StatusCode {
	case http.StatusNotFound, http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return nil // nothing can be cleaned up; if the bucket is missing, the upload reports it
	}
	return err
}

// Remove implements Store.
func (b *bucket) Remove(ctx context.Context, name string) error {
	if err := b.cleanUp(ctx, b.prefix+name); err != nil {
		return b.explain("remove incomplete uploads of "+name, err)
	}
	return b.RemoveWritten(ctx, name)
}

// RemoveWritten implements Bucket.
func (b *bucket) RemoveWritten(ctx context.Context, name string) error {
	err := b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
	if err != nil && minio.ToErrorResponse(err).Code != "NoSuchKey" {
		return b.explain("remove "+name, err)
	}
	return nil
}

// IsMissingBucket reports whether the service has responded that the bucket does not exist.
func IsMissingBucket(err error) bool {
	response, _ := errors.AsType[minio.ErrorResponse](err)
	return response.Code == "NoSuchBucket"
}

// explain adds a hint to an error from the service.
func (b *bucket) explain(what string, err error) error {
	if err == nil || errors.Is(err, fault.ErrInjected) || errs.CodeOf(err) != errs.Internal {
		return err
	}
	hint := "check that the endpoint is correct and that the nodes can reach it: kontiki settings get"
	switch answer, _ := errors.AsType[minio.ErrorResponse](err); answer.Code {
	case "NoSuchBucket":
		hint = "create the bucket, or choose another one: kontiki settings set backup_to=s3://… (or snapshots_to)"
	case "AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch":
		hint = "store an access key that can read, write and delete objects in the bucket: kontiki credential set … --kind s3"
	case "RequestTimeTooSkewed":
		hint = "the node's clock is wrong: synchronize it, for example with NTP"
	default:
		if strings.Contains(err.Error(), "HTTP response to HTTPS client") {
			hint = "the service uses plain HTTP, so change the endpoint: kontiki settings set backup_endpoint=http://" + b.host
		}
		if answer.StatusCode/100 == 3 {
			hint = "the S3 service returned a redirect. Set the https:// endpoint of the bucket's region: kontiki settings set backup_endpoint=…"
		}
	}
	return errs.New(errs.Unavailable, "failed to %s in the bucket %s at %s: %w", what, b.name, b.host, err).WithHint("%s", hint)
}
