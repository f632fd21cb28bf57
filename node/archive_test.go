package node

import (
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// An archive format that earlier versions cannot read is refused while the cluster may contain such a node.
func TestLaterFormatsWaitForTheUpgrade(t *testing.T) {
	n := &Node{fsm: fsm.New()}
	gzip, xz, bzip2 := []byte("\x1f\x8b\x08"), []byte("\xfd7zXZ\x00"), []byte("BZh91AY&SY")
	if err := n.CheckHead(gzip, ""); err != nil {
		t.Error(err)
	}
	for _, head := range [][]byte{xz, bzip2} {
		if err := n.CheckHead(head, ""); errs.CodeOf(err) != errs.UpgradePending || !strings.Contains(errs.From(err).Hint, "tar.gz until all nodes are updated") {
			t.Errorf("%q: %v", head, err)
		}
	}
	l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "a:1"})
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level4})
	n.fsm = l.FSM
	for _, head := range [][]byte{gzip, xz, bzip2} {
		if err := n.CheckHead(head, ""); err != nil {
			t.Error(err)
		}
	}
}
