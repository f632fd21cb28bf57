package volume

import (
	"os"
	"path/filepath"
	"testing"
)

func TestInstallReplacesAnEarlierCopy(t *testing.T) {
	dir := t.TempDir()
	program := filepath.Join(dir, "kontiki")
	if err := os.WriteFile(program, []byte("incomplete"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Install(dir, t.TempDir()); err != nil {
		t.Fatal(err)
	}
	want, err := os.Stat("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.Stat(program); err != nil || got.Size() != want.Size() || got.Mode()&0o100 == 0 {
		t.Errorf("the copy is %+v: %v", got, err)
	}
}
