//go:build faults

package deploy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// disturbance is an engine fault injected into one deployment's calls, and its expected effect on the deployment.
type disturbance struct {
	name string
	how  func(fired *atomic.Int32, over <-chan struct{}) dockertest.Interceptor
	code errs.Code     // error code of the node's first attempt; "" if it succeeds anyway
	took time.Duration // minimum duration of the node's step
}

var disturbances = []disturbance{
	{name: "hangs", code: errs.DockerTimeout, how: func(fired *atomic.Int32, over <-chan struct{}) dockertest.Interceptor {
		return func(_ http.ResponseWriter, req *http.Request, _ http.Handler) bool {
			fired.Add(1)
			select {
			case <-over:
				return false
			case <-req.Context().Done(): // the caller has a deadline
				return true
			}
		}
	}},
	{name: "is slow", took: 5 * slowness, how: func(fired *atomic.Int32, _ <-chan struct{}) dockertest.Interceptor {
		return func(http.ResponseWriter, *http.Request, http.Handler) bool {
			fired.Add(1)
			time.Sleep(slowness) // the injected delay
			return false
		}
	}},
	{name: "answers with 500", code: errs.DockerError, how: func(fired *atomic.Int32, _ <-chan struct{}) dockertest.Interceptor {
		return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) bool {
			if fired.Load() == 3 { // a step is tried five times
				return false
			}
			fired.Add(1)
			http.Error(w, `{"message":"it does not feel well"}`, http.StatusInternalServerError)
			return true
		}
	}},
	{name: "loses its replies to creates", how: lost("/containers/create")},
	{name: "loses its replies to starts", code: errs.DockerError, how: lost("/start")},
}

const slowness = 700 * time.Millisecond

// lost lets the engine execute two calls but drops their responses.
func lost(path string) func(*atomic.Int32, <-chan struct{}) dockertest.Interceptor {
	return func(fired *atomic.Int32, _ <-chan struct{}) dockertest.Interceptor {
		return func(_ http.ResponseWriter, req *http.Request, pass http.Handler) bool {
			if req.Method != http.MethodPost || !strings.HasSuffix(req.URL.Path, path) || fired.Load() == 2 {
				return false
			}
			fired.Add(1)
			pass.ServeHTTP(httptest.NewRecorder(), req)
			panic(http.ErrAbortHandler)
		}
	}
}

// onlyOf limits a disturbance to one deployment's calls: those for its unique image, and those for the project's
// containers that do not belong to other deployments. The node's inventory is not affected.
func onlyOf(r *dockertest.Recorder, project, image string, others map[string]bool, d dockertest.Interceptor) dockertest.Interceptor {
	return func(w http.ResponseWriter, req *http.Request, pass http.Handler) bool {
		labels := r.About(req)
		if !strings.Contains(req.URL.Path, "/images/"+image+"/") && (labels["kontiki.project"] != project || others[labels["kontiki.deployment"]]) {
			return false
		}
		return d(w, req, pass)
	}
}

// ownImage returns an image that is unique to this version and this test.
func ownImage(c *harness.Cluster, version string) dockertest.Image {
	return dockertest.Image{Tag: "kontiki-systemtest/own-" + strings.ToLower(c.ID[len(c.ID)-8:]) + ":" + strings.ReplaceAll(version, " ", "-"),
		Env: []string{"VERSION=" + version}, Ports: []string{"8080/tcp"}, Files: map[string][]byte{"own": []byte(c.ID)}}
}

// shows waits until the deployment shows the failure of its first attempt on the node.
func (d disturbance) shows(t *testing.T, all *client.Client, id string, victim *harness.Node) {
	t.Helper()
	if d.code == "" {
		return // check verifies it after the deployment finishes
	}
	harness.Await(t, "the first attempt to fail with "+string(d.code), 60*time.Second, func() error {
		now, err := all.Deployment(t.Context(), id)
		if err != nil {
			return err
		}
		if now.Status.Terminal() {
			t.Fatalf("it is %s already: %+v", now.Status, now.Steps)
		}
		s := now.Step(fsm.PhaseCopyingFiles, victim.Name)
		if s == nil || s.Attempt < 2 || s.Failure == nil || s.Failure.Code != d.code {
			return fmt.Errorf("its steps are %+v", now.Steps)
		}
		return nil
	})
}

// retrying reports whether the deployment's first attempt on the node has failed. id is nil until the deployment exists.
func retrying(ctx context.Context, all *client.Client, id *string, victim *harness.Node) bool {
	if id == nil {
		return false
	}
	now, err := all.Deployment(ctx, *id)
	s := now.Step(fsm.PhaseCopyingFiles, victim.Name)
	return err == nil && s != nil && s.Attempt > 1
}

// check returns an error unless the deployment's step on the node had the expected outcome.
func (d disturbance) check(end fsm.Deployment, victim *harness.Node, fired int32) error {
	s := end.Step(fsm.PhaseCopyingFiles, victim.Name)
	if s == nil {
		return errors.New("the node has no step")
	}
	failed := slices.ContainsFunc(end.Events, func(e fsm.Event) bool {
		return e.Node == victim.Name && strings.HasPrefix(e.Message, "attempt 1 failed: ")
	})
	took := fsm.Millis(s.FinishedAt - s.StartedAt).Std()
	if fired == 0 || failed != (d.code != "") || failed != (s.Attempt > 1) || took < d.took {
		return fmt.Errorf("disturbed %d times, the step %+v took %s; timeline %+v", fired, *s, took, end.Events)
	}
	return nil
}

// A node's engine misbehaves during a redeploy. The old deployment keeps serving, and another project is redeployed on
// other nodes. Once the engine recovers, the new deployment has one container on each node.
func TestEngineWithInjectedErrors(t *testing.T) {
	recorders := map[string]*dockertest.Recorder{}
	var o harness.Options
	for _, name := range []string{"n1", "n2", "n3"} {
		recorders[name] = dockertest.Record(t, "")
		o.Engines = append(o.Engines, recorders[name].Host)
	}
	c := harness.StartCluster(t, 3, o)
	all := c.Client(t)
	plain := c.SlowImage(t, "")
	spec := func(version string, replicas fsm.Replicas) api.Spec {
		return api.Spec{Replicas: &replicas, Health: harness.QuickHealthCheck(), Env: map[string]string{"VERSION": version}}
	}
	before := c.AwaitStatus(t, c.DeployImage(t, "shop", plain, spec("before", fsm.ReplicasAll)), fsm.StatusActive)
	other := c.AwaitStatus(t, c.DeployImage(t, "other", plain, spec("before", 1)), fsm.StatusActive)
	victim := c.Others(c.Nodes[0], c.Node(other.Instances[0].Node))[0] // not the first node, which receives the requests and builds
	users, others := harness.Probe(t, c, "shop", 2, 20*time.Millisecond), harness.Probe(t, c, "other", 1, 20*time.Millisecond)
	users.Allow("before")
	others.Allow("before")
	known := map[string]bool{before.ID: true}
	for _, d := range disturbances {
		if !t.Run(d.name, func(t *testing.T) {
			var fired atomic.Int32
			var deployment atomic.Pointer[string]
			over := make(chan struct{})
			image := ownImage(c, d.name)
			id := dockertest.Load(t, "", image)
			users.AlsoAllow(d.name)
			others.AlsoAllow(d.name)
			recorder := recorders[victim.Name]
			shown, show := context.WithCancel(t.Context())
			defer show()
			disturb := d.how(&fired, over)
			recorder.Intercept(onlyOf(recorder, "shop", id, maps.Clone(known), func(w http.ResponseWriter, req *http.Request, pass http.Handler) bool {
				if d.code != "" && retrying(req.Context(), all, deployment.Load(), victim) { // a retry that succeeds clears the failure that shows waits for
					<-shown.Done()
				}
				return disturb(w, req, pass)
			}))
			next := c.DeployImage(t, "shop", image.Tag, api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck()})
			known[next.ID] = true
			beside := c.DeployImage(t, "other", plain, spec(d.name, 1))
			deployment.Store(new(next.ID))
			d.shows(t, all, next.ID, victim)
			show()
			c.AwaitStatus(t, beside, fsm.StatusActive)
			close(over)
			next = c.AwaitStatus(t, next, fsm.StatusActive)
			recorder.Intercept(nil)
			if err := d.check(next, victim, fired.Load()); err != nil {
				t.Error(err)
			}
			c.AwaitServing(t, harness.Host("shop"), "/", d.name)
			c.AwaitNoContainers(t, next.Replaced)
			for _, n := range c.Nodes {
				c.OnlyContainer(t, n.EngineHost, "kontiki.node="+n.Name, "kontiki.deployment="+next.ID)
			}
			users.Allow(d.name)
			others.Allow(d.name)
			t.Logf("disturbed %d times; %d requests", fired.Load(), users.Check(t)+others.Check(t))
		}) {
			t.FailNow()
		}
	}
	c.AwaitEqual(t)
}

// An engine is restarted during a deployment. The outage does not use up the deployment's only attempt.
func TestADeploymentSurvivesTheEnginesRestart(t *testing.T) {
	t.Parallel()
	e := dockertest.Start(t)
	c := harness.StartCluster(t, 1, harness.Options{Engines: []string{e.Host}})
	all := c.Client(t)
	if _, err := all.UpdateSettings(t.Context(), map[string]any{"max_attempts": 1}); err != nil {
		t.Fatal(err)
	}
	d := c.DeployImage(t, "shop", c.SlowImage(t, e.Host), api.Spec{Health: harness.QuickHealthCheck(), Env: map[string]string{"START_AFTER_MS": "3000"}})
	harness.Await(t, "its container to be there", 30*time.Second, func() error {
		if len(dockertest.Containers(t, e.Host, "kontiki.deployment="+d.ID)) == 0 {
			return errors.New("there is none")
		}
		return nil
	})
	e.Stop()
	harness.Await(t, "an attempt to fail for want of the engine", 60*time.Second, func() error {
		now, err := all.Deployment(t.Context(), d.ID)
		if err == nil && !slices.ContainsFunc(now.Events, func(e fsm.Event) bool { return strings.HasPrefix(e.Message, "attempt 1 failed: ") }) {
			err = fmt.Errorf("it is %s in %s", now.Status, now.Phase)
		}
		return err
	})
	e.Restart(t)
	c.AwaitStatus(t, d, fsm.StatusActive)
	harness.AwaitPage(t, c.Nodes[0], "shop", "kept", time.Now())
}
