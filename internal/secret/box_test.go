package secret

import (
	"bytes"
	"strings"
	"testing"

	"kontiki/errs"
)

func TestBoxOpensOnlyInItsScope(t *testing.T) {
	k, id := create(t)
	other, err := k.Generate()
	if err != nil {
		t.Fatal(err)
	}
	for _, value := range []string{"", "x", "\x00", "\x80", "\x80\x00\x00", strings.Repeat("v", 31), strings.Repeat("v", 32), strings.Repeat("\x00", 100)} {
		box, err := k.Seal(id, []byte(value), "env/A")
		if err != nil {
			t.Fatal(err)
		}
		if plain, err := k.Open(id, box, "env/A"); err != nil || string(plain) != value {
			t.Fatalf("%q gives %q, %v", value, plain, err)
		}
		for what, try := range map[string]func() ([]byte, error){
			"another scope": func() ([]byte, error) { return k.Open(id, box, "env/B") },
			"another key":   func() ([]byte, error) { return k.Open(other, box, "env/A") },
			"cut short":     func() ([]byte, error) { return k.Open(id, box[:len(box)-1], "env/A") },
			"nothing":       func() ([]byte, error) { return k.Open(id, nil, "env/A") },
			"version":       func() ([]byte, error) { return k.Open(id, append([]byte{2}, box[1:]...), "env/A") },
		} {
			plain, err := try()
			if errs.CodeOf(err) != errs.Invalid || plain != nil {
				t.Errorf("%s: %q %v", what, plain, err)
			}
			if value != "" && len(value) > 8 && strings.Contains(err.Error(), value) {
				t.Errorf("the error tells the value: %v", err)
			}
		}
		if _, err := k.Open(strings.Repeat("0", 32), box, "env/A"); errs.CodeOf(err) != errs.KeyMissing {
			t.Error(err)
		}
	}
}

func TestBoxRevealsLittleAboutItsValue(t *testing.T) {
	k, id := create(t)
	sizes := map[int]bool{}
	seen := map[string]bool{}
	for n := range 64 {
		value := []byte(strings.Repeat("a", n))
		box, err := k.Seal(id, value, "s")
		if err != nil {
			t.Fatal(err)
		}
		sizes[len(box)] = true
		seen[string(box)] = true
		if n > 3 && bytes.Contains(box, value) {
			t.Fatal("the value is in its box")
		}
	}
	if len(sizes) != 2 || len(seen) != 64 {
		t.Errorf("sizes %v of values below 64 bytes, %d different boxes", sizes, len(seen))
	}
	one, _ := k.Seal(id, []byte("same"), "s")
	two, _ := k.Seal(id, []byte("same"), "s")
	if bytes.Equal(one, two) {
		t.Error("the same value gives the same box")
	}
}

// Open never panics, and accepts only the output of Seal.
func FuzzOpen(f *testing.F) {
	k, id := create(f)
	box, err := k.Seal(id, []byte("value"), "s")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(id, box, "s")
	f.Add(id, []byte{boxVersion}, "")
	f.Add("", []byte(nil), "s")
	f.Fuzz(func(t *testing.T, key string, b []byte, scope string) {
		plain, err := k.Open(key, b, scope)
		genuine := key == id && scope == "s" && bytes.Equal(b, box)
		if genuine != (err == nil) || genuine && string(plain) != "value" {
			t.Fatalf("%q %v", plain, err)
		}
	})
}

// The key file parser never panics, and whatever it accepts round-trips.
func FuzzDecodeKey(f *testing.F) {
	f.Add(encodeKey(bytes.Repeat([]byte{1}, KeySize)))
	f.Add([]byte(fileHead + "\n\n\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if key, ok := decodeKey(b); ok && !strings.EqualFold(string(encodeKey(key)), string(b)) {
			t.Fatalf("%q is read as a key", b)
		}
	})
}
