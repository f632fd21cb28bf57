package monitor

import (
	"strings"
	"testing"

	"kontiki/fsm"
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
}
