package databases

import (
	"cmp"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/database/attach"
	"kontiki/internal/deploy"
)

// change is a command that adds, updates or removes an attached database.
type change interface {
	fsm.Body
	Derive(*fsm.State) (*fsm.Deployment, error)
}

func (s *Handlers) AddDatabase(c *rest.Call, in api.AddDatabase) error {
	b, err := s.addCommand(c, in)
	if err != nil {
		return err
	}
	return s.commit(c, b)
}

func (s *Handlers) PlanAddDatabase(c *rest.Call, in api.AddDatabase) error {
	b, err := s.addCommand(c, in)
	if err != nil {
		return err
	}
	planned, err := s.plan(c, b)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, planned)
}

func (s *Handlers) addCommand(c *rest.Call, in api.AddDatabase) (b fsm.DatabaseAdd, err error) {
	o := attach.Options{Engine: in.Engine, Service: in.Name, Variable: in.Variable, Image: in.Image, Replicated: in.Replicated}
	if in.ReuseVolume {
		if err := c.CatchUp(); err != nil { // the volume may just have been restored through another node
			return b, err
		}
		if o, err = o.Reusing(c.Replica.State().Project(c.Param("project"))); err != nil {
			return b, err
		}
	}
	d, err := attach.Define(o)
	if err != nil {
		return b, err
	}
	image, err := s.image(d.Image, in.Credential)
	if err != nil {
		return b, err
	}
	d.Spec.Container.DefaultLimits = c.Replica.State().Settings().DefaultLimits()
	d.Spec.Env, err = c.SealEnv(d.Env)
	return fsm.DatabaseAdd{ID: fsm.NewID(), Project: c.Param("project"), Create: true, ReuseVolume: in.ReuseVolume, ClusterWide: clusterWide(c),
		Database: fsm.DatabaseChange{Service: d.Service, Engine: d.Engine, Variable: d.Variable, Image: image, Spec: d.Spec}}, err
}

func (s *Handlers) image(reference, credential string) (*fsm.Image, error) {
	if s.NormalizeImage == nil {
		return nil, rest.NotConfigured("image deployments (Docker)")
	}
	normalized, err := s.NormalizeImage(reference)
	return &fsm.Image{Reference: normalized, Credential: credential}, err
}

func clusterWide(c *rest.Call) bool { return c.Rights.Role("").Covers(fsm.Deployer) }

func (s *Handlers) UpdateDatabase(c *rest.Call, in api.UpdateDatabase) (err error) {
	b := fsm.DatabaseUpdate{ID: fsm.NewID(), Project: c.Param("project"), Service: serviceOf(c), ClusterWide: clusterWide(c)}
	switch {
	case in.Image == "" && (in.Replicated == nil && !in.RotatePasswords || in.Credential != ""):
		return errs.New(errs.Invalid, "the request changes neither the image nor replication").WithField("image").WithHint("specify image, replicated or both, or rotate_passwords; a credential requires an image")
	case in.Image != "":
		if b.Image, err = s.image(in.Image, in.Credential); err != nil {
			return err
		}
	}
	if in.Replicated != nil {
		if b.Mode = fsm.PostgresArchived; *in.Replicated {
			b.Mode = fsm.PostgresReplicated
		}
	}
	if in.RotatePasswords {
		if b.Env, err = newPasswords(c, b); err != nil {
			return err
		}
	}
	return s.commit(c, b)
}

func (s *Handlers) RemoveDatabase(c *rest.Call, in api.RemoveDatabase) error {
	b := fsm.DatabaseRemove{ID: fsm.NewID(), Project: c.Param("project"), Service: serviceOf(c)}
	if in.Confirm != b.Project {
		return errs.New(errs.Invalid, "removing a database requires confirmation").WithField("confirm").WithHint("enter %s to confirm", errs.Clip(b.Project))
	}
	return s.commit(c, b)
}

// plan returns what the command would do now.
func (s *Handlers) plan(c *rest.Call, b change) (api.DatabasePlan, error) {
	if err := c.CatchUp(); err != nil { // a stale state could show the last deployment as still in progress
		return api.DatabasePlan{}, err
	}
	state := c.Replica.State()
	d, err := b.Derive(state)
	if err != nil || d.Status == fsm.StatusActive {
		return api.DatabasePlan{Service: serviceOf(c), Changes: []api.PlanChange{}}, err
	}
	outside := deploy.DataOutsideVolumes(state, d.Project, state.ReplacedServices(d), s.Observer.Hosts(c.Request.Context()))
	return api.DatabasePlan{Service: d.Updates[0].Name, Changes: append(deploy.DatabaseChanges(state, d, c.CanView("")), outside...)}, nil
}

// commit proposes the command, and responds with its deployment.
func (s *Handlers) commit(c *rest.Call, b change) error {
	planned, _ := s.plan(c, b) // Apply returns the same error, unless the request is a retry of one that succeeded
	result, err := c.Propose(b, c.Doc)
	if err != nil {
		return err
	}
	var created fsm.DeploymentCreated
	if err := result.Decode(&created); err != nil {
		return errs.New(errs.Internal, "failed to read the deployment's number: %w", err)
	}
	d := c.Replica.State().Deployment(created.ID)
	if d == nil {
		return rest.DeletedSince("deployment", created.ID)
	}
	c.Writer.Header().Set("Location", "/api/deployments/"+url.PathEscape(d.ID))
	out := api.DatabaseDeployment{DatabasePlan: planned, Deployment: *c.Replica.State().WithServices(d), Unchanged: created.Unchanged}
	if out.Changes == nil {
		out.Changes = []api.PlanChange{}
	}
	if created.Unchanged {
		return c.Reply(http.StatusOK, out)
	}
	out.Service = cmp.Or(out.Service, d.Updates[0].Name)
	return c.Reply(http.StatusCreated, out)
}
