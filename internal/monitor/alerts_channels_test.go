package monitor

import (
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestFailingChannelRaisesAnAlert(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1"})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level6}, fsm.ChannelSet{Name: "ops", Type: fsm.ChannelEmail, To: []string{"ops@example.org"}, Events: fsm.ChannelEvents})
	alerts := func() []api.Alert { return View{State: log.State()}.channelAlerts() }
	failed := fsm.ChannelReport{Name: "ops", Error: "mail.example.org does not answer"}
	if log.Must(t, failed, failed); len(alerts()) != 0 {
		t.Errorf("two failures are %+v", alerts())
	}
	log.Must(t, failed)
	all := alerts()
	if len(all) != 1 || all[0].Kind != "channel_failing" || all[0].Object != "ops" || !strings.Contains(all[0].Message, "does not answer") || !strings.Contains(all[0].Hint, "channel test ops") {
		t.Errorf("three failures are %+v", all)
	}
	if log.Must(t, fsm.ChannelReport{Name: "ops", UpTo: "ops/"}); len(alerts()) != 0 {
		t.Errorf("after a message was delivered there is %+v", alerts())
	}
}
