package monitor

import (
	"fmt"

	"kontiki/api"
	"kontiki/fsm"
)

// failingTries is after how many messages in a row that were not delivered a channel is an alert. Others are told of it.
const failingTries = 3

// channelAlerts are about channels that messages do not get through to. The text stays the same from one try to the next.
func (o View) channelAlerts() []api.Alert {
	var out []api.Alert
	for c := range o.State.Channels() {
		if c.Delivery.Failures < failingTries {
			continue
		}
		out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: fsm.AlertChannelFailing, Object: c.Name, Project: c.Project,
			Message: fmt.Sprintf("messages to the channel %s are not delivered: %s", c.Name, c.Delivery.Error),
			Hint:    "set it right and try it: kontiki channel test " + c.Name + "; what waits is sent then"})
	}
	return out
}
