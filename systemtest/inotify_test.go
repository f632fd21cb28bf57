package systemtest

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
func (n *node) watches(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	want := fmt.Sprintf(" ino:%x ", info.Sys().(*syscall.Stat_t).Ino)
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/fdinfo/*", n.cmd.Process.Pid))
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
	return fmt.Errorf("node %s does not watch %s", n.name, dir)
}

// awaitWatched waits until every node watches the sites' folders and releases.
func (c *cluster) awaitWatched(t *testing.T, deployments map[string]string) {
	t.Helper()
	for _, n := range c.nodes {
		for project, deployment := range deployments {
			await(t, "the nodes watch "+project, 20*time.Second, func() error {
				if err := n.watches(n.data("static", project)); err != nil {
					return err
				}
				return n.watches(n.data("static", project, "releases", deployment))
			})
		}
	}
}
