package deploy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// stall holds requests until the client gives up, and records when it did.
type stall struct {
	mu     sync.Mutex
	asking int
	last   time.Time // when a request last arrived or was abandoned
}

func (s *stall) hold(ctx context.Context) {
	s.add(1)
	<-ctx.Done()
	s.add(-1)
}

func (s *stall) add(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asking, s.last = s.asking+n, time.Now()
}

func (s *stall) asked() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asking == 0 {
		return errors.New("nobody asks")
	}
	return nil
}

// over waits until all requests are abandoned and returns the time of the last one.
func (s *stall) over(t *testing.T) time.Time {
	t.Helper()
	harness.Await(t, "whoever asked to give up", 10*time.Second, func() error {
		if s.asked() == nil {
			return errors.New("somebody asks")
		}
		return nil
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// half forwards half of each image load to the engine and then stalls.
func (s *stall) half(w http.ResponseWriter, req *http.Request, pass http.Handler) bool {
	if !strings.HasSuffix(req.URL.Path, "/images/load") {
		return false
	}
	all, err := io.ReadAll(req.Body)
	if err != nil {
		return false // the engine gets the same error
	}
	req.Body = io.NopCloser(io.MultiReader(bytes.NewReader(all[:len(all)/2]), never{s, req.Context()}))
	pass.ServeHTTP(w, req)
	return true
}

// never is a reader that blocks until its context ends.
type never struct {
	*stall
	ctx context.Context
}

func (n never) Read([]byte) (int, error) {
	n.hold(n.ctx)
	return 0, n.ctx.Err()
}

// silentServer accepts connections and never responds.
func silentServer(t *testing.T, s *stall) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); wg.Wait() }) // after the cluster, which was the only client
	wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer conn.Close()
				s.add(1)
				_, _ = io.Copy(io.Discard, conn) // until the client hangs up
				s.add(-1)
			})
		}
	})
	return l.Addr().String()
}

// cancelCase is a kind of work during which a deployment is cancelled.
type cancelCase struct {
	name  string
	phase fsm.Phase
	start func(t *testing.T) fsm.Deployment
	under func(d fsm.Deployment) error // returns nil once the work has started
	stall *stall                       // what the work waits for; nil when it waits in a container
}

// cancelCluster is a two-node cluster with separate engines and one active deployment.
type cancelCluster struct {
	*harness.Cluster
	recorders []*dockertest.Recorder
	hosts     []string // the engines behind them
	registry  *dockertest.Registry
	before    string // image of the active deployment
	image     string // exists only on the first engine
}

func startCancelCluster(t *testing.T) *cancelCluster {
	c := &cancelCluster{registry: dockertest.NewRegistry(t)}
	var o harness.Options
	for range 2 {
		c.hosts = append(c.hosts, dockertest.Start(t).Host)
		c.recorders = append(c.recorders, dockertest.Record(t, c.hosts[len(c.hosts)-1]))
		o.Engines = append(o.Engines, c.recorders[len(c.hosts)-1].Host)
	}
	o.Settings = map[string]any{"sources": map[string]any{"private": true}}
	c.Cluster = harness.StartCluster(t, 2, o)
	spec := api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck()}
	c.before = harness.AppImage(t, "before", c.hosts...)
	c.AwaitStatus(t, c.Cluster.DeployImage(t, "shop", c.before, spec), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/", "before")
	c.image = harness.AppImage(t, "never", c.hosts[0])
	return c
}

func (c *cancelCluster) cases(t *testing.T) []cancelCase {
	clone, pull, load := &stall{}, &stall{}, &stall{}
	server := silentServer(t, clone)
	c.registry.Push(t, "team/app", "1", dockertest.Image{Env: []string{"VERSION=pulled"}, Files: map[string][]byte{"own": []byte(c.ID)}})
	spec := api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck()}
	sick := api.Spec{Replicas: harness.AllReplicas(), Health: &api.HealthSpec{Type: new(fsm.HealthCommand), Command: []string{"/app", "crash", "1", "not well"},
		Interval: new(fsm.Millis(200)), Timeout: new(fsm.Millis(2000)), Retries: new(1000), StartPeriod: new(fsm.Millis(60_000))}}
	return []cancelCase{
		{name: "clone", phase: fsm.PhasePullingSource, stall: clone, start: func(t *testing.T) fsm.Deployment {
			return c.DeploySource(t, "shop", api.Deploy{Git: &fsm.Git{URL: "https://" + server + "/shop.git", Ref: "main"}})
		}},
		{name: "pull", phase: fsm.PhasePullingSource, stall: pull, start: func(t *testing.T) fsm.Deployment {
			c.registry.Slow(pull.add)
			return c.Cluster.DeployImage(t, "shop", c.registry.Host+"/team/app:1", spec)
		}},
		{name: "build", phase: fsm.PhaseBuilding, start: func(t *testing.T) fsm.Deployment {
			return c.DeployUpload(t, "shop", harness.Dockerfile(t, "never", `RUN ["/app", "sleep"]`), api.Deploy{})
		}, under: func(d fsm.Deployment) error { return c.says(t, d, "asleep") }},
		{name: "load", phase: fsm.PhaseCopyingFiles, stall: load, start: func(t *testing.T) fsm.Deployment {
			for _, r := range c.recorders {
				r.Intercept(load.half)
			}
			return c.Cluster.DeployImage(t, "shop", c.image, spec)
		}},
		{name: "health check", phase: fsm.PhaseHealthCheck, start: func(t *testing.T) fsm.Deployment {
			return c.Cluster.DeployImage(t, "shop", c.image, sick)
		}, under: func(d fsm.Deployment) error { return c.says(t, d, "started health_check") }},
	}
}

// says returns an error unless the deployment's log contains the line.
func (c *cancelCluster) says(t *testing.T, d fsm.Deployment, line string) error {
	logs, err := c.Client(t).Logs(t.Context(), d.ID)
	if err == nil && !slices.ContainsFunc(logs.Lines, func(l api.LogLine) bool { return strings.Contains(l.Line, line) }) {
		err = fmt.Errorf("%d log lines", len(logs.Lines))
	}
	return err
}

// has returns all engine objects and the nodes' repository clones.
func (c *cancelCluster) has(t *testing.T) map[string]bool {
	t.Helper()
	all := map[string]bool{}
	for i, h := range c.hosts {
		e := dockertest.ListAll(t, h)
		for _, x := range e.Containers {
			all[fmt.Sprintf("engine %d: container %s %v of image %s, %q", i+1, x.ID, x.Names, x.ImageID, x.Command)] = true
		}
		for _, m := range e.Images {
			all[fmt.Sprintf("engine %d: image %s as %v", i+1, m.ID, m.RepoTags)] = true
		}
		for _, v := range e.Volumes {
			all[fmt.Sprintf("engine %d: volume %s", i+1, v)] = true
		}
	}
	for _, n := range c.Nodes {
		clones, err := filepath.Glob(n.Data("clones", "*"))
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range clones {
			all[path] = true
		}
	}
	return all
}

// cleaned waits until every node has cleaned up the cancelled deployment. It returns the logged times of the
// cancellation and of the last removal.
func (c *cancelCluster) cleaned(t *testing.T, d fsm.Deployment) (cancelled, cleaned time.Time) {
	t.Helper()
	for _, e := range d.Events {
		if strings.HasPrefix(e.Message, "cancelled by ") {
			cancelled = e.At.Std()
		}
	}
	harness.Await(t, "the nodes to have cleaned up", 30*time.Second, func() error {
		page, err := c.Client(t).Repairs(t.Context(), client.RepairFilter{Project: d.Project, Kind: fsm.RepairCleanup})
		if err != nil {
			return err
		}
		mine := slices.DeleteFunc(page.Items, func(r fsm.Repair) bool { return r.Deployment != d.ID })
		if len(mine) == 0 {
			return errors.New("nothing is ordered")
		}
		for _, r := range mine {
			if r.State != fsm.StepDone {
				return fmt.Errorf("node %s: it is %s: %s", r.Node, r.State, r.Message)
			}
			if at := r.FinishedAt.Std(); at.After(cleaned) {
				cleaned = at
			}
		}
		return nil
	})
	return cancelled, cleaned
}

// cancel cancels the deployment during the work and returns the time until the work has stopped and been cleaned up.
func (c *cancelCluster) cancel(t *testing.T, x cancelCase) time.Duration {
	t.Helper()
	before := c.has(t)
	d := x.start(t)
	defer func() {
		c.registry.Slow(nil)
		for _, r := range c.recorders {
			r.Intercept(nil)
		}
	}()
	harness.Await(t, x.name+" to be under way", 60*time.Second, func() error {
		if x.stall != nil {
			return x.stall.asked()
		}
		return x.under(d)
	})
	if _, err := c.Client(t).Cancel(t.Context(), d.ID); err != nil {
		t.Fatal(err)
	}
	d = c.AwaitStatus(t, d, fsm.StatusCancelled)
	if !slices.ContainsFunc(d.Steps, func(s fsm.Step) bool { return s.Phase == x.phase && s.State == fsm.StepAbandoned }) {
		t.Fatalf("no step of %s was abandoned: %+v", x.phase, d.Steps)
	}
	cancelled, ended := c.cleaned(t, d)
	after := c.has(t) // check immediately, to catch removals later than the logged time
	maps.DeleteFunc(after, func(what string, _ bool) bool { return before[what] })
	for what := range after {
		t.Errorf("left: %s", what)
	}
	if x.stall != nil {
		if at := x.stall.over(t); at.After(ended) {
			ended = at
		}
	}
	c.AwaitServing(t, harness.Host("shop"), "/", "before")
	return ended.Sub(cancelled)
}

// removal returns how long the engines currently take to remove one running container each, without Kontiki.
func (c *cancelCluster) removal(t *testing.T) time.Duration {
	t.Helper()
	for _, h := range c.hosts {
		dockertest.Create(t, h, "bare", c.before, nil)
	}
	began := time.Now()
	for _, h := range c.hosts {
		dockertest.Remove(t, h, "bare")
	}
	return time.Since(began)
}

// Cancelling a deployment stops and cleans up all its work within one second. The time runs from when the cancellation
// is logged until every node has cleaned up and all engines, registries and servers have seen the client disconnect. On
// a busy machine, one of three attempts must meet the limit, excluding the time engines need to remove a container.
// Only make faults enforces the limit; make test, which runs many tests in parallel, logs the time.
func TestSystemACancelEndsWorkWithinASecond(t *testing.T) {
	t.Parallel()
	c := startCancelCluster(t)
	for _, x := range c.cases(t) {
		t.Run(x.name, func(t *testing.T) {
			for try := 1; ; try++ {
				took, bare := c.cancel(t, x), time.Duration(0)
				if took > time.Second {
					bare = c.removal(t)
				}
				t.Logf("ended and cleaned up after %s; the engines alone take %s", took, bare)
				if took <= time.Second+bare || !harness.FullRun() {
					return
				}
				if try == 3 {
					t.Fatal("that is too late, three times")
				}
			}
		})
	}
	c.AwaitEqual(t)
}
