package spool

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kontiki/internal/base/testtier"
)

const (
	testArchive = "0123456789abcdef"
	segmentSize = 1 << 20
	pageSize    = 8 << 10
)

// stream writes records as PostgreSQL does.
type stream struct {
	start   uint64
	data    []byte
	commits []Commit
}

func (s *stream) write(b []byte, continued bool) {
	for left := b; len(left) > 0; continued = true {
		if len(s.data)%pageSize == 0 {
			header, flags := make([]byte, shortPageHeader), uint16(0)
			if len(s.data)%segmentSize == 0 {
				header, flags = binary.NativeEndian.AppendUint32(binary.NativeEndian.AppendUint32(make([]byte, 32), segmentSize), pageSize), pageIsLong
			}
			if continued {
				flags |= pageContinues
				binary.NativeEndian.PutUint32(header[16:], uint32(len(left)))
			}
			binary.NativeEndian.PutUint16(header[2:], flags)
			binary.NativeEndian.PutUint64(header[8:], s.start+uint64(len(s.data)))
			s.data = append(s.data, header...)
		}
		n := min(len(left), pageSize-len(s.data)%pageSize)
		s.data, left = append(s.data, left[:n]...), left[n:]
	}
	s.data = append(s.data, make([]byte, -len(s.data)&7)...)
}

// add appends a record of the given size. It is a commit unless time is 0.
func (s *stream) add(size int, time int64) {
	record := bytes.Repeat([]byte{transactionManager}, max(size, recordHeader+10))
	binary.NativeEndian.PutUint32(record, uint32(len(record)))
	if record[16], record[17] = commitOperation, 10; time != 0 {
		record[17], record[recordHeader] = transactionManager, partShortData
		binary.NativeEndian.PutUint64(record[recordHeader+2:], uint64(time-postgresEpoch)*1000+999)
		position := s.start + uint64(len(s.data))
		if position%segmentSize == 0 {
			position += longPageHeader
		} else if position%pageSize == 0 {
			position += shortPageHeader
		}
		s.commits = append(s.commits, Commit{position, time})
	}
	s.write(record, false)
}

func (s *stream) segments() [][]byte {
	return slices.Collect(slices.Chunk(append(s.data, make([]byte, -len(s.data)&(segmentSize-1))...), segmentSize))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestCommitsAreFoundAcrossPagesAndSegments(t *testing.T) {
	for seed := range testtier.Size[uint64](1, 20) {
		random, s := rand.New(rand.NewPCG(seed, 0)), stream{start: 7 * segmentSize}
		for now := int64(postgresEpoch + 1); len(s.data) < 2*segmentSize+pageSize; now++ {
			s.add(random.IntN([]int{80, 3 * pageSize}[random.IntN(40)/39]), now*int64(random.IntN(2)))
		}
		var scanner CommitScanner
		var got []Commit
		for _, segment := range s.segments() {
			_, _, err := scanner.Scan(bytes.NewReader(segment), func(c Commit) { got = append(got, c) })
			must(t, err)
		}
		if !slices.Equal(got, s.commits) {
			t.Fatalf("seed %d: found %d commits, want %d", seed, len(got), len(s.commits))
		}
	}
}

func FuzzCommitScanner(f *testing.F) {
	s := stream{}
	s.add(100, postgresEpoch+1)
	s.add(2*pageSize, postgresEpoch+2)
	f.Add(s.data)
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _, _ = new(CommitScanner).Scan(io.MultiReader(bytes.NewReader(data), bytes.NewReader(make([]byte, segmentSize))), func(c Commit) {
			if c.Time < postgresEpoch {
				t.Errorf("commit at %d", c.Time)
			}
		})
	})
}

func FuzzNames(f *testing.F) {
	f.Add(File{Archive: testArchive, Timeline: 2, Start: 1 << 32, End: 1<<32 + 16<<20, LastCommit: 5}.String())
	f.Add(File{Archive: testArchive, Timeline: 4, Start: 99, Parent: 2}.String())
	f.Add("1\t0/3000158\tno recovery target specified\n")
	f.Fuzz(func(t *testing.T, text string) {
		_, _, _ = parseHistory(text)
		if file, err := ParseFile(text); err == nil && (file.String() != text || strings.ContainsAny(text+file.PostgresName(), "/\x00")) {
			t.Errorf("%q is parsed as %+v", text, file)
		}
	})
}

// archiveFile runs archive_command on a file, and returns its exit code and output.
func archiveFile(t *testing.T, s Spool, limit, name string, content []byte) (int, string) {
	path := filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(path, content, 0o600))
	var stderr strings.Builder
	return Run([]string{"archive", s.Dir, limit, testArchive, path}, &stderr), stderr.String()
}

func TestArchivedFilesAreRestored(t *testing.T) {
	s, wal := Spool{Dir: t.TempDir()}, stream{start: 1<<32 + 3*segmentSize}
	wal.add(50, postgresEpoch+7)
	wal.add(50, postgresEpoch+5)
	files := map[string][]byte{"000000020000000100000003": wal.segments()[0], "00000005.history": []byte("1\t0/100\tx\n\n2\t1/300050\tno recovery target specified\n")}
	ignored := map[string][]byte{"00000003.history": nil, "000000020000000100000004.partial": wal.segments()[0], "000000020000000100000003.00000028.backup": []byte("x")}
	for _, set := range []map[string][]byte{files, ignored} {
		for name, content := range set {
			if code, output := archiveFile(t, s, "0", name, content); code != 0 || output != "" {
				t.Errorf("%s: exit code %d: %s", name, code, output)
			}
		}
	}
	got, err := s.List()
	want := []File{{Archive: testArchive, Timeline: 2, Start: wal.start, End: wal.start + segmentSize, LastCommit: postgresEpoch + 7},
		{Archive: testArchive, Timeline: 5, Start: 1<<32 + 0x300050, Parent: 2}}
	if must(t, err); !slices.Equal(got, want) {
		t.Fatalf("the spool has %v, want %v", got, want)
	}
	if info, err := os.Stat(s.Path(got[0])); err != nil || info.Size() > 1<<10 {
		t.Errorf("an almost empty segment takes %d bytes, %v", info.Size(), err)
	}
	to := filepath.Join(t.TempDir(), "RECOVERYXLOG")
	for name, content := range files {
		code := Run([]string{"restore", s.Dir, name, to}, io.Discard)
		if restored, _ := os.ReadFile(to); code != 0 || !bytes.Equal(restored, content) {
			t.Errorf("%s is not restored: exit code %d", name, code)
		}
	}
	if code := Run([]string{"restore", s.Dir, "00000003.history", to}, io.Discard); code != 1 {
		t.Errorf("a missing file has exit code %d", code)
	}
	must(t, os.Truncate(s.Path(got[0]), 20))
	if code := Run([]string{"restore", s.Dir, got[0].PostgresName(), to}, io.Discard); code <= 125 {
		t.Errorf("a damaged file has exit code %d, which PostgreSQL takes for the end of the WAL", code)
	}
}

func TestOverflowRecordsAGapAndDoesNotBlockPostgres(t *testing.T) {
	s := Spool{Dir: t.TempDir()}
	archive := func(n uint64) string {
		wal := stream{start: n * segmentSize}
		wal.add(50, postgresEpoch+1)
		code, output := archiveFile(t, s, "100000", File{Timeline: 1, Start: wal.start, End: wal.start + segmentSize}.PostgresName(), wal.segments()[0])
		if code != 0 {
			t.Errorf("segment %d has exit code %d", n, code)
		}
		return output
	}
	if archive(1)+archive(2) != "" {
		t.Error("a segment within the limit was dropped")
	}
	if gap, err := s.LastGap(); gap != nil || err != nil {
		t.Errorf("gap %v, %v before the overflow", gap, err)
	}
	output := archive(3)
	archiveFile(t, s, "100000", "00000002.history", []byte("1\t0/300050\tx\n"))
	files, _ := s.List()
	if gap, err := s.LastGap(); err != nil || gap == nil || !strings.Contains(gap.Reason, "limit") || !strings.Contains(output, "dropped") || len(files) != 3 || !files[2].History() {
		t.Fatalf("after the overflow: gap %v, %v, output %q, files %v", gap, err, output, files)
	}
	must(t, os.Remove(s.Path(files[0])))
	must(t, os.Remove(s.Path(files[1])))
	if archive(4) != "" {
		t.Error("the spool does not accept segments again")
	}
}

func TestCommandsSurviveTheShell(t *testing.T) {
	command := Spool{Dir: "/a b/it's"}.RestoreCommand([]string{"printf", "%s,"})
	output, err := exec.Command("sh", "-c", strings.NewReplacer("%%", "%", "%f", "F", "%p", "P").Replace(command)).Output()
	if must(t, err); string(output) != "restore,/a b/it's,F,P," {
		t.Errorf("the arguments are %s", output)
	}
}
