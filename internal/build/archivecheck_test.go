package build

import (
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
)

// An archive format that earlier versions cannot read is refused while the cluster may contain such a node.
func TestNewArchiveFormatsRequireLevel4(t *testing.T) {
	gzip, xz, bzip2 := []byte("\x1f\x8b\x08"), []byte("\xfd7zXZ\x00"), []byte("BZh91AY&SY")
	if err := CheckHead(gzip, "", fsm.Level3); err != nil {
		t.Error(err)
	}
	for _, head := range [][]byte{xz, bzip2} {
		if err := CheckHead(head, "", fsm.Level3); errs.CodeOf(err) != errs.UpgradePending || !strings.Contains(errs.From(err).Hint, "tar.gz until all nodes are upgraded") {
			t.Errorf("%q: %v", head, err)
		}
	}
	for _, head := range [][]byte{gzip, xz, bzip2} {
		if err := CheckHead(head, "", fsm.Level4); err != nil {
			t.Error(err)
		}
	}
}
