package secret

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
)

func create(t testing.TB) (*Keyring, string) {
	t.Helper()
	k, id, err := Create(filepath.Join(t.TempDir(), "tls", "secrets"))
	if err != nil {
		t.Fatal(err)
	}
	return k, id
}

func TestKeysSurviveARestart(t *testing.T) {
	k, first := create(t)
	second, err := k.Generate()
	if err != nil || first == second || !ValidID(first) || !ValidID(second) {
		t.Fatalf("%s, %s: %v", first, second, err)
	}
	box, err := k.Seal(second, []byte("value"), "env/A")
	if err != nil {
		t.Fatal(err)
	}
	again, err := Open(k.dir)
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{min(first, second), max(first, second)}; !slices.Equal(again.IDs(), want) {
		t.Fatalf("%v, want %v", again.IDs(), want)
	}
	if plain, err := again.Open(second, box, "env/A"); err != nil || string(plain) != "value" {
		t.Fatalf("%q %v", plain, err)
	}
	for _, id := range again.IDs() {
		info, err := os.Stat(again.path(id))
		if err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%v %v", info.Mode(), err)
		}
	}
}

func TestAKeyIsAddedUnderItsOwnIDOnly(t *testing.T) {
	k, id := create(t)
	other, _ := create(t)
	key, err := k.Key(id)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second time it already exists
		if err := other.Add(id, key); err != nil || !other.Has(id) {
			t.Fatal(err)
		}
	}
	key[0] ^= 1
	for name, err := range map[string]error{
		"another key":   other.Add(id, key),
		"a short key":   other.Add(IDOf(key[:16]), key[:16]),
		"no key":        other.Add("", nil),
		"a path for ID": other.Add("../../x", key),
	} {
		if errs.CodeOf(err) != errs.Invalid || errs.From(err).Field != "key" {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := k.Key(IDOf(key)); errs.CodeOf(err) != errs.KeyMissing {
		t.Error(err)
	}
	if kept, err := k.Key(id); err != nil || IDOf(kept) != id {
		t.Error("what Key gives is the keyring's own memory")
	}
	if keys := other.Keys(); len(keys) != 2 || IDOf(keys[id]) != id {
		t.Errorf("%d keys", len(keys))
	}
}

func TestADroppedKeyIsGone(t *testing.T) {
	k, id := create(t)
	box, err := k.Seal(id, []byte("value"), "s")
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // removing a missing key succeeds
		if err := k.Drop(id); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := k.Open(id, box, "s"); errs.CodeOf(err) != errs.KeyMissing {
		t.Error(err)
	}
	if _, err := k.Seal(id, nil, "s"); errs.CodeOf(err) != errs.KeyMissing {
		t.Error(err)
	}
	if again, err := Open(k.dir); err != nil || len(again.IDs()) != 0 {
		t.Errorf("%v %v", again.IDs(), err)
	}
}

func TestDamageIsNotMistakenForAbsence(t *testing.T) {
	for name, spoil := range map[string]func(b []byte) []byte{
		"empty":      func([]byte) []byte { return nil },
		"cut short":  func(b []byte) []byte { return b[:len(b)-10] },
		"a bit":      func(b []byte) []byte { b[len(fileHead)+5] ^= 1; return b },
		"upper case": bytes.ToUpper,
		"more":       func(b []byte) []byte { return append(b, '\n') },
		"another key": func([]byte) []byte {
			return encodeKey(bytes.Repeat([]byte{7}, KeySize))
		},
		"a short key": func([]byte) []byte { return encodeKey([]byte("short")) },
	} {
		t.Run(name, func(t *testing.T) {
			k, id := create(t)
			b, err := os.ReadFile(k.path(id))
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(k.path(id), spoil(b), 0o600); err != nil {
				t.Fatal(err)
			}
			_, err = Open(k.dir)
			if errs.CodeOf(err) != errs.StateCorrupt || !strings.Contains(err.Error(), k.path(id)) || errs.From(err).Hint == "" {
				t.Fatal(err)
			}
		})
	}
	k, id := create(t)
	if err := errors.Join(os.Remove(k.path(id)), os.Mkdir(k.path(id), 0o700)); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(k.dir); err == nil {
		t.Error("a key that cannot be read is passed over")
	}
}

func TestOpenSkipsOtherFiles(t *testing.T) {
	k, _ := create(t)
	for _, name := range []string{disk.NewPrefix + "123", "README"} {
		if err := os.WriteFile(filepath.Join(k.dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if again, err := Open(k.dir); err != nil || len(again.IDs()) != 1 {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(k.dir, disk.NewPrefix+"123")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a half written key stays: %v", err)
	}
}

// The keyring and the disk stay consistent after a failed write or removal.
func TestFaultsLeaveNothingHalfDone(t *testing.T) {
	for _, point := range []string{"secret.save.before", "secret.save.after", "secret.drop.before", "secret.drop.after"} {
		t.Run(point, func(t *testing.T) {
			k, id := create(t)
			if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = fault.Arm("", "") }() // disarming cannot fail
			if strings.Contains(point, "save") {
				if _, err := k.Generate(); !errors.Is(err, fault.ErrInjected) {
					t.Fatal(err)
				}
				if _, err := k.Generate(); err != nil {
					t.Fatal(err)
				}
			} else {
				if err := k.Drop(id); !errors.Is(err, fault.ErrInjected) || !k.Has(id) {
					t.Fatal(err)
				}
				if err := k.Drop(id); err != nil || k.Has(id) {
					t.Fatal(err)
				}
			}
			again, err := Open(k.dir)
			if err != nil {
				t.Fatal(err)
			}
			for _, id := range k.IDs() {
				if !again.Has(id) {
					t.Errorf("key %s is in memory only", id)
				}
			}
		})
	}
}

func TestConcurrentUse(t *testing.T) {
	k, id := create(t)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			box, err := k.Seal(id, []byte("v"), "s")
			if err == nil {
				_, err = k.Open(id, box, "s")
			}
			more, err2 := k.Generate()
			if err := errors.Join(err, err2, k.Drop(more)); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if ids := k.IDs(); len(ids) != 1 {
		t.Errorf("%v", ids)
	}
}
