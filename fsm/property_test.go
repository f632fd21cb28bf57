package fsm

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

// world draws commands from a small set of names, so that they interact. Most are valid for the state, and some are
// stale, duplicate or malformed.
type world struct {
	*rapid.T
	f    *FSM // what the commands are drawn to fit
	sent []Command
	serial
	created int
	https   bool // with commands about certificates
}

var (
	someNodes    = rapid.SampledFrom([]string{"n1", "n2", "n3", "n4", "n5"})
	someProjects = rapid.SampledFrom([]string{"blog", "shop", "wiki"})
	somePhases   = rapid.SampledFrom(Phases)
	someDigests  = rapid.SampledFrom([]string{digest("a"), digest("b"), "nonsense"})
	someTargets  = rapid.SliceOfN(someNodes, 1, 2)
	someMetadata = rapid.SampledFrom([]map[string]string{nil, {"a": "1"}, {"a": "", "b": "2"}, {"": "x", "\x00": "y"}})
)

// busy returns a machine with two live deployments and one in progress.
func busy(t *testing.T) *machine {
	m := three(t)
	m.engines("n1", "n2")
	m.serve(ofImage(1, "blog"), "n1")
	m.activate(2, "shop")
	m.until(m.start(3, "blog"), PhaseHealthCheck)
	return m
}

// command returns a new command, a repeated one, or a repeated one with a different request.
func (w *world) command() Command {
	kind := rapid.IntRange(0, 19).Draw(w.T, "how")
	if kind > 1 || len(w.sent) == 0 {
		c := w.stamp(w.body())
		if rapid.IntRange(0, 3).Draw(w.T, "keyed") == 0 {
			c.Request = []byte("request")
		}
		w.sent = append(w.sent, c)
		return c
	}
	c := rapid.SampledFrom(w.sent).Draw(w.T, "again")
	if kind == 1 {
		c.Request = []byte("another request")
	}
	return c
}

func (w *world) body() Body {
	if w.https && rapid.IntRange(0, 2).Draw(w.T, "of certificates") > 0 {
		if rapid.IntRange(0, 2).Draw(w.T, "of people") == 0 {
			return w.people()
		}
		return w.certificates()
	}
	switch rapid.IntRange(0, 14).Draw(w.T, "group") {
	case 13:
		return w.secrets()
	case 14:
		return w.retention()
	case 0, 1:
		return w.creation()
	case 2, 3, 4, 5, 6, 7, 8:
		return w.progress()
	case 9:
		return w.decision()
	case 10:
		return w.ofNodes()
	case 11:
		return w.ofProjects()
	}
	return w.repair()
}

func (w *world) creation() Body {
	w.created++
	make := rapid.SampledFrom([]func(int, string) DeploymentCreate{creation, ofGit, ofImage}).Draw(w.T, "source")
	c := make(w.created, someProjects.Draw(w.T, "project"))
	c.Preview = rapid.IntRange(0, 4).Draw(w.T, "preview") == 0
	c.Spec.Replicas = rapid.SampledFrom([]Replicas{ReplicasAll, ReplicasAuto, ReplicasAuto, 1, 2}).Draw(w.T, "replicas")
	c.Spec.Domains = rapid.SampledFrom([][]string{nil, nil, {"a.org"}, {"a.org", "blog.org"}}).Draw(w.T, "domains")
	if rapid.IntRange(0, 4).Draw(w.T, "exclusive") == 0 {
		volumeAt("/data")(&c.Spec)
	}
	if rapid.IntRange(0, 9).Draw(w.T, "known ID") == 0 {
		c.ID = w.anyID()
	}
	return c
}

func (w *world) anyID() string { return nth(rapid.IntRange(1, w.created+1).Draw(w.T, "deployment")) }

// progress advances existing deployments as the leader and the nodes would.
func (w *world) progress() Body {
	s := w.f.State()
	if d := pick(w, "queued", s.DeploymentsIn(StatusQueued)); d != nil && rapid.Bool().Draw(w.T, "start") {
		return DeploymentStart{ID: d.ID, Builder: someNodes.Draw(w.T, "builder"), Targets: someTargets.Draw(w.T, "targets")}
	}
	d := pick(w, "running", s.DeploymentsIn(StatusRunning))
	if d == nil {
		return DeploymentStart{ID: w.anyID(), Builder: "n1", Targets: []string{"n1"}}
	}
	var open []Step
	for _, x := range d.Steps {
		if x.Phase == d.Phase && (x.State == StepPending || x.State == StepFailed) {
			open = append(open, x)
		}
	}
	if len(open) == 0 { // it waits for another service
		return DeploymentStart{ID: d.ID, Builder: "n1", Targets: []string{"n1"}}
	}
	x := rapid.SampledFrom(open).Draw(w.T, "step")
	key := StepKey{Deployment: d.ID, Phase: x.Phase, Node: x.Node, Attempt: x.Attempt}
	switch how := rapid.IntRange(0, 19).Draw(w.T, "report"); {
	case how == 0:
		return StepReport{StepKey: key, Failure: &Failure{Code: errs.Unhealthy, Message: "no"}}
	case how == 1:
		return StepProgress{StepKey: key, Percent: rapid.IntRange(-1, 101).Draw(w.T, "percent"), Metadata: someMetadata.Draw(w.T, "metadata")}
	case how == 2 || x.State == StepFailed:
		return DeploymentRetry{ID: d.ID, Phase: x.Phase, Node: x.Node, Attempt: x.Attempt, Reason: "again"}
	case x.Phase == PhaseUpdatingRoutes:
		r := StepReport{StepKey: key, Instance: &Instance{Node: x.Node}}
		w.then(d, &r)
		return r
	}
	r := StepReport{StepKey: key, Metadata: someMetadata.Draw(w.T, "metadata")}
	w.found(d, &r)
	w.then(d, &r)
	return r
}

// decision returns a leader's decision for any deployment in any phase, so most are stale.
func (w *world) decision() Body {
	id, phase := w.anyID(), somePhases.Draw(w.T, "phase")
	if d := w.f.State().Deployment(id); d != nil && rapid.Bool().Draw(w.T, "fresh") {
		phase = d.Phase
	}
	switch rapid.IntRange(0, 4).Draw(w.T, "judgement") {
	case 0:
		return DeploymentFail{ID: id, Phase: phase, Failure: Failure{Code: errs.Stuck, Message: "stuck"}}
	case 1:
		return DeploymentCancel{ID: id}
	case 2:
		return StepReport{Deployment: id, Phase: phase, Node: someNodes.Draw(w.T, "node"), Attempt: 1}
	}
	return DeploymentAssign{ID: id, Phase: phase, Builder: someNodes.Draw(w.T, "builder"), Targets: someTargets.Draw(w.T, "targets"), Reason: "moved"}
}

func (w *world) ofNodes() Body {
	n := someNodes.Draw(w.T, "node")
	switch rapid.IntRange(0, 12).Draw(w.T, "of nodes") {
	case 11:
		return NodeDrain{ID: n, Undrain: rapid.Bool().Draw(w.T, "undrain")}
	case 12:
		return w.health(n)
	case 9:
		return RemovalsHold{Node: n, Count: rapid.IntRange(0, 2).Draw(w.T, "held"), Of: 2}
	case 10:
		return RemovalsConfirm{Node: n, Count: rapid.IntRange(0, 2).Draw(w.T, "confirmed")}
	case 8:
		return NodeLeft{ID: n}
	case 0:
		return NodeRemove{ID: n}
	case 1, 2:
		return JoinTokenCreate{ID: secret(n), ExpiresAt: 2_000_000_000}
	case 3, 4, 5:
		return NodeJoin{TokenID: secret(n), Node: node(n)}
	case 6:
		return NodeStatus{ID: n, State: rapid.SampledFrom([]NodeState{NodeReady, NodeLost, NodeDrained, "x"}).Draw(w.T, "state")}
	}
	return NodeUpdate{ID: n, Incarnation: rapid.SampledFrom([]string{"data of " + n, "other"}).Draw(w.T, "incarnation")}
}

// health sets the health of a deployment, usually a live one.
func (w *world) health(node string) Body {
	note := HealthNote{Deployment: w.anyID(), Status: rapid.SampledFrom([]HealthStatus{HealthHealthy, HealthUnhealthy, HealthUnknown, "fine"}).Draw(w.T, "well")}
	if d := pick(w, "active", w.f.State().DeploymentsIn(StatusActive)); d != nil {
		note.Deployment, note.Instances = d.ID, []InstanceNote{{Node: node, Status: note.Status}}
	}
	return note
}

func (w *world) ofProjects() Body {
	p := someProjects.Draw(w.T, "project")
	switch rapid.IntRange(0, 7).Draw(w.T, "of projects") {
	case 6:
		return MirrorReport{Applied: w.f.Applied() - rapid.Uint64Range(0, 5).Draw(w.T, "behind"), Reset: rapid.Bool().Draw(w.T, "reset")}
	case 7:
		return MirrorForget{}
	case 0:
		return ProjectCreate{Name: p, Domains: []string{p + ".org"}, Metadata: someMetadata.Draw(w.T, "metadata")}
	case 1:
		return ProjectDelete{Name: p}
	case 2:
		s := DefaultSettings()
		s.Queue = rapid.SampledFrom([]string{"latest", "all", "x"}).Draw(w.T, "queue")
		put := SettingsPut{Settings: s}
		if c := w.f.State().Cluster(); c != nil {
			put.From = c.ModifyIndex - rapid.Uint64Range(0, 1).Draw(w.T, "too old")
		}
		return put
	case 3:
		return Checkpoint{}
	}
	return ProjectUpdate{Name: p, Domains: &[]string{someProjects.Draw(w.T, "domain") + ".org"}, Metadata: someMetadata.Draw(w.T, "metadata")}
}

func (w *world) repair() Body {
	n := someNodes.Draw(w.T, "node")
	if r := pick(w, "repair", w.f.State().PendingRepairs(n)); r != nil && rapid.Bool().Draw(w.T, "report it") {
		return RepairReport{ID: r.ID, Node: n, Attempt: r.Attempt, Failed: rapid.Bool().Draw(w.T, "failed"), Digests: []string{someDigests.Draw(w.T, "digest")}}
	}
	if rapid.Bool().Draw(w.T, "blob") {
		return BlobHeld{Digest: someDigests.Draw(w.T, "digest"), Node: n, Gone: rapid.Bool().Draw(w.T, "gone"), Size: 5}
	}
	kind := rapid.SampledFrom([]RepairKind{RepairPlace, RepairCleanup, RepairRetire, RepairForget, RepairFetchBlob, RepairDropBlob, RepairRestart, RepairRemove}).Draw(w.T, "repair")
	return RepairOrder{Repair: kind, Node: n, Project: someProjects.Draw(w.T, "project"), Deployment: w.anyID(), Digest: someDigests.Draw(w.T, "digest")}
}

func pick[T any](w *world, label string, seq func(yield func(*T) bool)) *T {
	some := collect(seq)
	if len(some) == 0 {
		return nil
	}
	return some[rapid.IntRange(0, len(some)-1).Draw(w.T, label)]
}

// Any commands, in any order and batching, preserve the invariants. A second machine restored from a snapshot midway,
// and a third that applies the commands one by one, reach the same objects.
func TestAnyCommandsKeepTheInvariants(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) { keepInvariants(t, rt, busy, false) })
}

func keepInvariants(t *testing.T, rt *rapid.T, begin func(*testing.T) *machine, https bool) {
	a, b := begin(t), begin(t)
	w := &world{T: rt, f: a.f, serial: serial{1000}, created: 3, https: https}
	entries := rapid.SampledFrom([]int{5, 30, 80, 150}).Draw(rt, "entries")
	restoreAt := rapid.IntRange(0, entries).Draw(rt, "restore at")
	for i := range entries {
		var group []Command
		for range rapid.SampledFrom([]int{1, 1, 1, 2, 5}).Draw(rt, "commands") {
			group = append(group, w.command())
		}
		if i == restoreAt {
			restored := New()
			if err := restored.Restore(bytes.NewReader(snapshotBytes(t, a.f))); err != nil {
				rt.Fatal(err)
			}
			b.f = restored
		}
		before := a.state()
		ra, rb := a.send(group...), b.send(group...)
		if !bytes.Equal(EncodeResults(ra), EncodeResults(rb)) {
			rt.Fatalf("two machines answer %+v and %+v", ra, rb)
		}
		for _, r := range ra {
			if errs.CodeOf(errOf(r)) == errs.Internal {
				rt.Fatalf("a defect: %v", r.Err)
			}
		}
		checkInvariants(rt, before, a.state())
		checkCertificates(rt, before, a.state())
		checkPeople(rt, a.state())
	}
	if a.hash() != b.hash() {
		rt.Fatal("two machines have two hashes")
	}
}

// Batching changes only the index that a command gets. The results and their order are the same.
func TestGroupedAndUngroupedEntriesAgree(t *testing.T) {
	testtier.Slow(t)
	rapid.Check(t, func(rt *rapid.T) {
		one, many := busy(t), busy(t)
		w := &world{T: rt, f: one.f, serial: serial{1000}, created: 3}
		var group []Command
		var codes []errs.Code
		for range rapid.IntRange(1, 40).Draw(rt, "commands") {
			c := w.command()
			if c.Kind == "repair.report" || c.Kind == "settings.put" || c.Kind == "mirror.report" {
				continue // these refer to a repair, the settings or the mirror by log index
			}
			group = append(group, c)
			codes = append(codes, errs.CodeOf(errOf(one.send(c)[0])))
		}
		for i, r := range many.send(group...) {
			if got := errs.CodeOf(errOf(r)); got != codes[i] {
				rt.Fatalf("command %d, %s, gives %q alone and %q in a group", i, group[i].Kind, codes[i], got)
			}
		}
		if a, b := outline(one.state()), outline(many.state()); a != b {
			rt.Fatalf("one by one:\n%s\nin a group:\n%s", a, b)
		}
	})
}
