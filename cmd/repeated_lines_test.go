package cmd

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/deploy"
	"kontiki/fsm"
)

func TestCrashLoopOutputIsPrintedOnceWithItsCount(t *testing.T) {
	k := &fakeCluster{t: t, logs: slices.Repeat([]api.LogLine{{Node: "n1", Line: "starting"}, {Node: "n1", Line: "no database"}}, 16)}
	env := k.env()
	c, err := (&cli.App{Getenv: func(key string) string { return env[key] }}).Client()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	got := deploy.ContainerTail(t.Context(), c, fsm.Deployment{Project: "shop", Source: fsm.Source{Type: fsm.SourceImage}})
	if diff := cmp.Diff([]string{"n1  starting", "n1  no database", "(previous 2 lines repeated 16 times)"}, got); diff != "" {
		t.Error(diff)
	}
}

func TestRepeatedErrorsArePrintedOnce(t *testing.T) {
	var out strings.Builder
	a := &cli.App{Err: &out}
	showError(a, errors.Join(errors.New("refused"), errors.New("refused"), errors.New("refused"), errors.New("timed out")))
	if diff := cmp.Diff("kontiki: refused (repeated 3 times)\ntimed out\n", out.String()); diff != "" {
		t.Error(diff)
	}
	out.Reset()
	deploy.WriteFailure(&out, "D1", &fsm.Failure{LogTail: []string{"start", "no database", "no database"}}, cli.Collapse([]string{"n1  crash", "n1  crash"}))
	for _, want := range []string{"| start\n    | no database (repeated 2 times)\n", "| n1  crash (repeated 2 times)\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in:\n%s", want, &out)
		}
	}
}
