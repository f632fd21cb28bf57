package systemtest

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

func TestSystemBackupFailsWhileVolumeNodeIsDown(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, options{engines: machine, settings: map[string]any{"node_away": "2s"}})
	spec := api.Spec{Health: quick(), StopGrace: ptr(fsm.Millis(1000)), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	d := c.ends(t, c.image(t, "db", appImage(t, "v1"), spec), fsm.StatusActive)
	holder := c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return d.Serves(n.name) })]
	through := c.others(holder)[0]
	file := filepath.Join(t.TempDir(), "cluster.age")
	public := strings.TrimSpace(string(through.run(t, "backup", "key", filepath.Join(t.TempDir(), "key"))))
	c.kontiki(t, through, "settings", "set", "backup_to="+t.TempDir(), "backup_recipients="+public, "backup_volumes=true")
	backup := []string{"backup", "--volumes", "--recipient", public, file}
	c.kontiki(t, through, backup...)
	complete, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	holder.kill(t)
	c.awaitState(t, holder, fsm.NodeAway)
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
		cmd := through.command(t, append(tt.args, "--server", c.url(through), "--token", c.token)...)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != tt.code || !strings.Contains(string(out), "project db on node "+holder.name) {
			t.Errorf("%v: want exit code %d and the volume's node, got %v: %s", tt.args, tt.code, err, out)
		}
		if now, err := os.ReadFile(file); err != nil || bytes.Equal(now, complete) == tt.replaced {
			t.Errorf("%v: want replaced=%t for the existing file (%v)", tt.args, tt.replaced, err)
		}
	}
}
