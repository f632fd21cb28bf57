package consensus

import (
	"context"
	"fmt"
	"testing"
	"time"

	"kontiki/client"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// steps are what users and operators do in a scenario, with a fault in the middle.
type steps func(t *testing.T, b *harness.Testbed, f harness.Fault)

// redeploy replaces the active version.
func redeploy(t *testing.T, b *harness.Testbed, f harness.Fault) {
	version := b.Next()
	b.Users.AlsoAllow(version)
	f.Arm()
	d := f.During(t, b.Deploy(t, b, f.Via, version, harness.Change{}))
	b.Expect(t, d, fsm.StatusActive)
	b.Version = version
}

// firstVersion deploys a new project.
func firstVersion(t *testing.T, b *harness.Testbed, f harness.Fault) {
	version := b.Next()
	f.Arm()
	d := f.During(t, b.Deploy(t, b, f.Executor, version, harness.Change{Project: fmt.Sprintf("%s-%d", b.Project, b.Versions)}))
	b.Expect(t, d, fsm.StatusActive)
}

// failing deploys a version whose health check never passes. The cluster then cleans it up.
func failing(t *testing.T, b *harness.Testbed, f harness.Fault) {
	b.SetSetting(t, "max_attempts", 1)
	f.Arm()
	d := f.During(t, b.Deploy(t, b, f.Executor, b.Next(), harness.Change{Unhealthy: true}))
	b.Expect(t, d, fsm.StatusFailed)
	b.SetSetting(t, "max_attempts", fsm.DefaultSettings().MaxAttempts)
}

// dropping deploys a failing version and changes a node's state, which makes the leader look for unused blobs. A node
// removes a blob a few seconds after the leader requests it.
func dropping(t *testing.T, b *harness.Testbed, f harness.Fault) {
	b.SetSetting(t, "max_attempts", 1)
	b.Expect(t, b.Deploy(t, b, f.Executor, b.Next(), harness.Change{Unhealthy: true}).End(t), fsm.StatusFailed)
	b.SetSetting(t, "max_attempts", fsm.DefaultSettings().MaxAttempts)
	bystander := b.Others(f.Executor, b.Leader(t))[0]
	bystander.Pause(t)
	b.SetSetting(t, "node_away", "1s")
	b.AwaitState(t, bystander, fsm.NodeAway)
	b.SetSetting(t, "node_away", testbedNodeAway())
	bystander.Resume(t)
	f.Arm()
	f.Inject()
	f.Restart()
}

// returning deploys while a node is dead. When the node is back it fetches the version.
func returning(t *testing.T, b *harness.Testbed, f harness.Fault) {
	version := b.Next()
	b.Users.AlsoAllow(version)
	f.Executor.Kill(t)
	b.SetSetting(t, "node_away", "1s") // the deployment waits this long for the node
	d := b.Deploy(t, b, b.Others(f.Executor)[0], version, harness.Change{}).End(t)
	b.SetSetting(t, "node_away", testbedNodeAway())
	b.Expect(t, d, fsm.StatusActive)
	b.Version = version
	f.Arm()
	f.Executor.Start(t)
	f.Inject()
	f.Restart()
}

// rollback rolls back to the previous version.
func rollback(t *testing.T, b *harness.Testbed, f harness.Fault) {
	project, target := b.Project, previousVersion(t, b)
	b.Users.AlsoAllow(target.Source.Label)
	f.Arm()
	d := f.During(t, b.Request(t, f.Executor, func(ctx context.Context, c *client.Client) (fsm.Deployment, error) {
		return c.Rollback(ctx, project, target.ID)
	}))
	b.Expect(t, d, fsm.StatusActive)
	if d.RollbackOf != target.ID {
		t.Errorf("deployment %s is a rollback to %q, not to %s", d.ID, d.RollbackOf, target.ID)
	}
	b.Version = target.Source.Label
}

// previousVersion returns the previous deployment. If there is none, it deploys once more first.
func previousVersion(t *testing.T, b *harness.Testbed) fsm.Deployment {
	t.Helper()
	for {
		ds, err := b.Client(t).Deployments(t.Context(), client.Filter{Project: b.Project, Status: fsm.StatusSuperseded})
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range ds.Items {
			if !d.Collected && d.Source.Label != b.Version {
				return d
			}
		}
		version := b.Next()
		b.Users.AlsoAllow(version)
		b.Expect(t, b.Deploy(t, b, b.Nodes[0], version, harness.Change{}).End(t), fsm.StatusActive)
		b.Version = version
	}
}

// preview deploys a preview, which is served at its own host, and lets retention remove the oldest one.
func preview(t *testing.T, b *harness.Testbed, f harness.Fault) {
	version := b.Next()
	f.Arm()
	d := f.During(t, b.Deploy(t, b, f.Executor, version, harness.Change{Preview: true}))
	b.Expect(t, d, fsm.StatusPreview)
	b.AwaitReady(t, b.Nodes...)
	b.AwaitServing(t, fmt.Sprintf("d%d--%s", d.Number, harness.Host(b.Project)), "/", version)
	collectGarbage(t, b)
}

// collecting deploys one more version than is kept and lets retention remove the oldest.
func collecting(t *testing.T, b *harness.Testbed, f harness.Fault) {
	for range 2 {
		version := b.Next()
		b.Users.AlsoAllow(version)
		b.Expect(t, b.Deploy(t, b, b.Nodes[0], version, harness.Change{}).End(t), fsm.StatusActive)
		b.Version = version
	}
	f.Arm()
	collectGarbage(t, b)
	f.Inject()
	f.Restart()
}

// collectGarbage makes the leader remove the deployments beyond the retention limit immediately.
func collectGarbage(t *testing.T, b *harness.Testbed) {
	t.Helper()
	c := b.ClientWith(t, client.Config{Patience: harness.Slack * 30 * time.Second})
	if _, err := c.CollectGarbage(t.Context()); err != nil {
		t.Fatalf("collect garbage: %v", err)
	}
}

// exclusive replaces a version that has a volume. Two such versions do not run at the same time, so users pause.
func exclusive(t *testing.T, b *harness.Testbed, f harness.Fault) {
	replaceAlone(t, b, f, b.Next(), harness.Change{})
}

// addingVolume is like exclusive, with a volume that does not exist yet.
func addingVolume(t *testing.T, b *harness.Testbed, f harness.Fault) {
	live, err := b.Client(t).Deployment(t.Context(), b.Active[b.Project])
	if err != nil {
		t.Fatal(err)
	}
	version, added := b.Next(), live.Spec.Container.Volumes[1:] // an unused one would count as a leftover
	replaceAlone(t, b, f, version, harness.Change{Volumes: append(added, fsm.Volume{Name: "of-" + version, Path: "/" + version})})
}

func replaceAlone(t *testing.T, b *harness.Testbed, f harness.Fault, version string, c harness.Change) {
	b.Users.Rest(t)
	f.Arm()
	b.Expect(t, f.During(t, b.Deploy(t, b, f.Executor, version, c)), fsm.StatusActive)
	b.Version = version
}

// migrating is like exclusive, with a release command that must run exactly once.
func migrating(t *testing.T, b *harness.Testbed, f harness.Fault) {
	version := b.Next()
	replaceAlone(t, b, f, version, harness.Change{Release: []string{"append", "/data/" + version, "migrated"}})
	b.AwaitReady(t, b.Nodes...)
	b.AwaitServing(t, harness.Host(b.Project), "/read?path=/data/"+version, "migrated\n")
}
