package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/fsm"
)

// AuditFilter selects audit records. An empty field matches everything.
type AuditFilter struct {
	Who     string // a user, token or address
	Action  string // such as deployment.create, or deployment for all deployment actions
	Object  string // an object or project name
	Refused bool   // only denied requests
	Since   string // a duration before now such as 7d, or a time in RFC 3339
	Until   string
	// NoAutomatic omits the changes that the cluster made by itself.
	NoAutomatic bool
	List
}

func (f AuditFilter) query() url.Values {
	v := f.values()
	setIf(v, "who", f.Who)
	setIf(v, "action", f.Action)
	setIf(v, "object", f.Object)
	setIf(v, "since", f.Since)
	setIf(v, "until", f.Until)
	if f.NoAutomatic {
		v.Set("automatic", "false")
	}
	if f.Refused {
		v.Set("refused", "true")
	}
	return v
}

// Audit lists audit records, newest first.
func (c *Client) Audit(ctx context.Context, f AuditFilter) (api.Page[fsm.Audit], error) {
	return get[api.Page[fsm.Audit]](ctx, c, "/api/audit", f.query())
}

// ExportAudit writes all matching records as api.FormatCSV or api.FormatJSONLines. After an error, discard what was written.
func (c *Client) ExportAudit(ctx context.Context, f AuditFilter, format string, to io.Writer) error {
	v := f.query()
	v.Set("format", format)
	a, err := c.download(ctx, call{method: http.MethodGet, path: "/api/audit", query: v})
	if err != nil {
		return err
	}
	defer a.close()
	if _, err := io.Copy(to, a.body); err != nil {
		return fmt.Errorf("failed to read the audit log: %w", err)
	}
	return nil
}
