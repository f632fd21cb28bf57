package fsm

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// RepairOrder orders one node to perform a repair, outside of a deployment's phases.
type RepairOrder struct {
	Repair     RepairKind `cbor:"kind"`
	Node       string     `cbor:"node"`
	Project    string     `cbor:"project,omitempty"`
	Deployment string     `cbor:"deployment,omitempty"`
	Digest     string     `cbor:"digest,omitempty"`
	Object     string     `cbor:"object,omitempty"` // see Repair
	Reason     string     `cbor:"reason"`
	Confirmed  bool       `cbor:"confirmed,omitempty"` // the order uses one of the removals that an operator has confirmed
}

// Kind implements Body.
func (RepairOrder) Kind() Kind { return "repair.order" }

// RepairReport is a node's report of a repair's result.
type RepairReport struct {
	ID       string   `cbor:"id"`
	Node     string   `cbor:"node"`
	Attempt  int      `cbor:"attempt"`
	Failed   bool     `cbor:"failed,omitempty"`
	Message  string   `cbor:"message,omitempty"`
	Instance Instance `cbor:"instance,omitzero"` // the instance that was placed
	Digests  []string `cbor:"digests,omitempty"` // blobs that the node now holds
}

// Kind implements Body.
func (RepairReport) Kind() Kind { return "repair.report" }

func init() {
	register(true, applyRepairOrder, func(b RepairOrder) string { return b.Project })
	register(false, applyRepairReport, func(b RepairReport) string { return b.ID })
}

// keepRepairs is the number of finished repairs kept as history.
const keepRepairs = 1000

// check validates a repair order. The names in it become paths on the node's disk.
func (b RepairOrder) check(level Level) error {
	if b.named(level) && b.objectFits() && (b.Repair != RepairFetchImage || level.Has(feature.Failover)) {
		return nil
	}
	return errs.New(errs.BadCommand, "invalid repair %q (project %q, deployment %q, blob %q, object %q)", clip(string(b.Repair)),
		clip(b.Project), clip(b.Deployment), clip(b.Digest), clip(b.Object))
}

func (b RepairOrder) named(level Level) bool {
	project := CheckName("project", b.Project) == nil || level.Has(feature.PullRequestPreviews) && IsPreviewName(b.Project)
	switch b.Repair {
	case RepairPlace, RepairRestart, RepairCleanup, RepairRetire, RepairFetchImage:
		return project && ValidID(b.Deployment)
	case RepairForget:
		return project
	case RepairFetchBlob, RepairDropBlob:
		return ValidDigest(b.Digest)
	case RepairRemove:
		return (b.Project == "" || project) && (b.Deployment == "" || ValidID(b.Deployment))
	}
	return false
}

// Values of Repair.Object. They do not apply to RepairRemove, whose Object names an orphaned resource. For RepairPlace,
// Object names the part to repair, and "" means that nothing is placed yet. ObjectDeep and ObjectDamaged modify how a repair
// is performed.
const (
	ObjectRelease   = "release"
	ObjectCurrent   = "current"
	ObjectWebroot   = "webroot"
	ObjectContainer = "container" // the container or the embedded server
	ObjectDeep      = "deep"      // the release directory, compared with its manifest byte by byte
	ObjectDamaged   = "damaged"
)

var containerForm = regexp.MustCompile(`^[0-9a-f]{12,64}$`)

func (b RepairOrder) objectFits() bool {
	kind, id, _ := strings.Cut(b.Object, ":")
	switch b.Repair {
	case RepairPlace:
		return slices.Contains([]string{"", ObjectRelease, ObjectCurrent, ObjectWebroot, ObjectContainer, ObjectDeep}, b.Object)
	case RepairFetchBlob:
		return b.Object == "" || b.Object == ObjectDamaged
	case RepairRemove:
		switch kind {
		case "container", "server":
			return containerForm.MatchString(id)
		case "build":
			return containerForm.MatchString(id) || ValidDigest(id)
		case "image":
			return ValidDigest(id)
		case "release":
			return b.Project != "" && ValidID(id) && (b.Deployment == "" || b.Deployment == id)
		}
		return false
	}
	return b.Object == ""
}

func applyRepairOrder(t *tx, _ Command, b RepairOrder) (any, error) {
	if err := b.check(t.level()); err != nil {
		return nil, err
	}
	if t.state().Node(b.Node) == nil {
		return nil, notFound("node", b.Node)
	}
	ordered := &Repair{Kind: b.Repair, Node: b.Node, Project: b.Project, Deployment: b.Deployment, Digest: b.Digest, Object: b.Object,
		Reason: b.Reason}
	for r := range t.state().PendingRepairs(b.Node) {
		if r.same(ordered) {
			return nil, errs.New(errs.Exists, "an identical repair, %s, is still pending", r.ID)
		}
	}
	if err := t.state().checkStillPlaceable(ordered); err != nil {
		return nil, err
	}
	if err := t.release(b); err != nil {
		return nil, err
	}
	if b.Confirmed {
		if err := t.spendRemoval(b.Node); err != nil {
			return nil, err
		}
	}
	t.order(ordered)
	return nil, nil
}

// checkStillPlaceable returns an error if a repair would start a container on a node that the workload's data has left, or
// will not be created on. The leader may have planned it before that change. Such a repair would never succeed, and would block
// the repairs that stop the container.
func (s *State) checkStillPlaceable(r *Repair) error {
	d := s.Deployment(r.Deployment)
	if r.Kind != RepairPlace && r.Kind != RepairRestart || d == nil || !d.HasVolumes() || !s.Has(feature.LeaderPlacement) {
		return nil
	}
	g, starting := s.GroupOf(d), s.startingNodes(d)
	elsewhere := len(starting) > 0 && !slices.Contains(starting, r.Node) && len(d.Instances) == 0
	// Below Level9, a placement could restore backup data on any node.
	awaited := r.Kind == RepairPlace && !d.Serves(r.Node) && s.awaitsBackupData(s.Project(d.Project), d) && s.CheckVolumePlacement(d, r.Node) != nil
	if g != nil && g.MemberOn(r.Node) == nil || elsewhere || awaited {
		return errs.New(errs.StaleReport, "the data of %s is not on node %s", d.DisplayName(), r.Node)
	}
	return nil
}

// release stops routing requests to a node's replica of a live deployment, if b orders the node to clean up or retire
// that deployment. It does so by removing the instance from the state. It returns an error if no other schedulable node
// serves the deployment.
func (t *tx) release(b RepairOrder) error {
	if b.Repair != RepairCleanup && b.Repair != RepairRetire {
		return nil
	}
	d := t.state().Deployment(b.Deployment)
	if d == nil || !d.Live() || !d.Serves(b.Node) {
		return nil
	}
	others := slices.ContainsFunc(d.Instances, func(i Instance) bool {
		n := t.state().Node(i.Node)
		return i.Node != b.Node && n != nil && n.TakesWork()
	})
	if !others {
		return errs.New(errs.Conflict, "node %q runs the only replica of deployment %s, which is %s", b.Node, d.ID, d.Status)
	}
	c := d.clone()
	if c.Instances = withoutInstance(c.Instances, b.Node); t.has(feature.ResumingReplicas) && c.HasVolumes() && !c.Replicated() {
		c.Targets = without(c.Targets, b.Node) // see replicaNodes
	}
	put(t, tableDeployments, c, &c.Indexes)
	return nil
}

// order stores a new repair. Its ID is derived from the log index, so it is the same on every node.
func (t *tx) order(r *Repair) {
	t.orders++
	r.ID = fmt.Sprintf("r%d-%d", t.index, t.orders)
	r.State, r.Attempt, r.OrderedAt = StepPending, 1, t.now
	put(t, tableRepairs, r, &r.Indexes)
	t.pruneRepairs()
}

func (t *tx) pruneRepairs() {
	s := t.state()
	total := count(s.Repairs())
	if total <= 2*keepRepairs {
		return
	}
	var finished []*Repair
	for r := range s.Repairs() {
		if r.State != StepPending {
			finished = append(finished, r)
		}
	}
	slices.SortStableFunc(finished, func(a, b *Repair) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	for i := 0; i < len(finished)-keepRepairs; i++ {
		drop(t, tableRepairs, finished[i].ID, finished[i])
	}
}

func applyRepairReport(t *tx, _ Command, b RepairReport) (any, error) {
	r := t.state().Repair(b.ID)
	if r == nil {
		return nil, notFound("repair", b.ID)
	}
	if r.Node != b.Node || r.State != StepPending || r.Attempt != b.Attempt {
		return nil, errs.New(errs.StaleReport, "outdated report: repair %s is no longer pending on node %q (attempt %d)", b.ID, b.Node, b.Attempt)
	}
	for _, digest := range b.Digests {
		if !ValidDigest(digest) {
			return nil, errs.New(errs.BadCommand, "invalid blob digest %q", clip(digest))
		}
	}
	c := *r
	c.Message = b.Message
	if b.Failed {
		c.Attempt++ // the node retries with backoff until the order is withdrawn
		if t.state().checkStillPlaceable(r) != nil {
			c.State, c.FinishedAt = StepAbandoned, t.now
		}
		put(t, tableRepairs, &c, &c.Indexes)
		return nil, nil
	}
	c.State, c.FinishedAt = StepDone, t.now
	put(t, tableRepairs, &c, &c.Indexes)
	t.repaired(r, b)
	return nil, nil
}

// repaired records what a finished repair changed.
func (t *tx) repaired(r *Repair, b RepairReport) {
	for _, digest := range b.Digests {
		t.holds(digest, 0, r.Node)
	}
	switch r.Kind {
	case RepairPlace, RepairRestart:
		// A report without an instance means that nothing was placed, because the deployment was replaced in the meantime.
		if d := t.state().Deployment(r.Deployment); d != nil && b.Instance.Node != "" {
			t.placed(d, r.Node, b.Instance)
		}
	case RepairRetire:
		// The deployment's containers on this node are gone, so remove the instance. If the deployment now runs on
		// demand, the leader places it again. Among active deployments, this applies only to stopped ones.
		if d := t.state().Deployment(r.Deployment); d != nil && (d.Status == StatusSuperseded || d.Stopped) && d.Serves(r.Node) {
			c := d.clone()
			c.Instances = withoutInstance(c.Instances, r.Node)
			put(t, tableDeployments, c, &c.Indexes)
		}
	case RepairCleanup:
		// Always mark an active deployment as modified: it can now be placed on this node again, and the
		// leader reacts only to changes.
		if d := t.state().Deployment(r.Deployment); d != nil && (d.Serves(r.Node) || d.Status == StatusActive) {
			c := d.clone()
			c.Instances = withoutInstance(c.Instances, r.Node)
			put(t, tableDeployments, c, &c.Indexes)
		}
		if r.Project != "" {
			t.pruneDeployments(r.Project)
		}
	case RepairFetchImage:
		if d := t.state().Deployment(r.Deployment); d != nil && d.Status == StatusActive {
			c := d.clone()
			c.Standby = r.Node
			put(t, tableDeployments, c, &c.Indexes)
		}
	case RepairDropBlob:
		if !slices.Contains(b.Digests, r.Digest) { // a listed digest means that the blob is needed again and the node kept it
			t.lost(r.Digest, r.Node)
		}
	}
}

// placed records that a node serves a deployment that it was ordered to place. If the deployment has been replaced in the
// meantime, the report may be a late one from a node process that was killed, and the restarted process may already have
// cleaned up. In that case the node is not recorded as serving the deployment, and is ordered to remove any leftovers.
func (t *tx) placed(d *Deployment, node string, i Instance) {
	if !d.Live() && !d.Serves(node) {
		late := &Repair{Kind: RepairCleanup, Node: node, Project: d.Project, Deployment: d.ID, Reason: t.sprintf("the replica started after the deployment became %s", d.Status)}
		if (d.Status == StatusSuperseded || d.Stopped) && d.IsImage() && !d.Collected {
			late.Kind = RepairRetire // stop the container, but keep the image for a rollback
		}
		t.orderOnce(late)
		return
	}
	s := t.state()
	if !d.Serves(node) && d.HasVolumes() && slices.ContainsFunc(d.Spec.Container.Volumes, func(v Volume) bool {
		return s.checkNotLeftBehind(s.Project(d.Project), d, v.Name, node) != nil
	}) {
		t.orderCleanups(d, []string{node}, "the replica started after its volumes were created on another node")
		return
	}
	c := d.clone()
	i.Node = node // a node can report only on itself
	c.Instances = t.instance(c, i)
	if !d.IsImage() {
		// End on-demand mode for a static site, so that it is not stopped when idle. Keeping it costs only disk space.
		c.WantedAt = 0
	}
	put(t, tableDeployments, c, &c.Indexes)
	if c.Live() || !t.has(feature.Trash) { // otherwise the volumes may have been deleted or replaced since the container started
		t.recordVolumes(c, node)
	}
}

// orderCleanups orders the given nodes to remove the deployment's data. It skips nodes that have left the cluster.
func (t *tx) orderCleanups(d *Deployment, nodes []string, reason string) {
	for _, n := range nodes {
		t.orderOnce(&Repair{Kind: RepairCleanup, Node: n, Project: d.Project, Deployment: d.ID, Reason: reason})
	}
}

// orderOnce orders a repair, unless the node is not a member or already has the same repair pending.
func (t *tx) orderOnce(r *Repair) {
	if t.state().Node(r.Node) != nil && !slices.ContainsFunc(collect(t.state().PendingRepairs(r.Node)), r.same) {
		t.order(r)
	}
}

// same reports whether two repairs request the same work from the same node.
func (r *Repair) same(o *Repair) bool {
	return r.Node == o.Node && r.Kind == o.Kind && r.Project == o.Project && r.Deployment == o.Deployment &&
		r.Digest == o.Digest && r.Object == o.Object
}
