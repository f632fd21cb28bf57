package fsmtest

import (
	"testing"

	"kontiki/fsm"
)

func TestLogBehavesLikeACluster(t *testing.T) {
	CheckPropose(t, New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1"}).Propose)
}
