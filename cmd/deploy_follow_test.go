package cmd

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/deploy"
	"kontiki/errs"
	"kontiki/fsm"
)

// If the CLI loses contact, it reports that the deployment continues. Otherwise a CI job would assume failure and
// deploy again.
func TestLostConnectionReportsThatTheDeploymentContinues(t *testing.T) {
	end := fsm.Deployment{ID: fsm.NewID(), Project: "shop", Number: 3}
	node := &fakeNode{t: t, end: end}
	var gone atomic.Bool // the node is unreachable from the first poll of the deployment
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/events") {
			gone.Store(true)
		}
		if gone.Load() {
			panic(http.ErrAbortHandler)
		}
		node.ServeHTTP(w, r)
	}))
	defer server.Close()
	code, _, messages := cmdline{args: []string{"deploy", "--image", "x", "-p", "shop", "--server", server.URL}, patience: shortRetry}.run(t)
	for _, want := range []string{"stopped watching; the deployment continues", "next: kontiki status " + end.ID, "no node is reachable"} {
		if code != cli.ExitUnreachable || !strings.Contains(messages, want) {
			t.Errorf("exit code %d, %q is missing from:\n%s", code, want, messages)
		}
	}
}

// When a container fails, its last log lines are shown automatically.
func TestFailedDeploymentShowsContainerLogs(t *testing.T) {
	end := fsm.Deployment{ID: fsm.NewID(), Project: "shop", Number: 1, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{}}}
	end.Status, end.Failure = fsm.StatusFailed, &fsm.Failure{Phase: fsm.PhaseHealthCheck, Node: "n1", Code: errs.Unhealthy, Message: "it does not answer", LogTail: []string{"| told already", "check 3 failed"}}
	end.PhaseMetadata = map[string]string{"warning": "DSN is not set"}
	node := &fakeNode{t: t, end: end}
	node.lines = append(strings.Fields("a b c d e f g h i panic:here"), "told already")
	server := httptest.NewServer(node)
	defer server.Close()
	code, _, problems := cmdline{args: []string{"deploy", "--image", "x", "-p", "shop", "--server", server.URL}}.run(t)
	want := "    | check 3 failed\n  last container log lines:\n    | n1  a\n"
	if code != cli.ExitDeployment || !strings.Contains(problems, want) || !strings.Contains(problems, "    | n1  panic:here\n") || strings.Count(problems, "| n1") != 10 || strings.Count(problems, "told already") != 1 {
		t.Errorf("exit code %d:\n%s", code, problems)
	}
	if !strings.Contains(problems, "warning: DSN is not set") {
		t.Errorf("the deployment's warning is missing:\n%s", problems)
	}
	server.Close()
	c, err := client.New(client.Config{Addresses: []string{server.URL}, Patience: 1})
	if err != nil {
		t.Fatal(err)
	}
	if tail := deploy.ContainerTail(context.Background(), c, end); tail != nil {
		t.Errorf("without an answer: %v", tail)
	}
}

// CLI hints do not mention Idempotency-Key, because CLI users cannot set it.
func TestAPIHintsAreRewrittenForTheCLI(t *testing.T) {
	for hint, want := range map[string]string{
		"retry with the same Idempotency-Key, or use another node":             "run the command again, or use another node",
		"ask another node, or retry under the same Idempotency-Key":            "ask another node, or run the command again",
		"read them again and repeat the change, under a fresh Idempotency-Key": "run the command again",
		"see the nodes: kontiki peers; retry under the same Idempotency-Key":   "see the nodes: kontiki peers; run the command again",
		"start the node":       "start the node",
		api.HintUnknownOutcome: nextSteps[errs.Timeout],
	} {
		if got := hintForCLI(errs.NoLeader, hint); got != want {
			t.Errorf("%q becomes %q", hint, got)
		}
	}
	if got := hintForCLI(errs.Timeout, "outcome unknown; retry under the same Idempotency-Key"); got != "the request may have succeeded; check with kontiki status before you retry" {
		t.Errorf("what may be done already: %q", got)
	}
}
