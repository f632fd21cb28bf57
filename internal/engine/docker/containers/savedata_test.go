package containers

import (
	"archive/tar"
	"bytes"
	"maps"
	"testing"

	"kontiki/internal/volume"
)

func TestSavedDataIsInDirectoriesThatItsOwnerCanWrite(t *testing.T) {
	var out bytes.Buffer
	a := &dataArchive{out: volume.NewWriter(&out), volume: "v", room: 1 << 20, added: map[string]bool{}}
	if err := a.add(&tar.Header{Name: "/app/data/db.sqlite3", Typeflag: tar.TypeReg, Uid: 10001}, nil); err != nil {
		t.Fatal(err)
	}
	owners := map[string]int{}
	for in := tar.NewReader(&out); ; {
		h, err := in.Next()
		if err != nil {
			break
		}
		owners[h.Name] = h.Uid
	}
	if want := map[string]int{"v": 0, "v/app": 10001, "v/app/data": 10001, "v/app/data/db.sqlite3": 10001}; !maps.Equal(owners, want) {
		t.Errorf("the owners are %v, want %v", owners, want)
	}
}
