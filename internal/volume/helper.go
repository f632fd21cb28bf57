//go:build linux

package volume

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"kontiki/internal/base/disk"

	"github.com/klauspost/compress/s2"
)

// Request is an operation for the helper container that writes volume data. It is sent as one line of JSON. Paths are
// relative to the helper's mount point.
type Request struct {
	Operation Operation `json:"operation"`
	Dir       string    `json:"dir,omitempty"`     // the staging directory
	Version   string    `json:"version,omitempty"` // identifies the staged data
	// Targets maps volume names to their directories, for OperationSwitch.
	Targets map[string]string `json:"targets,omitempty"`
}

// Operation is the kind of a Request.
type Operation string

// The operations. For OperationStage, the helper responds with a line that holds the staged version, and SendArchive
// continues the exchange.
const (
	OperationStage   Operation = "stage"
	OperationSwitch  Operation = "switch"
	OperationDiscard Operation = "discard"
	OperationMeasure Operation = "measure"
	OperationExport  Operation = "export"
)

// confirmation is the helper's last line of output if the operation has succeeded.
const confirmation = "done\n"

// The byte that precedes the archive of OperationStage. The archive is compressed with S2, which costs much less than passing
// the saved bytes through the engine.
const (
	archiveFull        = 'f'
	archiveIncremental = 'i'
)

// ErrPauseLimit is the error of the process that pauses containers for a copy, if the copy took too long.
var ErrPauseLimit = errors.New("the pause reached its limit")

// exitErrors are the errors that a helper process reports with its exit code, so that the node need not match their text.
var exitErrors = map[int]error{80: disk.ErrReserve, 81: ErrNotStaged, 82: ErrPauseLimit}

// ExitCode returns the exit code with which a helper process reports err, or 0 if err has none of its own.
func ExitCode(err error) int {
	for _, code := range slices.Sorted(maps.Keys(exitErrors)) {
		if errors.Is(err, exitErrors[code]) {
			return code
		}
	}
	return 0
}

// ExitError is the failure of a helper process. It wraps the error that its code stands for, if any.
type ExitError struct {
	Code    int
	Message string
}

func (e ExitError) Error() string { return e.Message }

func (e ExitError) Unwrap() error { return exitErrors[e.Code] }

// Serve reads one Request from in and performs it on the directories below root.
func Serve(root string, in io.Reader, out io.Writer) error {
	input := bufio.NewReaderSize(in, 256<<10)
	line, err := input.ReadBytes('\n')
	if err != nil {
		return fmt.Errorf("failed to read the request: %w", err)
	}
	var r Request
	if err := json.Unmarshal(line, &r); err != nil {
		return fmt.Errorf("failed to read the request: %w", err)
	}
	if err := r.perform(root, input, out); err != nil {
		return err
	}
	_, err = io.WriteString(out, confirmation)
	return err
}

// Succeeded reads the end of a helper's output, and reports whether it confirms the operation. The result is then durable.
func Succeeded(out *bufio.Reader) bool {
	line, _ := out.ReadString('\n') // an error leaves the line incomplete
	return line == confirmation
}

func (r Request) perform(root string, input *bufio.Reader, out io.Writer) error {
	dir := filepath.Join(root, r.Dir)
	switch r.Operation {
	case OperationStage:
		return Stage(dir, r.Version, func(staged string) (io.Reader, bool, error) {
			if _, err := fmt.Fprintln(out, staged); err != nil {
				return nil, false, err
			}
			kind, err := input.ReadByte()
			return s2.NewReader(input), kind == archiveIncremental, err
		})
	case OperationSwitch:
		for name, target := range r.Targets {
			r.Targets[name] = filepath.Join(root, target)
		}
		return Switch(dir, r.Version, r.Targets)
	case OperationDiscard:
		return Discard(dir)
	case OperationMeasure:
		return measure(dir, out)
	case OperationExport:
		return export(dir, input, out)
	}
	return fmt.Errorf("unknown operation %q", r.Operation)
}

// Send writes the request to a helper's input.
func (r Request) Send(in io.Writer) error { return json.NewEncoder(in).Encode(r) }

// SendArchive stages a version through a helper with the given input and output. It does not call source if that version
// is staged already.
func SendArchive(in io.Writer, out *bufio.Reader, version string, source Source) error {
	if err := (Request{Operation: OperationStage, Version: version}).Send(in); err != nil {
		return err
	}
	line, err := out.ReadString('\n')
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	} else if err != nil {
		return err
	}
	kind, write := byte(archiveFull), func(io.Writer) error { return nil }
	if staged := strings.TrimSuffix(line, "\n"); staged != version {
		var incremental bool
		if write, incremental = source(staged); incremental {
			kind = archiveIncremental
		}
	}
	if _, err := in.Write([]byte{kind}); err != nil {
		return err
	}
	compressed := s2.NewWriter(in, s2.WriterConcurrency(2), s2.WriterBlockSize(256<<10))
	err = write(compressed)
	return cmp.Or(err, compressed.Close())
}
