package spool

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// File identifies a WAL segment or a timeline history file in an archive. Its name has everything that is needed to plan a
// recovery, so that planning requires only a listing. Members that archive the same file give it the same name.
type File struct {
	Archive  string // 16 hexadecimal digits
	Timeline uint32
	// Start is the position of a segment's first byte, or where a history file's timeline begins.
	Start uint64
	// End is the position after a segment's last byte, and LastCommit the latest time of its commits in Unix milliseconds, or 0.
	End        uint64
	LastCommit int64
	// Parent is the timeline from which a history file's timeline branches. It is 0 for a segment.
	Parent uint32
}

// History reports whether f is a timeline history file.
func (f File) History() bool { return f.Parent != 0 }

// String returns the name under which the file is stored.
func (f File) String() string {
	if f.History() {
		return fmt.Sprintf("%s-%08X-%016X-%08X.history", f.Archive, f.Timeline, f.Start, f.Parent)
	}
	return fmt.Sprintf("%s-%08X-%016X-%016X-%d.wal", f.Archive, f.Timeline, f.Start, f.End, f.LastCommit)
}

// PostgresName returns the name of the file in pg_wal.
func (f File) PostgresName() string {
	if f.History() {
		return fmt.Sprintf("%08X.history", f.Timeline)
	}
	return fmt.Sprintf("%08X%08X%08X", f.Timeline, f.Start>>32, f.Start&(1<<32-1)/(f.End-f.Start))
}

// Compare orders the files of one archive by position, and then by timeline.
func Compare(a, b File) int {
	return cmp.Or(strings.Compare(a.Archive, b.Archive), cmp.Compare(a.Start, b.Start), cmp.Compare(a.Timeline, b.Timeline),
		cmp.Compare(a.End, b.End), cmp.Compare(a.LastCommit, b.LastCommit), cmp.Compare(a.Parent, b.Parent))
}

// MaxSegment is the largest wal_segment_size that can be archived, because nodes hold a file in memory.
const MaxSegment = 64 << 20

var fileName = regexp.MustCompile(`^([0-9a-f]{16})-([0-9A-F]{8})-([0-9A-F]{16})-(?:([0-9A-F]{8})\.history|([0-9A-F]{16})-([0-9]{1,15})\.wal)$`)

// ParseFile reverses File.String.
func ParseFile(name string) (File, error) {
	if m := fileName.FindStringSubmatch(name); m != nil {
		number := func(text string, base int) uint64 { n, _ := strconv.ParseUint(text, base, 64); return n } // 0 for an absent group
		f := File{Archive: m[1], Timeline: uint32(number(m[2], 16)), Start: number(m[3], 16), Parent: uint32(number(m[4], 16)),
			End: number(m[5], 16), LastCommit: int64(number(m[6], 10))}
		if f.Parent < f.Timeline && (f.History() || f.End > f.Start && validSize(f.End-f.Start) && f.Start%(f.End-f.Start) == 0) && f.String() == name {
			return f, nil
		}
	}
	return File{}, fmt.Errorf("invalid name of a WAL file: %.100q", name)
}

func validSize(size uint64) bool { return size >= 1<<20 && size <= MaxSegment && size&(size-1) == 0 }

// MarshalText implements encoding.TextMarshaler.
func (f File) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (f *File) UnmarshalText(text []byte) (err error) {
	*f, err = ParseFile(string(text))
	return err
}

// ParsePosition parses PostgreSQL's notation of a WAL position, such as "0/16B3748".
func ParsePosition(text string) (uint64, error) {
	var high, low uint32
	if _, err := fmt.Sscanf(text, "%X/%X", &high, &low); err != nil {
		return 0, fmt.Errorf("invalid WAL position %.40q", text)
	}
	return uint64(high)<<32 | uint64(low), nil
}

// FormatPosition reverses ParsePosition.
func FormatPosition(position uint64) string {
	return fmt.Sprintf("%X/%X", position>>32, uint32(position))
}
