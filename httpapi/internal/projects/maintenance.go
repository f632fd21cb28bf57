package projects

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// maxPage is the maximum size of a maintenance page in bytes.
const maxPage = 256 << 10

// PutMaintenance makes every node respond to the project's visitors with 503, with all nodes switching at the same log
// entry.
func (s *Handlers) PutMaintenance(c *rest.Call, in api.MaintenanceSet) error {
	pass, err := hex.DecodeString(in.Pass)
	switch {
	case err != nil || len(pass) != sha256.Size:
		return errs.New(errs.Invalid, "the \"pass\" field must be a hex-encoded SHA-256 digest").WithField("pass").WithHint("generate a random secret and send its SHA-256 digest")
	case len(in.Page) > maxPage:
		return errs.New(errs.Invalid, "the maintenance page is too large (%d bytes)", len(in.Page)).WithField("page").WithHint("use at most %d bytes of HTML", maxPage)
	case in.RetryAfter < 0 || in.RetryAfter > fsm.Longest:
		return errs.New(errs.Invalid, "invalid retry_after %s", in.RetryAfter.Std()).WithField("retry_after").WithHint("use at most 720h")
	}
	name := c.Param("project")
	m := &fsm.Maintenance{Page: []byte(in.Page), Pass: pass, RetryAfter: in.RetryAfter}
	if _, err := c.Propose(fsm.ProjectMaintenance{Project: name, Maintenance: m}, c.Doc); err != nil {
		return err
	}
	return c.CurrentProject(http.StatusOK, name)
}

func (s *Handlers) DeleteMaintenance(c *rest.Call) error {
	return c.Submit(fsm.ProjectMaintenance{Project: c.Param("project")})
}
