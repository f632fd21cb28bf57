package monitor

import (
	"fmt"

	"kontiki/api"
)

// upgradeAlerts tell of an upgrade that is not finished, which asks for nothing but patience as long as no node is forgotten.
func upgradeAlerts(up api.Upgrade) []api.Alert {
	if !up.Pending() {
		return nil
	}
	a := api.Alert{Severity: api.SeverityInfo, Kind: "upgrade_pending",
		Hint:    "see which nodes to update: kontiki upgrade",
		Message: fmt.Sprintf("the cluster stays at level %d until every node runs a version that supports level %d", up.Level, up.Newest)}
	if up.Next == up.Newest {
		a.Message = fmt.Sprintf("every node is updated, and the cluster goes on to level %d in %s", up.Next, up.In.Std().Round(1e9))
	}
	return []api.Alert{a}
}
