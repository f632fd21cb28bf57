package project

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestStatusShowsTheNetwork(t *testing.T) {
	image := func(n fsm.Network) *fsm.Deployment {
		return &fsm.Deployment{Source: fsm.Source{Type: fsm.SourceImage}, Spec: fsm.Spec{Network: n}}
	}
	for want, rows := range map[string][][]string{
		"[]": append(sharedBridgeRows(nil), networkRows(&fsm.Deployment{})...),
		"[[network not isolated (on the shared Docker bridge network): a, b, c, d, e and 2 more]]":      sharedBridgeRows(strings.Fields("a b c d e f g")),
		"[[network shared Docker bridge; to isolate the project, set network.private in kontiki.yaml]]": networkRows(image(fsm.Network{})),
		"[[network private] [links db] [port 2222/tcp on every node, forwarded to container port 22]]": networkRows(image(fsm.Network{Private: true, Links: []string{"db"},
			Ports: []fsm.PublishedPort{{Port: 2222, Target: 22, Protocol: fsm.TCP}}})),
	} {
		if got := fmt.Sprint(rows); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
