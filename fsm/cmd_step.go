package fsm

import (
	"strconv"

	"kontiki/errs"
)

// StepKey identifies one attempt at one node's work in one phase. Reports are accepted only for the current attempt.
type StepKey struct {
	Deployment string `cbor:"deployment"`
	Phase      Phase  `cbor:"phase"`
	Attempt    int    `cbor:"attempt"`
	Node       string `cbor:"node"`
}

// StepReport is a node's report that a step succeeded or failed.
type StepReport struct {
	StepKey
	Message  string            `cbor:"message,omitempty"`
	Metadata map[string]string `cbor:"metadata,omitempty"`         // merged into the deployment's phase metadata
	Failure  *Failure          `cbor:"failure,omitempty"`          // nil on success
	Artifact *Artifact         `cbor:"artifact,omitempty"`         // the artifact that the builder produced
	Instance *Instance         `cbor:"instance,omitempty"`         // the instance that a target has prepared
	Held     []Held            `cbor:"held,omitempty"`             // blobs stored during the step
	Resolved *Resolved         `cbor:"resolved,omitempty"`         // the exact commit, archive or image that the pulling_source phase fetched
	Spec     *Spec             `cbor:"spec,omitempty"`             // reported by the build phase, with the project file applied; Env is added to the deployment's variables
	SetBy    SetBy             `cbor:"set_by,omitempty" level:"8"` // where the settings in Spec came from
	Then     *StepReport       `cbor:"then,omitempty"`             // the node's report for the next phase, if it completed that phase early
	// Services is reported by the build phase instead of an artifact. It makes the deployment a parent with
	// these services.
	Services []Service `cbor:"services,omitempty" level:"8"`
	// Generated holds new variables that the services use. They are added to the project.
	Generated map[string]Sealed `cbor:"generated,omitempty" level:"8"`
	// SealedSource is reported with Services if the source archive contains env files, configs or secrets.
	SealedSource *SealedSource `cbor:"sealed_source,omitempty" level:"8"`
	// Databases is reported with the artifact or services of a preview; see State.PreviewDatabases.
	Databases DatabaseCredentials `cbor:"databases,omitempty" level:"9"`
	// VariableUse is reported with the Services of a compose file, unless they get all variables.
	VariableUse *VariableUse `cbor:"variable_use,omitempty" level:"9,optional"`
	// Skip is reported by the build phase instead of any result, if State.Unaffected is true. It cancels the deployment.
	Skip bool `cbor:"skip,omitempty" level:"8"`
}

// Held is a blob and the nodes that are known to have it.
type Held struct {
	Digest string   `cbor:"digest"`
	Size   int64    `cbor:"size"`
	Nodes  []string `cbor:"nodes"`
}

// Kind implements Body.
func (StepReport) Kind() Kind { return "step.report" }

// StepProgress is a heartbeat from a long step, with its progress within the phase.
type StepProgress struct {
	StepKey
	Percent  int               `cbor:"percent"` // percentage of the phase that is complete
	Metadata map[string]string `cbor:"metadata,omitempty"`
}

// Kind implements Body.
func (StepProgress) Kind() Kind { return "step.progress" }

func init() {
	register(false, applyStepReport, func(b StepReport) string { return b.Deployment })
	register(false, applyStepProgress, func(b StepProgress) string { return b.Deployment })
}

// pending returns a copy of the deployment that the key refers to, and the current step in that copy.
func (t *tx) pending(k StepKey) (*Deployment, *Step, error) {
	d, err := t.running(k.Deployment, k.Phase)
	if err != nil {
		return nil, nil, err
	}
	s := d.Step(k.Phase, k.Node)
	if s == nil || s.Attempt != k.Attempt || s.State != StepPending {
		return nil, nil, errs.New(errs.StaleReport, "attempt %d of phase %s of deployment %s on node %q has already ended", k.Attempt, k.Phase, k.Deployment, k.Node)
	}
	return d, s, nil
}

// describe merges changes into the phase metadata. The size limits apply to the merged result.
func (d *Deployment) describe(changes map[string]string) error {
	merged := merge(d.PhaseMetadata, changes)
	if err := CheckMetadata(merged); err != nil {
		return err
	}
	d.PhaseMetadata = merged
	return nil
}

// check rejects a report that contains data its node is not responsible for. Only the builder reports the resolved
// source and the artifact, only a target reports an instance, and both do so only on success.
func (b StepReport) check(d *Deployment) error {
	for _, h := range b.Held {
		if !ValidDigest(h.Digest) || h.Size < 0 {
			return errs.New(errs.BadCommand, "invalid status report: a blob has an invalid digest (%q) or size (%d)", clip(h.Digest), h.Size)
		}
	}
	if b.Skip && (b.Phase != PhaseBuilding || d.IsChild()) {
		return errs.New(errs.BadCommand, "invalid status report: a deployment can be skipped only in its build phase, and not by an individual service")
	}
	if err := b.checkServices(d); err != nil {
		return err
	}
	if b.Failure != nil {
		if b.Artifact != nil || b.Instance != nil || b.Resolved != nil || b.Spec != nil {
			return errs.New(errs.BadCommand, "invalid status report: the step failed, but the report includes results")
		}
		return nil
	}
	switch role := d.RoleIn(b.Phase); {
	case b.Instance != nil && role != RoleTarget:
		return errs.New(errs.BadCommand, "invalid status report: phase %s does not start a replica", b.Phase)
	case b.Instance != nil && b.Instance.Node != b.Node:
		return errs.New(errs.BadCommand, "invalid status report: node %q reported a replica that belongs to node %q", b.Node, clip(b.Instance.Node))
	case b.Spec != nil && b.Phase != PhaseBuilding:
		return errs.New(errs.BadCommand, "invalid status report: phase %s cannot change the deployment's configuration", b.Phase)
	}
	if err := b.checkResolved(d); err != nil {
		return err
	}
	return b.checkArtifact(d)
}

func applyStepReport(t *tx, _ Command, b StepReport) (any, error) {
	d, s, err := t.pending(b.StepKey)
	if err != nil {
		return nil, err
	}
	if err := b.check(d); err != nil {
		return nil, err
	}
	if err := b.checkEarlyReport(d, t.level()); err != nil {
		return nil, err
	}
	for r := &b; r != nil; r = r.Then {
		if err := d.describe(r.Metadata); err != nil {
			return nil, err
		}
	}
	if b.Skip {
		s.State, s.FinishedAt = StepSkipped, t.now
		t.skip(d)
		return nil, nil
	}
	t.reported(d, s, b)
	t.store(d)
	return nil, nil
}

// reported applies a valid report and advances the deployment.
func (t *tx) reported(d *Deployment, s *Step, b StepReport) {
	s.FinishedAt, s.Term, s.Message, s.Failure, s.State = t.now, t.term, b.Message, b.Failure, StepDone
	d.PhaseUpdatedAt = t.now
	for _, h := range b.Held {
		t.holds(h.Digest, h.Size, h.Nodes...)
	}
	if b.Failure != nil {
		s.State = StepFailed
		t.event(d, b.Node, eventAttemptFailed, strconv.Itoa(b.Attempt), b.Failure.Message)
		return
	}
	if err := t.learn(d, b); err != nil {
		t.giveUp(d, b.Node, err)
		return
	}
	if len(b.Services) > 0 {
		if err := t.declare(d, b); err != nil {
			t.giveUp(d, b.Node, errs.From(err))
		}
		return
	}
	if b.Instance != nil {
		d.Instances = t.instance(d, *b.Instance)
	}
	t.checked(d, b.Phase, b.Node)
	s.Through = b.through(d)
	t.advance(d)
	t.attachToContainer(d, b.Databases)
	t.applyEarlyReport(d, b)
}

func applyStepProgress(t *tx, _ Command, b StepProgress) (any, error) {
	if b.Percent < 0 || b.Percent > 100 {
		return nil, errs.New(errs.BadCommand, "invalid progress: %d percent", b.Percent)
	}
	d, _, err := t.pending(b.StepKey)
	if err != nil {
		return nil, err
	}
	if err := d.describe(b.Metadata); err != nil {
		return nil, err
	}
	from, to := d.Phase.Progress(), t.level().Next(d.Phase).Progress()
	d.PhaseProgress = max(d.PhaseProgress, from+(to-from)*b.Percent/100)
	d.PhaseUpdatedAt = t.now
	put(t, tableDeployments, d, &d.Indexes)
	return nil, nil
}
