//go:build faults

package docker

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/engine/docker/toolbox"
)

// A fork is built only on an engine where a RUN step cannot connect to a container on the default bridge.
func TestICCIsolatesBuildSteps(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	for icc, want := range map[bool]string{true: "connected", false: "i/o timeout"} {
		t.Run(fmt.Sprint("icc=", icc), func(t *testing.T) {
			dockerd := new(dockertest.Namespace).StartEngine(t, "", fmt.Sprintf(`"icc":%t`, icc))
			e := open(t, func(c *engine.Config) { c.Host = dockerd.Host })
			b := tree(t, "FROM scratch\nCOPY app /app\nEXPOSE 8080\nENTRYPOINT [\"/app\"]\n", nil)
			ref, err := e.Build(t.Context(), b, toolbox.DiscardProgress)
			if err != nil {
				t.Fatal(err)
			}
			e.ensureApp(t, &fsm.Deployment{ID: b.Deployment, Project: b.Project, Spec: fsm.DefaultSpec(), Artifact: &fsm.Artifact{Image: &ref}}, nil)

			address := e.onlyApp(t).NetworkSettings.Networks["bridge"].IPAddress
			b = tree(t, fmt.Sprintf("FROM scratch\nCOPY app /app\nRUN [\"/app\", \"dial\", \"%s:8080\"]\n", address), nil)
			b.Project, b.Fork = "blog", true
			var output lines
			_, err = e.Build(t.Context(), b, output.progress)
			if icc {
				if errs.CodeOf(err) != errs.Policy || output.String() != "" {
					t.Fatalf("the fork's build returned %v:\n%s", err, output.String())
				}
				b.Fork = false
				_, err = e.Build(t.Context(), b, output.progress)
			}
			if err != nil || !strings.Contains(output.String(), want) {
				t.Errorf("got %v, want %q in:\n%s", err, want, output.String())
			}
		})
	}
}
