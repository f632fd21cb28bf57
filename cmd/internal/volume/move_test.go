package volume

import (
	"strings"
	"testing"

	"kontiki/api"
)

func TestAMovesPlanNamesASingleContainerBesideItsDatabase(t *testing.T) {
	for want, services := range map[string][]string{"! shop, db will": {"", "db"}, "! shop will": {""}, "! db will": {"db"}} {
		if plan := RenderMove("shop", api.VolumeMove{Services: services}); !strings.Contains(plan, want) {
			t.Errorf("the plan is %q, want %q", plan, want)
		}
	}
}
