package cmd

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/fsm"
)

func TestCollapse(t *testing.T) {
	for lines, want := range map[string]string{
		"a|b|c":       "a|b|c",
		"a|a|a|a|b":   "a (repeated 4 times)|b",
		"x|a|b|a|b|a": "x|a|b|(previous 2 lines repeated 2 times)|a",
		"a|a|b|a|a|b": "a|a|b|(previous 3 lines repeated 2 times)",
		"a|||b":       "a|||b",
	} {
		if got := strings.Join(collapse(strings.Split(lines, "|")), "|"); got != want {
			t.Errorf("%s: got %s, want %s", lines, got, want)
		}
	}
}

func TestCollapsedTailKeepsBlocksComplete(t *testing.T) {
	for n, want := range map[int]string{1: "z", 2: "a|b|(previous 2 lines repeated 2 times)|z", 5: "y|a|b|(previous 2 lines repeated 2 times)|z"} {
		if got := strings.Join(collapsedTail(strings.Fields("x y a b a b z"), n), "|"); got != want {
			t.Errorf("last %d lines: got %s, want %s", n, got, want)
		}
	}
}

func TestCrashLoopOutputIsPrintedOnceWithItsCount(t *testing.T) {
	k := &fakeCluster{t: t, logs: slices.Repeat([]api.LogLine{{Node: "n1", Line: "starting"}, {Node: "n1", Line: "no database"}}, 16)}
	env := k.env()
	c, err := (&app{Env: Env{Getenv: func(key string) string { return env[key] }}}).client()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	got := containerTail(t.Context(), c, fsm.Deployment{Project: "shop", Source: fsm.Source{Type: fsm.SourceImage}})
	if diff := cmp.Diff([]string{"n1  starting", "n1  no database", "(previous 2 lines repeated 16 times)"}, got); diff != "" {
		t.Error(diff)
	}
}

func TestRetriesPrintTheirErrorOnce(t *testing.T) {
	var out strings.Builder
	a := &app{Env: Env{Err: &out}}
	w := &watcher{app: a, bar: a.newBar()}
	for _, message := range []string{"attempt 1 failed: refused", "attempt 2 of 4 follows", "attempt 2 failed: refused", "attempt 3 failed: refused", "attempt 4 failed: timed out", "failed in building: timed out"} {
		w.timeline(fsm.Event{Message: message})
	}
	if got := out.String(); strings.Count(got, "refused") != 1 || !strings.Contains(got, "attempt 3 failed: same error (repeated 3 times)") ||
		strings.Contains(got, "timed out") || !strings.Contains(got, "attempt 4 failed\n") { // the summary prints the last error
		t.Errorf("output:\n%s", got)
	}
}

func TestRepeatedErrorsArePrintedOnce(t *testing.T) {
	var out strings.Builder
	a := &app{Env: Env{Err: &out}}
	a.showError(errors.Join(errors.New("refused"), errors.New("refused"), errors.New("refused"), errors.New("timed out")))
	if diff := cmp.Diff("kontiki: refused (repeated 3 times)\ntimed out\n", out.String()); diff != "" {
		t.Error(diff)
	}
	out.Reset()
	writeFailure(&out, "D1", &fsm.Failure{LogTail: []string{"start", "no database", "no database"}}, collapse([]string{"n1  crash", "n1  crash"}))
	for _, want := range []string{"| start\n    | no database (repeated 2 times)\n", "| n1  crash (repeated 2 times)\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in:\n%s", want, &out)
		}
	}
}
