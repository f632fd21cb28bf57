//go:build linux

package volume

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestSummarize(t *testing.T) {
	root := t.TempDir()
	err := os.Mkdir(filepath.Join(root, "empty"), 0o700)
	for name, seconds := range map[string]int64{"db/18/PG_VERSION": 5, "db/18/base/9/PG_VERSION": 7, "db/18/pg_wal/1": 1, "uploads/a": 1,
		"copy/PG_VERSION": 5, "copy/backup_manifest": 5, "copy/base/9/PG_VERSION": 5} {
		path, at := filepath.Join(root, name), time.Unix(seconds, 0)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("18\n"), 0o600), os.Chtimes(path, at, at))
	}
	var archive bytes.Buffer
	if err = errors.Join(err, Pack(root, &archive)); err != nil {
		t.Fatal(err)
	}
	s, err := Summarize(bytes.NewReader(archive.Bytes()))
	if err != nil || !maps.Equal(s.Sizes, map[string]int64{"db": 6, "uploads": 3, "empty": 0, "copy": 9}) || !maps.Equal(s.Initialized, map[string]int64{"db": 5000, "copy": 0}) {
		t.Errorf("got %+v, %v", s, err)
	}
	if s, err := Summarize(bytes.NewReader(archive.Bytes()[:archive.Len()/1024*512])); err == nil || s.Sizes != nil {
		t.Errorf("a truncated archive returned %+v, %v", s, err)
	}
}
