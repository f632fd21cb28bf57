//go:build linux

package wal

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/spool"
	"kontiki/internal/volume/snapshot"
)

// unreadable is a file whose first read returns EIO.
const unreadable = "/proc/self/mem"

func TestDamagedSpoolFilesBecomeAGap(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	clear(c.own("n1").ordered)
	f := segments(first, 1, 2, 3, 4, 5)
	flipped := content(f[0])
	flipped[len(flipped)-10] ^= 1
	for i, b := range [][]byte{flipped, content(f[1])[:20], make([]byte, 100), {}} {
		c.spoiled.Store(f[i], b)
	}
	c.write(2, 3, 4, 5, 6)
	warnings := c.want("n1", "[{100 101}] gaps [], node n1: 2")
	if !strings.Contains(warnings, "is damaged") || c.project().LastSnapshot != 2 || len(c.status.Files) > 0 {
		t.Errorf("%d snapshots, the spool has %v, and the warnings are %q", c.project().LastSnapshot, c.status.Files, warnings)
	}
}

func TestADamagedSpoolFileIsReportedAfterARestart(t *testing.T) {
	c := newCluster(t, "n1")
	c.spoiled.Store(segments(first, 1, 1)[0], []byte("damaged"))
	c.status.Files = segments(first, 1, 1, 2)
	must(t, c.nodes["n1"].drain(t.Context(), c.own("n1"), c.State().ActiveOf(c.project())))
	if len(c.status.Files) != 1 {
		t.Errorf("the spool has %v, want only the damaged file", c.status.Files)
	}
	c.nodes["n1"].projects.Clear()
	if c.settle("n1"); !strings.Contains(c.project().ArchiveProblem("n1").Gap, "is damaged") || len(c.status.Files) > 0 {
		t.Errorf("the spool has %v, and the problems are %v", c.status.Files, c.project().ArchiveProblems)
	}
}

func TestAnOldGapIsReportedIfTheNodeWasDown(t *testing.T) {
	for age, want := range map[time.Duration]string{2 * gapAlert: "the spool is full", 4 * gapAlert: ""} {
		c := newCluster(t, "n1")
		c.write(1)
		must(t, os.Chtimes(c.own("n1").dir, time.Time{}, time.Now().Add(-3*gapAlert)))
		c.nodes["n1"].projects.Clear()
		c.edit(func(s *archiver.Status) { s.Gap = &spool.Gap{Time: time.Now().Add(-age), Reason: "the spool is full"} })
		if c.write(3); c.project().ArchiveProblem("n1").Gap != want {
			t.Errorf("%s after the gap, the problems are %v", age, c.project().ArchiveProblems)
		}
		c.own("n1").loadedAt = time.Now().Add(-gapAlert)
		if c.settle("n1"); c.project().ArchiveProblems != nil {
			t.Errorf("the problems %v remain", c.project().ArchiveProblems)
		}
	}
}

func TestUnreadableSpoolFileIsSetAside(t *testing.T) {
	c, s, mux := newCluster(t, "n1"), spool.Spool{Dir: t.TempDir()}, http.NewServeMux()
	(&archiver.Archiver{Spool: s}).Serve(mux)
	server := httptest.NewServer(mux)
	defer server.Close()
	c.nodes["n1"].Connect = func(context.Context, *fsm.Deployment) (archiver.Client, error) { return clientOf(server), nil }
	f := segments(first, 1, 1, 2)
	must(t, os.Symlink(unreadable, s.Path(f[0])))
	must(t, os.WriteFile(s.Path(f[1]), content(f[1]), 0o600))
	c.settle("n1")
	if warnings := c.want("n1", "[] gaps []"); !strings.Contains(warnings, "input/output error") {
		t.Errorf("the warnings are %q", warnings)
	}
	_, aside := os.Lstat(s.Path(f[0]) + ".damaged")
	_, collected := os.Stat(c.own("n1").path(f[1]))
	must(t, errors.Join(aside, collected))
}

func TestDamagedFilesAreNotSent(t *testing.T) {
	c := newCluster(t, "n1", "n2")
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	c.down.Store("n2", true)
	c.write(2, 3, 4)
	c.down.Delete("n2")
	a, own, f := c.nodes["n1"], c.own("n1"), segments(first, 1, 2, 3)

	key := a.Key
	a.Key = func(context.Context, string) (snapshot.Key, error) { return snapshot.Key{}, errors.New("no key") }
	c.settle("n1")
	c.want("n1", "[{100 401}] gaps [], node n1: 4, node n2: 1")
	a.Key = key

	must(t, errors.Join(os.Remove(own.path(f[0])), os.Symlink(unreadable, own.path(f[0])), os.WriteFile(own.path(f[1]), sealedContent(f[0]), 0o600)))
	c.settle("n1")
	c.want("n1", "[{100 101}] gaps [], node n1: 2, node n2: 2")

	// Another node has an intact copy of one file, and the other becomes readable again.
	must(t, c.own("n2").put(f[1], sealedContent(f[1])))
	c.settle("n2")
	must(t, errors.Join(os.Remove(own.path(f[0])), os.WriteFile(own.path(f[0]), sealedContent(f[0]), 0o600)))
	must(t, a.collect(t.Context(), dirName(c.project())))
	c.settle("n1")
	c.want("n1", "[{100 401}] gaps [], node n1: 4, node n2: 4")
	c.down.Store("n2", true)
	must(t, c.recoverTo("n1", 400))
}

func TestARestoredDiskIsReportedOnce(t *testing.T) {
	for name, nodes := range map[string][]string{"Docker's directory": {"n1"}, "the whole disk": {"n1", "n2"}} {
		c := newCluster(t, nodes...)
		c.write(1)
		c.finishSnapshot(base(first, 1, 1))
		c.write(2, 3, 4)
		if c.write(4); c.project().ArchiveProblems != nil {
			t.Errorf("a segment that was archived twice caused the problems %v", c.project().ArchiveProblems)
		}
		if len(nodes) > 1 {
			for _, f := range segments(first, 1, 3, 4) {
				must(t, c.own("n1").remove(f))
			}
			c.nodes["n1"].projects.Clear()
			c.settle("n1")
		}
		for i, f := range segments(first, 1, 3, 4) {
			f.LastCommit += 90_000
			c.edit(func(s *archiver.Status) { s.Files = append(s.Files, f) })
			c.settle("n1")
			if gap := c.project().ArchiveProblem("n1").Gap; strings.Contains(gap, "has lost commits") != (i == 0) {
				t.Errorf("after restoring %s, segment %d is reported as %q", name, i, gap)
			}
			c.own("n1").gap.Time = time.Now().Add(-gapAlert)
		}
	}
}
