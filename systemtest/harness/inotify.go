package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// watches returns an error unless the node's process has an inotify watch on the directory.
func (n *Node) watches(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	want := fmt.Sprintf(" ino:%x ", info.Sys().(*syscall.Stat_t).Ino)
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/fdinfo/*", n.Cmd.Process.Pid))
	if err != nil {
		return err
	}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			continue // it was closed meanwhile
		}
		for line := range strings.Lines(string(b)) {
			if strings.HasPrefix(line, "inotify ") && strings.Contains(line, want) {
				return nil
			}
		}
	}
	return fmt.Errorf("node %s does not watch %s", n.Name, dir)
}

// AwaitWatched waits until every node watches the sites' folders and releases.
func (c *Cluster) AwaitWatched(t *testing.T, deployments map[string]string) {
	t.Helper()
	for _, n := range c.Nodes {
		for project, deployment := range deployments {
			Await(t, "the nodes watch "+project, 20*time.Second, func() error {
				if err := n.watches(n.Data("static", project)); err != nil {
					return err
				}
				return n.watches(n.Data("static", project, "releases", deployment))
			})
		}
	}
}
