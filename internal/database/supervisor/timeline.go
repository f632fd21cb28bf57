//go:build linux

package supervisor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/base/disk"
)

// parseLSN returns the value of an LSN in PostgreSQL's notation, or 0.
func parseLSN(text string) uint64 {
	high, low, _ := strings.Cut(text, "/")
	h, errHigh := strconv.ParseUint(high, 16, 32)
	l, errLow := strconv.ParseUint(low, 16, 32)
	if errHigh != nil || errLow != nil {
		return 0
	}
	return h<<32 | l
}

func formatLSN(lsn uint64) string { return fmt.Sprintf("%X/%X", lsn>>32, uint32(lsn)) }

// timelineOf returns the timeline of a file in pg_wal, or 0.
func timelineOf(name string) uint32 {
	if len(name) < 8 {
		return 0
	}
	n, _ := strconv.ParseUint(name[:8], 16, 32) // 0 for other names
	return uint32(n)
}

func historyName(timeline uint32) string { return fmt.Sprintf("%08X.history", timeline) }

// history lists a timeline's ancestors, oldest first, each with the position at which the next one branched off.
type history []fsm.WALPosition

func parseHistory(content string) (history, error) {
	var h history
	for line := range strings.Lines(content) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		timeline, err := strconv.ParseUint(fields[0], 10, 32)
		if err != nil || timeline == 0 || len(fields) < 2 || parseLSN(fields[1]) == 0 || len(h) > 0 && uint32(timeline) <= h[len(h)-1].Timeline {
			return nil, fmt.Errorf("invalid line in a timeline history: %q", line)
		}
		h = append(h, fsm.WALPosition{Timeline: uint32(timeline), LSN: parseLSN(fields[1])})
	}
	return h, nil
}

func (h history) String() string {
	var b strings.Builder
	for _, end := range h {
		fmt.Fprintf(&b, "%d\t%s\tno recovery target specified\n", end.Timeline, formatLSN(end.LSN))
	}
	return b.String()
}

func (h history) index(timeline uint32) int {
	return slices.IndexFunc(h, func(end fsm.WALPosition) bool { return end.Timeline == timeline })
}

// contains reports whether WAL that ends at p is a prefix of the ancestors.
func (h history) contains(p fsm.WALPosition) bool {
	i := h.index(p.Timeline)
	return i >= 0 && p.LSN <= h[i].LSN
}

// realHistories returns the timelines whose history files are not placeholders, in ascending order.
func realHistories(walDir string) ([]uint32, error) {
	names, err := list(walDir)
	var timelines []uint32
	for _, name := range names {
		if name != historyName(timelineOf(name)) {
			continue
		}
		if info, err := os.Stat(filepath.Join(walDir, name)); err != nil {
			return nil, err
		} else if info.Size() > 0 {
			timelines = append(timelines, timelineOf(name))
		}
	}
	return timelines, err
}

// A placeholder is an empty history file. PostgreSQL takes the first number without a history file for a new timeline,
// and looks for newer timelines only up to that number.

// addPlaceholders creates the missing history files above one timeline and below another, the highest first.
func addPlaceholders(walDir string, above, below uint32) error {
	for timeline := below - 1; timeline > above; timeline-- {
		if name := filepath.Join(walDir, historyName(timeline)); !exists(name) {
			if err := os.WriteFile(name, nil, 0o600); err != nil {
				return err
			}
		}
	}
	return disk.SyncDir(walDir)
}

// removePlaceholders removes those above the newest real file, which would keep the server from starting.
func removePlaceholders(walDir string) error {
	timelines, err := realHistories(walDir)
	if err != nil {
		return err
	}
	newest := slices.Max(append(timelines, 0))
	return removeMatching(walDir, func(name string) bool { return timelineOf(name) > newest && name == historyName(timelineOf(name)) })
}

// installHistory gives a standby at the timeline from what it needs to follow the timeline to, whose history is h. The
// primary may lack the files of its ancestors, so the standby cannot fetch them.
func installHistory(walDir string, from, to uint32, h history) error {
	for timeline := to; timeline > from; timeline-- {
		name, content := historyName(timeline), ""
		if i := h.index(timeline); i >= 0 {
			content = h[:i].String()
		} else if timeline == to {
			content = h.String()
		}
		if info, err := os.Stat(filepath.Join(walDir, name)); err == nil && (info.Size() > 0) == (content != "") {
			continue
		}
		if err := disk.Replace(filepath.Join(walDir, name), []byte(content)); err != nil {
			return err
		}
		if content != "" { // the primary may fail before it has archived the file
			if err := os.WriteFile(filepath.Join(walDir, "archive_status", name+".ready"), nil, 0o600); err != nil {
				return err
			}
		}
	}
	return nil
}

var errWALMissing = errors.New("the WAL of the last checkpoint is missing")

var walStatistics = regexp.MustCompile(`WAL statistics between \S+ and ([0-9A-F]+/[0-9A-F]+)`)

// scanWAL returns the position that replaying the local WAL reaches, without asking the server.
func (s *supervisor) scanWAL(ctx context.Context, c control) (fsm.WALPosition, error) {
	walDir := s.inData("pg_wal")
	timelines, err := realHistories(walDir)
	if err != nil {
		return fsm.WALPosition{}, err
	}
	var h history
	newest := slices.Max(append(timelines, c.redo.Timeline))
	if newest > c.redo.Timeline {
		content, err := os.ReadFile(filepath.Join(walDir, historyName(newest)))
		if err == nil {
			h, err = parseHistory(string(content))
		}
		if err != nil {
			return fsm.WALPosition{}, err
		}
	}
	h = append(h, fsm.WALPosition{Timeline: newest})
	for i := len(h) - 1; i >= 0 && h[i].Timeline >= c.redo.Timeline; i-- {
		timeline, start := h[i].Timeline, c.redo.LSN
		if i > 0 {
			start = max(start, h[i-1].LSN)
		}
		end := start - start%c.segmentSize // pg_waldump fails if it reaches a segment that does not exist
		for exists(filepath.Join(walDir, fmt.Sprintf("%08X%08X%08X", timeline, end>>32, uint64(uint32(end))/c.segmentSize))) {
			end += c.segmentSize
		}
		if end <= start {
			continue
		}
		// It also exits with an error at the end of the WAL.
		out, err := s.children.run(ctx, s.program("pg_waldump"), "--stats", "--path", walDir, "--timeline", fmt.Sprint(timeline), "--start", formatLSN(start), "--end", formatLSN(end))
		if found := walStatistics.FindStringSubmatch(out); found != nil && (err == nil || strings.Contains(out, "error in WAL record")) {
			return fsm.WALPosition{Timeline: timeline, LSN: parseLSN(found[1])}, nil
		}
		if err != nil && !strings.Contains(out, "could not find a valid record") {
			return fsm.WALPosition{}, err
		}
	}
	return fsm.WALPosition{}, errWALMissing
}
