package create

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"kontiki/errs"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/backup"
	"kontiki/internal/base/disk"
	"kontiki/internal/blob"
)

func newHold(t *testing.T) *blob.Hold {
	store, err := blob.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	hold, err := store.Hold()
	if err != nil {
		t.Fatal(err)
	}
	return hold
}

// fullNode fails after it has sent the given data.
type fullNode struct {
	Volumes
	sent string
}

func (n fullNode) Open(context.Context, string, string, func()) (io.ReadCloser, func() []string, error) {
	return io.NopCloser(io.MultiReader(strings.NewReader(n.sent), iotest.ErrReader(errs.New(errs.DiskFull, "no space left")))), nil, nil
}

func TestAnotherNodesFullDiskOnlyMakesABackupIncomplete(t *testing.T) {
	log := fsmtest.NewReplicated(t, 2)
	log.DeployImage(t, "shop", "n2", withVolume("data", 1))
	for _, sent := range []string{"", "a part"} {
		var c backup.Content
		if err := AddVolumes(t.Context(), fullNode{sent: sent}, log.State(), newHold(t), &c, false, func() {}); err != nil || len(c.DataMissing) != 1 {
			t.Errorf("after %q, the backup lacks %q: %v", sent, c.DataMissing, err)
		}
	}
}

func TestThisNodesFullDiskEndsABackup(t *testing.T) {
	for _, full := range []error{disk.ErrReserve, errs.New(errs.DiskFull, "no space left")} {
		_, err := copyInto(newHold(t), strings.NewReader("data"), func() {}, func(r io.Reader) (blob.Ref, error) {
			_, err := io.ReadAll(r)
			return blob.Ref{}, errors.Join(err, full)
		})
		if !errors.Is(err, errNoSpace) || errs.CodeOf(err) != errs.DiskFull {
			t.Errorf("%v: got %v", full, err)
		}
	}
}

// tooLarge is a node whose volumes do not fit on this one.
type tooLarge struct{ Volumes }

func (tooLarge) Open(context.Context, string, string, func()) (io.ReadCloser, func() []string, error) {
	return nil, nil, errNoSpace
}

func TestVolumesThatFitOnNoNodeAreOmitted(t *testing.T) {
	log := fsmtest.NewReplicated(t, 2)
	log.DeployImage(t, "shop", "n2", withVolume("data", 1))
	for _, lastResort := range []bool{false, true} {
		var c backup.Content
		if err := AddVolumes(t.Context(), tooLarge{}, log.State(), newHold(t), &c, lastResort, func() {}); (err == nil && len(c.DataMissing) == 1) != lastResort {
			t.Errorf("last resort: %t: the backup lacks %q: %v", lastResort, c.DataMissing, err)
		}
	}
}
