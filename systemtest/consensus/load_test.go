//go:build faults

package consensus

import (
	"context"
	"fmt"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A thousand sites are deployed and replaced by 64 clients at a time, while the database and the leader are killed and started again.
func TestAThousandSites(t *testing.T) {
	l := harness.StartLoaded(t, 1000, harness.Options{})
	l.Deploy = harness.DeploySite(t)
	l.Round(t, "first")
	stop := l.Users(t, 4)
	l.Round(t, "second", l.RestartDatabase, func() {
		n := l.Leader(t)
		l.Amid(t, len(l.Projects)/20, func() { n.Kill(t) })
		n.Start(t)
	})
	stop()
	l.Check(t, "second")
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
	l := harness.StartLoaded(t, 100, harness.Options{Engines: hosts})
	l.Away = true // a project is down while the engine with its only container restarts
	image := harness.AppImage(t, "app", hosts...)
	l.Deploy = func(ctx context.Context, c *client.Client, project, version string) (fsm.Deployment, error) {
		return c.DeploySource(ctx, project, api.Deploy{Create: true, Complete: true, Image: &fsm.Image{Reference: image},
			Spec: api.Spec{Replicas: new(fsm.Replicas(1)), Health: harness.QuickHealthCheck(), Env: map[string]string{"VERSION": version}}})
	}
	l.Round(t, "first")
	stop := l.Users(t, 4)
	l.Round(t, "second", l.RestartDatabase, func() {
		one := engines[l.Random.IntN(len(engines))]
		l.Amid(t, 0, func() {
			one.Stop()
			one.Restart(t)
		})
	})
	stop()
	l.Check(t, "second")
	harness.Await(t, "the containers of the first version are gone", time.Minute, func() error {
		var there int
		for _, h := range hosts {
			there += len(dockertest.Containers(t, h, "kontiki.cluster="+l.ID, "kontiki.role=app"))
		}
		if there != len(l.Projects) {
			return fmt.Errorf("there are %d containers of %d projects", there, len(l.Projects))
		}
		return nil
	})
}
