package harness

import (
	"path/filepath"
	"strings"
	"testing"
)

// RestoredOnDocker restores a backup as a new cluster whose node has a Docker engine.
func (c *Cluster) RestoredOnDocker(t *testing.T, file string, flags ...string) (*Cluster, *Node) {
	t.Helper()
	next := &Cluster{ID: c.ID, Token: c.Token}
	t.Cleanup(func() { next.End(t) })
	n := next.AddNode(t, filepath.Join(RunDir(t), "n2"), "n2")
	next.OnDocker(t, n, "")
	n.Run(t, append(append([]string{"restore", file}, flags...), n.Flags()...)...)
	n.Start(t)
	next.AwaitReady(t, n)
	return next, n
}

// BackUp creates a backup with volume data, and returns the arguments that read it.
func (c *Cluster) BackUp(t *testing.T) []string {
	t.Helper()
	file, key := filepath.Join(t.TempDir(), "cluster.age"), filepath.Join(t.TempDir(), "key")
	c.CLI(t, c.Nodes[0], "backup", file, "--volumes", "--recipient", strings.TrimSpace(string(c.Nodes[0].Run(t, "backup", "key", key))))
	return []string{file, "--identity-file", key}
}
