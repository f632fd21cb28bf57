//go:build faults

package systemtest

import (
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
func (c *cluster) ownImage(version string) dockertest.Image {
	return dockertest.Image{Tag: "kontiki-systemtest/own-" + strings.ToLower(c.id[len(c.id)-8:]) + ":" + strings.ReplaceAll(version, " ", "-"),
		Env: []string{"VERSION=" + version}, Ports: []string{"8080/tcp"}, Files: map[string][]byte{"own": []byte(c.id)}}
}

// shows waits until the deployment shows the failure of its first attempt on the node.
func (d disturbance) shows(t *testing.T, all *client.Client, id string, victim *node) {
	t.Helper()
	if d.code == "" {
		return // check verifies it after the deployment finishes
	}
	await(t, "the first attempt to fail with "+string(d.code), 60*time.Second, func() error {
		now, err := all.Deployment(t.Context(), id)
		if err != nil {
			return err
		}
		if now.Status.Terminal() {
			t.Fatalf("it is %s already: %+v", now.Status, now.Steps)
		}
		s := now.Step(fsm.PhaseCopyingFiles, victim.name)
		if s == nil || s.Attempt < 2 || s.Failure == nil || s.Failure.Code != d.code {
			return fmt.Errorf("its steps are %+v", now.Steps)
		}
		return nil
	})
}

// check returns an error unless the deployment's step on the node had the expected outcome.
func (d disturbance) check(end fsm.Deployment, victim *node, fired int32) error {
	s := end.Step(fsm.PhaseCopyingFiles, victim.name)
	if s == nil {
		return errors.New("the node has no step")
	}
	failed := slices.ContainsFunc(end.Events, func(e fsm.Event) bool {
		return e.Node == victim.name && strings.HasPrefix(e.Message, "attempt 1 failed: ")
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
	var o options
	for _, name := range []string{"n1", "n2", "n3"} {
		recorders[name] = dockertest.Record(t, "")
		o.engines = append(o.engines, recorders[name].Host)
	}
	c := startCluster(t, 3, o)
	all := c.client(t)
	plain := c.slowImage(t, "")
	spec := func(version string, replicas fsm.Replicas) api.Spec {
		return api.Spec{Replicas: &replicas, Health: quick(), Env: map[string]string{"VERSION": version}}
	}
	before := c.ends(t, c.image(t, "shop", plain, spec("before", fsm.ReplicasAll)), fsm.StatusActive)
	other := c.ends(t, c.image(t, "other", plain, spec("before", 1)), fsm.StatusActive)
	victim := c.others(c.nodes[0], c.node(other.Instances[0].Node))[0] // not the first node, which receives the requests and builds
	users, others := probe(t, c, "shop", 2, 20*time.Millisecond), probe(t, c, "other", 1, 20*time.Millisecond)
	users.allow("before")
	others.allow("before")
	known := map[string]bool{before.ID: true}
	for _, d := range disturbances {
		if !t.Run(d.name, func(t *testing.T) {
			var fired atomic.Int32
			over := make(chan struct{})
			image := c.ownImage(d.name)
			id := dockertest.Load(t, "", image)
			users.also(d.name)
			others.also(d.name)
			recorder := recorders[victim.name]
			recorder.Intercept(onlyOf(recorder, "shop", id, maps.Clone(known), d.how(&fired, over)))
			next := c.image(t, "shop", image.Tag, api.Spec{Replicas: everywhere(), Health: quick()})
			known[next.ID] = true
			beside := c.image(t, "other", plain, spec(d.name, 1))
			d.shows(t, all, next.ID, victim)
			c.ends(t, beside, fsm.StatusActive)
			close(over)
			next = c.ends(t, next, fsm.StatusActive)
			recorder.Intercept(nil)
			if err := d.check(next, victim, fired.Load()); err != nil {
				t.Error(err)
			}
			c.serves(t, host("shop"), "/", d.name)
			c.gone(t, next.Replaced)
			for _, n := range c.nodes {
				c.one(t, n.engineHost, "kontiki.node="+n.name, "kontiki.deployment="+next.ID)
			}
			users.allow(d.name)
			others.allow(d.name)
			t.Logf("disturbed %d times; %d requests", fired.Load(), users.check(t)+others.check(t))
		}) {
			t.FailNow()
		}
	}
	c.awaitEqual(t)
}

// An engine is restarted during a deployment. The outage does not use up the deployment's only attempt.
func TestADeploymentSurvivesTheEnginesRestart(t *testing.T) {
	t.Parallel()
	e := dockertest.Start(t)
	c := startCluster(t, 1, options{engines: []string{e.Host}})
	all := c.client(t)
	if _, err := all.UpdateSettings(t.Context(), map[string]any{"max_attempts": 1}); err != nil {
		t.Fatal(err)
	}
	d := c.image(t, "shop", c.slowImage(t, e.Host), api.Spec{Health: quick(), Env: map[string]string{"START_AFTER_MS": "3000"}})
	await(t, "its container to be there", 30*time.Second, func() error {
		if len(dockertest.Containers(t, e.Host, "kontiki.deployment="+d.ID)) == 0 {
			return errors.New("there is none")
		}
		return nil
	})
	e.Stop()
	await(t, "an attempt to fail for want of the engine", 60*time.Second, func() error {
		now, err := all.Deployment(t.Context(), d.ID)
		if err == nil && !slices.ContainsFunc(now.Events, func(e fsm.Event) bool { return strings.HasPrefix(e.Message, "attempt 1 failed: ") }) {
			err = fmt.Errorf("it is %s in %s", now.Status, now.Phase)
		}
		return err
	})
	e.Restart(t)
	c.ends(t, d, fsm.StatusActive)
	awaitPage(t, c.nodes[0], "shop", "kept", time.Now())
}
