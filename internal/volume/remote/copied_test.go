package remote

import (
	"slices"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
)

func TestACopyChangesNothingInTheOriginalsGeneration(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.NodeMachine{ID: "n1", Machine: "original"})
	c.snapshot("db", "first")
	must(t, c.sync("db"))
	url, generation := ProjectURL(c.State(), c.State().Project("db")), c.State().Cluster().Generation
	must(t, c.uploader.WAL(url).Write(t.Context(), "first", []byte("commits")))
	before := c.objects(generation)

	clone := c.cluster(c.Until(c.Applied()))
	clone.uploader.Copied = func(s *fsm.State) bool { return s.OnOtherMachine("n1", "clone") }
	refused := func(when string) {
		wal := clone.uploader.WAL(url)
		for _, err := range []error{wal.Write(t.Context(), "second", []byte("other commits")), wal.Remove(t.Context(), "first")} {
			if errs.CodeOf(err) != errs.Unavailable {
				t.Errorf("%s the new generation: %v", when, err)
			}
		}
	}
	refused("before")
	clone.snapshot("db", "second")
	clone.Must(t, fsm.SnapshotDelete{Project: "db", Number: 1})
	must(t, clone.sync("db"))
	refused("in")
	must(t, clone.uploader.WAL(ProjectURL(clone.State(), clone.State().Project("db"))).Write(t.Context(), "second", []byte("other commits")))
	if after := c.objects(generation); !slices.Equal(before, after) || clone.State().Cluster().FormerGeneration != generation {
		t.Errorf("the original's generation has %q, want %q; the copy's cluster is %+v", after, before, clone.State().Cluster())
	}
}
