package fsm

import (
	"cmp"
	"encoding/json"
	"regexp"

	"kontiki/errs"
)

// maxQueued is how many deployments of one project, and queuedInAll how many of the cluster, may wait.
const (
	maxQueued   = 100
	queuedInAll = 10_000
)

var digestForm = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// ValidDigest reports whether s is sha256: and 64 hex digits.
func ValidDigest(s string) bool { return digestForm.MatchString(s) }

// DeploymentCreate queues a deployment: of an upload, which is stored already, a git repository or an image.
type DeploymentCreate struct {
	ID      string   `cbor:"id"` // ULID, given by the proposer
	Project string   `cbor:"project"`
	Create  bool     `cbor:"create,omitempty"` // make the project if it is not there
	Source  Source   `cbor:"source"`
	Spec    Spec     `cbor:"spec"`  // its env goes over the project's
	Nodes   []string `cbor:"nodes"` // those that hold an upload
	// What follows is as in Origin.
	Preview     bool   `cbor:"preview,omitempty"`
	Environment string `cbor:"environment,omitempty"`
	Requested   []byte `cbor:"requested,omitempty"`
	ClusterWide bool   `cbor:"cluster_wide,omitempty" level:"8"`
	Inherits    string `cbor:"inherits,omitempty" level:"8"`
	SetBy       SetBy  `cbor:"set_by,omitempty" level:"8"`
}

// Kind implements Body.
func (DeploymentCreate) Kind() Kind { return "deployment.create" }

// Needs implements Demanding.
func (b DeploymentCreate) Needs() Level { return levelOfEnv(b.Spec.Env) }

// DeploymentCreated is the answer to DeploymentCreate.
type DeploymentCreated struct {
	ID     string `cbor:"id"`
	Number uint64 `cbor:"number"`
}

func init() {
	register(true, applyDeploymentCreate, func(b DeploymentCreate) string { return b.Project })
}

// maxRequested bounds the JSON of what was asked for, in bytes.
const maxRequested = 64 << 10

func (b DeploymentCreate) check(s *State) error {
	if err := checkNewID(s, b.ID); err != nil {
		return err
	}
	if err := cmp.Or(s.CheckSource(b.Project, b.Source), s.CheckBuild(b.Project, b.Spec.Build)); err != nil {
		return err
	}
	if b.Environment != "" {
		if err := CheckName("environment", b.Environment); err != nil {
			return err
		}
	}
	if len(b.Requested) > maxRequested || len(b.Requested) > 0 && !json.Valid(b.Requested) {
		return errs.New(errs.BadCommand, "what was asked for is no JSON, or longer than %d bytes", maxRequested)
	}
	if b.Inherits != "" && !ValidID(b.Inherits) {
		return errs.New(errs.BadCommand, "%q is not a deployment ID", clip(b.Inherits))
	}
	if err := cmp.Or(b.SetBy.check(), b.Spec.checkPreview(b.Preview)); err != nil {
		return err
	}
	return b.Spec.validateAt(s.Level())
}

// checkNewID refuses what cannot be the ID of a deployment to be made.
func checkNewID(s *State, id string) error {
	if !ValidID(id) {
		return errs.New(errs.BadCommand, "a deployment's ID is a ULID, not %q", clip(id))
	}
	if s.Deployment(id) != nil {
		return errs.New(errs.Exists, "deployment %s exists", id)
	}
	return nil
}

func applyDeploymentCreate(t *tx, cmd Command, b DeploymentCreate) (any, error) {
	return t.createDeployment(cmd, b, "queued")
}

// createDeployment queues a deployment; what begins its timeline.
func (t *tx) createDeployment(cmd Command, b DeploymentCreate, what string) (any, error) {
	s := t.state()
	if err := b.check(s); err != nil {
		return nil, err
	}
	d := &Deployment{ID: b.ID, Project: b.Project, Source: b.Source, Spec: b.Spec.sorted()}
	d.Preview, d.Environment, d.Requested, d.ClusterWide = b.Preview, b.Environment, b.Requested, b.ClusterWide
	d.Inherits, d.SetBy = b.Inherits, b.SetBy
	if p := s.Project(b.Project); p != nil {
		d.Spec.Env = envOver(p.Env, b.Spec.Env)
		if err := checkEnv(d.Spec.Env, t.level()); err != nil {
			return nil, err
		}
	} else if !b.Create {
		return nil, errs.New(errs.NotFound, "there is no project %q", clip(b.Project)).
			WithHint("create it first, or ask with create=true")
	}
	if _, err := t.domains(b.Project, d.Spec.Domains); err != nil {
		return nil, err
	}
	older, err := t.room(b.Project)
	if err != nil {
		return nil, err
	}
	if s.Project(b.Project) == nil {
		if err := t.createProject(ProjectCreate{Name: b.Project}); err != nil {
			return nil, err
		}
	}
	t.enqueue(d, cmd.Actor, what, older)
	if b.Source.Digest != "" {
		t.holds(b.Source.Digest, b.Source.Size, b.Nodes...)
	}
	return DeploymentCreated{ID: d.ID, Number: d.Number}, nil
}

// enqueue gives the deployment its number and its place in the queue of its project, which is there. A newer one takes
// the place of those that wait, but previews are no versions of one thing: they neither give way nor make others.
func (t *tx) enqueue(d *Deployment, actor, what string, older []*Deployment) {
	p := *t.state().Project(d.Project)
	d.Number = p.NextNumber
	d.Status, d.Phase, d.PhaseUpdatedAt, d.Attempt = StatusQueued, PhaseQueued, t.now, 1
	d.Actor, d.CreatedAt = actor, t.now
	t.event(d, "", what)
	if t.state().Settings().Queue == "latest" && !d.Preview {
		t.supersedeQueued(older, d)
	}
	put(t, tableDeployments, d, &d.Indexes)
	p.NextNumber++
	p.UpdatedAt = t.now
	put(t, tableProjects, &p, &p.Indexes)
	t.pruneDeployments(p.Name)
}

// room gives the project's deployments that wait already, and refuses one more when they, or all, are too many.
func (t *tx) room(project string) ([]*Deployment, error) {
	total := 0
	var own []*Deployment
	for q := range t.state().DeploymentsIn(StatusQueued) {
		total++
		if q.Project == project {
			own = append(own, q)
		}
	}
	if total >= queuedInAll || len(own) >= maxQueued {
		return nil, errs.New(errs.TooMany, "%d deployments wait, %d of them of project %q", total, len(own), clip(project)).
			WithHint("try again when some of them have run")
	}
	return own, nil
}

// supersedeQueued cancels the older deployments of the project that still wait; the newer one has their place.
func (t *tx) supersedeQueued(older []*Deployment, newer *Deployment) {
	for _, q := range older {
		if q.Preview {
			continue
		}
		if newer.QueuedIndex == 0 || q.Waits() < newer.QueuedIndex {
			newer.QueuedIndex = q.Waits()
		}
		c := q.clone()
		t.finish(c, StatusCancelled, "replaced in the queue by a newer deployment, "+newer.ID)
		put(t, tableDeployments, c, &c.Indexes)
	}
}
