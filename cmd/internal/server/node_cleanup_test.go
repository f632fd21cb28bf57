//go:build linux

package server

import (
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/engine/teardown"
	"kontiki/inventory"
)

func TestCleanupNamesNoProjectForSystemContainers(t *testing.T) {
	var messages strings.Builder
	x := &cleanupCmd{app: &cli.App{Err: &messages, Getenv: func(string) string { return "" }}}
	owned := inventory.Belongings{Containers: []inventory.Belonging{{Name: "web", Project: "shop"}, {Name: "router"}}}
	containers, _ := x.show(&teardown.Cleanup{Found: []teardown.Resources{{Belongings: owned}}})
	want := "- container web of project shop, with any data outside its volumes\n- system container router\n"
	if containers != 2 || messages.String() != want {
		t.Errorf("got %d containers:\n%s", containers, &messages)
	}
}
