//go:build linux

package archiver

import (
	"fmt"
	"os"
	"strings"
	"time"
)

const (
	backlogInterval = time.Minute
	// backlogLimit is how long one file may wait for archive_command.
	backlogLimit = 5 * time.Minute
)

// backlog notices that archive_command makes no progress. A command that hangs or is killed cannot record that itself.
type backlog struct {
	oldest         string // the first file that waits to be archived, or ""
	since, checked time.Time
}

// check returns the problem, or "". dir is PostgreSQL's archive_status directory.
func (b *backlog) check(dir string, now time.Time) string {
	if now.Sub(b.checked) >= backlogInterval {
		oldest := ""
		entries, _ := os.ReadDir(dir) // the server fails without this directory, and the supervisor reports that
		for _, e := range entries {
			if name, ready := strings.CutSuffix(e.Name(), ".ready"); ready {
				oldest = name
				break
			}
		}
		if b.checked = now; oldest != b.oldest {
			b.oldest, b.since = oldest, now
		}
	}
	if b.oldest == "" || b.checked.Sub(b.since) < backlogLimit {
		return ""
	}
	return fmt.Sprintf("PostgreSQL has not archived %s for more than %.0f minutes; see the database's log", b.oldest, backlogLimit.Minutes())
}
