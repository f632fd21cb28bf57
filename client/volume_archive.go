package client

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"

	"kontiki/api"
	"kontiki/errs"
)

// ImportVolume uploads a tar archive, which may be compressed, and starts a restore that replaces the volume's data
// with it. Snapshots reports the progress. The upload is retried only if archive is an io.Seeker at its start.
func (c *Client) ImportVolume(ctx context.Context, project, volume string, in api.ImportVolume, archive io.Reader) (api.Snapshots, error) {
	query := url.Values{"volume": {volume}, "confirm": {project}}
	setIf(query, "to", in.To)
	if in.StripComponents != nil {
		query.Set("strip_components", strconv.Itoa(*in.StripComponents))
	}
	if in.WrittenBy.Engine != "" {
		writer, _ := json.Marshal(in.WrittenBy) // it has only strings and booleans
		query.Set("written_by", string(writer))
	}
	header := http.Header{api.HeaderKey: {keyFor(ctx)}, "Content-Type": {api.ContentTypeTar}}
	body, ok := archive.(io.ReadSeeker)
	if !ok || !atStart(body) {
		body = &oneShot{from: archive}
	}
	var sent atomic.Bool
	out, err := receive[api.Snapshots](ctx, c, call{method: http.MethodPost, path: volumesPath(project) + "/import", query: query, header: header, body: body, size: -1,
		sent: func(int64) { sent.Store(true) }, longer: prepareBackup})
	if errors.Is(err, errUnrepeatable) {
		err = errs.New(errs.Unavailable, "the upload was interrupted")
	}
	if code := errs.CodeOf(err); sent.Load() && (code == errs.Unavailable || code == errs.Timeout) {
		err = errs.From(err).WithHint("the import may have started anyway; check with kontiki volume snapshots %s, and retry if it has not", project)
	}
	return out, err
}

// ExportVolume writes one volume of a snapshot to w as a tar archive, and returns its size. After an error, discard what was
// written.
func (c *Client) ExportVolume(ctx context.Context, project string, snapshot uint64, in api.ExportVolume, w io.Writer) (int64, error) {
	return c.export(ctx, call{method: http.MethodPost, path: snapshotPath(project, snapshot) + "/export", header: keyHeader(ctx), json: in, longer: prepareBackup, prepare: prepareVolumes}, w)
}

// export copies the archive in a response to w, and returns its size.
func (c *Client) export(ctx context.Context, request call, w io.Writer) (int64, error) {
	request.slow = true
	a, err := c.download(ctx, request)
	if err != nil {
		return 0, err
	}
	defer a.close()
	to := &sink{w: w}
	n, err := io.Copy(to, a.body)
	if err != nil && to.err == nil {
		err = errs.New(errs.Unavailable, "the export was interrupted after %d bytes: %w", n, err).WithHint("retry; if the node is still running, its log shows the cause")
	}
	return n, err
}

// CancelRestore cancels the project's restore or import, unless it is already replacing the project's data.
func (c *Client) CancelRestore(ctx context.Context, project string) (api.Snapshots, error) {
	return send[api.Snapshots](ctx, c, http.MethodPost, volumesPath(project)+"/cancel-restore", nil)
}
