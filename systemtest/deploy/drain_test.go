package deploy

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// firstCall returns the time of the first engine call after since that has the path suffix and targets one of the
// deployment's containers.
func firstCall(r *dockertest.Recorder, suffix, deployment string, since time.Time) (time.Time, error) {
	for _, call := range r.Calls() {
		if call.Method == http.MethodPost && strings.HasSuffix(call.Path, suffix) && call.Labels["kontiki.deployment"] == deployment && call.At.After(since) {
			return call.At, nil
		}
	}
	return time.Time{}, fmt.Errorf("nobody has called %s for deployment %s", suffix, deployment)
}

// The drained node has one application's only replica, a replica of another application, and a site. Each serves from
// another node before it stops here, and no request fails. After undrain, the node serves again.
func TestADrainedNodeServesNothing(t *testing.T) {
	t.Parallel()
	recorders := map[string]*dockertest.Recorder{}
	o := harness.Options{Settings: harness.SlowNodeAway}
	for _, name := range []string{"n1", "n2", "n3"} {
		recorders[name] = dockertest.Record(t, "")
		o.Engines = append(o.Engines, recorders[name].Host)
	}
	c := harness.StartCluster(t, 3, o)
	image := c.SlowImage(t, "")
	shop, _ := c.DeployOne(t, "", "shop", image)
	all := c.AwaitStatus(t, c.DeployImage(t, "all", image, api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck()}), fsm.StatusActive)
	blog := c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.Site(t, "blog"), api.Deploy{}), fsm.StatusActive)
	var users []*harness.Prober
	for project, says := range map[string]string{"shop": "kept", "all": "kept", "blog": "blog"} {
		c.AwaitServing(t, harness.Host(project), "/", says) // a node that lags does not know the new project yet
		u := harness.Probe(t, c, project, 1, 20*time.Millisecond)
		u.Allow(says)
		users = append(users, u)
	}
	drained := c.Node(shop.Instances[0].Node)
	began := time.Now()
	said := c.CLI(t, c.Others(drained)[0], "node", "drain", drained.Name, "--yes")
	if !strings.Contains(said, "node "+drained.Name+" is drained") {
		t.Errorf("the command says %s", said)
	}
	c.AwaitEqual(t) // the CLI may have used another node than the following reads
	for _, d := range []fsm.Deployment{shop, all, blog} {
		now, err := c.Client(t).Deployment(t.Context(), d.ID)
		if err != nil || now.Serves(drained.Name) || len(now.Instances) == 0 {
			t.Errorf("%s is served by %+v, %v", d.Project, now.Instances, err)
		}
	}
	if found := c.Containers(t, "kontiki.node="+drained.Name); len(found) > 0 {
		t.Errorf("there are still %v", found)
	}
	now, err := c.Client(t).Deployment(t.Context(), shop.ID)
	if err != nil {
		t.Fatal(err)
	}
	started, err := firstCall(recorders[now.Instances[0].Node], "/start", shop.ID, began)
	if err != nil {
		t.Fatal(err)
	}
	stopped, err := firstCall(recorders[drained.Name], "/stop", shop.ID, began)
	if err != nil || !started.Before(stopped) {
		t.Errorf("it was started on node %s at %s and stopped at %s, %v", now.Instances[0].Node, started, stopped, err)
	}

	c.CLI(t, drained, "node", "undrain", drained.Name)
	for _, d := range []fsm.Deployment{all, blog} {
		harness.Await(t, d.Project+" on the node again", 30*time.Second, func() error {
			now, err := c.Client(t).Deployment(t.Context(), d.ID)
			if err == nil && !now.Serves(drained.Name) {
				err = fmt.Errorf("it is served by %+v", now.Instances)
			}
			return err
		})
	}
	if found := c.Containers(t, "kontiki.node="+drained.Name, "kontiki.deployment="+all.ID); len(found) != 1 {
		t.Errorf("the node that works again has %v", found)
	}
	for _, u := range users {
		t.Logf("%d requests of %s", u.Check(t), u.Host)
	}
	c.AwaitEqual(t)
}
