package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
)

func TestQuorumIsCheckedAgainAfterThePrompt(t *testing.T) {
	dir := t.TempDir()
	m := installation{binary: filepath.Join(dir, "kontiki"), data: dir}
	self, err := thisProgram("v2")
	if err == nil {
		err = os.Symlink(self.Path, m.binary)
	}
	if err != nil {
		t.Fatal(err)
	}
	nodes := clusterOf("F", "L", "F")
	u := &Upgrader{ShowPlan: func(*Plan) error { return nil }, Progress: t.Logf}
	u.Confirm = func(string) error {
		nodes = clusterOf("F", "L", "F!")
		return nil
	}
	u.Node.Inspect = func(context.Context, string) (NodeStatus, error) {
		return NodeStatus{Node: "n1", Level: 1, ClusterStatus: nodes}, nil
	}
	synctest.Test(t, func(t *testing.T) {
		err = u.apply(t.Context(), &Plan{Binary: self, Installed: &self, OK: true}, m)
	})
	if !strings.Contains(fmt.Sprint(err), "would lose quorum") || Exists(m.binary+previousSuffix) {
		t.Errorf("got %v and the files %v", err, names(t, dir))
	}
}

func TestPreviousBinaryIsKeptWhileTheNodeDoesNotRespond(t *testing.T) {
	dir := t.TempDir()
	m := installation{binary: filepath.Join(dir, "kontiki"), data: dir}
	if err := errors.Join(os.Symlink(runningBinary, m.binary), os.WriteFile(m.binary+previousSuffix, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for want, failure := range map[string]error{"delete that file": nil, "to roll back": errors.New("connection refused")} {
		var message string
		u := &Upgrader{Progress: func(format string, args ...any) { message = fmt.Sprintf(format, args...) }}
		u.Node.Query = func(context.Context, string) (NodeStatus, error) { return NodeStatus{}, failure }
		if err := u.checkReplaceable(t.Context(), Binary{}, m); !errors.Is(err, ErrNothingToReplace) || !strings.Contains(message, want) {
			t.Errorf("got %v and %q, want %q", err, message, want)
		}
	}
}
