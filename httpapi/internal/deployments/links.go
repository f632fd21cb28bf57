package deployments

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// CreateLink returns an expiring link to an old deployment. The state keeps only the hash of its secret.
func (s *Handlers) CreateLink(c *rest.Call, in api.LinkCreate) error {
	secret, err := c.NewSecret("link")
	if err != nil {
		return err
	}
	id, hash := c.Param("id"), sha256.Sum256([]byte(secret))
	result, err := c.Propose(fsm.DeploymentLink{ID: id, Hash: hash[:], TTL: cmp.Or(in.TTL, fsm.Millis(time.Hour.Milliseconds()))}, c.Doc)
	if err != nil {
		return err
	}
	state := c.Replica.State()
	d := state.Deployment(id)
	if d == nil {
		return rest.DeletedSince("deployment", id)
	}
	link := api.Link{Host: fmt.Sprintf("d%d--%s.%s", d.Number, d.Project, state.Settings().BaseDomain), Query: api.LinkParameter + "=" + secret}
	if err := result.Decode(&link.ExpiresAt); err != nil {
		return errs.New(errs.Internal, "failed to read the link's expiry: %w", err)
	}
	return c.Reply(http.StatusCreated, link)
}
