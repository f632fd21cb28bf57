package chunk

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"github.com/klauspost/compress/zstd"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

func random(seed byte, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b) // never fails
	return b
}

// tarOf returns a tar of the content, as files of 700 bytes with the given modification time.
func tarOf(t testing.TB, content []byte, modified int64) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for i, file := range slices.Collect(slices.Chunk(content, 700)) {
		if err := w.WriteHeader(&tar.Header{Name: fmt.Sprint(i), Size: int64(len(file)), ModTime: time.Unix(modified+int64(i), 0)}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(file); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// encode returns a complete delta of the content, which it writes in parts of the given size, and its chunks' sizes.
func encode(t testing.TB, content []byte, part int) ([]byte, map[Sum]int) {
	t.Helper()
	var out bytes.Buffer
	w, sizes := NewWriter(&out), map[Sum]int{}
	split := NewSplitter(func(c Chunk) error { sizes[c.Sum] = c.Size; return w.Write(c) })
	for p := range slices.Chunk(content, part) {
		if _, err := split.Write(p); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(split.Close(), w.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes(), sizes
}

func decode(delta []byte) (content []byte, err error) {
	err = Read(bytes.NewReader(delta), func(c Chunk) error {
		for i, part := range slices.Collect(slices.Chunk(c.Data, 1001)) { // parts begin and end inside patches
			c.Apply(part, i*1001)
		}
		content = append(content, c.Data...)
		return nil
	})
	return content, err
}

func TestSplitContentIsRestored(t *testing.T) {
	testtier.Slow(t)
	headers := bytes.Repeat(tarOf(t, []byte("x"), 1)[:tarBlock], 3000)
	for name, content := range map[string][]byte{"empty": nil, "short": []byte("x"), "zeros": make([]byte, 3*MaxSize), "headers": headers,
		"one batch": random(1, batchSize), "tar": tarOf(t, random(2, batchSize*2/3), 1e9)} {
		delta, _ := encode(t, content, 1<<30)
		if got, err := decode(delta); err != nil || !bytes.Equal(got, content) {
			t.Errorf("%s: restored %d of %d bytes: %v", name, len(got), len(content), err)
		}
		if other, _ := encode(t, content, 4999); !bytes.Equal(other, delta) {
			t.Errorf("%s: the chunks depend on the size of the writes", name)
		}
	}
}

func TestChangeAffectsFewChunks(t *testing.T) {
	testtier.Slow(t)
	content := random(3, 2<<20)
	for name, versions := range map[string][2][]byte{
		"insertion": {content, slices.Insert(slices.Clone(content), 100_000, []byte("a new line\n")...)},
		"new times": {tarOf(t, content, 1e9), tarOf(t, content, 2e9)},
	} {
		_, before := encode(t, versions[0], 1<<20)
		_, after := encode(t, versions[1], 1<<20)
		added := 0
		for sum, size := range after {
			if before[sum] == 0 {
				added += size
			}
		}
		if added > MaxSize {
			t.Errorf("%s: %d bytes in new chunks", name, added)
		}
	}
}

func TestMalformedDeltaIsRejected(t *testing.T) {
	write := func(chunks ...Chunk) []byte {
		var out bytes.Buffer
		w := NewWriter(&out)
		for _, c := range chunks {
			if err := w.Write(c); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		return out.Bytes()
	}
	good := write(Chunk{Size: 1, Data: []byte("x")})
	for name, delta := range map[string][]byte{
		"nothing":             nil,
		"truncated":           good[:len(good)-1],
		"trailing data":       slices.Concat(good, good),
		"tiny chunks":         write(Chunk{Size: 1}, Chunk{Size: 1}),
		"huge chunk":          write(Chunk{Size: MaxSize + 1}),
		"patch after the end": write(Chunk{Size: 30, Patches: []Patch{{Offset: 11}}}),
		"overlapping patches": write(Chunk{Size: 1024, Patches: []Patch{{Offset: 0}, {Offset: 19}}}),
	} {
		if _, err := decode(delta); errs.CodeOf(err) != errs.InvalidArchive {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := Read(iotest.ErrReader(io.ErrClosedPipe), nil); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("a read error became %v", err)
	}
	if _, err := ReadSet(bytes.NewReader(make([]byte, 33))); errs.CodeOf(err) != errs.InvalidArchive {
		t.Errorf("an incomplete set: %v", err)
	}
}

// FuzzRead mutates the uncompressed records.
func FuzzRead(f *testing.F) {
	f.Add([]byte{version, kindData, 0, 0, 0, 1, 0, 0, 0, 0, 'x', kindEnd})
	f.Add(slices.Concat([]byte{version, kindReference, 0, 0, 0, 30, 0, 0, 0, 1}, make([]byte, 4+patchSize+32+1)))
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(window))
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, records []byte) {
		if _, err := decode(z.EncodeAll(records, nil)); err != nil && errs.CodeOf(err) != errs.InvalidArchive {
			t.Fatal(err)
		}
	})
}
