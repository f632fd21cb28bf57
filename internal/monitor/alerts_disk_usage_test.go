package monitor

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/inventory"
)

func TestLowDiskAlertNamesWhatToPurge(t *testing.T) {
	l := atLevel6(t)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	l.Must(t, fsm.TrashAdd{Project: "old", Name: "data", Node: "n2", Reason: "test"})
	l.Must(t, fsm.TrashAdd{Project: "old", Name: "elsewhere", Node: "n1", Reason: "test"})
	id := l.State().Trash()[0].ID
	l.Must(t, fsm.TrashReport{ID: id, Event: fsm.TrashMeasured, Size: 3 << 30})
	o := l.look()
	diskOf(5 << 30)(&o)
	alerts := o.Alerts()
	want(t, "the alerts", kinds(alerts), "warning disk_low n2")
	if hint := alerts[0].Hint; !strings.Contains(hint, "old/data (3") || !strings.Contains(hint, "kontiki volume trash purge "+id) || strings.Contains(hint, "elsewhere") {
		t.Errorf("the hint is %q", hint)
	}

	// A copy that does not fit is deleted, so the disk may have much free space.
	n2 := o.Leader.Nodes["n2"]
	n2.Disk = inventory.Disk{Free: 50 << 30, Total: 100 << 30, CopyStopped: true}
	o.Leader.Nodes["n2"] = n2
	stopped := o.Alerts()
	want(t, "the alerts after a copy stopped", kinds(stopped), "warning disk_low n2")
	if stopped[0].Hint != alerts[0].Hint || !strings.Contains(stopped[0].Message, "does not fit") {
		t.Errorf("the alert is %+v", stopped[0])
	}

	n2.Disk.CopyStopped, n2.Disk.LowInodes = false, true
	o.Leader.Nodes["n2"] = n2
	want(t, "the alerts with few inodes", kinds(o.Alerts()), "warning disk_low n2")

	n2.Disk, n2.DiskFull = inventory.Disk{Free: 60 << 30, Total: 1000 << 30}, true // it has been below 5%
	o.Leader.Nodes["n2"] = n2
	if full := o.Alerts(); len(full) != 1 || !strings.Contains(full[0].Message, "no new deployments until 70") {
		t.Errorf("the alerts of a node that has not recovered are %+v", full)
	}
}
