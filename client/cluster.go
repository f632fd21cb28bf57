package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// Version returns the version and ID of the responding node.
func (c *Client) Version(ctx context.Context) (api.Version, error) {
	return get[api.Version](ctx, c, "/api/version", nil)
}

// Ready returns nil if the first node can serve user traffic, with or without a leader. Unlike other calls, it does not
// retry.
func (c *Client) Ready(ctx context.Context) error { return c.readyFor(ctx, "/readyz") }

// ReadyForWrites returns nil if the first node knows a leader and has caught up. It does not retry.
func (c *Client) ReadyForWrites(ctx context.Context) error {
	err := c.readyFor(ctx, "/readyz?for="+api.ForWrites)
	if errs.CodeOf(err) == errs.UnknownField { // in release 112726b, /readyz always means ready for writes
		return c.Ready(ctx)
	}
	return err
}

func (c *Client) readyFor(ctx context.Context, path string) error {
	a, err := c.attempt(ctx, call{method: http.MethodGet, path: path}, c.nodes[0])
	if err != nil {
		return errs.From(err)
	}
	a.close()
	return nil
}

// Status returns the cluster's status as seen by one node.
func (c *Client) Status(ctx context.Context) (api.ClusterStatus, error) {
	return get[api.ClusterStatus](ctx, c, "/api/cluster", nil)
}

// Peers lists the nodes by ID.
func (c *Client) Peers(ctx context.Context) (api.Page[api.Peer], error) {
	return get[api.Page[api.Peer]](ctx, c, "/api/cluster/peers", nil)
}

// RemovePeer permanently removes a node from the cluster.
func (c *Client) RemovePeer(ctx context.Context, id string) error {
	return c.remove(ctx, "/api/cluster/peers/"+url.PathEscape(id))
}

// DiscardPeer is like RemovePeer, but also discards any volume data from a restore that is still waiting on the node.
func (c *Client) DiscardPeer(ctx context.Context, id string) error {
	err := c.remove(ctx, "/api/cluster/peers/"+url.PathEscape(id)+"?discard_kept_volumes=true")
	if errs.CodeOf(err) == errs.UnknownField {
		return errs.From(err).WithHint("the node runs an earlier version, and has changed nothing: update it, or use another node")
	}
	return err
}

// PeerRemoval reports what happens, or has happened, to a node's containers and volumes when it is removed.
func (c *Client) PeerRemoval(ctx context.Context, id string) (api.PeerRemoval, error) {
	return get[api.PeerRemoval](ctx, c, "/api/cluster/peers/"+url.PathEscape(id)+"/removal", nil)
}

// ConfirmRemovals confirms the removals that are on hold for a node. count must match their number.
func (c *Client) ConfirmRemovals(ctx context.Context, node string, count int) error {
	_, err := send[api.RemovalsConfirm](ctx, c, http.MethodPost, "/api/cluster/peers/"+url.PathEscape(node)+"/removals", api.RemovalsConfirm{Count: count})
	return err
}

// Hashes compares the nodes' states at one log index.
func (c *Client) Hashes(ctx context.Context) (api.Hashes, error) {
	return get[api.Hashes](ctx, c, "/api/cluster/hashes", nil)
}

// Join asks the cluster to admit a node, authenticated by the request's join token. It fails over like any other
// request.
func (c *Client) Join(ctx context.Context, r api.JoinRequest) (api.JoinAnswer, error) {
	return sendWith[api.JoinAnswer](ctx, c, http.MethodPost, "/api/cluster/join", r, http.Header{api.HeaderLevel: {strconv.Itoa(int(r.Level))}})
}

// Upgrade returns the cluster's feature level and the progress of a rolling upgrade. Release 112726b returns
// errs.NotFound.
func (c *Client) Upgrade(ctx context.Context) (api.Upgrade, error) {
	return get[api.Upgrade](ctx, c, "/api/cluster/upgrade", nil)
}

// FinishUpgrade raises the cluster's level now and returns the new status. It fails with errs.UpgradePending while a
// node is unreachable or does not support the level. If there is no higher level, it changes nothing.
func (c *Client) FinishUpgrade(ctx context.Context) (api.Upgrade, error) {
	return send[api.Upgrade](ctx, c, http.MethodPost, "/api/cluster/upgrade", nil)
}

// CreateJoinToken creates a single-use join token that expires after ttl (0 means 1 h).
func (c *Client) CreateJoinToken(ctx context.Context, ttl fsm.Millis) (api.JoinTokenCreated, error) {
	in := map[string]any{}
	if ttl != 0 {
		in["ttl"] = ttl
	}
	return send[api.JoinTokenCreated](ctx, c, http.MethodPost, "/api/cluster/join-tokens", in)
}

// Tokens lists the API tokens, revoked ones too.
func (c *Client) Tokens(ctx context.Context, l List) (api.Page[fsm.Token], error) {
	return get[api.Page[fsm.Token]](ctx, c, "/api/tokens", l.values())
}

// CreateToken creates an API token. Its secret is returned only once.
func (c *Client) CreateToken(ctx context.Context, t api.TokenCreate) (api.TokenCreated, error) {
	return send[api.TokenCreated](ctx, c, http.MethodPost, "/api/tokens", t)
}

// RevokeToken permanently revokes an API token. id may also be the token's name, if that is unambiguous.
func (c *Client) RevokeToken(ctx context.Context, id string) error {
	return c.remove(ctx, "/api/tokens/"+url.PathEscape(id))
}

// Settings gets the cluster's settings.
func (c *Client) Settings(ctx context.Context) (fsm.Settings, error) {
	return get[fsm.Settings](ctx, c, "/api/cluster/settings", nil)
}

// UpdateSettings updates the settings in changes, keyed by JSON name, and returns all settings.
func (c *Client) UpdateSettings(ctx context.Context, changes map[string]any) (fsm.Settings, error) {
	return send[fsm.Settings](ctx, c, http.MethodPatch, "/api/cluster/settings", changes)
}

// RepairFilter selects repairs. An empty field matches everything.
type RepairFilter struct {
	Node    string
	Project string
	State   fsm.StepState
	Kind    fsm.RepairKind
	Since   string // a duration such as 10m, or an RFC 3339 time; pending repairs always match
	List
}

// Repairs lists repairs.
func (c *Client) Repairs(ctx context.Context, f RepairFilter) (api.Page[fsm.Repair], error) {
	v := f.values()
	setIf(v, "node", f.Node)
	setIf(v, "project", f.Project)
	setIf(v, "state", string(f.State))
	setIf(v, "kind", string(f.Kind))
	setIf(v, "since", f.Since)
	return get[api.Page[fsm.Repair]](ctx, c, "/api/repairs", v)
}

// AuditFilter selects audit records. An empty field matches everything.
type AuditFilter struct {
	Who     string // a user, token or address
	Action  string // such as deployment.create, or deployment for all of them
	Object  string // an object or project name
	Refused bool   // only denied requests
	Since   string // a duration before now such as 7d, or a time in RFC 3339
	Until   string
	List
}

func (f AuditFilter) query() url.Values {
	v := f.values()
	setIf(v, "who", f.Who)
	setIf(v, "action", f.Action)
	setIf(v, "object", f.Object)
	setIf(v, "since", f.Since)
	setIf(v, "until", f.Until)
	if f.Refused {
		v.Set("refused", "true")
	}
	return v
}

// Audit lists what users changed, newest first.
func (c *Client) Audit(ctx context.Context, f AuditFilter) (api.Page[fsm.Audit], error) {
	return get[api.Page[fsm.Audit]](ctx, c, "/api/audit", f.query())
}

// ExportAudit writes all matching records as api.FormatCSV or api.FormatJSONLines.
func (c *Client) ExportAudit(ctx context.Context, f AuditFilter, format string, to io.Writer) error {
	v := f.query()
	v.Set("format", format)
	a, err := c.ask(ctx, call{method: http.MethodGet, path: "/api/audit", query: v})
	if err != nil {
		return err
	}
	defer a.close()
	if _, err := io.Copy(to, a.body); err != nil {
		return fmt.Errorf("read the audit log: %w", err)
	}
	return nil
}

// SetLogLevel sets a node's log level and returns the level now in effect.
func (c *Client) SetLogLevel(ctx context.Context, node string, l api.LogLevel) (api.LogLevel, error) {
	return send[api.LogLevel](ctx, c, http.MethodPut, "/api/nodes/"+url.PathEscape(node)+"/log-level", l)
}

// DrainPlan returns what a node serves and where a drain would move it.
func (c *Client) DrainPlan(ctx context.Context, node string) (api.DrainPlan, error) {
	return get[api.DrainPlan](ctx, c, "/api/cluster/peers/"+url.PathEscape(node)+"/drain", nil)
}

// Drain starts draining a node and returns the node. It does not wait for the drain to finish.
func (c *Client) Drain(ctx context.Context, node string) (fsm.Node, error) {
	return send[fsm.Node](ctx, c, http.MethodPost, "/api/cluster/peers/"+url.PathEscape(node)+"/drain", nil)
}

// Undrain resumes scheduling on a node.
func (c *Client) Undrain(ctx context.Context, node string) (fsm.Node, error) {
	return send[fsm.Node](ctx, c, http.MethodPost, "/api/cluster/peers/"+url.PathEscape(node)+"/undrain", nil)
}
