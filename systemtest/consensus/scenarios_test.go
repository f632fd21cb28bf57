package consensus

import (
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// scenario is a sequence of steps in which one node, the executor, reaches some fault points. It runs once for each of these
// points and each kind of fault.
type scenario struct {
	name    string
	prepare func(t *testing.T, b *harness.Testbed) // adds the workload; nil to reuse the previous scenario's
	steps
	points  []string // name prefixes of the points that the executor reaches
	sample  []string // points that a short run tries
	whole   bool     // the executor reaches no other points
	late    bool     // also try each point with the restart delayed until the deployment finishes
	another bool     // the executor is not the builder
	alone   bool     // the executor has the only replica
}

var (
	// logPoints are reached by every deployment.
	logPoints = []string{"agent.report.", "cluster.forward.", "cluster.store.", "reconcile.commit."}
	// targetPoints are reached by sites and images alike.
	targetPoints = concat(logPoints, []string{"agent.copying_files.", "agent.updating_routes.", "agent.health_check.", "ingress.probe."})
	blobPoints   = []string{"artifact.put.", "artifact.push."}
	sitePoints   = concat(targetPoints, []string{"agent.creating_symlinks.", "agent.switch.", "static.current."})
	unpackPoints = []string{"static.extract.", "static.release."}
	sourcePoints = []string{"agent.pulling_source.", "agent.building."}
	clonePoints  = []string{"agent.clone.", "source.clone."}
	appPoints    = concat(targetPoints, []string{"agent.container.", "agent.repair.", "agent.retire.", "docker.create.", "docker.start.", "docker.remove.", "logs.output."})
	buildPoints  = []string{"agent.build.", "docker.build."}
	savePoints   = []string{"agent.save.", "docker.save."}
)

func concat(lists ...[]string) []string { return slices.Concat(lists...) }

// embeddedScenarios need no container.
var embeddedScenarios = []scenario{
	{name: "upload", whole: true, steps: redeploy, late: true, points: concat(sitePoints, sourcePoints, blobPoints, unpackPoints),
		sample: []string{"agent.building.before", "static.current.flip", "agent.report.after", "reconcile.commit.before"}},
	{name: "first upload", steps: firstVersion, late: true, points: []string{"static.webroot."}, sample: []string{"static.webroot.after"}},
	{name: "failing upload", steps: failing, late: true, points: []string{"agent.repair.", "static.remove."}, sample: []string{"static.remove.before"}},
	{name: "dropped blob", steps: dropping, points: []string{"artifact.remove."}},
	{name: "returning node", steps: returning, points: []string{"artifact.fetch."}, sample: []string{"artifact.fetch.after"}},
	{name: "rollback", whole: true, steps: rollback, points: concat(sitePoints, unpackPoints), sample: []string{"agent.copying_files.after"}},
	{name: "preview", whole: true, steps: preview, points: concat(targetPoints, sourcePoints, blobPoints, unpackPoints, []string{"agent.creating_symlinks."}),
		sample: []string{"agent.health_check.before"}},
	{name: "retention", steps: collecting, points: []string{"agent.repair.", "static.remove.", "cluster.forward.", "cluster.store."},
		sample: []string{"static.remove.after"}},
	{name: "git", whole: true, prepare: prepareGit("git", harness.GitSite), steps: redeploy, points: concat(sitePoints, sourcePoints, clonePoints, blobPoints, unpackPoints),
		sample: []string{"agent.clone.after", "source.clone.fetched"}},
}

// engineScenarios run containers. Each node has an engine of its own.
var engineScenarios = []scenario{
	{name: "upload to an engine", whole: true, steps: redeploy, points: concat(sitePoints, sourcePoints, blobPoints, unpackPoints), sample: []string{"agent.switch.before"}},
	{name: "first upload to an engine", steps: firstVersion, points: []string{"docker.create.", "docker.start."}, sample: []string{"docker.start.before"}},
	{name: "Dockerfile", whole: true, prepare: prepareProject("dockerfile", harness.UploadDockerfile), steps: redeploy, points: concat(appPoints, sourcePoints, buildPoints, savePoints, blobPoints),
		sample: []string{"docker.build.after", "docker.create.after", "agent.retire.before"}},
	{name: "load", steps: redeploy, another: true, points: []string{"agent.load.", "docker.load."}, sample: []string{"docker.load.after"}},
	{name: "Dockerfile of git", whole: true, prepare: prepareGit("git-dockerfile", harness.GitDockerfile), steps: redeploy, points: concat(appPoints, sourcePoints, clonePoints, buildPoints, savePoints, blobPoints),
		sample: []string{"agent.clone.after", "agent.save.before"}},
	{name: "image", whole: true, prepare: prepareImage, steps: redeploy, points: concat(appPoints, []string{"agent.pulling_source.", "agent.pull.", "docker.tag."}, savePoints, blobPoints),
		sample: []string{"agent.pull.before", "docker.save.after", "agent.container.before"}},
	{name: "image of a registry", whole: true, prepare: prepareRegistry, steps: redeploy,
		points: concat(appPoints, []string{"agent.pulling_source.", "agent.pull.", "docker.resolve.", "docker.pull.", "docker.tag."}), sample: []string{"docker.pull.after"}},
	{name: "pull by digest", steps: redeploy, another: true, points: []string{"agent.fetch.", "docker.pull."}, sample: []string{"agent.fetch.after"}},
	{name: "rollback of an image", whole: true, steps: rollback, points: concat(appPoints, []string{"docker.tag."}), sample: []string{"agent.container.after"}},
	{name: "preview of an image", whole: true, steps: preview,
		points: concat(targetPoints, []string{"agent.pulling_source.", "agent.pull.", "docker.resolve.", "docker.pull.", "agent.container.", "docker.create.", "docker.start.", "docker.tag."}),
		sample: []string{"docker.start.after"}},
	{name: "failing image", steps: failing, points: []string{"agent.repair.", "agent.app.", "docker.remove.", "docker.untag."}, sample: []string{"agent.app.remove.before"}},
	{name: "retention of images", steps: collecting, points: []string{"agent.repair.", "agent.app.", "docker.untag."}, sample: []string{"docker.untag.before"}},
	{name: "volume", prepare: prepareProject("volume", withVolume), steps: exclusive, alone: true, points: []string{"agent.container.", "docker.create.", "docker.start.", "docker.remove."},
		sample: []string{"agent.container.stop.after"}},
	{name: "release command", steps: migrating, alone: true, points: []string{"agent.task.report.", "agent.task.started", "agent.task.finished", "docker.create.", "docker.start."},
		sample: []string{"agent.task.finished"}},
	{name: "new volume", steps: addingVolume, alone: true, points: []string{"docker.volume."}},
}

func prepareProject(project string, deploy harness.Deployer) func(*testing.T, *harness.Testbed) {
	return func(t *testing.T, b *harness.Testbed) { b.AddWorkload(t, project, deploy) }
}

func prepareGit(project string, m func(*harness.Repository) harness.Deployer) func(*testing.T, *harness.Testbed) {
	return func(t *testing.T, b *harness.Testbed) { b.AddWorkload(t, project, m(harness.NewRepository(t))) }
}

func prepareImage(t *testing.T, b *harness.Testbed) {
	b.AddWorkload(t, "image", harness.EngineImage(t))
}

func prepareRegistry(t *testing.T, b *harness.Testbed) {
	b.AddWorkload(t, "registry", harness.RegistryImage(dockertest.NewRegistry(t)))
}

// withVolume uploads a Dockerfile whose container has a volume.
func withVolume(t *testing.T, b *harness.Testbed, through *harness.Node, version string, c harness.Change) *harness.PendingDeployment {
	t.Helper()
	c.Volumes = append([]fsm.Volume{{Name: "data", Path: "/data"}}, c.Volumes...)
	return harness.UploadDockerfile(t, b, through, version, c)
}

// reaches filters all to the points that the scenario's executor reaches.
func (s scenario) reaches(all []string) (found []string) {
	for _, point := range all {
		if slices.ContainsFunc(s.points, func(prefix string) bool { return strings.HasPrefix(point, prefix) }) && !s.skips(point) {
			found = append(found, point)
		}
	}
	return found
}

// leaderSample returns the points at which a short run kills the leader.
func (s scenario) leaderSample() []string {
	if !s.whole {
		return nil
	}
	return s.sample[:1]
}

// survives reports whether the deployment can end without the node that died at the point. It cannot when only that node's
// engine has the image.
func (s scenario) survives(point string) bool {
	return s.name != "image" || !strings.HasPrefix(point, "agent.pull") && !strings.HasPrefix(point, "docker.save.")
}

// skips reports whether the scenario does not reach a point that has one of its prefixes.
func (s scenario) skips(point string) bool {
	return strings.HasPrefix(point, "agent.container.stop.") && s.name != "volume"
}

// testbedKind is a kind of testbed with the scenarios that run on it.
type testbedKind struct {
	name      string
	scenarios []scenario
	engines   bool // every node has an engine of its own
}

var testbedKinds = []testbedKind{{name: "embedded", scenarios: embeddedScenarios}, {name: "engines", scenarios: engineScenarios, engines: true}}

// testbedNodeAway returns the testbed's node_away setting. A stalled executor must keep its work, or it never reaches the
// armed point. Only a full run has many cases that wait for a killed node to be away.
func testbedNodeAway() string {
	if harness.FullRun() {
		return "1s"
	}
	return "30s"
}

// newTestbedOf makes a testbed whose nodes act at every fault point when it is armed. Where action is nil they only record
// the points that they reach.
func newTestbedOf(t *testing.T, k testbedKind, action func(point string) string, timeouts ...string) *harness.Testbed {
	t.Helper()
	o := harness.Options{Settings: map[string]any{"node_away": testbedNodeAway(), "keep": 2, "sources": map[string]any{"local": true}}}
	actions := map[string]string{}
	if action != nil {
		for _, p := range harness.AllPoints(t) {
			actions[p] = action(p)
		}
	}
	if action == nil { // an unplanned election would change which points a node reaches
		timeouts = harness.StableLeader
	}
	o.Env = func(n *harness.Node) []string { return append(n.FaultEnv(t, actions), timeouts...) }
	if k.engines {
		for range 3 {
			o.Engines = append(o.Engines, dockertest.Start(t).Host)
		}
	}
	return harness.NewTestbed(t, o)
}
