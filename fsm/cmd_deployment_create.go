package fsm

import (
	"cmp"
	"encoding/json"
	"regexp"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// maxQueued limits the queued deployments per project, and maxQueuedTotal those of the whole cluster.
const (
	maxQueued      = 100
	maxQueuedTotal = 10_000
)

var digestForm = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// ValidDigest reports whether s is "sha256:" followed by 64 hex digits.
func ValidDigest(s string) bool { return digestForm.MatchString(s) }

// DeploymentCreate queues a deployment of a stored upload, a git repository or an image.
type DeploymentCreate struct {
	ID      string   `cbor:"id"` // ULID, chosen by the proposer
	Project string   `cbor:"project"`
	Create  bool     `cbor:"create,omitempty"` // create the project if it does not exist
	Source  Source   `cbor:"source"`
	Spec    Spec     `cbor:"spec"`  // variables in the spec override the project's
	Nodes   []string `cbor:"nodes"` // the nodes that hold the upload
	// The following fields are documented on Origin.
	Preview     bool   `cbor:"preview,omitempty"`
	Environment string `cbor:"environment,omitempty"`
	Requested   []byte `cbor:"requested,omitempty"`
	ClusterWide bool   `cbor:"cluster_wide,omitempty" level:"8"`
	Inherits    string `cbor:"inherits,omitempty" level:"8"`
	SetBy       SetBy  `cbor:"set_by,omitempty" level:"8"`
	// PromotedFrom supplies the archive of Source, and the files that were moved out of that archive.
	PromotedFrom string `cbor:"promoted_from,omitempty" level:"9"`
}

// Kind implements Body.
func (DeploymentCreate) Kind() Kind { return "deployment.create" }

// Needs implements Demanding.
func (b DeploymentCreate) Needs() Level {
	return max(levelOfEnv(b.Spec.Env), levelOfDomains(b.Spec.Domains))
}

// DeploymentCreated is the result of DeploymentCreate.
type DeploymentCreated struct {
	ID     string `cbor:"id"`
	Number uint64 `cbor:"number"`
	// Unchanged is set if an operation had nothing to do. ID then names the live deployment.
	Unchanged bool `cbor:"unchanged,omitempty"`
	// StartedJobs counts the stopped jobs that a ProjectStart has started.
	StartedJobs int `cbor:"started_jobs,omitempty"`
}

func init() {
	register(true, applyDeploymentCreate, func(b DeploymentCreate) string { return b.Project })
}

// maxRequested is the size limit of DeploymentCreate.Requested, in bytes.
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
		return errs.New(errs.BadCommand, "the deployment request is not valid JSON or exceeds %d bytes", maxRequested)
	}
	if b.Inherits != "" && !ValidID(b.Inherits) {
		return errs.New(errs.BadCommand, "%q is not a deployment ID", clip(b.Inherits))
	}
	if err := cmp.Or(b.SetBy.check(), s.checkUnbuiltPreview(b.Project, b.Source, b.Spec, b.Preview)); err != nil {
		return err
	}
	return b.Spec.validateAt(s.Level())
}

// checkNewID returns an error if id is not a ULID or is already in use.
func checkNewID(s *State, id string) error {
	if !ValidID(id) {
		return errs.New(errs.BadCommand, "invalid deployment ID %q: expected a ULID", clip(id))
	}
	if s.Deployment(id) != nil {
		return errs.New(errs.Exists, "deployment %s already exists", id)
	}
	return nil
}

func applyDeploymentCreate(t *tx, cmd Command, b DeploymentCreate) (any, error) {
	if t.state().Project(b.Project) != nil && IsPreviewName(b.Project) {
		return nil, notForPreview(b.Project, "deployments of other sources")
	}
	if err := t.state().checkDatabaseVariables(b.Project, b.Spec.Env, b.SetBy); err != nil {
		return nil, err
	}
	return t.createDeployment(cmd, b, eventQueued)
}

// createDeployment queues a deployment. code and args describe the first event in its timeline.
func (t *tx) createDeployment(cmd Command, b DeploymentCreate, code eventCode, args ...string) (any, error) {
	s := t.state()
	if err := b.check(s); err != nil {
		return nil, err
	}
	d := &Deployment{ID: b.ID, Project: b.Project, Source: b.Source, Spec: b.Spec.sorted()}
	d.Preview, d.Environment, d.Requested, d.ClusterWide = b.Preview, b.Environment, b.Requested, b.ClusterWide
	d.Inherits, d.SetBy = b.Inherits, b.SetBy
	d.Spec.Container.DefaultLimits = s.Settings().DefaultLimits()
	if b.PromotedFrom != "" {
		if err := s.takeSource(d, b.PromotedFrom); err != nil {
			return nil, err
		}
	}
	if p := s.Project(b.Project); p != nil {
		d.Spec.Env = envOver(p.Env, d.Spec.Env)
		if err := d.Spec.validateEnv(t.level()); err != nil {
			return nil, err
		}
	} else if !b.Create {
		return nil, errs.New(errs.NotFound, "project %q not found", clip(b.Project)).
			WithHint("create the project first, or set create=true")
	}
	if _, err := t.domains(b.Project, d.Spec.Domains); err != nil {
		return nil, err
	}
	older, err := t.checkQueue(b.Project)
	if err != nil {
		return nil, err
	}
	if s.Project(b.Project) == nil {
		if err := t.createProject(ProjectCreate{Name: b.Project}); err != nil {
			return nil, err
		}
	}
	t.isolate(d)
	t.enqueue(d, cmd.Actor, older, code, args...)
	if b.Source.Digest != "" {
		t.holds(b.Source.Digest, b.Source.Size, b.Nodes...)
	}
	return DeploymentCreated{ID: d.ID, Number: d.Number}, nil
}

// enqueue numbers the deployment and adds it to the queue of its project, which must exist. A newer deployment replaces
// those still queued. Previews are independent: they never replace a queued deployment and are never replaced.
func (t *tx) enqueue(d *Deployment, actor string, older []*Deployment, code eventCode, args ...string) {
	p := *t.state().Project(d.Project)
	d.Number = p.NextNumber
	d.Status, d.Phase, d.PhaseUpdatedAt, d.Attempt = StatusQueued, PhaseQueued, t.now, 1
	d.Actor, d.CreatedAt = actor, t.now
	t.event(d, "", code, args...)
	if t.state().Settings().Queue == "latest" && !d.Preview {
		t.supersedeQueued(older, d)
	}
	put(t, tableDeployments, d, &d.Indexes)
	p.NextNumber++
	p.UpdatedAt = t.now
	put(t, tableProjects, &p, &p.Indexes)
	t.pruneDeployments(p.Name)
}

// checkQueue returns the project's queued deployments. It returns an error if the project's or the cluster's queue is full, or
// during a restore, which could not stop and start the services while a deployment is in progress.
func (t *tx) checkQueue(project string) ([]*Deployment, error) {
	if p := t.state().Project(project); p != nil && t.state().RestoreBlocks(p) {
		return nil, p.checkNoRestore()
	}
	total := 0
	var own []*Deployment
	for q := range t.state().DeploymentsIn(StatusQueued) {
		total++
		if q.Project == project {
			own = append(own, q)
		}
	}
	if total >= maxQueuedTotal || len(own) >= maxQueued {
		return nil, errs.New(errs.TooMany, "the queue is full: %d deployments are waiting, %d of them for project %q", total, len(own), clip(project)).
			WithHint("try again when some of the queued deployments have finished")
	}
	return own, nil
}

// supersedeQueued cancels the project's older queued deployments. The new deployment takes their position in the queue.
// It leaves those whose effect the new one lacks.
func (t *tx) supersedeQueued(older []*Deployment, newer *Deployment) {
	for _, q := range older {
		if q.Preview || q.ChangesDatabase() || q.Operation == OperationStart && t.has(feature.Recovery) {
			continue
		}
		if newer.QueuedIndex == 0 || q.Waits() < newer.QueuedIndex {
			newer.QueuedIndex = q.Waits()
		}
		c := q.clone()
		t.finish(c, StatusCancelled, eventReplacedInQueue, newer.ID)
		put(t, tableDeployments, c, &c.Indexes)
	}
}
