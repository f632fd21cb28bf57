package fsm

import (
	"cmp"
	"slices"

	"kontiki/errs"
)

// Deployment is one attempt to deploy a version of a project.
type Deployment struct {
	ID      string `json:"id"`      // ULID
	Project string `json:"project"` // name of the project
	Number  uint64 `json:"number"`  // sequence number within the project, from 1
	Source  Source `json:"source"`
	Spec    Spec   `json:"spec"`
	Origin
	Membership
	Progress
	Placement
	History
	Indexes
}

// Origin describes how a deployment was created and what it is for.
type Origin struct {
	// RollbackOf is the deployment whose artifact and spec this one reuses. Nothing is pulled or built.
	RollbackOf string `json:"rollback_of,omitempty"`
	// PromotedFrom is the deployment of another project whose source this one releases; see State.ImageSource.
	PromotedFrom string `json:"promoted_from,omitempty" level:"9"`
	// Reverts is set on a rollback that keeps the current variables and so declares the services of that deployment again.
	Reverts string `json:"reverts,omitempty" level:"9"`
	// VariableUse is set if a compose file chose which variables the services get.
	VariableUse *VariableUse `json:"-" cbor:"variable_use,omitempty" level:"9"`
	// Operation is set for a restart, start, scale or update of the live deployment. RollbackOf is then the ID of that
	// deployment, and Updates lists the affected services.
	Operation Operation       `json:"operation,omitempty"`
	Updates   []ServiceUpdate `json:"updates,omitempty"`
	// Database describes the database that an operation adds or changes. It is cleared once the deployment has created its children.
	Database *DatabaseChange `json:"-" cbor:"database,omitempty" level:"9"`
	// Base is set for a restart, start or scale. It is the ID of the most recent deployment that was none of these, and
	// so last changed the code or settings.
	Base string `json:"base,omitempty"`
	// Scaled is set if a scale operation chose the replica count. It is used only for deployments without Compose
	// services; see State.KeepsScale.
	Scaled bool `json:"scaled,omitempty"`
	// Automatic is set on a rollback that the leader ordered.
	Automatic bool `json:"automatic,omitempty"`
	// Preview deployments never become the project's active deployment. They are served only at their own host.
	Preview bool `json:"preview,omitempty"`
	// Environment selects the overlay in the source's project file.
	Environment string `json:"environment,omitempty"`
	// Requested is the JSON of the requested api.Spec, without variables. It overrides the source's project file. It is
	// empty if Spec was complete from the start and no project file should be read.
	Requested []byte `json:"-" cbor:"requested"`
	// Inherits is the ID of the deployment whose settings were used as the base instead of the defaults. It is recorded
	// from Level8 on.
	Inherits string `json:"inherits,omitempty"`
	// SetBy records where the deployment's settings came from; from Level8 on.
	SetBy SetBy `json:"set_by,omitempty"`
	// ClusterWide is set if the requester had the deployer role for the whole cluster. Such a deployment may use any
	// project's images.
	ClusterWide bool `json:"-" cbor:"cluster_wide,omitempty" level:"8"`
	// Replaced is the deployment that was active before this deployment went live.
	Replaced string `json:"replaced,omitempty"`
	// EnvIndex is the log index at which the deployment copied the project's variables, if that differs from its
	// CreateIndex; from Level6 on.
	EnvIndex uint64 `json:"env_index,omitempty"`
	// Collected means that the artifact was garbage collected. The deployment remains in the history but cannot be run
	// again.
	Collected bool `json:"collected,omitempty"`
}

// Progress is a deployment's current status and phase.
type Progress struct {
	Status         Status            `json:"status"`
	Phase          Phase             `json:"phase"`
	PhaseProgress  int               `json:"phase_progress"`           // percent, 0 to 100
	PhaseMetadata  map[string]string `json:"phase_metadata,omitempty"` // updates are merged into the existing keys
	PhaseUpdatedAt Time              `json:"phase_updated_at"`         // time of the last phase change, report or heartbeat
	Attempt        int               `json:"attempt"`                  // attempt number in the current phase, from 1
	Failure        *Failure          `json:"failure,omitempty"`
	Stuck          int               `json:"stuck,omitempty"` // number of times the deployment was stuck without progress or a heartbeat
	Tasks          TaskProgress      `json:"tasks,omitzero"`  // from Level8 on
}

// Placement lists the nodes that work on a deployment, and the artifact and instances that they produced.
type Placement struct {
	Builder string   `json:"builder,omitempty"` // node ID
	Targets []string `json:"targets,omitempty"` // node IDs, sorted
	// Unplaced is set while Targets is provisional, because the leader has yet to place the deployment's containers; see
	// DeploymentPlace.
	Unplaced  bool       `json:"-" cbor:"unplaced,omitempty" level:"9"`
	Artifact  *Artifact  `json:"artifact,omitempty"`
	Instances []Instance `json:"instances,omitempty"` // sorted by node
	// WantedAt is the time of the last request to a superseded deployment's own host name; see OnDemand.
	WantedAt Time `json:"wanted_at,omitzero"`
	// Standby is the node that most recently fetched the image in advance, to be ready for a failover; see State.FailsOver.
	// It is recorded from Level8 on.
	Standby string `json:"standby,omitempty"`
	// Stopped is set if a user has stopped this site or service. A new deployment of a stopped Compose service inherits
	// it.
	Stopped bool `json:"stopped,omitempty"`
	// Links open a superseded deployment if Settings.ProtectOldDeployments is set.
	Links []Link `json:"-" cbor:"links,omitempty" level:"9"`
}

// History is the deployment's timeline.
type History struct {
	Steps      []Step  `json:"steps,omitempty"`
	Events     []Event `json:"events,omitempty"`
	Actor      string  `json:"actor,omitempty"`
	CreatedAt  Time    `json:"created_at"`
	StartedAt  Time    `json:"started_at,omitzero"`
	FinishedAt Time    `json:"finished_at,omitzero"`
	// QueuedIndex is the queue position, as a log index, inherited from the queued deployments that this one
	// replaced; 0 if it replaced none.
	QueuedIndex uint64 `json:"queued_index,omitempty"`
	// StartedIndex is the log index at which the deployment left the queue.
	StartedIndex uint64 `json:"started_index,omitempty"`
}

// Waits returns the deployment's position in the queue, as the log index at which it was queued. A deployment that
// replaced other queued deployments inherits their position.
func (d *Deployment) Waits() uint64 { return cmp.Or(d.QueuedIndex, d.CreateIndex) }

// Began returns the log index at which the deployment left the queue, or 0 if it never did. For deployments that
// predate StartedIndex it returns CreateIndex.
func (d *Deployment) Began() uint64 {
	if d.StartedAt == 0 {
		return 0
	}
	return cmp.Or(d.StartedIndex, d.CreateIndex)
}

// Indexes holds the log indexes at which an object was created and last modified.
type Indexes struct {
	CreateIndex uint64 `json:"create_index"`
	ModifyIndex uint64 `json:"modify_index"`
}

// StepState is the state of one node's work in one phase.
type StepState string

// The step states.
const (
	StepPending   StepState = "pending" // assigned to the node, which has not reported yet
	StepDone      StepState = "done"
	StepFailed    StepState = "failed"    // this attempt failed; the leader decides whether to retry
	StepSkipped   StepState = "skipped"   // the phase has no work
	StepAbandoned StepState = "abandoned" // the work was reassigned to another node
)

// Step is one node's work in one phase.
type Step struct {
	Phase      Phase     `json:"phase"`
	Node       string    `json:"node,omitempty"`
	Attempt    int       `json:"attempt"`
	State      StepState `json:"state"`
	StartedAt  Time      `json:"started_at"`
	FinishedAt Time      `json:"finished_at,omitzero"`
	Term       uint64    `json:"term"` // Raft term in which the step was assigned or, once reported, in which the report was committed
	Message    string    `json:"message,omitempty"`
	Failure    *Failure  `json:"failure,omitempty"`
	// Through is set if the node also completed later phases and reported them with this step. It is the last of those
	// phases.
	Through Phase `json:"through,omitempty"`
}

// Failure says why a step or a deployment failed.
type Failure struct {
	Phase     Phase     `json:"phase"`
	Node      string    `json:"node,omitempty"`
	Code      errs.Code `json:"code"`
	Message   string    `json:"message"`
	Hint      string    `json:"hint,omitempty"`
	Causes    []string  `json:"causes,omitempty"` // chain of errors, outermost first
	Stack     string    `json:"stack,omitempty"`
	LogTail   []string  `json:"log_tail,omitempty"` // the last lines of the step's log
	Transient bool      `json:"transient"`          // a retry may succeed
}

// Step returns the newest step of a node in a phase, or nil.
func (d *Deployment) Step(phase Phase, node string) *Step {
	for i := len(d.Steps) - 1; i >= 0; i-- {
		if d.Steps[i].Phase == phase && d.Steps[i].Node == node {
			return &d.Steps[i]
		}
	}
	return nil
}

// Serves reports whether the node has an instance of the deployment.
func (d *Deployment) Serves(node string) bool {
	return slices.ContainsFunc(d.Instances, func(i Instance) bool { return i.Node == node })
}

// nodes returns the nodes that serve the deployment, sorted.
func (d *Deployment) nodes() []string {
	nodes := make([]string, len(d.Instances))
	for i, x := range d.Instances {
		nodes[i] = x.Node
	}
	slices.Sort(nodes)
	return nodes
}

// Listens reports whether the deployment accepts requests: it is a static site, or an application with a port. A parent
// deployment accepts requests if one of its services has a route.
func (d *Deployment) Listens() bool {
	if d.hasNamedServices() {
		return slices.ContainsFunc(d.Members, func(m Member) bool { return len(m.Routes) > 0 })
	}
	return !d.IsImage() || slices.ContainsFunc(d.Instances, func(i Instance) bool { return i.Endpoint != "" })
}

// GivenUp reports whether the deployment can never serve again, because it failed, was cancelled or was garbage
// collected. Only its history needs to be kept.
func (d *Deployment) GivenUp() bool { return d.Collected || d.Status.InVain() }

// Blobs returns the digests of the deployment's source, artifact and mounted files, or nil if GivenUp is true.
func (d *Deployment) Blobs() []string {
	if d.GivenUp() {
		return nil
	}
	return d.digests()
}

// Live reports whether the deployment should currently be serving: it is active and not stopped, a retained preview, or
// running on demand.
func (d *Deployment) Live() bool {
	return d.Status == StatusActive && !d.Stopped || d.Status == StatusPreview && !d.Collected || d.OnDemand()
}

// OnDemand reports whether a superseded deployment was started again to serve requests to its own host name. This
// applies to image deployments, and to static sites whose nodes are lost. An on-demand deployment never serves the
// project's hosts.
func (d *Deployment) OnDemand() bool {
	return d.Status == StatusSuperseded && d.WantedAt != 0 && !d.Collected
}

// OwnHostOnly reports whether the deployment serves only its own host and never the project's: it is a preview or runs
// on demand.
func (d *Deployment) OwnHostOnly() bool { return d.Preview || d.OnDemand() }

// Routable reports whether requests to the deployment's own host name are routed to it. Routing starts in the
// updating_routes phase and continues while the deployment is running or after it has succeeded. A live deployment is
// routable even before it has an instance, so that the first node to run it can check that it responds.
func (d *Deployment) Routable() bool {
	switch d.Status {
	case StatusRunning:
		return d.Phase.Order() >= PhaseUpdatingRoutes.Order()
	case StatusActive, StatusSuperseded, StatusPreview:
		return (len(d.Instances) > 0 || d.Live()) && !d.Collected
	}
	return false
}

// clone returns a copy whose slices and maps may be modified.
func (d *Deployment) clone() *Deployment {
	c := *d
	c.Targets = slices.Clone(d.Targets)
	c.Instances = slices.Clone(d.Instances)
	c.Steps = slices.Clone(d.Steps)
	c.Members = slices.Clone(d.Members)
	return &c
}

// EndedAt returns when the deployment became live, failed or was cancelled; 0 while it is in progress. Unlike FinishedAt, it
// does not change when the deployment is replaced.
func (d *Deployment) EndedAt() Time {
	if i := slices.IndexFunc(d.Events, func(e Event) bool { return e.Phase == PhaseActive || e.Phase == PhaseFailed }); i >= 0 {
		return d.Events[i].At
	}
	return d.FinishedAt
}
