package cmd

import (
	"encoding/json"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// deployWithWarning returns a function that deploys a folder whose Dockerfile has a warning, and that warning. The node reports it too,
// between two others.
func deployWithWarning(t *testing.T) (deploy func(flags ...string) (out, messages string), warning string) {
	folder := siteFolder(t, map[string]string{"Dockerfile": "FROM node\nCMD node app.js\nEXPOSE 443\n"})
	node := &fakeNode{t: t, end: fsm.Deployment{ID: fsm.NewID(), Project: "shop", Number: 1}}
	node.end.Status, node.end.Instances = fsm.StatusActive, []fsm.Instance{{Node: "n1"}}
	deploy = func(flags ...string) (string, string) {
		server := httptest.NewServer(node)
		defer server.Close()
		code, out, messages := cmdline{args: slices.Concat([]string{"deploy", folder, "-p", "shop", "--server", server.URL}, flags)}.run(t)
		if code != cli.ExitOK {
			t.Fatalf("exit code %d:\n%s", code, messages)
		}
		return out, messages
	}
	var plan struct{ Warnings []string }
	if out, _ := deploy("--dry-run", "--json"); json.Unmarshal([]byte(out), &plan) != nil || len(plan.Warnings) != 1 {
		t.Fatalf("want a plan with one warning, got %s", out)
	}
	node.end.PhaseMetadata = map[string]string{"warning": "first; " + plan.Warnings[0] + "; second; …", "warning_2": "third"}
	return deploy, plan.Warnings[0]
}

func TestDeployDoesNotRepeatThePlansWarnings(t *testing.T) {
	deploy, warning := deployWithWarning(t)
	if _, messages := deploy(); strings.Count(messages, warning) != 1 || !strings.Contains(messages, "warning: first; second\nwarning: third\n") {
		t.Errorf("want each warning once, got:\n%s", messages)
	}
	if out, _ := deploy("--json"); !strings.Contains(out, "first; "+warning+"; second") {
		t.Errorf("the deployment's JSON lacks the warning:\n%s", out)
	}
}

func TestDetachedJSONDeployPrintsWarningsToStandardError(t *testing.T) {
	deploy, warning := deployWithWarning(t)
	out, messages := deploy("--json", "--detach")
	var got struct{ Notice string }
	if err := json.Unmarshal([]byte(messages), &got); err != nil || got.Notice != "warning: "+warning || !json.Valid([]byte(out)) {
		t.Errorf("standard output:\n%s\nstandard error:\n%s", out, messages)
	}
}
