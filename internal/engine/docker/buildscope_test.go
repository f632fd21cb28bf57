package docker

import (
	"strings"
	"testing"

	"kontiki/errs"
)

// Removing a deleted project's build cache is best effort, so a new project of the same name must not be able to find it.
func TestARecreatedProjectDoesNotInheritTheBuildCache(t *testing.T) {
	t.Parallel()
	e := open(t)
	build := func(index uint64, command string) error {
		b := tree(t, "FROM scratch\nCOPY app /app\nRUN --mount=type=cache,target=/cache [\"/app\", "+command+"]\n", nil)
		b.ProjectIndex = index
		_, err := e.Build(t.Context(), b, (&lines{}).progress)
		return err
	}
	const read = `"cat", "/cache/secret"`
	for _, command := range []string{`"write", "/cache/secret", "hunter2"`, read} {
		if err := build(7, command); err != nil {
			t.Fatal(err)
		}
	}
	// The same step succeeds if it finds either the cache mount or its own cached result.
	if err := build(8, read); errs.CodeOf(err) != errs.BuildFailed || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("reading the deleted project's cache: %v", err)
	}
}
