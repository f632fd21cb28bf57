//go:build bench

package bench

import (
	"strings"
	"testing"
	"time"

	"kontiki/systemtest/harness"
)

// A change to the source of an application without a Dockerfile installs no dependencies. The baseline is a change to
// requirements.txt.
func TestBenchSourceChangeKeepsDependencies(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 1)
	harness.ImportRuntimes(t, o.Engines[0], "python", "python:3.11", "python:3.11-slim")
	c, dir := harness.StartCluster(t, 1, o), harness.CopyStack(t, "flask", nil)
	layer, installs := "", 0
	for _, step := range []struct {
		name, file, text, serves string
		installs                 bool
	}{
		{"first deployment", "version.txt", "v1", "v1", true},
		{"source changed", "version.txt", "v2", "v2", false},
		{"requirements changed", "requirements.txt", "flask\ngunicorn\ndjango\n", "v2", true},
	} {
		harness.ChangeFiles(t, dir, map[string]string{step.file: step.text})
		start := time.Now()
		c.AsDeveloper(t, "deploy", dir, "-p", "flask")
		took := time.Since(start)
		c.AwaitServing(t, harness.Host("flask"), "/", "flask "+step.serves+" as 10001")
		newLayer, newInstalls := harness.DependencyLayer(t, o.Engines[0], "flask"), strings.Count(c.AsDeveloper(t, "logs", "flask"), "Successfully installed")
		t.Logf("%s: live after %s, %d runs of pip", step.name, took.Round(100*time.Millisecond), newInstalls-installs)
		if newLayer != layer != step.installs || !step.installs && newInstalls > installs {
			t.Errorf("%s: the dependency layer was %s and is %s", step.name, layer, newLayer)
		}
		layer, installs = newLayer, newInstalls
	}
}
