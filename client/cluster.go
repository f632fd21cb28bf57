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

// Version says what answers.
func (c *Client) Version(ctx context.Context) (api.Version, error) {
	return get[api.Version](ctx, c, "/api/version", nil)
}

// Ready reports whether a node serves users, with a leader or without: nil, or why not. Unlike other calls it asks once.
func (c *Client) Ready(ctx context.Context) error { return c.readyFor(ctx, "/readyz") }

// ReadyForWrites reports whether a node knows a leader and has caught up: nil, or why not. It asks once too.
func (c *Client) ReadyForWrites(ctx context.Context) error {
	err := c.readyFor(ctx, "/readyz?for="+api.ForWrites)
	if errs.CodeOf(err) == errs.UnknownField { // a node of commit 112726b, where readyz is about nothing else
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

// Status says how the cluster is, as one node sees it.
func (c *Client) Status(ctx context.Context) (api.ClusterStatus, error) {
	return get[api.ClusterStatus](ctx, c, "/api/cluster", nil)
}

// Peers lists the nodes by ID.
func (c *Client) Peers(ctx context.Context) (api.Page[api.Peer], error) {
	return get[api.Page[api.Peer]](ctx, c, "/api/cluster/peers", nil)
}

// RemovePeer takes a node out of the cluster for good.
func (c *Client) RemovePeer(ctx context.Context, id string) error {
	return c.remove(ctx, "/api/cluster/peers/"+url.PathEscape(id))
}

// DiscardPeer is RemovePeer for a node that keeps data of volumes since the cluster was restored: they are given up.
func (c *Client) DiscardPeer(ctx context.Context, id string) error {
	err := c.remove(ctx, "/api/cluster/peers/"+url.PathEscape(id)+"?discard_kept_volumes=true")
	if errs.CodeOf(err) == errs.UnknownField {
		return errs.From(err).WithHint("the node that was asked runs an earlier version, and has changed nothing: update it, or ask another one")
	}
	return err
}

// PeerRemoval says what becomes of what a node has on its engine when it is removed, or was.
func (c *Client) PeerRemoval(ctx context.Context, id string) (api.PeerRemoval, error) {
	return get[api.PeerRemoval](ctx, c, "/api/cluster/peers/"+url.PathEscape(id)+"/removal", nil)
}

// ConfirmRemovals says that so many removals, as many as are held back for the node, are right.
func (c *Client) ConfirmRemovals(ctx context.Context, node string, count int) error {
	_, err := send[api.RemovalsConfirm](ctx, c, http.MethodPost, "/api/cluster/peers/"+url.PathEscape(node)+"/removals", api.RemovalsConfirm{Count: count})
	return err
}

// Hashes compares the nodes' states at one log index.
func (c *Client) Hashes(ctx context.Context) (api.Hashes, error) {
	return get[api.Hashes](ctx, c, "/api/cluster/hashes", nil)
}

// Join asks to be admitted; the request's join token authorises it. It goes to the nodes as any other request: the
// first node that admits answers.
func (c *Client) Join(ctx context.Context, r api.JoinRequest) (api.JoinAnswer, error) {
	return sendWith[api.JoinAnswer](ctx, c, http.MethodPost, "/api/cluster/join", r, http.Header{api.HeaderLevel: {strconv.Itoa(int(r.Level))}})
}

// Upgrade says at which level the cluster is, and how far its nodes are with a version that follows a higher one. A node of
// commit 112726b answers NotFound.
func (c *Client) Upgrade(ctx context.Context) (api.Upgrade, error) {
	return get[api.Upgrade](ctx, c, "/api/cluster/upgrade", nil)
}

// FinishUpgrade takes the cluster to the next level now, and gives what Upgrade does then; errs.UpgradePending while a node
// does not follow it or does not answer. Without a next level it changes nothing.
func (c *Client) FinishUpgrade(ctx context.Context) (api.Upgrade, error) {
	return send[api.Upgrade](ctx, c, http.MethodPost, "/api/cluster/upgrade", nil)
}

// CreateJoinToken makes a token that admits one node within ttl (0 for the default, 1 h).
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

// CreateToken makes an API token; the answer is the only place its secret is shown.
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

// UpdateSettings changes some settings, by their JSON names, and gives all of them.
func (c *Client) UpdateSettings(ctx context.Context, changes map[string]any) (fsm.Settings, error) {
	return send[fsm.Settings](ctx, c, http.MethodPatch, "/api/cluster/settings", changes)
}

// RepairFilter chooses repairs; empty fields choose all.
type RepairFilter struct {
	Node    string
	Project string
	State   fsm.StepState
	Kind    fsm.RepairKind
	Since   string // a duration before now such as 10m, or a time in RFC 3339; open repairs are given however old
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

// AuditFilter chooses audit records; empty fields choose all.
type AuditFilter struct {
	Who     string // a person, a token or an address
	Action  string // such as deployment.create, or deployment for all of them
	Object  string // or project
	Refused bool   // only what was refused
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

// ExportAudit writes all that the filter chooses in a format, api.FormatCSV or api.FormatJSONLines.
func (c *Client) ExportAudit(ctx context.Context, f AuditFilter, format string, to io.Writer) error {
	v := f.query()
	v.Set("format", format)
	a, err := c.ask(ctx, call{method: http.MethodGet, path: "/api/audit", query: v})
	if err != nil {
		return err
	}
	defer a.close()
	if _, err := io.Copy(to, a.body); err != nil {
		return fmt.Errorf("read the audit: %w", err)
	}
	return nil
}

// SetLogLevel changes what a node logs and gives what is in force there now.
func (c *Client) SetLogLevel(ctx context.Context, node string, l api.LogLevel) (api.LogLevel, error) {
	return send[api.LogLevel](ctx, c, http.MethodPut, "/api/nodes/"+url.PathEscape(node)+"/log-level", l)
}

// DrainPlan says what a node serves and where that would go if the node were drained.
func (c *Client) DrainPlan(ctx context.Context, node string) (api.DrainPlan, error) {
	return get[api.DrainPlan](ctx, c, "/api/cluster/peers/"+url.PathEscape(node)+"/drain", nil)
}

// Drain has a node serve nothing; it gives the node as it is then, which takes its time to be drained.
func (c *Client) Drain(ctx context.Context, node string) (fsm.Node, error) {
	return send[fsm.Node](ctx, c, http.MethodPost, "/api/cluster/peers/"+url.PathEscape(node)+"/drain", nil)
}

// Undrain gives a node work again.
func (c *Client) Undrain(ctx context.Context, node string) (fsm.Node, error) {
	return send[fsm.Node](ctx, c, http.MethodPost, "/api/cluster/peers/"+url.PathEscape(node)+"/undrain", nil)
}
