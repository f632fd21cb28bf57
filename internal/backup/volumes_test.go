package backup_test

//lint:file-ignore SA1019 Backups use X25519 keys.

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"kontiki/errs"
	"kontiki/internal/backup"
)

func TestDataForPrefersTheSameNode(t *testing.T) {
	m := backup.Manifest{Data: []backup.VolumeData{
		{Project: "shop", Node: "n1", Names: []string{"db", "cache"}}, {Project: "shop", Node: "n2", Names: []string{"db"}},
		{Project: "other", Node: "n3", Names: []string{"db"}},
	}}
	for _, tt := range []struct {
		volume, node, from, want string
		code                     errs.Code
	}{
		{"db", "n2", "", "n2", ""}, {"cache", "n3", "", "n1", ""}, {"db", "n2", "n1", "n1", ""},
		{"db", "n3", "", "", errs.Invalid}, {"db", "n3", "n3", "", errs.NotFound}, {"logs", "n1", "", "", errs.NotFound},
	} {
		if got, err := m.DataFor("shop", tt.volume, tt.node, tt.from); got.Node != tt.want || errs.CodeOf(err) != tt.code {
			t.Errorf("%+v: got the data of %q, %v", tt, got.Node, err)
		}
	}
}

// An upload that is retried reads its part again from the start.
func TestVolumeReaderRestarts(t *testing.T) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	parts := map[string]string{digest("first"): "first", digest("other"): "other"}
	data := []backup.VolumeData{{Project: "a", Digest: digest("first"), Size: 5}, {Project: "b", Digest: digest("other"), Size: 5}}
	c := backup.Content{Data: data, State: strings.NewReader(""),
		Blob: func(b backup.Blob) (io.ReadCloser, error) {
			return io.NopCloser(strings.NewReader(parts[b.Digest])), nil
		}}
	var out bytes.Buffer
	if err := backup.Write(&out, []age.Recipient{id.Recipient()}, c); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "backup.age")
	if err := os.WriteFile(file, out.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	r := backup.NewVolumeReader(t.Context(), file, []age.Identity{id}, data[1])
	defer r.Stop()
	for _, want := range []string{"ot", "other"} {
		if _, err := r.Seek(0, io.SeekStart); err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(io.LimitReader(r, int64(len(want)))); err != nil || string(got) != want {
			t.Errorf("read %q, %v; want %q", got, err, want)
		}
	}
}
