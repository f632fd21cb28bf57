package remote

import (
	"encoding/json"
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestACatalogOfAnEarlierVersionShowsItsRenumberedSnapshots(t *testing.T) {
	key := make([]byte, 32)
	plain, err := json.Marshal(catalog{Snapshots: []fsm.VolumeSnapshot{{Number: 10, CreatedAt: 1 << 50}, {Number: 11, CreatedAt: 3000}, {Number: 16, CreatedAt: 1000}, {Number: 17, CreatedAt: 4000}}})
	must(t, err)
	for _, logID := range []string{"", "log"} { // with an ID, only a wrong clock explains the dates
		dir, err := newCluster(t).uploader.open(t.Context(), "s3://bucket/db")
		must(t, err)
		name, sealed, err := sealCatalog(key, plain, 1, logID)
		must(t, err)
		must(t, dir.putBytes(t.Context(), strings.TrimSuffix(name, "-"), sealed))
		c, err := readCatalog(t.Context(), dir, key)
		must(t, err)
		for _, v := range c.Snapshots {
			if v.Renumbered != (logID == "" && v.Number == 16) {
				t.Errorf("log ID %q: snapshot %d is marked as renumbered: %t", logID, v.Number, v.Renumbered)
			}
		}
	}
}
