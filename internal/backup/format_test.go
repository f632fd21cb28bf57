package backup_test

//lint:file-ignore SA1019 Backups use X25519 keys.

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"strings"
	"testing"

	"filippo.io/age"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
)

func digest(s string) string {
	sum := sha256.Sum256([]byte(s))
	return "sha256:" + hex.EncodeToString(sum[:])
}

// made returns a backup with a state and two blobs, and the identities that decrypt it.
func made(t *testing.T) ([]byte, []age.Identity) {
	t.Helper()
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	blobs := map[string]string{digest("one"): "one", digest("two"): "two"}
	c := backup.Content{Cluster: "cluster-1", Index: 7, Blobs: []backup.Blob{{digest("one"), 3}, {digest("two"), 3}},
		Keys: backup.Keys{CAKey: []byte("ca"), Secrets: map[string][]byte{"k1": {1}}}, State: strings.NewReader("state"), StateSize: 5,
		Blob: func(b backup.Blob) (io.ReadCloser, error) {
			return io.NopCloser(strings.NewReader(blobs[b.Digest])), nil
		}}
	var out bytes.Buffer
	if err := backup.Write(&out, []age.Recipient{id.Recipient()}, c); err != nil {
		t.Fatal(err)
	}
	return out.Bytes(), []age.Identity{id}
}

func TestWriteReadRoundTrip(t *testing.T) {
	file, with := made(t)
	var got []string
	m, err := backup.Read(bytes.NewReader(file), with, backup.Visitor{
		Keys: func(k backup.Keys) error { got = append(got, string(k.CAKey)); return nil },
		State: func(r io.Reader) error {
			b, err := io.ReadAll(r)
			got = append(got, string(b))
			return err
		},
		Blob: func(b backup.Blob, r io.Reader) error {
			text, err := io.ReadAll(r)
			got = append(got, string(text))
			return err
		},
	})
	if err != nil || m.Cluster != "cluster-1" || m.Index != 7 || m.Format != 1 || strings.Join(got, " ") != "ca state one two" {
		t.Errorf("%+v, %v: %v", m, got, err)
	}
	if bytes.Contains(file, []byte("state")) || bytes.Contains(file, []byte("cluster-1")) {
		t.Error("something in it can be read")
	}
}

// A backup with volume data has a different format, which earlier versions reject.
func TestVolumeDataIsRead(t *testing.T) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	data := backup.VolumeData{Project: "shop", Node: "n1", Names: []string{"data"}, Digest: digest("data"), Size: 4}
	c := backup.Content{Data: []backup.VolumeData{data}, State: strings.NewReader(""),
		Blob: func(backup.Blob) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("data")), nil }}
	var out bytes.Buffer
	if err := backup.Write(&out, []age.Recipient{id.Recipient()}, c); err != nil {
		t.Fatal(err)
	}
	var got string
	m, err := backup.Read(bytes.NewReader(out.Bytes()), []age.Identity{id}, backup.Visitor{Data: func(d backup.VolumeData, r io.Reader) error {
		text, err := io.ReadAll(r)
		got = d.Project + " " + string(text)
		return err
	}})
	if err != nil || m.Format != 2 || got != "shop data" {
		t.Errorf("format %d, %q: %v", m.Format, got, err)
	}
	if !m.Has(backup.Volume{Project: "shop", Nodes: []string{"n1"}}) || m.Has(backup.Volume{Project: "shop", Nodes: []string{"n1", "n2"}}) {
		t.Error("it says wrongly what it has")
	}
	if _, err := backup.Read(bytes.NewReader(out.Bytes()[:out.Len()-10]), []age.Identity{id}, backup.Visitor{}); errs.CodeOf(err) != errs.StateCorrupt {
		t.Errorf("one that is cut off: %v", err)
	}
}

func TestADamagedBackupIsRefused(t *testing.T) {
	file, with := made(t)
	for cut := 0; cut < len(file); cut += 1 + len(file)/40 {
		if _, err := backup.Read(bytes.NewReader(file[:cut]), with, backup.Visitor{}); err == nil {
			t.Fatalf("one that is cut off after %d of %d bytes is taken", cut, len(file))
		}
	}
	for at := 0; at < len(file); at += 1 + len(file)/40 {
		bad := bytes.Clone(file)
		bad[at] ^= 1
		if _, err := backup.Read(bytes.NewReader(bad), with, backup.Visitor{}); err == nil {
			t.Fatalf("one with another byte at %d is taken", at)
		}
	}
	if _, err := backup.Read(bytes.NewReader(append(bytes.Clone(file), 0)), with, backup.Visitor{}); errs.CodeOf(err) != errs.StateCorrupt {
		t.Errorf("one with something behind it: %v", err)
	}
}

func TestCorruptBlobIsNotWritten(t *testing.T) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	for _, content := range []string{"two", "o", "much more"} {
		c := backup.Content{Blobs: []backup.Blob{{Digest: digest("one"), Size: 3}}, State: strings.NewReader(""),
			Blob: func(backup.Blob) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(content)), nil }}
		var out bytes.Buffer
		if err := backup.Write(&out, []age.Recipient{id.Recipient()}, c); err == nil {
			t.Errorf("%q is written for a blob of 3 bytes", content)
		}
		if _, err := backup.Read(&out, []age.Identity{id}, backup.Visitor{}); errs.CodeOf(err) != errs.StateCorrupt {
			t.Errorf("what was written is read: %v", err)
		}
	}
}

func TestDecryptionRequiresTheKey(t *testing.T) {
	file, _ := made(t)
	other, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := backup.Read(bytes.NewReader(file), []age.Identity{other}, backup.Visitor{}); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("another key: %v", err)
	}
	if _, err := backup.Read(strings.NewReader("a text"), []age.Identity{other}, backup.Visitor{}); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("another file: %v", err)
	}
	for _, tt := range []struct {
		passphrase string
		keys       []string
		ok         bool
	}{{"", nil, false}, {"short", nil, false}, {"long enough it is", nil, true}, {"long enough it is", []string{other.Recipient().String()}, false}, {"", []string{other.Recipient().String()}, true}, {"", []string{"key"}, false}} {
		if _, err := backup.For(tt.passphrase, tt.keys); (err == nil) != tt.ok {
			t.Errorf("%q and %v: %v", tt.passphrase, tt.keys, err)
		}
	}
	if _, err := backup.With("", other.String()); err != nil {
		t.Error(err)
	}
}

func TestBackupIsCompressedFromLevel8(t *testing.T) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	text, with := strings.Repeat("a line of text\n", 10_000), []age.Identity{id}
	for level, format := range map[fsm.Level]int{fsm.Level7: 1, fsm.Level8: backup.Format} {
		c := backup.Content{Level: level, Blobs: []backup.Blob{{digest(text), int64(len(text))}}, State: strings.NewReader(""),
			Blob: func(backup.Blob) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(text)), nil }}
		var out bytes.Buffer
		if err := backup.Write(&out, []age.Recipient{id.Recipient()}, c); err != nil {
			t.Fatal(err)
		}
		file := out.Bytes()
		if m, err := backup.Read(bytes.NewReader(file), with, backup.Visitor{}); err != nil || m.Format != format || len(file) < len(text)/10 != (level == fsm.Level8) {
			t.Errorf("level %d: format %d, %d bytes: %v", level, m.Format, len(file), err)
		}
		if _, err := backup.Read(bytes.NewReader(file[:len(file)-1]), with, backup.Visitor{}); errs.CodeOf(err) != errs.StateCorrupt {
			t.Errorf("level %d, truncated: %v", level, err)
		}
	}
}
