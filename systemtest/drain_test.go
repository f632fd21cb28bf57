package systemtest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// kontiki runs a CLI command against a node and returns its output.
func (c *cluster) kontiki(t *testing.T, through *node, args ...string) string {
	t.Helper()
	if args = append(args, "--server", c.url(through), "--token", c.token); c.trust != nil {
		args = append(args, "--ca", c.fingerprint)
	}
	out, err := through.command(t, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("kontiki %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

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
	o := options{settings: slowNodeAway}
	for _, name := range []string{"n1", "n2", "n3"} {
		recorders[name] = dockertest.Record(t, "")
		o.engines = append(o.engines, recorders[name].Host)
	}
	c := startCluster(t, 3, o)
	image := c.slowImage(t, "")
	shop, _ := c.deployOne(t, "", "shop", image)
	all := c.ends(t, c.image(t, "all", image, api.Spec{Replicas: everywhere(), Health: quick()}), fsm.StatusActive)
	blog := c.ends(t, c.upload(t, "blog", site(t, "blog"), api.Deploy{}), fsm.StatusActive)
	var users []*prober
	for project, says := range map[string]string{"shop": "kept", "all": "kept", "blog": "blog"} {
		u := probe(t, c, project, 1, 20*time.Millisecond)
		u.allow(says)
		users = append(users, u)
	}
	drained := c.node(shop.Instances[0].Node)
	began := time.Now()
	said := c.kontiki(t, c.others(drained)[0], "node", "drain", drained.name, "--yes")
	if !strings.Contains(said, "node "+drained.name+" is drained") {
		t.Errorf("the command says %s", said)
	}
	c.awaitEqual(t) // the CLI may have used another node than the following reads
	for _, d := range []fsm.Deployment{shop, all, blog} {
		now, err := c.client(t).Deployment(t.Context(), d.ID)
		if err != nil || now.Serves(drained.name) || len(now.Instances) == 0 {
			t.Errorf("%s is served by %+v, %v", d.Project, now.Instances, err)
		}
	}
	if found := c.containers(t, "kontiki.node="+drained.name); len(found) > 0 {
		t.Errorf("there are still %v", found)
	}
	now, err := c.client(t).Deployment(t.Context(), shop.ID)
	if err != nil {
		t.Fatal(err)
	}
	started, err := firstCall(recorders[now.Instances[0].Node], "/start", shop.ID, began)
	if err != nil {
		t.Fatal(err)
	}
	stopped, err := firstCall(recorders[drained.name], "/stop", shop.ID, began)
	if err != nil || !started.Before(stopped) {
		t.Errorf("it was started on node %s at %s and stopped at %s, %v", now.Instances[0].Node, started, stopped, err)
	}

	c.kontiki(t, drained, "node", "undrain", drained.name)
	for _, d := range []fsm.Deployment{all, blog} {
		await(t, d.Project+" on the node again", 30*time.Second, func() error {
			now, err := c.client(t).Deployment(t.Context(), d.ID)
			if err == nil && !now.Serves(drained.name) {
				err = fmt.Errorf("it is served by %+v", now.Instances)
			}
			return err
		})
	}
	if found := c.containers(t, "kontiki.node="+drained.name, "kontiki.deployment="+all.ID); len(found) != 1 {
		t.Errorf("the node that works again has %v", found)
	}
	for _, u := range users {
		t.Logf("%d requests of %s", u.check(t), u.host)
	}
	c.awaitEqual(t)
}
