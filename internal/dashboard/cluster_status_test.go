package dashboard_test

import (
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
)

func (c *cluster) wantPage(t *testing.T, path, has, lacks string) {
	t.Helper()
	if _, body := c.get(t, path); !strings.Contains(body, has) || strings.Contains(body, lacks) {
		t.Errorf("%s should have %q and not %q:\n%s", path, has, lacks, body)
	}
}

func TestAFailedFirstDeploymentNeedsAttention(t *testing.T) {
	c := newCluster(t)
	id := c.deploy(t, "shop", "")
	c.Must(t, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}},
		fsm.DeploymentFail{ID: id, Phase: fsm.PhasePullingSource, Failure: fsm.Failure{Phase: fsm.PhasePullingSource, Code: errs.Unhealthy, Message: "no"}})
	for _, path := range []string{"/", "/?show=attention", "/projects/shop"} {
		c.wantPage(t, path, `class="st failed">failed`, ">empty<")
	}
}

func TestDurationDoesNotGrowWhenADeploymentIsReplaced(t *testing.T) {
	c := newCluster(t)
	first := c.deploy(t, "shop", "")
	c.activate(t, first)
	second := c.deploy(t, "shop", "")
	hoursLater := func(b fsm.Body) {
		cmd := fsm.NewCommand(b, "test")
		cmd.Time += 5 * 3_600_000
		c.Append(cmd)
	}
	hoursLater(fsm.DeploymentStart{ID: second, Builder: "n1", Targets: []string{"n1"}})
	for _, p := range fsm.Phases[fsm.PhasePullingSource.Order():fsm.PhaseActive.Order()] {
		r := fsm.StepReport{Deployment: second, Phase: p, Attempt: 1, Node: "n1"}
		if p == fsm.PhaseBuilding {
			r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactStatic, Content: digest, Manifest: digest}
		}
		hoursLater(r)
	}
	if d := c.State().Deployment(first); d.FinishedAt-d.StartedAt < 5*3_600_000 {
		t.Fatalf("it was replaced %d ms after its start", d.FinishedAt-d.StartedAt)
	}
	c.wantPage(t, "/projects/shop", `class="st superseded"`, ">5:00:")
	c.wantPage(t, "/deployments/"+first, `class="st superseded"`, "after 5:00:")
}

func TestVariablesOfTheLiveDeploymentAreListed(t *testing.T) {
	c := newCluster(t)
	id, spec := fsm.NewID(), fsm.DefaultSpec()
	spec.Env = map[string]fsm.Sealed{"DATABASE_URL": {Key: "k", Box: []byte("box")}}
	c.Must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Create: true, Spec: spec, Nodes: []string{"n1", "n2"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: digest, Size: 7, Format: "tar.gz"}})
	c.activate(t, id)
	c.wantPage(t, "/projects/shop", ">DATABASE_URL</code>", `<p class="secondary">none</p>`)
}
