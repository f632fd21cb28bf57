package volume

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

func TestSystemBackupFailsWhileVolumeNodeIsDown(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine, Settings: harness.SlowNodeAway, Env: func(*harness.Node) []string { return harness.StableLeader }})
	spec := api.Spec{Health: harness.QuickHealthCheck(), StopGrace: new(fsm.Millis(1000)), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	d := c.AwaitStatus(t, c.DeployImage(t, "db", harness.AppImage(t, "v1"), spec), fsm.StatusActive)
	holder := c.Nodes[slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return d.Serves(n.Name) })]
	through := c.Others(holder)[0]
	file := filepath.Join(t.TempDir(), "cluster.age")
	public := strings.TrimSpace(string(through.Run(t, "backup", "key", filepath.Join(t.TempDir(), "key"))))
	c.CLI(t, through, "settings", "set", "backup_to="+t.TempDir(), "backup_recipients="+public, "backup_volumes=true")
	backup := []string{"backup", "--volumes", "--recipient", public, file}
	c.CLI(t, through, backup...)
	complete, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	c.SetNodeTimeouts(t, "2s", "5m")
	holder.Kill(t)
	c.AwaitState(t, holder, fsm.NodeAway)
	for _, tt := range []struct {
		args     []string
		code     int
		replaced bool
	}{
		{backup, 1, false},
		{[]string{"backup", "now"}, 1, false},
		{[]string{"backup", "now", "--allow-incomplete"}, 0, false},
		{append(slices.Clone(backup), "--allow-incomplete"), 0, true},
	} {
		cmd := through.Command(t, append(tt.args, "--server", c.URL(through), "--token", c.Token)...)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != tt.code || !strings.Contains(string(out), "project db on node "+holder.Name) {
			t.Errorf("%v: want exit code %d and the volume's node, got %v: %s", tt.args, tt.code, err, out)
		}
		if now, err := os.ReadFile(file); err != nil || bytes.Equal(now, complete) == tt.replaced {
			t.Errorf("%v: want replaced=%t for the existing file (%v)", tt.args, tt.replaced, err)
		}
	}
}
