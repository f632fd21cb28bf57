package plantext

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/api"
)

func TestARemovalWarnsThatItWaitsForAReplicatedDatabase(t *testing.T) {
	for want, stay := range map[bool][]string{true: {"n2"}, false: {"n1", "n2"}} {
		plan := api.DrainPlan{Node: "n3", Moves: []api.DrainMove{{Project: "shop", Role: api.RoleStandby, Stay: stay}}}
		if got := fmt.Sprint(NodeRemoval(api.PeerRemoval{}, plan)); strings.Contains(got, "turn replication off") != want {
			t.Errorf("with members on %v, the plan is %s", stay, got)
		}
	}
}
