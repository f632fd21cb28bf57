package cluster

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"kontiki/internal/base/testtier"
)

// A node that resyncs from a snapshot remembers the entries that it acknowledged after the resync was ordered.
func TestResyncedLogHasAllEntries(t *testing.T) {
	testtier.Slow(t)
	g := newGroup(t, false, nil)
	g.form(3)
	leader, follower := g.leader(), g.follower()
	g.must(follower.RequestResync())
	for i := range 20 { // the node is draining its traffic in the meantime
		g.propose(leader, fmt.Sprint(i))
	}
	g.until("the follower has them", func() bool { return follower.reach() == leader.reach() })
	had := follower.reach()
	for id := range g.nodes {
		g.kill(id)
	}
	again, err := g.tryOpen(follower.id, true)
	g.must(err)
	g.until("its ballot is open", again.voteGuard.isOpen)
	if lacks := again.voteGuard.missing(); lacks.before(had) {
		t.Errorf("it acknowledged entries up to %+v, and would vote for who has only %+v", had, lacks)
	}
	if no := again.Status().NoVote; no == nil || no.Ends != 0 || no.Went < had.Index {
		t.Errorf("it had entries up to %+v, and says %+v", had, no)
	}
}

func TestCopyMadeDuringResyncIsDetected(t *testing.T) {
	dir, copied := t.TempDir(), t.TempDir()
	store, err := openBolt(filepath.Join(dir, boltFile))
	if err == nil {
		err = store.Close()
	}
	if err == nil {
		err = (&logFiles{dir: dir}).writeResync(resync{Aside: "1"})
	}
	if err != nil {
		t.Fatal(err)
	}
	wantMoved := func(dir string, want bool) {
		t.Helper()
		files, err := openFiles(dir, slog.New(slog.DiscardHandler))
		if err != nil || files.moved != want || !files.inProgress() {
			t.Fatalf("openFiles = %+v, %v; want a resync in progress with moved = %t", files, err, want)
		}
	}
	wantMoved(dir, false) // archives the old log
	wantMoved(dir, false) // a restart during the resync
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	wantMoved(copied, true)
}
