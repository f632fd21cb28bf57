//go:build linux

package server

import (
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/node"
)

func TestRecoveryPlanListsAllDataOnRemovedNodes(t *testing.T) {
	var out strings.Builder
	r := &recoverCmd{app: &cli.App{Out: &out, Err: &out}}
	err := r.show(node.Recovery{
		Stale:     []node.LostVolumes{{Project: "shop", Node: "n2", Names: []string{"old"}}},
		Trash:     []node.LostVolumes{{Project: "blog", Node: "n3", Names: []string{"deleted"}}},
		Unmanaged: []node.UnmanagedService{{Project: "shop", Service: "db", Node: "n2"}},
	})
	got := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{"volumes that will be lost -", "stale volumes that will be lost old of project shop, on node n2",
		"trash entries that lose their data deleted of project blog, on node n3", "! shop db will be stopped"} {
		if err != nil || !strings.Contains(got, want) {
			t.Errorf("the plan lacks %q: %v\n%s", want, err, &out)
		}
	}
}
