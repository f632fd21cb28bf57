package fsm

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"

	"kontiki/errs"
)

// Deployment is one attempt to bring a version of a project into service.
type Deployment struct {
	ID      string `json:"id"`      // ULID
	Project string `json:"project"` // name of the project
	Number  uint64 `json:"number"`  // counts the project's deployments from 1
	Source  Source `json:"source"`
	Spec    Spec   `json:"spec"`
	Origin
	Progress
	Placement
	History
	Indexes
}

// Origin is how the deployment came to be, and what it is to become.
type Origin struct {
	// RollbackOf is the deployment whose artifact and spec this one has: it is neither pulled nor built.
	RollbackOf string `json:"rollback_of,omitempty"`
	// Automatic is set on a rollback that the leader ordered.
	Automatic bool `json:"automatic,omitempty"`
	// Preview deployments never become the project's active one; they serve under their own host only.
	Preview bool `json:"preview,omitempty"`
	// Environment chooses the overlay of the project file in the source's tree.
	Environment string `json:"environment,omitempty"`
	// Requested is the JSON of the api.Spec that was asked for, without env: it goes over what the tree's project file
	// says. Empty when Spec was complete from the beginning and no project file is to be read.
	Requested []byte `json:"-" cbor:"requested"`
	// Inherits is the ID of the deployment whose settings this one started from instead of the defaults; from Level8 on.
	Inherits string `json:"inherits,omitempty"`
	// SetBy records where its settings came from; from Level8 on.
	SetBy SetBy `json:"set_by,omitempty"`
	// ClusterWide is set if it was requested with the deployer role for the whole cluster: it may use any project's images.
	ClusterWide bool `json:"-" cbor:"cluster_wide,omitempty" level:"8"`
	// Replaced is the deployment that was active before this one.
	Replaced string `json:"replaced,omitempty"`
	// EnvIndex is the log index as of which it has the project's variables, when that is not its own CreateIndex; from Level6 on.
	EnvIndex uint64 `json:"env_index,omitempty"`
	// Collected says that retention has taken the artifact: the deployment can be looked at and not be run again.
	Collected bool `json:"collected,omitempty"`
}

// Progress is where the deployment is.
type Progress struct {
	Status         Status            `json:"status"`
	Phase          Phase             `json:"phase"`
	PhaseProgress  int               `json:"phase_progress"`           // per cent, 0 to 100
	PhaseMetadata  map[string]string `json:"phase_metadata,omitempty"` // merged, never replaced
	PhaseUpdatedAt Time              `json:"phase_updated_at"`         // last phase change, report or heartbeat
	Attempt        int               `json:"attempt"`                  // tries of the present phase, from 1
	Failure        *Failure          `json:"failure,omitempty"`
	Stuck          int               `json:"stuck,omitempty"` // how often it was found without progress or heartbeat
}

// Placement is who works on the deployment and what came of it.
type Placement struct {
	Builder   string     `json:"builder,omitempty"` // node ID
	Targets   []string   `json:"targets,omitempty"` // node IDs, sorted
	Artifact  *Artifact  `json:"artifact,omitempty"`
	Instances []Instance `json:"instances,omitempty"` // sorted by node
	// WantedAt is the last request for the own host of a replaced release; see OnDemand.
	WantedAt Time `json:"wanted_at,omitzero"`
}

// History is the deployment's timeline.
type History struct {
	Steps      []Step  `json:"steps,omitempty"`
	Events     []Event `json:"events,omitempty"`
	Actor      string  `json:"actor,omitempty"`
	CreatedAt  Time    `json:"created_at"`
	StartedAt  Time    `json:"started_at,omitzero"`
	FinishedAt Time    `json:"finished_at,omitzero"`
	// QueuedIndex is the log index since which those wait that it replaced in the queue, 0 when it replaced none.
	QueuedIndex uint64 `json:"queued_index,omitempty"`
	// StartedIndex is the log index at which it left the queue.
	StartedIndex uint64 `json:"started_index,omitempty"`
}

// Waits gives the log index since which the deployment waits, or did: it has the place of those that it replaced in the queue.
func (d *Deployment) Waits() uint64 { return cmp.Or(d.QueuedIndex, d.CreateIndex) }

// Began gives the log index at which it left the queue, 0 when it never did. Of those that did before that was kept, it is when
// they were made.
func (d *Deployment) Began() uint64 {
	if d.StartedAt == 0 {
		return 0
	}
	return cmp.Or(d.StartedIndex, d.CreateIndex)
}

// Indexes are the log indexes at which an object was made and last changed.
type Indexes struct {
	CreateIndex uint64 `json:"create_index"`
	ModifyIndex uint64 `json:"modify_index"`
}

// Instance is a release ready to serve on a node.
type Instance struct {
	Node     string `json:"node"`
	Endpoint string `json:"endpoint,omitempty"` // for people: how the node itself reaches it
	// Container is the ID of the application's container, "" for a static site.
	Container string `json:"container,omitempty"`
	// PlacedAt is since when the node serves it.
	PlacedAt Time `json:"placed_at,omitzero"`
	// PlacedIndex is the log index since which it does: it tells two placings of one deployment on one node apart.
	PlacedIndex uint64 `json:"placed_index,omitempty"`
	Condition
	Restarts int `json:"restarts,omitempty"` // of its container since it was placed, including re-creations
	// Run is the last start that Restarts includes. The next leader continues the count from it.
	Run ContainerRun `json:"-" cbor:"run,omitzero" level:"8"`
}

// StepState is the state of one node's work in one phase.
type StepState string

// The step states.
const (
	StepPending   StepState = "pending" // ordered, not reported yet
	StepDone      StepState = "done"
	StepFailed    StepState = "failed"    // this attempt failed; the leader decides what follows
	StepSkipped   StepState = "skipped"   // the phase has no work
	StepAbandoned StepState = "abandoned" // the work was given to another node
)

// Step is one node's work in one phase.
type Step struct {
	Phase      Phase     `json:"phase"`
	Node       string    `json:"node,omitempty"`
	Attempt    int       `json:"attempt"`
	State      StepState `json:"state"`
	StartedAt  Time      `json:"started_at"`
	FinishedAt Time      `json:"finished_at,omitzero"`
	Term       uint64    `json:"term"` // the Raft term in which it was ordered, then in which its report was committed
	Message    string    `json:"message,omitempty"`
	Failure    *Failure  `json:"failure,omitempty"`
	// Through is the phase up to which the node reported its work done ahead, along with this step.
	Through Phase `json:"through,omitempty"`
}

// Failure says why a step or a deployment failed.
type Failure struct {
	Phase     Phase     `json:"phase"`
	Node      string    `json:"node,omitempty"`
	Code      errs.Code `json:"code"`
	Message   string    `json:"message"`
	Hint      string    `json:"hint,omitempty"`
	Causes    []string  `json:"causes,omitempty"` // outermost first
	Stack     string    `json:"stack,omitempty"`
	LogTail   []string  `json:"log_tail,omitempty"` // the last lines of the step's log
	Transient bool      `json:"transient"`          // trying again may help
}

// Event is one line of the timeline.
type Event struct {
	Index    uint64 `json:"index"`
	Term     uint64 `json:"term"`
	At       Time   `json:"at"`
	Phase    Phase  `json:"phase"`
	Progress int    `json:"progress"`
	Attempt  int    `json:"attempt,omitempty"`
	Node     string `json:"node,omitempty"`
	Message  string `json:"message"`
}

// Replicas is on how many nodes a release runs. In JSON a number, "all" or "auto".
type Replicas int

const (
	// ReplicasAll puts one on every node, also on those that join later.
	ReplicasAll Replicas = -1
	// ReplicasAuto is every node for a static site and one for a container; building decides.
	ReplicasAuto Replicas = 0
)

// MarshalJSON writes a number, "all" or "auto".
func (r Replicas) MarshalJSON() ([]byte, error) {
	switch r {
	case ReplicasAll:
		return []byte(`"all"`), nil
	case ReplicasAuto:
		return []byte(`"auto"`), nil
	}
	return json.Marshal(int(r))
}

// UnmarshalJSON reads what MarshalJSON wrote.
func (r *Replicas) UnmarshalJSON(b []byte) error {
	switch string(b) {
	case `"all"`:
		*r = ReplicasAll
		return nil
	case `"auto"`:
		*r = ReplicasAuto
		return nil
	}
	n, err := ParseReplicas(string(b))
	if err != nil {
		return err
	}
	*r = n
	return nil
}

// ParseReplicas reads "all" or a number from 1 to 1000.
func ParseReplicas(s string) (Replicas, error) {
	if s == "all" {
		return ReplicasAll, nil
	}
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 || n > 1000 {
		return 0, errs.New(errs.Invalid, "replicas is %q", s).WithField("replicas").
			WithHint(`give a number from 1 to 1000, or "all"`)
	}
	return Replicas(n), nil
}

// Step finds the newest step of a node in a phase, or nil.
func (d *Deployment) Step(phase Phase, node string) *Step {
	for i := len(d.Steps) - 1; i >= 0; i-- {
		if d.Steps[i].Phase == phase && d.Steps[i].Node == node {
			return &d.Steps[i]
		}
	}
	return nil
}

// Serves reports whether the node has the release ready.
func (d *Deployment) Serves(node string) bool {
	return slices.ContainsFunc(d.Instances, func(i Instance) bool { return i.Node == node })
}

// nodes gives those that serve the deployment, sorted.
func (d *Deployment) nodes() []string {
	nodes := make([]string, len(d.Instances))
	for i, x := range d.Instances {
		nodes[i] = x.Node
	}
	slices.Sort(nodes)
	return nodes
}

// Listens reports whether there is anything for its users to reach: a site, or an application that has a port.
func (d *Deployment) Listens() bool {
	return !d.IsImage() || slices.ContainsFunc(d.Instances, func(i Instance) bool { return i.Endpoint != "" })
}

// GivenUp reports whether the deployment serves nobody any more, nor may again: nothing is left to be kept of it but its history.
func (d *Deployment) GivenUp() bool { return d.Collected || d.Status.InVain() }

// Blobs gives the digests of what the deployment is made from and served from; none when it is given up.
func (d *Deployment) Blobs() []string {
	switch {
	case d.GivenUp():
		return nil
	case d.Artifact == nil:
		return []string{d.Source.Digest}
	}
	return []string{d.Source.Digest, d.Artifact.Content, d.Artifact.Manifest}
}

// Live reports whether the deployment is to serve until something changes: it is the active one, a preview that is kept, or a
// release on demand.
func (d *Deployment) Live() bool {
	return d.Status == StatusActive || d.Status == StatusPreview && !d.Collected || d.OnDemand()
}

// OnDemand reports whether a replaced release runs again because of requests for its own host: an image, or a site whose nodes
// are lost. It never serves the project's hosts.
func (d *Deployment) OnDemand() bool {
	return d.Status == StatusSuperseded && d.WantedAt != 0 && !d.Collected
}

// OwnHostOnly reports whether the deployment serves its own host and never the project's: a preview or a release on demand.
func (d *Deployment) OwnHostOnly() bool { return d.Preview || d.OnDemand() }

// Routable reports whether the deployment's own host name leads to it: from updating_routes on, while it runs or after it
// worked. What is live is routable on its way to its first node too, which has to find that it answers.
func (d *Deployment) Routable() bool {
	switch d.Status {
	case StatusRunning:
		return d.Phase.Order() >= PhaseUpdatingRoutes.Order()
	case StatusActive, StatusSuperseded, StatusPreview:
		return (len(d.Instances) > 0 || d.Live()) && !d.Collected
	}
	return false
}

// clone gives a copy whose slices and maps may be changed.
func (d *Deployment) clone() *Deployment {
	c := *d
	c.Targets = slices.Clone(d.Targets)
	c.Instances = slices.Clone(d.Instances)
	c.Steps = slices.Clone(d.Steps)
	return &c
}
