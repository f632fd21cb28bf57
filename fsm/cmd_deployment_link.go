package fsm

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"slices"

	"kontiki/errs"
)

// Link lets visitors who know its secret open a superseded deployment; see Settings.ProtectOldDeployments.
type Link struct {
	Hash      []byte `cbor:"hash"` // SHA-256 of the secret
	ExpiresAt Time   `cbor:"expires_at"`
}

const (
	maxDeploymentLinks = 100 // per deployment
	minLinkTTL         = Millis(60_000)
	maxLinkTTL         = Millis(7 * 24 * 3_600_000)
)

// DeploymentLink adds a Link to a deployment. Its result is the time at which the link expires.
type DeploymentLink struct {
	ID   string `cbor:"id"`
	Hash []byte `cbor:"hash"`
	TTL  Millis `cbor:"ttl"`
}

// Kind implements Body.
func (DeploymentLink) Kind() Kind { return "deployment.link" }

func (b DeploymentLink) changes(s *State) []string {
	return append(DeploymentCancel{ID: b.ID}.changes(s), fmt.Sprintf("valid for %s", b.TTL.Std()))
}

func init() {
	registerAt(Level9, true, applyDeploymentLink, func(b DeploymentLink) string { return b.ID })
}

func applyDeploymentLink(t *tx, _ Command, b DeploymentLink) (any, error) {
	d := t.state().Deployment(b.ID)
	switch {
	case d == nil:
		return nil, notFound("deployment", b.ID)
	case len(b.Hash) != sha256.Size:
		return nil, errs.New(errs.BadCommand, "the hash of the link is invalid")
	case b.TTL < minLinkTTL || b.TTL > maxLinkTTL:
		return nil, invalid("ttl", "invalid lifetime %s", b.TTL.Std()).WithHint("use a duration from 1m to 7d")
	case d.Status != StatusSuperseded || d.IsChild() || d.Collected:
		return nil, errs.New(errs.Conflict, "deployment #%d is not an old deployment that is still kept", d.Number).
			WithHint("list the deployments with: kontiki deployments %s", d.Project)
	}
	c := d.clone()
	c.Links = slices.DeleteFunc(slices.Clone(d.Links), func(l Link) bool { return l.ExpiresAt <= t.now })
	if len(c.Links) >= maxDeploymentLinks {
		return nil, errs.New(errs.Conflict, "deployment #%d already has %d links", d.Number, maxDeploymentLinks).WithHint("use one of them, or wait until one expires")
	}
	expires := t.now + Time(b.TTL)
	c.Links = append(c.Links, Link{Hash: b.Hash, ExpiresAt: expires})
	put(t, tableDeployments, c, &c.Indexes)
	return expires, nil
}

// Opens reports whether secret belongs to a link of the deployment that has not expired.
func (d *Deployment) Opens(secret string, now Time) bool {
	sum := sha256.Sum256([]byte(secret))
	return slices.ContainsFunc(d.Links, func(l Link) bool { return now < l.ExpiresAt && subtle.ConstantTimeCompare(sum[:], l.Hash) == 1 })
}
