package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"net/url"
	"strconv"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// DeploySource queues a deployment of the git repository or image that the request names.
func (c *Client) DeploySource(ctx context.Context, project string, in api.Deploy) (fsm.Deployment, error) {
	if err := checkText(in.Spec.Env); err != nil {
		return fsm.Deployment{}, err
	}
	return send[fsm.Deployment](ctx, c, http.MethodPost, projectPath(project)+"/deployments", in)
}

// Upload is an archive with the options for its deployment.
type Upload struct {
	Project string
	Archive io.ReadSeeker // as in DeployRequest
	Deploy  api.Deploy    // Git and Image must be unset
	OnSent  func(sent int64)
}

// DeployUpload uploads an archive and queues its deployment. It returns once a majority of the nodes holds the archive
// and the deployment is committed. A retry resends the whole upload with the same idempotency key.
func (c *Client) DeployUpload(ctx context.Context, u Upload) (fsm.Deployment, error) {
	return c.upload(ctx, u, "application/octet-stream", 0)
}

// DeployStream is like DeployUpload for an archive that can be read only once. It is not retried after any of the archive
// has been sent.
func (c *Client) DeployStream(ctx context.Context, project string, in api.Deploy, archive io.Reader) (fsm.Deployment, error) {
	return c.DeployUpload(ctx, Upload{Project: project, Deploy: in, Archive: &oneShot{from: archive}})
}

// Chunks lists the chunks that an incremental upload to the project can omit.
func (c *Client) Chunks(ctx context.Context, project string) (api.Chunks, error) {
	return get[api.Chunks](ctx, c, projectPath(project)+"/chunks", nil)
}

// DeployDelta is like DeployUpload, but u.Archive is a delta that describes an archive of size bytes. It fails with
// errs.Conflict if the node lacks a chunk that the delta omits.
func (c *Client) DeployDelta(ctx context.Context, u Upload, size int64) (fsm.Deployment, error) {
	return c.upload(ctx, u, api.ContentTypeDelta, time.Duration(size/slowest)*time.Second)
}

// upload sends an archive of the given media type, and allows extra time for the response.
func (c *Client) upload(ctx context.Context, u Upload, media string, extra time.Duration) (fsm.Deployment, error) {
	body, contentType, err := newForm(u.Deploy, u.Archive, media)
	if err != nil {
		return fsm.Deployment{}, err
	}
	header := http.Header{api.HeaderKey: {keyFor(ctx)}, "Content-Type": {contentType}}
	if body.size > 256<<10 {
		header.Set("Expect", "100-continue") // lets a node reject the request before the archive is sent
	}
	return receive[fsm.Deployment](ctx, c, call{method: http.MethodPost, path: projectPath(u.Project) + "/deployments", header: header, body: body,
		size: body.size, sent: u.OnSent, longer: extra})
}

// form is a multipart upload body. The archive is streamed; the rest of the form is kept in memory.
type form struct {
	head, tail []byte
	archive    io.ReadSeeker
	size       int64
	parts      io.Reader
}

func newForm(deployment api.Deploy, archive io.ReadSeeker, media string) (*form, string, error) {
	if err := checkText(deployment.Spec.Env); err != nil {
		return nil, "", err
	}
	size, err := archive.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, "", errs.New(errs.Invalid, "failed to find the archive's size: %w", err)
	}
	doc, err := json.Marshal(deployment)
	if err != nil {
		return nil, "", errs.New(errs.Invalid, "failed to encode the request: %w", err)
	}
	var b bytes.Buffer
	w := multipart.NewWriter(&b)
	for _, part := range []struct {
		name, kind string
		content    []byte
	}{{"deployment", api.ContentTypeJSON, doc}, {"archive", media, nil}} {
		header := textproto.MIMEHeader{"Content-Disposition": {fmt.Sprintf(`form-data; name=%q`, part.name)}, "Content-Type": {part.kind}}
		to, err := w.CreatePart(header)
		if err == nil {
			_, err = to.Write(part.content)
		}
		if err != nil {
			return nil, "", errs.New(errs.Invalid, "failed to encode the request: %w", err)
		}
	}
	head := bytes.Clone(b.Bytes())
	if err := w.Close(); err != nil {
		return nil, "", errs.New(errs.Invalid, "failed to encode the request: %w", err)
	}
	tail := bytes.Clone(b.Bytes()[len(head):])
	if size >= 0 {
		size += int64(len(head) + len(tail))
	}
	return &form{head: head, tail: tail, archive: archive, size: size}, w.FormDataContentType(), nil
}

// Read implements io.Reader.
func (f *form) Read(p []byte) (int, error) { return f.parts.Read(p) }

// Seek implements io.Seeker. It supports only seeking to the start.
func (f *form) Seek(offset int64, whence int) (int64, error) {
	if offset != 0 || whence != io.SeekStart {
		return 0, errors.New("the upload can only be rewound to its start")
	}
	if _, err := f.archive.Seek(0, io.SeekStart); err != nil {
		return 0, err
	}
	f.parts = io.MultiReader(bytes.NewReader(f.head), f.archive, bytes.NewReader(f.tail))
	return 0, nil
}

// How holds the options of a deployment. Zero values select the defaults.
type How struct {
	Create   bool // create the project if it does not exist
	Replicas fsm.Replicas
	Label    string // a user-defined label for the deployment
	Health   fsm.Health
}

func (h How) values() url.Values {
	v := url.Values{}
	if h.Create {
		v.Set("create", "true")
	}
	switch h.Replicas {
	case 0:
	case fsm.ReplicasAll:
		v.Set("replicas", "all")
	default:
		v.Set("replicas", strconv.Itoa(int(h.Replicas)))
	}
	setIf(v, "label", h.Label)
	setIf(v, "health_path", h.Health.Path)
	for name, m := range map[string]fsm.Millis{"health_interval": h.Health.Interval,
		"health_timeout": h.Health.Timeout, "health_start_period": h.Health.StartPeriod} {
		if m != 0 {
			v.Set(name, m.Std().String())
		}
	}
	if h.Health.Retries != 0 {
		v.Set("health_retries", strconv.Itoa(h.Health.Retries))
	}
	return v
}

// DeployRequest is an archive to deploy.
type DeployRequest struct {
	Project     string
	Archive     io.ReadSeeker // any supported format; streamed from the start, possibly more than once
	ContentType string        // if empty, the server detects the format
	How
	OnSent func(sent int64) // optional; called with the bytes sent, restarting at 0 on a retry
}

// Deploy uploads an archive and queues its deployment; it returns when a majority of nodes holds the archive and the
// deployment is committed.
func (c *Client) Deploy(ctx context.Context, r DeployRequest) (fsm.Deployment, error) {
	size, err := r.Archive.Seek(0, io.SeekEnd)
	if err != nil {
		return fsm.Deployment{}, errs.New(errs.Invalid, "failed to find the archive's size: %w", err)
	}
	r.ContentType = cmp.Or(r.ContentType, "application/octet-stream")
	header := http.Header{api.HeaderKey: {keyFor(ctx)}, "Content-Type": {r.ContentType}}
	if size > 256<<10 {
		header.Set("Expect", "100-continue") // lets a node reject the request before the archive is sent
	}
	return receive[fsm.Deployment](ctx, c, call{method: http.MethodPost, path: projectPath(r.Project) + "/deployments", query: r.How.values(),
		header: header, body: r.Archive, size: size, sent: r.OnSent})
}
