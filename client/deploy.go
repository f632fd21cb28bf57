package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"net/url"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// DeploySource queues a deployment of the git repository or image that the request names.
func (c *Client) DeploySource(ctx context.Context, project string, in api.Deploy) (fsm.Deployment, error) {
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
	var out fsm.Deployment
	body, contentType, err := newForm(u.Deploy, u.Archive)
	if err != nil {
		return out, err
	}
	header := http.Header{api.HeaderKey: {keyFor(ctx)}, "Content-Type": {contentType}}
	if body.size > 256<<10 {
		header.Set("Expect", "100-continue") // lets a node reject the request before the archive is sent
	}
	err = c.do(ctx, call{method: http.MethodPost, path: projectPath(u.Project) + "/deployments", header: header, body: body,
		size: body.size, sent: u.OnSent}, &out)
	return out, err
}

// form is a multipart upload body. The archive is streamed; everything around it is kept in memory.
type form struct {
	head, tail []byte
	archive    io.ReadSeeker
	size       int64
	parts      io.Reader
}

func newForm(deployment api.Deploy, archive io.ReadSeeker) (*form, string, error) {
	size, err := archive.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, "", errs.New(errs.Invalid, "find the archive's size: %w", err)
	}
	doc, err := json.Marshal(deployment)
	if err != nil {
		return nil, "", errs.New(errs.Invalid, "encode the request: %w", err)
	}
	var b bytes.Buffer
	w := multipart.NewWriter(&b)
	for _, part := range []struct {
		name, kind string
		content    []byte
	}{{"deployment", api.ContentTypeJSON, doc}, {"archive", "application/octet-stream", nil}} {
		header := textproto.MIMEHeader{"Content-Disposition": {fmt.Sprintf(`form-data; name=%q`, part.name)}, "Content-Type": {part.kind}}
		to, err := w.CreatePart(header)
		if err == nil {
			_, err = to.Write(part.content)
		}
		if err != nil {
			return nil, "", errs.New(errs.Invalid, "encode the request: %w", err)
		}
	}
	head := bytes.Clone(b.Bytes())
	if err := w.Close(); err != nil {
		return nil, "", errs.New(errs.Invalid, "encode the request: %w", err)
	}
	tail := bytes.Clone(b.Bytes()[len(head):])
	return &form{head: head, tail: tail, archive: archive, size: int64(len(head)+len(tail)) + size}, w.FormDataContentType(), nil
}

// Read implements io.Reader.
func (f *form) Read(p []byte) (int, error) { return f.parts.Read(p) }

// Seek implements io.Seeker, to the beginning only.
func (f *form) Seek(offset int64, whence int) (int64, error) {
	if offset != 0 || whence != io.SeekStart {
		return 0, errors.New("can only seek to the start")
	}
	if _, err := f.archive.Seek(0, io.SeekStart); err != nil {
		return 0, err
	}
	f.parts = io.MultiReader(bytes.NewReader(f.head), f.archive, bytes.NewReader(f.tail))
	return 0, nil
}

// RollbackPlan returns what Rollback would do now.
func (c *Client) RollbackPlan(ctx context.Context, project, deployment string) (api.RollbackPlan, error) {
	v := url.Values{}
	setIf(v, "deployment", deployment)
	return get[api.RollbackPlan](ctx, c, projectPath(project)+"/rollback", v)
}

// ApplyEnvPlan returns the plan of ApplyEnv. Nodes of earlier versions return errs.Invalid for the field "variables".
func (c *Client) ApplyEnvPlan(ctx context.Context, project string) (api.RollbackPlan, error) {
	return get[api.RollbackPlan](ctx, c, projectPath(project)+"/rollback", url.Values{"variables": {"true"}})
}

// ApplyEnv redeploys the project's live deployment with the current variables.
func (c *Client) ApplyEnv(ctx context.Context, project string) (fsm.Deployment, error) {
	return send[fsm.Deployment](ctx, c, http.MethodPost, projectPath(project)+"/rollback", api.Rollback{Variables: true})
}

// Rollback redeploys an earlier deployment, given by ID or number, or the previously live one if deployment is "".
func (c *Client) Rollback(ctx context.Context, project, deployment string) (fsm.Deployment, error) {
	return c.RollbackWith(ctx, project, api.Rollback{Deployment: deployment})
}

// RollbackWith is like Rollback, with all options of the request.
func (c *Client) RollbackWith(ctx context.Context, project string, in api.Rollback) (fsm.Deployment, error) {
	return send[fsm.Deployment](ctx, c, http.MethodPost, projectPath(project)+"/rollback", in)
}
