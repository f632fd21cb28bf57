package ingress

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// demand counts start requests, and commits or fails them.
type demand struct {
	w         *world
	mu        sync.Mutex
	fail      error
	requested []string
}

func (d *demand) start(_ context.Context, deployment string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.requested = append(d.requested, deployment)
	if d.fail == nil {
		d.w.apply(fsm.ReleaseWanted{ID: deployment})
	}
	return d.fail
}

func (d *demand) set(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fail = err
}

func (d *demand) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.requested)
}

// image makes a new image deployment live on n1 and retires the previous one.
func (w *world) image(project string, change ...func(*fsm.DeploymentCreate)) string {
	w.t.Helper()
	id := w.replace(project, change...)
	w.finishRepairs("n1")
	return id
}

// replace is like image, but leaves the previous deployment draining.
func (w *world) replace(project string, change ...func(*fsm.DeploymentCreate)) string {
	w.t.Helper()
	w.apply(fsm.NodeUpdate{ID: "n1", APIAddr: "n1:2", IngressAddr: "n1:3", Engine: fsm.EngineDocker, Incarnation: w.fsm.State().Node("n1").Incarnation})
	b := fsm.DeploymentCreate{ID: fsm.NewID(), Project: project, Create: true, Spec: fsm.DefaultSpec(),
		Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "docker.io/library/app:1"}}}
	for _, c := range change {
		c(&b)
	}
	w.apply(b)
	w.apply(fsm.DeploymentStart{ID: b.ID, Builder: "n1", Targets: []string{"n1"}})
	for {
		d := w.fsm.State().Deployment(b.ID)
		if d.Status != fsm.StatusRunning {
			break
		}
		for _, s := range d.Steps {
			if s.State != fsm.StepPending {
				continue
			}
			r := fsm.StepReport{Deployment: b.ID, Phase: s.Phase, Attempt: s.Attempt, Node: s.Node, Instance: instanceIn(s.Phase, s.Node)}
			if s.Phase == fsm.PhasePullingSource {
				r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: "sha256:" + strings.Repeat("1", 64),
					Reference: "docker.io/library/app@sha256:" + strings.Repeat("2", 64)}}
			}
			w.apply(r)
		}
	}
	return b.ID
}

// finishRepairs completes a node's pending repairs.
func (w *world) finishRepairs(node string) {
	w.t.Helper()
	for r := range w.fsm.State().PendingRepairs(node) {
		report := fsm.RepairReport{ID: r.ID, Node: node, Attempt: r.Attempt}
		if r.Kind == fsm.RepairPlace {
			report.Instance.Node = node
		}
		w.apply(report)
	}
}

// place places a deployment on a node.
func (w *world) place(deployment, node string) {
	w.t.Helper()
	w.apply(fsm.RepairOrder{Repair: fsm.RepairPlace, Node: node, Project: w.fsm.State().Deployment(deployment).Project,
		Deployment: deployment, Reason: "test"})
	w.finishRepairs(node)
}

// awaitOnDemand waits until a start request for a release is committed.
func (w *world) awaitOnDemand(deployment string) {
	for {
		changed := w.fsm.Changed()
		if w.fsm.State().Deployment(deployment).OnDemand() {
			return
		}
		<-changed
	}
}

// onDemandWorld returns a world in which one deployment of the shop has replaced another, with ingresses running on n1
// and n2.
func onDemandWorld(t *testing.T, change ...func(*fsm.DeploymentCreate)) (w *world, n map[string]*node, d *demand, old string) {
	w = newWorld(t, "n1", "n2")
	old = w.image("shop", change...)
	n = w.nodes("n1", "n2")
	d = &demand{w: w}
	n["n1"].site.add(w.image("shop"))
	n["n1"].site.add(old)
	for _, one := range n {
		one.saying(t, d)
	}
	return w, n, d, old
}

// saying lets a node commit start requests.
func (n *node) saying(t *testing.T, d *demand) {
	n.cfg.Start = d.start
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); n.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
}

const oldShop = "d1--" + shop

// A request for a replaced deployment's own host waits until it serves again. Many requests cause one start request,
// and the project's other traffic is not affected.
func TestAReleaseIsStartedOnDemand(t *testing.T) {
	w, n, d, old := onDemandWorld(t)
	answers := make(chan string)
	const askers = 20
	for i := range askers {
		go func() {
			edit := func(*http.Request) {}
			if i%2 == 1 {
				edit = with("hello")
			}
			answers <- body(t, n["n1"].get(t, oldShop, edit))
		}()
	}
	w.awaitOnDemand(old)
	if got := body(t, n["n1"].get(t, shop)); got == old || got == "" {
		t.Errorf("the project is served by %q", got)
	}
	select {
	case got := <-answers:
		t.Fatalf("answered %q, and nobody serves it", got)
	default:
	}
	w.place(old, "n1")
	for range askers {
		if got := <-answers; got != old {
			t.Errorf("answered %q, want %q", got, old)
		}
	}
	if got := body(t, n["n2"].get(t, oldShop)); got != old {
		t.Errorf("n2 answers %q, want %q", got, old)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range d.requested {
		if id != old {
			t.Errorf("%s is said to be wanted", id)
		}
	}
	if len(d.requested) > 2 { // once per node
		t.Errorf("it was said %d times", len(d.requested))
	}
}

// A request that follows an old route to a container that has just stopped waits as well.
func TestRequestForAJustRetiredDeployment(t *testing.T) {
	w := newWorld(t, "n1", "n2")
	old := w.image("shop")
	n := w.nodes("n1", "n2")
	behind := newLagging(w.fsm)
	n["n2"].cfg.States, n["n2"].lag = behind, time.Minute
	w.image("shop")
	n["n2"].saying(t, &demand{w: w})
	answered := make(chan string)
	go func() { answered <- body(t, n["n2"].get(t, oldShop)) }()
	for n["n1"].site.count() == 0 {
		time.Sleep(time.Millisecond)
	}
	behind.follow()
	w.awaitOnDemand(old)
	n["n1"].site.add(old)
	w.place(old, "n1")
	if got := <-answered; got != old {
		t.Errorf("answered %q, want %q", got, old)
	}
}

// A request also waits on the node that has stopped the container but not yet reported that.
func TestARequestBeforeItIsReportedAsRetired(t *testing.T) {
	w := newWorld(t, "n1")
	old := w.image("shop")
	n := w.nodes("n1")["n1"]
	n.lag = time.Minute
	w.replace("shop")
	n.saying(t, &demand{w: w})
	answered := make(chan string)
	go func() { answered <- body(t, n.get(t, oldShop)) }()
	for n.site.count() == 0 {
		time.Sleep(time.Millisecond)
	}
	w.finishRepairs("n1")
	w.awaitOnDemand(old)
	n.site.add(old)
	w.place(old, "n1")
	if got := <-answered; got != old {
		t.Errorf("answered %q, want %q", got, old)
	}
}

// Requests time out, and do not wait for a deployment that will not start. Hosts that name no retained deployment cause
// no start request.
func TestDeploymentsNotStartedOnDemand(t *testing.T) {
	w, n, d, old := onDemandWorld(t)
	n["n1"].await = 50 * time.Millisecond
	res := n["n1"].get(t, oldShop)
	if status, text := refused(t, res); status != http.StatusServiceUnavailable || res.Header.Get("Retry-After") == "" || !strings.Contains(text, "is starting") {
		t.Errorf("answered %d, %s", status, text)
	}
	w.awaitOnDemand(old) // the start request is sent in the background
	if s := n["n1"].Stats(); s.Failures != 1 || d.count() != 1 {
		t.Errorf("it was said %d times, stats %+v", d.count(), s)
	}
	for host, want := range map[string]int{"d9--" + shop: http.StatusNotFound, strings.ToLower(fsm.NewID()) + "--" + shop: http.StatusNotFound,
		"d1--nobody.kontiki.localhost": http.StatusNotFound} {
		if status, text := refused(t, n["n1"].get(t, host)); status != want {
			t.Errorf("%s: answered %d, %s", host, status, text)
		}
	}
	w.apply(fsm.DeploymentCollect{ID: old, Reason: "it is old"})
	if status, text := refused(t, n["n1"].get(t, oldShop)); status != http.StatusNotFound {
		t.Errorf("answered %d, %s", status, text)
	}
	if d.count() != 1 {
		t.Errorf("it was said %d times", d.count())
	}
	_, n, d, _ = onDemandWorld(t, func(b *fsm.DeploymentCreate) { b.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} })
	if status, text := refused(t, n["n1"].get(t, oldShop)); status != http.StatusConflict || !strings.Contains(text, "volumes") || d.count() != 0 {
		t.Errorf("answered %d, %s; it was said %d times", status, text, d.count())
	}
}

// A node sends one start request every two seconds until one is committed, however many requests wait and whatever
// fails.
func TestStartsAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		old := w.image("shop")
		w.image("shop")
		d := &demand{w: w, fail: errs.New(errs.NoLeader, "there is no leader")}
		g := New(Config{NodeID: "n1", States: w.fsm, Local: newSite(old), Peers: &network{}, Start: d.start})
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { g.Run(ctx) })
		ask := func() {
			r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+oldShop+"/", nil)
			if err != nil {
				t.Error(err)
			}
			defer g.starts.use(old)()
			if _, _, err := g.awaitStart(r, Route{Project: "shop", Deployment: old, OnDemand: true}, nil); err != nil {
				t.Error(err)
			}
		}
		for range 50 {
			wg.Go(ask)
		}
		time.Sleep(21 * time.Second)
		if got := d.count(); got < 9 || got > 11 {
			t.Errorf("it was said %d times in 21 seconds", got)
		}
		d.set(nil)
		synctest.Sleep(3 * time.Second)
		requested := d.count()
		time.Sleep(3 * time.Second)
		w.place(old, "n1")
		synctest.Wait()
		if d.count() != requested || !w.fsm.State().Deployment(old).OnDemand() {
			t.Errorf("it was said %d times, then %d", requested, d.count())
		}
		cancel()
		wg.Wait()
	})
}

func TestRefusedStartIsNotRequested(t *testing.T) {
	w := newWorld(t, "n1")
	live := w.image("shop")
	d := &demand{fail: errors.New("not committed")}
	g := New(Config{NodeID: "n1", States: w.fsm, Local: newSite(), Peers: &network{}, Start: d.start})
	g.start(t.Context(), live)
	g.start(t.Context(), "unknown")
	if got := d.count(); got != 0 {
		t.Errorf("%d start requests, want none", got)
	}
}

// A deployment that is in use keeps running, even for a single very long request. An idle one stops.
func TestDeploymentInUseKeepsRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		old := w.image("shop")
		w.image("shop")
		d := &demand{fail: errors.New("not committed")}
		g := New(Config{NodeID: "n1", States: w.fsm, Local: newSite(), Peers: &network{}, Start: d.start})
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { g.Run(ctx) })
		done, other := g.starts.use(old), g.starts.use(old)
		time.Sleep(time.Hour)
		if got := d.count(); got < 15 || got > 17 { // once per quarter of the 15-minute idle timeout
			t.Errorf("it was said %d times in an hour", got)
		}
		done()
		other()
		time.Sleep(2 * time.Hour)
		cancel()
		wg.Wait()
		if got := d.count(); got > 17 || len(g.starts.requested) != 0 || len(g.starts.used) != 0 {
			t.Errorf("nobody uses it, and it was said %d times; %v, %v", got, g.starts.requested, g.starts.used)
		}
	})
}

// A start request that fails before its commit is repeated. One that fails after it has already taken effect.
func TestFaultsDuringOnDemandStart(t *testing.T) {
	for _, point := range []string{"ingress.want.before", "ingress.want.after"} {
		if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = fault.Arm("", "") })
		w, n, d, old := onDemandWorld(t)
		answered := make(chan string)
		go func() { answered <- body(t, n["n1"].get(t, oldShop)) }()
		w.awaitOnDemand(old)
		w.place(old, "n1")
		if got := <-answered; got != old || d.count() != 1 {
			t.Errorf("%s: answered %q, and it was said %d times", point, got, d.count())
		}
	}
}

func TestRoutesOfReleasesOnDemand(t *testing.T) {
	w := newWorld(t, "n1", "n2")
	old := w.image("shop")
	is := func(what string, ok, onDemand bool, instances int) {
		t.Helper()
		r, found := Resolve(w.fsm.State(), oldShop)
		if found != ok || r.OnDemand != onDemand || len(r.Instances) != instances {
			t.Errorf("%s: the route is %+v, %v", what, r, found)
		}
	}
	is("it is active", true, false, 1)
	w.replace("shop")
	is("it drains", true, false, 1)
	w.apply(fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "test"})
	is("it drains where nobody gets to", true, true, 0)
	w.apply(fsm.NodeStatus{ID: "n1", State: fsm.NodeReady, Reason: "test"})
	w.finishRepairs("n1")
	is("it was put away", true, true, 0)
	w.apply(fsm.ReleaseWanted{ID: old})
	w.place(old, "n2")
	w.apply(fsm.NodeStatus{ID: "n2", State: fsm.NodeLost, Reason: "test"})
	is("it is wanted, and served by a node that is lost", true, true, 0)
	w.apply(fsm.ReleaseUnwanted{ID: old, WantedAt: w.fsm.State().Deployment(old).WantedAt, Reason: "test"})
	is("it was put away", true, true, 0)
	w.apply(fsm.ReleaseWanted{ID: old})
	is("it is wanted", true, true, 0)
	w.place(old, "n1")
	is("it runs again", true, true, 1)
	w.apply(fsm.DeploymentCollect{ID: old, Reason: "it is old"})
	is("retention has taken it", false, false, 0)
	id := w.deploy("blog", fsm.PhaseActive, "n1")
	w.deploy("blog", fsm.PhaseActive, "n1")
	site := func(what string, want Route) {
		t.Helper()
		want.Project, want.Deployment = "blog", id
		r, ok := Resolve(w.fsm.State(), fmt.Sprintf("%s--blog.kontiki.localhost", strings.ToLower(id)))
		if diff := cmp.Diff(want, r, cmpopts.EquateEmpty()); diff != "" || !ok {
			t.Errorf("%s: %v, %s", what, ok, diff)
		}
	}
	site("it was replaced", Route{Instances: []string{"n1"}, Ready: 1})
	w.apply(fsm.NodeStatus{ID: "n1", State: fsm.NodeAway, Reason: "test"})
	site("its node is away", Route{Instances: []string{"n1"}})
	w.apply(fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "test"})
	site("its node is lost", Route{OnDemand: true})
	made := w.fsm.State().Deployment(id).Artifact
	for _, digest := range []string{made.Content, made.Manifest} {
		w.apply(fsm.BlobHeld{Digest: digest, Size: 1, Node: "n2"})
	}
	w.apply(fsm.ReleaseWanted{ID: id})
	site("it is wanted", Route{OnDemand: true})
	w.apply(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady, Reason: "test"})
	w.place(id, "n2")
	site("it is on another node", Route{Instances: []string{"n2", "n1"}, Ready: 1})
}
