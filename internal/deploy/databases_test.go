package deploy

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

func TestDatabaseWarnings(t *testing.T) {
	w := &fsm.Deployment{ID: "d1"}
	w.Instances = []fsm.Instance{{Node: "n1"}, {Node: "n2"}}
	host := placement.Host{Databases: map[string]string{"d1": "/app/app.db", "d2": "/other.db"}}
	got := Warnings(databaseWarnings([]*fsm.Deployment{w}, map[string]placement.Host{"n1": host, "n2": host}, newContainer))
	if len(got) != 1 || !strings.Contains(got[0], "/app/app.db") {
		t.Errorf("got %q", got)
	}
}
