//go:build linux

package project

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
)

func TestOnlyTheSameBackupFinishesARestore(t *testing.T) {
	archive := func(cluster string, at fsm.Time, catalog string) *bytes.Buffer {
		var buf bytes.Buffer
		w := tar.NewWriter(&buf)
		head, err := json.Marshal(contents{Cluster: cluster, BackupAt: at, Catalog: catalog, CatalogKey: []byte(catalog)})
		add := func(name string, data []byte) {
			if err == nil {
				err = w.WriteHeader(&tar.Header{Name: name, Size: int64(len(data))})
			}
			if err == nil {
				_, err = w.Write(data)
			}
		}
		add(nameContents, head)
		add(nameDefinition, fsm.ProjectImport{Project: fsm.Project{Name: "db"}}.Encode())
		if err != nil {
			t.Fatal(err)
		}
		return &buf
	}
	_, first, err := readHead(tar.NewReader(archive("a", 1000, "")))
	if err != nil {
		t.Fatal(err)
	}
	p, im := &fsm.Project{Name: "db", UnfinishedImport: "s3://bucket/db", UnfinishedRestore: first.Backup}, &Importer{}
	if _, err := im.Remaining(t.Context(), p, archive("a", 1000, "")); err != nil {
		t.Errorf("the same backup: %v", err)
	}
	for name, other := range map[string]*bytes.Buffer{"a later backup": archive("a", 1001, ""), "another cluster": archive("b", 1000, "")} {
		if _, err := im.Remaining(t.Context(), p, other); errs.CodeOf(err) != errs.Exists || !strings.Contains(err.Error(), "different backup") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := im.Remaining(t.Context(), p, archive("a", 1000, "s3://bucket/drill")); errs.CodeOf(err) != errs.Exists || !strings.Contains(err.Error(), "s3://bucket/db") {
		t.Errorf("other snapshots: %v", err)
	}
}
