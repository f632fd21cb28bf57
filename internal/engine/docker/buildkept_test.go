package docker

import (
	"strings"
	"testing"

	"kontiki/fsm"
)

// A changed file is rebuilt even if its size and modification time are the same.
func TestAChangedFileOfTheSameSizeAndTimeIsBuilt(t *testing.T) {
	t.Parallel()
	e := open(t)
	own := fsm.NewID()
	for _, text := range []string{own + "A", own + "B"} {
		b := tree(t, "FROM scratch\nCOPY app /app\nCOPY text /text\nRUN [\"/app\", \"cat\", \"/text\"]\n", map[string]string{"text": text})
		var said lines
		if _, err := e.Build(t.Context(), b, said.progress); err != nil || !strings.Contains(said.String(), text) {
			t.Errorf("nobody said %q, %v: %s", text, err, said.String())
		}
	}
}

// The result of a step that uses a project's secret is not shared with other projects.
func TestAStepWithASecretIsDoneForEachProject(t *testing.T) {
	t.Parallel()
	e := open(t)
	b := tree(t, "FROM scratch\nCOPY app /app\nRUN --mount=type=secret,id=TOKEN [\"/app\", \"cat\", \"/run/secrets/TOKEN\"]\n# "+fsm.NewID()+"\n", nil)
	b.Spec.Args = map[string]string{"BUILDKIT_SANDBOX_HOSTNAME": "same"}
	for _, project := range []string{"shop", "blog"} {
		b.Project, b.Deployment, b.Secrets = project, fsm.NewID(), map[string]string{"TOKEN": "of the " + project}
		var said lines
		if _, err := e.Build(t.Context(), b, said.progress); err != nil || !strings.Contains(said.String(), "of the "+project) {
			t.Errorf("%s: %v: %s", project, err, said.String())
		}
	}
}
