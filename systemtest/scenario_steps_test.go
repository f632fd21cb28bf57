package systemtest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"kontiki/client"
	"kontiki/fsm"
)

// steps are what users and operators do in a scenario, with a fault in the middle.
type steps func(t *testing.T, b *testbed, f fault)

// redeploy replaces the active version.
func redeploy(t *testing.T, b *testbed, f fault) {
	version := b.next()
	b.users.also(version)
	f.arm()
	d := f.during(t, b.deploy(t, b, f.via, version, change{}))
	b.expect(t, d, fsm.StatusActive)
	b.version = version
}

// firstVersion deploys a new project.
func firstVersion(t *testing.T, b *testbed, f fault) {
	version := b.next()
	f.arm()
	d := f.during(t, b.deploy(t, b, f.executor, version, change{project: fmt.Sprintf("%s-%d", b.project, b.versions)}))
	b.expect(t, d, fsm.StatusActive)
}

// failing deploys a version whose health check never passes. The cluster then cleans it up.
func failing(t *testing.T, b *testbed, f fault) {
	b.setSetting(t, "max_attempts", 1)
	f.arm()
	d := f.during(t, b.deploy(t, b, f.executor, b.next(), change{unhealthy: true}))
	b.expect(t, d, fsm.StatusFailed)
	b.setSetting(t, "max_attempts", fsm.DefaultSettings().MaxAttempts)
}

// dropping deploys a failing version and changes a node's state, which makes the leader look for unused blobs. A node
// removes a blob a few seconds after the leader requests it.
func dropping(t *testing.T, b *testbed, f fault) {
	b.setSetting(t, "max_attempts", 1)
	b.expect(t, b.deploy(t, b, f.executor, b.next(), change{unhealthy: true}).end(t), fsm.StatusFailed)
	b.setSetting(t, "max_attempts", fsm.DefaultSettings().MaxAttempts)
	bystander := b.others(f.executor, b.leader(t))[0]
	bystander.pause(t)
	b.awaitState(t, bystander, fsm.NodeAway)
	bystander.resume(t)
	f.arm()
	f.inject()
	f.restart()
}

// returning deploys while a node is dead. When the node is back it fetches the version.
func returning(t *testing.T, b *testbed, f fault) {
	version := b.next()
	b.users.also(version)
	f.executor.kill(t)
	d := b.deploy(t, b, b.others(f.executor)[0], version, change{}).end(t)
	b.expect(t, d, fsm.StatusActive)
	b.version = version
	f.arm()
	f.executor.start(t)
	f.inject()
	f.restart()
}

// rollback rolls back to the previous version.
func rollback(t *testing.T, b *testbed, f fault) {
	project, target := b.project, b.before(t)
	b.users.also(target.Source.Label)
	f.arm()
	d := f.during(t, b.request(t, f.executor, func(ctx context.Context, c *client.Client) (fsm.Deployment, error) {
		return c.Rollback(ctx, project, target.ID)
	}))
	b.expect(t, d, fsm.StatusActive)
	if d.RollbackOf != target.ID {
		t.Errorf("deployment %s is a rollback to %q, not to %s", d.ID, d.RollbackOf, target.ID)
	}
	b.version = target.Source.Label
}

// before returns the previous deployment. If there is none, it deploys once more first.
func (b *testbed) before(t *testing.T) fsm.Deployment {
	t.Helper()
	for {
		ds, err := b.client(t).Deployments(t.Context(), client.Filter{Project: b.project, Status: fsm.StatusSuperseded})
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range ds.Items {
			if !d.Collected && d.Source.Label != b.version {
				return d
			}
		}
		version := b.next()
		b.users.also(version)
		b.expect(t, b.deploy(t, b, b.nodes[0], version, change{}).end(t), fsm.StatusActive)
		b.version = version
	}
}

// preview deploys a preview, which is served at its own host, and lets retention remove the oldest one.
func preview(t *testing.T, b *testbed, f fault) {
	version := b.next()
	f.arm()
	d := f.during(t, b.deploy(t, b, f.executor, version, change{preview: true}))
	b.expect(t, d, fsm.StatusPreview)
	b.awaitReady(t, b.nodes...)
	b.serves(t, fmt.Sprintf("d%d--%s", d.Number, host(b.project)), "/", version)
	b.collect(t)
}

// collecting deploys one more version than is kept and lets retention remove the oldest.
func collecting(t *testing.T, b *testbed, f fault) {
	for range 2 {
		version := b.next()
		b.users.also(version)
		b.expect(t, b.deploy(t, b, b.nodes[0], version, change{}).end(t), fsm.StatusActive)
		b.version = version
	}
	f.arm()
	b.collect(t)
	f.inject()
	f.restart()
}

// collect makes the leader remove the deployments beyond the retention limit immediately.
func (b *testbed) collect(t *testing.T) {
	t.Helper()
	c := b.clientWith(t, client.Config{Patience: slack * 30 * time.Second})
	if _, err := c.CollectGarbage(t.Context()); err != nil {
		t.Fatalf("collect garbage: %v", err)
	}
}

// exclusive replaces a version that has a volume. Two such versions do not run at the same time, so users pause.
func exclusive(t *testing.T, b *testbed, f fault) {
	b.users.rest(t)
	version := b.next()
	f.arm()
	d := f.during(t, b.deploy(t, b, f.executor, version, change{volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}))
	b.expect(t, d, fsm.StatusActive)
	b.version = version
}

// migrating is like exclusive, with a release command that must run exactly once.
func migrating(t *testing.T, b *testbed, f fault) {
	b.users.rest(t)
	version := b.next()
	f.arm()
	d := f.during(t, b.deploy(t, b, f.executor, version,
		change{volumes: []fsm.Volume{{Name: "data", Path: "/data"}}, release: []string{"append", "/data/" + version, "migrated"}}))
	b.expect(t, d, fsm.StatusActive)
	b.version = version
	b.awaitReady(t, b.nodes...)
	b.serves(t, host(b.project), "/read?path=/data/"+version, "migrated\n")
}
