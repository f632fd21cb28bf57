package systemtest

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

// Two deployments of a service with a volume never run at the same time. The volume keeps its files, and the old
// deployment is restored if the new one fails.
func TestVolumeHasOneDeploymentAtATime(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, options{engines: machine[:1], settings: map[string]any{"max_attempts": 1}})
	name := appImage(t, "one")
	spec := api.Spec{Health: quick(), Env: map[string]string{"VERSION": "v1"}, StopGrace: ptr(fsm.Millis(2000)),
		Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	first := c.ends(t, c.image(t, "store", name, spec), fsm.StatusActive)
	if _, err := get(c.nodes[0], host("store"), "/write?path=/data/file&text=kept"); err != nil {
		t.Fatal(err)
	}
	spec.Env = map[string]string{"VERSION": "v2"}
	second := c.ends(t, c.image(t, "store", name, spec), fsm.StatusActive)
	c.serves(t, host("store"), "/", "v2")
	c.serves(t, host("store"), "/read?path=/data/file", "kept")
	c.gone(t, first.ID)
	if got, err := get(c.nodes[0], "d1--"+host("store"), "/"); err == nil || !strings.Contains(err.Error(), "409") {
		t.Errorf("the version before answers %q beside it, %v", got, err)
	}
	// Visitors get a neutral page; the reason is in the node's log.
	if log, err := os.ReadFile(c.nodes[0].logFile()); err != nil || !regexp.MustCompile(`"request rejected".*volumes`).Match(log) {
		t.Errorf("the log does not name the volumes as the reason: %v", err)
	}

	spec.Command = []string{"crash", "1", "no such option"}
	crashed := c.ends(t, c.image(t, "store", name, spec), fsm.StatusFailed)
	c.serves(t, host("store"), "/", "v2")
	c.serves(t, host("store"), "/read?path=/data/file", "kept")
	c.gone(t, crashed.ID)
	c.wrote(t, crashed, "no such option")
	c.wrote(t, first, "serving on 8080")
	if found := c.containers(t, "kontiki.project=store"); len(found) != 1 {
		t.Errorf("%v run, besides that of %s", found, second.ID)
	}
}

// A deployment that becomes unhealthy within its rollback window is rolled back automatically, both on a crash loop and
// when one container returns 500.
func TestAutomaticRollback(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, options{engines: machine})
	name := appImage(t, "one")
	t.Run("ends", func(t *testing.T) {
		c.rollsBack(t, "shop", name, func() {
			for _, n := range c.nodes { // repeated, because the engine restarts the container
				_, _ = get(n, host("shop"), "/exit?code=1") // fails: the container exits before responding, or is down
			}
		})
	})
	t.Run("answers 500", func(t *testing.T) {
		var once sync.Once
		c.rollsBack(t, "sick", name, func() {
			once.Do(func() {
				if _, err := get(c.nodes[0], host("sick"), "/sicken"); err != nil {
					t.Fatal(err)
				}
			})
		})
	})
}

// rollsBack deploys twice, then calls harm to make the second deployment unhealthy until the first is live again.
func (c *cluster) rollsBack(t *testing.T, project, image string, harm func()) {
	spec := func(version string) api.Spec {
		return api.Spec{Replicas: ptr(fsm.Replicas(2)), Health: quick(), Env: map[string]string{"VERSION": version}, RollbackWindow: ptr(fsm.Millis(120_000))}
	}
	first := c.ends(t, c.image(t, project, image, spec("good")), fsm.StatusActive)
	bad := c.ends(t, c.image(t, project, image, spec("bad")), fsm.StatusActive)
	all := c.client(t)
	await(t, "the version before to be active again", 60*time.Second, func() error {
		p, err := all.Project(t.Context(), project)
		if err != nil {
			return err
		}
		d, err := all.Deployment(t.Context(), p.Active)
		if err == nil && (d.RollbackOf != first.ID || !d.Automatic) {
			harm()
			err = fmt.Errorf("%s is active, a rollback of %q", d.ID, d.RollbackOf)
		}
		return err
	})
	c.serves(t, host(project), "/", "good")
	c.gone(t, bad.ID)
	c.wrote(t, bad, "serving on 8080") // the logs say why it was rolled back
}

// wrote waits until a deployment's logs contain the line. Its containers may already be removed.
func (c *cluster) wrote(t *testing.T, d fsm.Deployment, line string) {
	t.Helper()
	await(t, "the lines of deployment "+d.ID, 10*time.Second, func() error {
		logs, err := c.client(t).ProjectLogs(t.Context(), d.Project, client.LogFilter{Deployment: d.ID, NoBuild: true})
		if err == nil && !slices.ContainsFunc(logs.Lines, func(l api.LogLine) bool { return strings.Contains(l.Line, line) }) {
			err = fmt.Errorf("%q is not in %+v, silent %v", line, logs.Lines, logs.Silent)
		}
		return err
	})
}
