package backup_test

import (
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/internal/backup"
)

func TestSpacesAroundKeysAreIgnored(t *testing.T) {
	public, file, err := backup.NewKey(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for _, newline := range []string{" \n", "\n  ", "\n\t\n", "\u00a0\r\n"} {
		if with, err := backup.With("", strings.ReplaceAll(file, "\n", newline)); err != nil || len(with) != 1 {
			t.Errorf("a key file with %q: %d keys, %v", newline, len(with), err)
		}
		if to, err := backup.For("", []string{public + newline}); err != nil || len(to) != 1 {
			t.Errorf("a public key with %q: %d keys, %v", newline, len(to), err)
		}
	}
	if _, err := backup.With("", ""); err == nil || errs.From(err).Field != "identity" {
		t.Errorf("an empty key file: %v", err)
	}
}
