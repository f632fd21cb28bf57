package groups

import (
	"slices"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// protected returns a cluster whose primary is on n1, with standbys on n2 and n3.
func protected(t *testing.T) cluster {
	c := cluster{fsmtest.NewReplicated(t, 4), t}
	c.mustDeploy(replicated("1", "1"))
	c.Protect("n2", "n3")
	return c
}

func away(node string) fsm.Body { return fsm.NodeStatus{ID: node, State: fsm.NodeAway} }

// wantChosen compares the nodes of the entries that undo the deletion.
func (c cluster) wantChosen(want ...string) {
	c.t.Helper()
	var got []string
	for _, e := range c.State().Trash() {
		if c.State().UndoesDeletion(e) {
			got = append(got, e.Node)
		}
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("the entries to restore are on %v, want %v", got, want)
	}
}

func TestAStandbyInTheTrashReplacesAnUnavailablePrimary(t *testing.T) {
	deletion := fsm.ProjectDelete{Name: "shop"}
	for name, test := range map[string]struct {
		steps func(cluster)
		want  string
	}{
		"no fault":            {func(c cluster) { c.Must(t, deletion) }, "n1"},
		"the primary is away": {func(c cluster) { c.Must(t, deletion, away("n1")) }, "n2"},
		"the primary is removed": {func(c cluster) {
			c.Must(t, deletion, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeRemove{ID: "n1"})
		}, "n2"},
		"a standby is away too": {func(c cluster) { c.Must(t, deletion, away("n1"), away("n2")) }, "n3"},
		"all are away":          {func(c cluster) { c.Must(t, deletion, away("n1"), away("n2"), away("n3")) }, "n1"},
		"a standby was away before": {func(c cluster) {
			c.Must(t, away("n2"), deletion, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, away("n1"))
		}, "n3"},
		"a standby was unhealthy": {func(c cluster) {
			c.Must(t, fsm.HealthNote{Deployment: c.Workload("db").ID, Status: fsm.HealthDegraded, Instances: []fsm.InstanceNote{{Node: "n2", Status: fsm.HealthUnhealthy}}})
			c.Must(t, deletion, away("n1"))
		}, "n3"},
		"a standby had stopped earlier": {func(c cluster) {
			c.Must(t, deletion, away("n1"))
			for i, e := range c.State().Trash()[1:] {
				c.Must(t, fsm.TrashReport{ID: e.ID, Event: fsm.TrashMeasured, Size: 1, Modified: fsm.Time(1 + i)})
			}
		}, "n3"},
	} {
		t.Run(name, func(t *testing.T) {
			c := protected(t)
			test.steps(c)
			c.wantChosen(test.want)
			if last, _ := c.State().DeletedData("shop", c.State().Trash()[0].Name, true); len(last) != 1 || last[0].Node != test.want {
				t.Errorf("a new deployment points to %+v, want the entry on %s", last, test.want)
			}
		})
	}
}

func TestTheOtherCopiesOfARestoredDatabaseAreOnlyAFallback(t *testing.T) {
	for restored, fallback := range []int{1, 0, 0} {
		c := protected(t)
		c.Must(t, fsm.ProjectDelete{Name: "shop"})
		trash := c.State().Trash()
		c.refuses(fsm.TrashRestore{Project: "shop", IDs: []string{trash[restored].ID, trash[fallback].ID}}, "can start on only one")
		c.Must(t, fsm.TrashRestore{Project: "shop", IDs: []string{trash[restored].ID}})
		c.wantChosen()
		p := c.State().Project("shop")
		if got := c.State().RestoreCopyCommand(p, p.Volumes[0]); got != "" {
			t.Errorf("an available volume is offered %q", got)
		}
		for _, loss := range []fsm.Body{fsm.NodeStatus{ID: trash[restored].Node, State: fsm.NodeLost}, fsm.NodeRemove{ID: trash[restored].Node}} {
			c.Must(t, loss)
			p = c.State().Project("shop")
			if got, want := c.State().RestoreCopyCommand(p, p.Volumes[0]), "kontiki volume trash restore "+trash[fallback].ID; got != want {
				t.Fatalf("after %s, the command is %q, want %q", loss.Kind(), got, want)
			}
		}
		if got := c.State().RestoreCopyCommand(&fsm.Project{Name: "shop"}, p.Volumes[0]); got != "" {
			t.Errorf("another project with the name is offered %q", got)
		}
		c.Must(t, fsm.TrashRestore{Project: "shop", IDs: []string{trash[fallback].ID}})
		c.want("", trash[fallback].Node, "")
	}
}

func TestASnapshotIsPreferredToAStandbyThatStoppedBeforeIt(t *testing.T) {
	for earlier, want := range map[fsm.Time]string{1_000: "n2", 3_600_000: "n1"} { // clocks can differ by a second
		c := protected(t)
		c.AddSnapshot("n1", fsm.SnapshotReport{})
		c.Must(t, fsm.ProjectDelete{Name: "shop"}, away("n1"))
		trash := c.State().Trash()
		for _, e := range trash[1:] {
			c.Must(t, fsm.TrashReport{ID: e.ID, Event: fsm.TrashMeasured, Size: 1, Modified: trash[0].Snapshot.DataTime() - earlier})
		}
		c.wantChosen(want)
	}
}
