//go:build faults

package systemtest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// A thousand sites are deployed and replaced by 64 clients at a time, while the database and the leader are killed and started again.
func TestAThousandSites(t *testing.T) {
	l := startLoaded(t, 1000, options{})
	l.deploy = deploySite(t)
	l.round(t, "first")
	stop := l.users(t, 4)
	l.round(t, "second", l.restartDatabase, func() {
		n := l.leader(t)
		l.amid(t, len(l.projects)/20, func() { n.kill(t) })
		n.start(t)
	})
	stop()
	l.check(t, "second")
}

// A hundred projects have a container each, on three engines. 64 of them are replaced at a time, while the database is killed and
// started again, and one of the engines is restarted.
func TestAHundredProjectsOnEngines(t *testing.T) {
	var hosts []string
	var engines []*dockertest.Daemon
	for range 3 {
		engines = append(engines, dockertest.Start(t))
		hosts = append(hosts, engines[len(engines)-1].Host)
	}
	l := startLoaded(t, 100, options{engines: hosts})
	l.away = true // a project is down while the engine with its only container restarts
	image := appImage(t, "app", hosts...)
	l.deploy = func(ctx context.Context, c *client.Client, project, version string) (fsm.Deployment, error) {
		return c.DeploySource(ctx, project, api.Deploy{Create: true, Complete: true, Image: &fsm.Image{Reference: image},
			Spec: api.Spec{Replicas: ptr(fsm.Replicas(1)), Health: quick(), Env: map[string]string{"VERSION": version}}})
	}
	l.round(t, "first")
	stop := l.users(t, 4)
	l.round(t, "second", l.restartDatabase, func() {
		one := engines[l.random.IntN(len(engines))]
		l.amid(t, 0, func() {
			one.Stop()
			one.Restart(t)
		})
	})
	stop()
	l.check(t, "second")
	await(t, "the containers of the first version are gone", time.Minute, func() error {
		var there int
		for _, h := range hosts {
			there += len(dockertest.Containers(t, h, "kontiki.cluster="+l.id, "kontiki.role=app"))
		}
		if there != len(l.projects) {
			return fmt.Errorf("there are %d containers of %d projects", there, len(l.projects))
		}
		return nil
	})
}
