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

// The cluster CA is rotated before it expires. The leader creates the next CA and commits it with its key encrypted.
// Each node then trusts both CAs, and switches its own certificate to the new one when the old one is about to expire,
// or immediately if an operator requests it. In that case the old CA is retired as soon as no reachable node needs it.

// bundle returns the node's keys and the CAs that it currently trusts.
func (n *Node) bundle() *pki.Bundle { return n.trusted.Load() }

// keepCertified keeps the node's certificate and trusted CAs in sync with the cluster state until ctx is cancelled.
func (n *Node) keepCertified(ctx context.Context) {
	tick := time.NewTicker(pki.LookEvery())
	defer tick.Stop()
	told := ""
	for {
		changed, cluster := n.fsm.Changed(), n.fsm.State().Cluster()
		err := n.certify(ctx)
		if err != nil && err.Error() != told && ctx.Err() == nil {
			told = err.Error()
			n.cfg.Logger.Warn("failed to update this node's certificate", "error", err)
		}
		for look := true; look; { // most log entries do not change the cluster object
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

// certify performs every pending renewal step, then reports the node's certificate to the cluster.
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

// wish returns the desired hosts and CAs for the node's certificate.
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

// authority returns a CA from the state with its decrypted key.
func (n *Node) authority(ctx context.Context, a fsm.Authority) (*pki.CA, error) {
	for _, ca := range n.bundle().Authorities() {
		if ca.Fingerprint() == a.Fingerprint {
			return ca, nil
		}
	}
	key, err := n.secrets.OpenSecret(ctx, secret.ScopeAuthority, a.Key)
	if err != nil {
		return nil, fmt.Errorf("decrypt the key of the new CA: %w", err)
	}
	ca, err := pki.ParseCA(a.Cert, []byte(key))
	if err != nil {
		return nil, fmt.Errorf("read the new CA: %w", err)
	}
	return ca, nil
}

// adopt saves the bundle to disk and then uses it for new connections.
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
	n.cfg.Logger.Info("node certificate or trusted CAs changed", "authority", next.CA.Fingerprint(), "until", next.Span().Until,
		"trusted", len(next.Authorities()))
	return n.remember(func(id *Identity) { id.Fingerprint = next.CA.Fingerprint() })
}

// tellCertificate records this node's certificate in the state, where the leader uses it to track a rotation.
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

// leadAuthorities runs on the leader. It creates the next CA in time, and retires the old one after a requested
// replacement.
func (n *Node) leadAuthorities(ctx context.Context, term uint64) {
	tick := time.NewTicker(pki.LookEvery())
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if err := n.rotateCA(ctx, term); err != nil && ctx.Err() == nil && errs.CodeOf(err) != errs.StaleReport {
			n.cfg.Logger.Warn("failed to rotate the cluster CA", "term", term, "error", err)
		}
	}
}

func (n *Node) rotateCA(ctx context.Context, term uint64) error {
	s := n.fsm.State()
	last, latest := s.Authority(), n.bundle().Latest()
	switch {
	case s.Level() < fsm.Level7:
		return nil
	case last != nil && last.Fingerprint != latest.Fingerprint():
		return nil // this node has not adopted the new CA yet
	case last != nil && last.AtOnce && !last.Alone:
		for node := range s.Nodes() {
			if node.State == fsm.NodeReady && node.Certificate.Authority != last.Fingerprint {
				return nil
			}
		}
		return n.retireOtherCAs(ctx, last.Fingerprint, term)
	case latest.Due():
		return n.addAuthority(ctx, false, fsm.NodeActor(n.ID()), term)
	}
	return nil
}

// addAuthority creates and commits a new CA.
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

// retireOtherCAs makes the nodes trust only the CA with the given fingerprint.
func (n *Node) retireOtherCAs(ctx context.Context, but string, term uint64) error {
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

// knowsAuthority reports whether a fingerprint, such as that in a join token, belongs to a current or former CA of the
// cluster.
func (n *Node) knowsAuthority(fingerprint string) bool {
	return slices.ContainsFunc(n.bundle().Authorities(), func(ca *pki.CA) bool { return ca.Follows(fingerprint) })
}

// ReplaceAuthority replaces the cluster CA immediately, on behalf of actor.
func (n *Node) ReplaceAuthority(ctx context.Context, actor string) error {
	if err := n.catchUp(ctx); err != nil {
		return err
	}
	if last := n.fsm.State().Authority(); last != nil && last.Fingerprint != n.bundle().Latest().Fingerprint() {
		return errs.New(errs.Conflict, "the cluster CA was just replaced, and node %q has not adopted the new one yet", n.ID()).WithHint("check the progress with: kontiki authority")
	}
	return n.addAuthority(ctx, true, actor, 0)
}

// authorities returns the status of the CA and of the nodes' certificates.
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
