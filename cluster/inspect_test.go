package cluster

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"kontiki/errs"
)

// A pre-upgrade check that runs as root must not create files that the node's user cannot access, or consume an
// operator's confirmation.
func TestOfflineInspectionIsReadOnly(t *testing.T) {
	g := newGroup(t, false, nil)
	g.form(1)
	n1, dir := g.nodes["n1"], filepath.Join(g.dir, "n1")
	g.propose(n1, "in the snapshot")
	g.must(n1.raft.Snapshot().Error())
	g.propose(n1, "in the log")
	review := func(dir string, expect bool) (*record, error) {
		machine := newRecord()
		_, err := Inspect(Config{NodeID: "n1", ClusterID: "c1", Dir: dir, Expect: expect, Machine: machine})
		return machine, err
	}
	if _, err := review(dir, true); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("while the node runs: %v", err)
	}
	g.kill("n1")
	g.must(os.Remove(filepath.Join(dir, markFile)))
	g.must(os.WriteFile(filepath.Join(dir, trustFile), nil, 0o600))
	before := listing(t, dir)
	machine, err := review(dir, true)
	if err != nil || !slices.Equal(machine.state.IDs, []string{"in the snapshot", "in the log"}) {
		t.Errorf("it finds %v: %v", machine.state.IDs, err)
	}
	if after := listing(t, dir); !maps.Equal(before, after) {
		t.Errorf("there was\n%v\nand is\n%v", before, after)
	}

	unused := filepath.Join(t.TempDir(), "raft") // a node that has joined but never started
	if machine, err := review(unused, false); err != nil || len(machine.state.IDs) != 0 {
		t.Errorf("without a log it finds %v: %v", machine.state.IDs, err)
	}
	if _, err := review(unused, true); errs.CodeOf(err) != errs.StateCorrupt {
		t.Errorf("a log that is gone: %v", err)
	}
	if _, err := os.Lstat(unused); err == nil {
		t.Error("the review has made the folder")
	}
	g.must(os.Mkdir(unused, 0o700))
	g.must(os.WriteFile(filepath.Join(unused, boltFile), nil, 0o600)) // the node crashed right after creating it
	if _, err := review(unused, false); err != nil {
		t.Errorf("an empty file: %v", err)
	}
}

// The members are read from the log, or from the snapshot if the log has been compacted.
func TestInspectionListsTheMembers(t *testing.T) {
	g := newGroup(t, false, nil)
	g.form(1)
	check := func(want ...string) {
		t.Helper()
		g.stop()
		found, err := Inspect(Config{NodeID: "n1", ClusterID: "c1", Dir: filepath.Join(g.dir, "n1"), Expect: true, Machine: newRecord()})
		var got []string
		for _, m := range found.Members {
			if got = append(got, m.ID); !m.Voter || m.Addr != g.nodes[m.ID].addr {
				t.Errorf("it gives %+v", m)
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("the members are %v, want %v: %v", got, want, err)
		}
		for _, id := range want {
			g.open(id)
		}
	}
	check("n1")
	g.propose(g.leader(), "in the snapshot")
	g.must(g.nodes["n1"].raft.Snapshot().Error())
	check("n1")
	g.open("n2")
	g.join(2)
	check("n1", "n2")
	g.propose(g.leader(), "in the next snapshot")
	g.until("n1 has a snapshot of that", func() bool { return g.nodes["n1"].raft.Snapshot().Error() == nil })
	check("n1", "n2")
}

// listing returns the size and modification time of everything below a directory.
func listing(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil {
			all[path] = fmt.Sprint(info.Mode(), info.Size(), info.ModTime().UnixNano())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}
