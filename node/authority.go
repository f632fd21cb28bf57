package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/secret"
	"kontiki/pki"
)

// The authority by which nodes know each other is replaced before it ends. The leader makes the next one and commits it, with its key sealed.
// Each node takes it up, trusts it beside the one before, and has its own certificate signed by it when the one before is about to end, or
// at once when an operator wants that. Then the one before is given up as soon as no node in contact needs it.

// bundle gives the node's keys and the authorities that it trusts now.
func (n *Node) bundle() *pki.Bundle { return n.trusted.Load() }

// keepCertified keeps the node's certificate and its authorities as the cluster has them, until ctx ends.
func (n *Node) keepCertified(ctx context.Context) {
	tick := time.NewTicker(pki.LookEvery())
	defer tick.Stop()
	told := ""
	for {
		changed, cluster := n.fsm.Changed(), n.fsm.State().Cluster()
		err := n.certify(ctx)
		if err != nil && err.Error() != told && ctx.Err() == nil {
			told = err.Error()
			n.cfg.Logger.Warn("this node's certificate is not as it is to be", "error", err)
		}
		for look := true; look; { // most entries are about something else
			select {
			case <-changed:
				changed = n.fsm.Changed()
				look = n.fsm.State().Cluster() == cluster
			case <-tick.C:
				look = false
			case <-ctx.Done():
				return
			}
		}
	}
}

// certify takes each step that is due, and tells the cluster what the node has then.
func (n *Node) certify(ctx context.Context) error {
	wish, err := n.wish(ctx)
	if err != nil {
		return err
	}
	for {
		now := n.bundle()
		next, err := now.Renewed(wish)
		if err != nil {
			return fmt.Errorf("renew the node's certificate: %w", err)
		}
		if next == now {
			return n.tellCertificate(ctx)
		}
		if err := n.adopt(next); err != nil {
			return err
		}
	}
}

// wish gives what the state wants of the node's certificate and its authorities.
func (n *Node) wish(ctx context.Context) (w pki.Wish, err error) {
	w.Hosts = hosts(n.cfg)
	c := n.fsm.State().Cluster()
	if c == nil {
		return w, nil
	}
	for i, a := range c.Authorities {
		if a.Alone {
			w.Alone, w.Authorities = true, nil
		}
		ca, err := n.authority(ctx, a)
		if err != nil {
			return w, err
		}
		w.Authorities = append(w.Authorities, ca)
		w.AtOnce = a.AtOnce && i == len(c.Authorities)-1
	}
	return w, nil
}

// authority gives one of the state's authorities with its key.
func (n *Node) authority(ctx context.Context, a fsm.Authority) (*pki.CA, error) {
	for _, ca := range n.bundle().Authorities() {
		if ca.Fingerprint() == a.Fingerprint {
			return ca, nil
		}
	}
	key, err := n.secrets.OpenSecret(ctx, secret.ScopeAuthority, a.Key)
	if err != nil {
		return nil, fmt.Errorf("open the key of the new authority: %w", err)
	}
	ca, err := pki.ParseCA(a.Cert, []byte(key))
	if err != nil {
		return nil, fmt.Errorf("read the new authority: %w", err)
	}
	return ca, nil
}

// adopt makes a bundle the node's own: first on disk, then for new connections.
func (n *Node) adopt(next *pki.Bundle) error {
	before := n.bundle()
	if err := next.Save(n.cfg.path("tls")); err != nil {
		return err
	}
	n.trusted.Store(next)
	if len(next.Authorities()) < len(before.Authorities()) {
		n.gaveUp.Store(true)
	}
	if n.port != nil {
		n.port.Renew(next)
	}
	n.cfg.Logger.Info("the node's certificate or its authorities have changed", "authority", next.CA.Fingerprint(), "until", next.Span().Until,
		"trusted", len(next.Authorities()))
	return n.remember(func(id *Identity) { id.Fingerprint = next.CA.Fingerprint() })
}

// tellCertificate has the state know what this node has, which the leader goes by.
func (n *Node) tellCertificate(ctx context.Context) error {
	s, b := n.fsm.State(), n.bundle()
	own, latest := b.Span(), b.Latest()
	has := fsm.NodeCertificate{Authority: b.CA.Fingerprint(), From: timeOf(own.From), Until: timeOf(own.Until),
		Latest: latest.Fingerprint(), LatestFrom: timeOf(latest.Span().From), LatestUntil: timeOf(latest.Span().Until)}
	if known := s.Node(n.ID()); s.Level() < fsm.Level7 || known == nil || known.Certificate == has {
		return nil
	}
	_, err := n.cluster.Propose(ctx, fsm.NewCommand(fsm.NodeCertified{ID: n.ID(), Certificate: has}, fsm.NodeActor(n.ID())))
	return err
}

// leadAuthorities is the leader's part: it makes the next authority in time, and has the one before given up where that was wanted.
func (n *Node) leadAuthorities(ctx context.Context, term uint64) {
	tick := time.NewTicker(pki.LookEvery())
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if err := n.succeed(ctx, term); err != nil && ctx.Err() == nil && errs.CodeOf(err) != errs.StaleReport {
			n.cfg.Logger.Warn("the cluster's authority is not replaced yet", "term", term, "error", err)
		}
	}
}

func (n *Node) succeed(ctx context.Context, term uint64) error {
	s := n.fsm.State()
	last, latest := s.Authority(), n.bundle().Latest()
	switch {
	case s.Level() < fsm.Level7:
		return nil
	case last != nil && last.Fingerprint != latest.Fingerprint():
		return nil // this node is about to take it up
	case last != nil && last.AtOnce && !last.Alone:
		for node := range s.Nodes() {
			if node.State == fsm.NodeReady && node.Certificate.Authority != last.Fingerprint {
				return nil
			}
		}
		return n.giveUpOthers(ctx, last.Fingerprint, term)
	case latest.Due():
		return n.addAuthority(ctx, false, fsm.NodeActor(n.ID()), term)
	}
	return nil
}

// addAuthority commits a new authority.
func (n *Node) addAuthority(ctx context.Context, atOnce bool, actor string, term uint64) error {
	latest := n.bundle().Latest()
	next, err := latest.Successor()
	if err != nil {
		return err
	}
	key, err := n.secrets.SealSecret(ctx, secret.ScopeAuthority, string(next.Key))
	if err != nil {
		return err
	}
	if err := fault.Point("authority.add.before"); err != nil {
		return err
	}
	body := fsm.AuthorityAdd{After: latest.Fingerprint(), Fingerprint: next.Fingerprint(), Cert: next.Cert, Key: key, AtOnce: atOnce}
	return cmp.Or(n.commitAuthority(ctx, body, actor, term), fault.Point("authority.add.after"))
}

// giveUpOthers has the nodes trust one authority only.
func (n *Node) giveUpOthers(ctx context.Context, but string, term uint64) error {
	if err := fault.Point("authority.alone.before"); err != nil {
		return err
	}
	return cmp.Or(n.commitAuthority(ctx, fsm.AuthorityAlone{Fingerprint: but}, fsm.NodeActor(n.ID()), term), fault.Point("authority.alone.after"))
}

func (n *Node) commitAuthority(ctx context.Context, body fsm.Body, actor string, term uint64) error {
	cmd := fsm.NewCommand(body, actor)
	cmd.Term = term
	r, err := n.cluster.Propose(ctx, cmd)
	if err == nil && r.Err != nil {
		return r.Err
	}
	return err
}

// knowsAuthority reports whether a fingerprint, such as that of a join token, is of one of the cluster's authorities, or of one before them.
func (n *Node) knowsAuthority(fingerprint string) bool {
	return slices.ContainsFunc(n.bundle().Authorities(), func(ca *pki.CA) bool { return ca.Follows(fingerprint) })
}

// ReplaceAuthority makes a new authority, which takes the place of the one in use at once, on behalf of actor.
func (n *Node) ReplaceAuthority(ctx context.Context, actor string) error {
	if err := n.catchUp(ctx); err != nil {
		return err
	}
	if last := n.fsm.State().Authority(); last != nil && last.Fingerprint != n.bundle().Latest().Fingerprint() {
		return errs.New(errs.Conflict, "the cluster has got a new authority a moment ago, which node %q does not use yet", n.ID()).WithHint("see it with: kontiki authority")
	}
	return n.addAuthority(ctx, true, actor, 0)
}

// authorities tells of the authority and of the nodes' certificates.
func (n *Node) authorities() api.Authority {
	b, s := n.bundle(), n.fsm.State()
	newest := b.Latest()
	out := api.Authority{Fingerprint: b.CA.Fingerprint(), Until: timeOf(b.CA.Span().Until), Nodes: []api.NodeCertifying{}}
	if newest != b.CA {
		out.Next, out.NextUntil = newest.Fingerprint(), timeOf(newest.Span().Until)
	}
	last := s.Authority()
	for node := range s.Nodes() {
		has := node.Certificate
		upToDate := last == nil || has.Latest == last.Fingerprint && (!last.AtOnce || has.Authority == last.Fingerprint)
		out.Nodes = append(out.Nodes, api.NodeCertifying{ID: node.ID, State: node.State, Authority: has.Authority, Until: has.Until, Newest: upToDate})
	}
	return out
}
