// Package carotate renews a node's certificate and rotates the cluster CA.
//
// The cluster CA is rotated before it expires. The leader creates the next CA and commits it with its key encrypted.
// Each node then trusts both CAs, and switches its own certificate to the new CA when the old CA is about to expire, or
// immediately if an operator requests it. After such a request, the old CA is retired as soon as no reachable node
// needs it.
package carotate

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/feature"
	"kontiki/internal/base/loop"
	"kontiki/internal/secret"
	"kontiki/pki"
)

// Secrets encrypts the keys of CAs in the state.
type Secrets interface {
	SealSecret(ctx context.Context, scope, value string) (fsm.Sealed, error)
	OpenSecret(ctx context.Context, scope string, sealed fsm.Sealed) (string, error)
}

// Config holds the dependencies of a Rotator. All fields are required.
type Config struct {
	Node    string   // this node's ID
	Dir     string   // directory for the node's keys
	Hosts   []string // names for the node's certificate
	Replica *fsm.FSM
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	// CatchUp returns once everything committed before the call has been applied to Replica.
	CatchUp func(ctx context.Context) error
	Secrets Secrets
	// OnChange is called with each new bundle, after it has been saved.
	OnChange func(next *pki.Bundle) error
	Logger   *slog.Logger
}

// Rotator holds a node's keys and keeps them current. It is safe for concurrent use.
type Rotator struct {
	Config
	current  atomic.Pointer[pki.Bundle]
	retired  atomic.Bool // whether a CA has been retired since startup
	verified sync.Map    // SHA-256 of a peer's certificate → the *pki.Bundle that trusts it
}

// New returns a Rotator that starts with the saved bundle.
func New(cfg Config, saved *pki.Bundle) *Rotator {
	r := &Rotator{Config: cfg}
	r.current.Store(saved)
	return r
}

// Trusts reports whether the CA of an established connection is still trusted. It is called for every request
// from a peer, so it verifies each certificate only once per bundle.
func (r *Rotator) Trusts(conn tls.ConnectionState) bool {
	if !r.retired.Load() {
		return true
	}
	if len(conn.PeerCertificates) == 0 || time.Now().After(conn.PeerCertificates[0].NotAfter) { // this also covers CA expiry: no certificate outlives its CA
		return false
	}
	bundle, leaf := r.Bundle(), sha256.Sum256(conn.PeerCertificates[0].Raw)
	if by, _ := r.verified.Load(leaf); by == bundle {
		return true
	}
	if !bundle.Signed(conn) {
		return false
	}
	r.verified.Store(leaf, bundle)
	return true
}

// RenewAtStart renews the node's certificate if it is due or does not cover Hosts, as after an address change. It does
// not use the state.
func (r *Rotator) RenewAtStart() error {
	next, err := r.Bundle().Renewed(pki.Wish{Hosts: r.Hosts})
	if err != nil {
		return fmt.Errorf("failed to renew the node's certificate: %w", err)
	}
	if next == r.Bundle() {
		return nil
	}
	return r.adopt(next)
}

// Bundle returns the node's keys and the CAs that it currently trusts.
func (r *Rotator) Bundle() *pki.Bundle { return r.current.Load() }

// Run keeps the node's certificate and trusted CAs in sync with the cluster state until ctx is cancelled.
func (r *Rotator) Run(ctx context.Context) {
	logged := ""
	for ctx.Err() == nil {
		cluster := r.Replica.State().Cluster()
		err := r.renew(ctx)
		if err != nil && err.Error() != logged && ctx.Err() == nil {
			logged = err.Error()
			r.Logger.Warn("failed to update this node's certificate", "error", err)
		}
		// Most log entries do not change the cluster object.
		loop.Await(ctx, pki.LookEvery(), r.Replica.Changed, func() bool { return r.Replica.State().Cluster() != cluster })
	}
}

// renew performs every pending renewal step, then reports the node's certificate to the cluster.
func (r *Rotator) renew(ctx context.Context) error {
	want, err := r.desired(ctx)
	if err != nil {
		return err
	}
	for {
		now := r.Bundle()
		next, err := now.Renewed(want)
		if err != nil {
			return fmt.Errorf("failed to renew the node's certificate: %w", err)
		}
		if next == now {
			return r.reportCertificate(ctx)
		}
		if err := r.adopt(next); err != nil {
			return err
		}
	}
}

// desired returns the desired hosts and CAs for the node's certificate. The state can be older than the bundle, for example
// while the log is replayed, and must not bring back a CA that has been replaced since.
func (r *Rotator) desired(ctx context.Context) (w pki.Wish, err error) {
	w.Hosts = r.Hosts
	s, b := r.Replica.State(), r.Bundle()
	replaced := func(a *fsm.Authority) bool { return b.CA.Fingerprint() != a.Fingerprint && b.CA.Follows(a.Fingerprint) }
	if last := s.Authority(); last == nil || replaced(last) {
		return w, nil
	}
	for _, a := range s.Cluster().Authorities {
		if replaced(&a) && findCA(b, a.Fingerprint) == nil {
			continue
		}
		if a.Alone {
			w.Alone, w.Authorities = true, nil
		}
		ca, err := r.openCA(ctx, a)
		if err != nil {
			return w, err
		}
		w.Authorities = append(w.Authorities, ca)
		w.AtOnce = a.AtOnce
	}
	return w, nil
}

// findCA returns the bundle's CA with the given fingerprint, or nil.
func findCA(b *pki.Bundle, fingerprint string) *pki.CA {
	for _, ca := range b.Authorities() {
		if ca.Fingerprint() == fingerprint {
			return ca
		}
	}
	return nil
}

// openCA returns a CA from the state with its decrypted key.
func (r *Rotator) openCA(ctx context.Context, a fsm.Authority) (*pki.CA, error) {
	if ca := findCA(r.Bundle(), a.Fingerprint); ca != nil {
		return ca, nil
	}
	key, err := r.Secrets.OpenSecret(ctx, secret.ScopeAuthority, a.Key)
	if err != nil {
		return nil, fmt.Errorf("failed to decrypt the key of the new CA: %w", err)
	}
	ca, err := pki.ParseCA(a.Cert, []byte(key))
	if err != nil {
		return nil, fmt.Errorf("failed to read the new CA: %w", err)
	}
	return ca, nil
}

// adopt saves the bundle to disk and then uses it for new connections.
func (r *Rotator) adopt(next *pki.Bundle) error {
	before := r.Bundle()
	if err := next.Save(r.Dir); err != nil {
		return err
	}
	r.current.Store(next)
	r.verified.Clear()
	for _, ca := range before.Authorities() {
		if findCA(next, ca.Fingerprint()) == nil {
			r.retired.Store(true)
		}
	}
	r.Logger.Info("node certificate or trusted CAs changed", "authority", next.CA.Fingerprint(), "until", next.Span().Until,
		"trusted", len(next.Authorities()))
	return r.OnChange(next)
}

// reportCertificate records this node's certificate in the state, where the leader uses it to track a rotation.
func (r *Rotator) reportCertificate(ctx context.Context) error {
	s, b := r.Replica.State(), r.Bundle()
	own, latest := b.Span(), b.Latest()
	cert := fsm.NodeCertificate{Authority: b.CA.Fingerprint(), From: fsm.TimeOf(own.From), Until: fsm.TimeOf(own.Until),
		Latest: latest.Fingerprint(), LatestFrom: fsm.TimeOf(latest.Span().From), LatestUntil: fsm.TimeOf(latest.Span().Until)}
	if known := s.Node(r.Node); !s.Has(feature.CARotation) || known == nil || known.Certificate == cert {
		return nil
	}
	_, err := r.Propose(ctx, fsm.NewCommand(fsm.NodeCertified{ID: r.Node, Certificate: cert}, fsm.NodeActor(r.Node)))
	return err
}

// Lead runs on the leader. It creates the next CA before the current CA expires, and retires the old CA after an
// operator has requested a replacement.
func (r *Rotator) Lead(ctx context.Context, term uint64) {
	for range loop.AfterEvery(ctx, pki.LookEvery()) {
		if err := r.rotateCA(ctx, term); err != nil && ctx.Err() == nil && errs.CodeOf(err) != errs.StaleReport {
			r.Logger.Warn("failed to rotate the cluster CA", "term", term, "error", err)
		}
	}
}

func (r *Rotator) rotateCA(ctx context.Context, term uint64) error {
	s := r.Replica.State()
	last, latest := s.Authority(), r.Bundle().Latest()
	switch {
	case !s.Has(feature.CARotation):
		return nil
	case last != nil && !latest.Follows(last.Fingerprint):
		return nil // this node has not adopted the new CA yet
	case last != nil && last.Fingerprint == latest.Fingerprint() && last.AtOnce && !last.Alone:
		for node := range s.Nodes() {
			if node.State == fsm.NodeReady && node.Certificate.Authority != last.Fingerprint {
				return nil
			}
		}
		return r.retireOtherCAs(ctx, last.Fingerprint, term)
	case latest.Due():
		return r.addCA(ctx, last, false, func(b fsm.Body) error { return r.commit(ctx, b, term) })
	}
	return nil
}

// addCA creates and commits a new CA. last is the newest CA in the state, or nil. It precedes the bundle's newest CA if the
// cluster was restored from a state that is older than its keys.
func (r *Rotator) addCA(ctx context.Context, last *fsm.Authority, atOnce bool, commit func(fsm.Body) error) error {
	latest := r.Bundle().Latest()
	next, err := latest.Successor()
	if err != nil {
		return err
	}
	key, err := r.Secrets.SealSecret(ctx, secret.ScopeAuthority, string(next.Key))
	if err != nil {
		return err
	}
	if err := fault.Point("authority.add.before"); err != nil {
		return err
	}
	body := fsm.AuthorityAdd{After: latest.Fingerprint(), Fingerprint: next.Fingerprint(), Cert: next.Cert, Key: key, AtOnce: atOnce}
	if last != nil {
		body.After = last.Fingerprint
	}
	return cmp.Or(commit(body), fault.Point("authority.add.after"))
}

// retireOtherCAs makes the nodes trust only the CA with the given fingerprint.
func (r *Rotator) retireOtherCAs(ctx context.Context, keep string, term uint64) error {
	if err := fault.Point("authority.alone.before"); err != nil {
		return err
	}
	return cmp.Or(r.commit(ctx, fsm.AuthorityAlone{Fingerprint: keep}, term), fault.Point("authority.alone.after"))
}

func (r *Rotator) commit(ctx context.Context, body fsm.Body, term uint64) error {
	cmd := fsm.NewCommand(body, fsm.NodeActor(r.Node))
	cmd.Term = term
	result, err := r.Propose(ctx, cmd)
	if err == nil && result.Err != nil {
		return result.Err
	}
	return err
}

// Replace replaces the cluster CA immediately. commit proposes the command that adds the new CA.
func (r *Rotator) Replace(ctx context.Context, commit func(fsm.Body) error) error {
	if err := r.CatchUp(ctx); err != nil {
		return err
	}
	last := r.Replica.State().Authority()
	if last != nil && !r.Bundle().Latest().Follows(last.Fingerprint) {
		return errs.New(errs.Conflict, "the cluster CA was just replaced, and node %q has not adopted the new one yet", r.Node).WithHint("check the progress with: kontiki authority")
	}
	return r.addCA(ctx, last, true, commit)
}

// Status returns the status of the CA and of the nodes' certificates. During a replacement, no node is up to date until
// the old CA is revoked.
func (r *Rotator) Status() api.Authority {
	b, s := r.Bundle(), r.Replica.State()
	newest := b.Latest()
	out := api.Authority{Fingerprint: b.CA.Fingerprint(), Until: fsm.TimeOf(b.CA.Span().Until), Nodes: []api.NodeCertifying{}}
	if newest != b.CA {
		out.Next, out.NextUntil = newest.Fingerprint(), fsm.TimeOf(newest.Span().Until)
	}
	last := s.Authority()
	revoked := last != nil && last.Alone && len(b.Authorities()) == 1
	for node := range s.Nodes() {
		cert := node.Certificate
		upToDate := last == nil || cert.Latest == last.Fingerprint && (!last.AtOnce || revoked && cert.Authority == last.Fingerprint)
		out.Nodes = append(out.Nodes, api.NodeCertifying{ID: node.ID, State: node.State, Authority: cert.Authority, Until: cert.Until, Newest: upToDate})
	}
	return out
}
