package deployments

import (
	"cmp"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/url"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
	"kontiki/internal/deploy"
)

// request is a deployment request and the command being built from it.
type request struct {
	api.Deploy
	cmd     fsm.DeploymentCreate
	content any // identifies the request, to detect reuse of an idempotency key
}

const typeMultipart = "multipart/form-data"

// Deploy creates a deployment. The body is an archive (with options in the query), a JSON document that names a git
// repository or an image, or a multipart body with a JSON document followed by an archive.
func (s *Handlers) Deploy(c *rest.Call) error {
	if _, err := c.IdempotencyKey(); err != nil {
		return err
	}
	r := &request{cmd: fsm.DeploymentCreate{Project: c.Param("project")}}
	if err := rest.CheckName("project", "project", r.cmd.Project); err != nil {
		return err
	}
	media, args, _ := mime.ParseMediaType(c.Request.Header.Get("Content-Type")) // deployArchive rejects an invalid type
	switch media {
	case api.ContentTypeJSON:
		return s.deployJSON(c, r)
	case typeMultipart:
		return s.deployParts(c, r, args["boundary"])
	}
	return s.deployArchive(c, r)
}

// deployArchive handles a request whose body is the archive.
func (s *Handlers) deployArchive(c *rest.Call, r *request) error {
	var err error
	if r.Deploy, err = deployQuery(c); err != nil {
		return err
	}
	if err := s.check(c, r, ""); err != nil {
		return err
	}
	media, err := s.checkUpload(c.Request)
	if err != nil {
		return err
	}
	if err := s.mustExist(c, r); err != nil {
		return err
	}
	done, err := s.beginUpload(c)
	if err != nil {
		return err
	}
	defer done()
	if err := s.storeSource(c, r, c.Request.Body, media); err != nil {
		return err
	}
	r.content = r.cmd.Source.Digest
	return s.createUploaded(c, r, "")
}

// deployJSON handles a source that the cluster fetches: a git repository or an image.
func (s *Handlers) deployJSON(c *rest.Call, r *request) error {
	if err := noQuery(c); err != nil {
		return err
	}
	if err := c.DecodeJSON(&r.Deploy); err != nil {
		return err
	}
	if r.Git == nil && r.Image == nil {
		return errs.New(errs.Invalid, "the request does not specify what to deploy").WithField("git").
			WithHint("set the git or image field, or upload an archive as the request body or as multipart/form-data")
	}
	if err := s.check(c, r, "spec"); err != nil {
		return err
	}
	if err := s.mustExist(c, r); err != nil {
		return err
	}
	r.content = rest.Confidential{Content: c.Doc}
	return s.create(c, r)
}

// deployParts handles a multipart body: a JSON document followed by an archive.
func (s *Handlers) deployParts(c *rest.Call, r *request, boundary string) error {
	if err := noQuery(c); err != nil {
		return err
	}
	if boundary == "" {
		return errs.New(errs.UnsupportedType, "the Content-Type %s has no boundary parameter", typeMultipart).WithField("Content-Type").
			WithHint("let your HTTP library set the Content-Type header")
	}
	parts := multipart.NewReader(c.Request.Body, boundary)
	c.ReadWithin(rest.JSONTimeout)
	doc, err := nextPart(parts, "deployment")
	if err != nil {
		return err
	}
	raw, err := io.ReadAll(io.LimitReader(doc, rest.MaxJSON+1))
	if err != nil {
		return rest.BodyReadError(c.Request, int64(len(raw)), err)
	}
	if len(raw) > rest.MaxJSON {
		return errs.New(errs.TooLarge, "the deployment part (JSON) of the multipart request is larger than the limit of %d bytes", rest.MaxJSON).WithHint("send a smaller request")
	}
	if err := c.Decode(raw, &r.Deploy); err != nil {
		return err
	}
	if r.Git != nil || r.Image != nil {
		return errs.New(errs.Invalid, "an archive cannot be combined with a git repository or an image").WithField("deployment").
			WithHint("specify only one source. For a git repository or an image, use application/json")
	}
	if err := s.check(c, r, "spec"); err != nil {
		return err
	}
	if err := s.mustExist(c, r); err != nil {
		return err
	}
	return s.deployPart(c, r, parts)
}

// deployPart reads the archive, which must be the last part.
func (s *Handlers) deployPart(c *rest.Call, r *request, parts *multipart.Reader) error {
	done, err := s.beginUpload(c)
	if err != nil {
		return err
	}
	defer done()
	archive, err := nextPart(parts, "archive")
	if err != nil {
		return err
	}
	media, err := rest.ArchiveMedia(cmp.Or(archive.Header.Get("Content-Type"), "application/octet-stream"))
	if err != nil {
		return err
	}
	if err := s.storeSource(c, r, archive, media); err != nil {
		return err
	}
	if _, err := parts.NextRawPart(); err != io.EOF {
		return errs.New(errs.Invalid, "the multipart request has an unexpected part after the archive").WithField("archive").WithHint("send only the deployment and archive parts, in that order")
	}
	r.content = rest.Confidential{Content: []any{c.Doc, r.cmd.Source.Digest}}
	return s.createUploaded(c, r, "spec")
}

// nextPart returns the next part of the body, which must have the given name.
func nextPart(parts *multipart.Reader, name string) (*multipart.Part, error) {
	p, err := parts.NextRawPart()
	if err == io.EOF || err == nil && p.FormName() != name {
		got := "the end of the body"
		if err == nil {
			got = "the part " + errs.Clip(p.FormName())
		}
		return nil, errs.New(errs.Invalid, "expected the %s part, but found %s", name, got).WithField(name).
			WithHint("send the deployment part (JSON), followed by the archive part")
	}
	if err != nil {
		return nil, errs.New(errs.Invalid, "the body is incomplete, or its parts do not match its Content-Type: %w", err).
			WithField(name).WithHint("send the deployment part (JSON), followed by the archive part")
	}
	return p, nil
}

// noQuery rejects query parameters, because they belong in the JSON document.
func noQuery(c *rest.Call) error {
	for name := range c.Query {
		return errs.New(errs.Invalid, "the parameter %s is only allowed when the body is an archive", name).WithField(name).
			WithHint("set the parameter in the JSON document")
	}
	return nil
}

// resolve sets the command's spec: the request's settings applied over the defaults or the inherited settings. It does not
// set variables.
func (s *Handlers) resolve(c *rest.Call, r *request, field string) (deploy.Inheritance, error) {
	r.Spec.Normalize()
	base, err := s.inherited(c, r.Deploy)
	if err == nil {
		r.cmd.Spec, err = checkSpec(field, r.Spec, base.Spec)
	}
	return base, err
}

// check validates the request and resolves its spec and source into r.cmd. field is the path of the spec in the
// request.
func (s *Handlers) check(c *rest.Call, r *request, field string) error {
	if len(r.Label) > 200 || !fsm.Printable(r.Label) {
		return errs.New(errs.Invalid, "invalid label (%d bytes): must be at most 200 bytes of printable text", len(r.Label)).WithField("label").WithHint("use at most 200 bytes, without control characters")
	}
	if r.Environment != "" {
		if err := rest.CheckName("environment", "environment", r.Environment); err != nil {
			return err
		}
	}
	if err := checkEnvironment(c, r.Deploy); err != nil {
		return err
	}
	base, err := s.resolve(c, r, field)
	if err != nil {
		return err
	}
	r.cmd.Create, r.cmd.Preview, r.cmd.Environment = r.Create, r.Preview, r.Environment
	r.cmd.Source = fsm.Source{Type: fsm.SourceUpload, Label: r.Label}
	switch {
	case r.Git != nil && r.Image != nil:
		return errs.New(errs.Invalid, "a git repository cannot be combined with an image").WithField("image").WithHint("specify either a git repository or an image")
	case r.Git != nil:
		r.cmd.Source.Type = fsm.SourceGit
		r.cmd.Source.Git, err = s.checkGit(c, r.Git)
	case r.Image != nil:
		r.cmd.Source.Type = fsm.SourceImage
		r.cmd.Source.Image, err = s.checkImage(c, r.Image)
	}
	if err != nil {
		return err
	}
	if err := s.sealSpec(c, &r.cmd, r.Deploy); err != nil {
		return err
	}
	base.Apply(&r.cmd, c.Replica.State().Level())
	return nil
}

// checkEnvironment refuses to replace another environment. A stale state could hide that environment, or show one that has
// already been replaced.
func checkEnvironment(c *rest.Call, in api.Deploy) error {
	if in.Environment == "" && deploy.CheckEnvironment(c.Replica.State(), c.Param("project"), in) == nil {
		return nil
	}
	if err := c.CatchUp(); err != nil {
		return err
	}
	return deploy.CheckEnvironment(c.Replica.State(), c.Param("project"), in)
}

// checkGit validates a git source and returns it normalized.
func (s *Handlers) checkGit(c *rest.Call, g *fsm.Git) (*fsm.Git, error) {
	switch {
	case s.CheckGit == nil:
		return nil, rest.NotConfigured("git")
	case g.URL == "":
		return nil, errs.New(errs.Invalid, "a repository URL is required").WithField("git.url").WithHint("use a URL such as https://git.example.org/team/app.git")
	case g.Commit != "":
		return nil, errs.New(errs.Invalid, "git.commit cannot be set: the cluster sets it automatically").WithField("git.commit").WithHint("specify the commit in git.ref instead")
	}
	kept := *g
	var err error
	if kept.URL, err = s.CheckGit(g.URL, g.Ref, c.Replica.State().Settings().Sources); err != nil {
		return nil, inField(err, "git", "git.url")
	}
	return &kept, s.checkSource(c, fsm.Source{Type: fsm.SourceGit, Git: &kept})
}

// checkImage validates an image source and returns it normalized.
func (s *Handlers) checkImage(c *rest.Call, in *fsm.Image) (*fsm.Image, error) {
	switch {
	case s.NormalizeImage == nil:
		return nil, rest.NotConfigured("image deployments (Docker)")
	case in.Reference == "":
		return nil, errs.New(errs.Invalid, "an image reference is required").WithField("image.reference").WithHint("use a reference such as nginx:1.27")
	case in.Digest != "":
		return nil, errs.New(errs.Invalid, "image.digest cannot be set: the cluster sets it automatically").WithField("image.digest").WithHint("to deploy a specific digest, add it to the image reference: name@sha256:…")
	}
	image := *in
	var err error
	if image.Reference, err = s.NormalizeImage(in.Reference); err != nil {
		return nil, inField(err, "image", "image.reference")
	}
	return &image, s.checkSource(c, fsm.Source{Type: fsm.SourceImage, Image: &image})
}

// checkSource checks the source against the state. If its credential is not found locally, it catches up with the
// leader and checks again.
func (s *Handlers) checkSource(c *rest.Call, source fsm.Source) error {
	err := c.Replica.State().CheckSource(c.Param("project"), source)
	if errs.CodeOf(err) != errs.NotFound {
		return err
	}
	if err := c.CatchUp(); err != nil {
		return err
	}
	return c.Replica.State().CheckSource(c.Param("project"), source)
}

// inField sets the field of an error from another package to its path in the request. If the error already names a
// field, that name is prefixed with object. If it names none, the parameter otherwise is used as the field.
func inField(err error, object, otherwise string) error {
	e := *errs.From(err)
	if e.Field == "" {
		return e.WithField(otherwise)
	}
	if strings.HasPrefix(e.Field, object+".") {
		return &e
	}
	return e.WithField(object + "." + e.Field)
}

// beginUpload enforces MaxUploads. The caller must call done when the upload ends.
func (s *Handlers) beginUpload(c *rest.Call) (done func(), err error) {
	if s.uploads.Add(1) > int64(s.MaxUploads) {
		s.uploads.Add(-1)
		return nil, errs.New(errs.TooMany, "this node has reached its limit of %d concurrent uploads", s.MaxUploads).WithHint("retry, or use another node")
	}
	return func() {
		c.ClearDeadlines()
		s.uploads.Add(-1)
	}, nil
}

// createUploaded is like create, but resolves the request again. What it inherits may have changed during the upload.
func (s *Handlers) createUploaded(c *rest.Call, r *request, field string) error {
	stored := r.cmd
	r.cmd = fsm.DeploymentCreate{Project: stored.Project, Nodes: stored.Nodes}
	if err := s.check(c, r, field); err != nil {
		return err
	}
	r.cmd.Source = stored.Source
	return s.create(c, r)
}

// create commits the deployment and responds with it.
func (s *Handlers) create(c *rest.Call, r *request) error {
	if !r.Preview {
		if err := c.CheckRestoredValues(r.cmd.Project, r.cmd.Spec.Env); err != nil {
			return err
		}
	}
	state := c.Replica.State()
	warnings := deploy.Warnings(deploy.NewDraft(state, r.Deploy, r.cmd, "", nil).Changes(state))
	result, err := c.Propose(r.command(c), r.content)
	if err != nil {
		return err
	}
	return s.created(c, result, warnings)
}

// command returns the request's command with a new ID.
func (r *request) command(c *rest.Call) fsm.DeploymentCreate {
	cmd := r.cmd
	cmd.ID, cmd.ClusterWide = fsm.NewID(), c.Replica.State().Has(feature.ClusterWideRights) && c.Rights.Role("").Covers(fsm.Deployer)
	return cmd
}

// created responds with the queued deployment and the warnings of its plan.
func (s *Handlers) created(c *rest.Call, result fsm.Result, warnings []string) error {
	var made fsm.DeploymentCreated
	if err := result.Decode(&made); err != nil {
		return errs.New(errs.Internal, "failed to read the deployment's number: %w", err)
	}
	c.Writer.Header().Set("Location", "/api/deployments/"+url.PathEscape(made.ID))
	d := c.Replica.State().Deployment(made.ID)
	if d == nil {
		return rest.DeletedSince("deployment", made.ID)
	}
	if made.Unchanged {
		return c.Reply(http.StatusOK, api.QueuedDeployment{Deployment: *c.Replica.State().WithServices(d), Unchanged: true, StartedJobs: made.StartedJobs})
	}
	return c.Reply(http.StatusCreated, api.QueuedDeployment{Deployment: *c.Replica.State().WithServices(d), Warnings: warnings, StartedJobs: made.StartedJobs})
}

// sealSpec encrypts the request's variables into the command. Unless the spec is complete, it also records which
// settings the request specified.
func (s *Handlers) sealSpec(c *rest.Call, cmd *fsm.DeploymentCreate, in api.Deploy) error {
	env, err := c.SealEnv(in.Spec.Env)
	if err != nil {
		return err
	}
	cmd.Spec.Env = env
	if in.Complete {
		return nil
	}
	cmd.Requested, err = deploy.EncodeRequested(in.Spec, in.Inherit != "")
	return err
}
