package logs

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
)

// mostOutputs is of how many containers that a deployment has had on this node the output is kept.
const mostOutputs = 5

// outputSuffix ends the names of the folders with what containers wrote that are gone: <dir>/<deployment>.out/<container>, a
// line each of the time in nanoseconds, the stream and the masked text.
const outputSuffix = ".out"

// outputName names a container in places and files.
func outputName(container string) string { return container[:min(12, len(container))] }

// KeepOutput keeps the end of what a container wrote that is to be removed. It is kept whole or not at all, and in the
// place of what was kept of the same container before: a removal may be cut off here and tried again.
func (l *Logs) KeepOutput(ctx context.Context, last engine.Ending) error {
	d := l.cfg.State().Deployment(last.Deployment)
	if d == nil {
		return nil // its logs go as well
	}
	mask, err := l.maskFor(ctx, d)
	if err != nil {
		return err
	}
	for i := range last.Lines {
		last.Lines[i].Text = mask(last.Lines[i].Text)
	}
	return l.keepOutput(last)
}

func (l *Logs) keepOutput(last engine.Ending) error {
	dir, err := l.outputs(last.Deployment)
	if err != nil {
		return err
	}
	var text strings.Builder
	for _, line := range last.Lines {
		stream := "o"
		if line.Stderr {
			stream = "e"
		}
		fmt.Fprintf(&text, "%d %s %s\n", line.At.UnixNano(), stream, strings.ReplaceAll(line.Text, "\n", " "))
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("make the folder of what containers wrote: %w", err)
	}
	if err := disk.Room(dir, int64(text.Len())); err != nil {
		return err // the node's own log goes first
	}
	if err := fault.Point("logs.output.before"); err != nil {
		return err
	}
	if err := disk.Replace(filepath.Join(dir, outputName(last.Container)), []byte(text.String())); err != nil {
		return fmt.Errorf("keep what container %s wrote: %w", outputName(last.Container), err)
	}
	if err := dropOutputs(dir); err != nil {
		return err
	}
	return fault.Point("logs.output.after")
}

// outputs names the folder of what the deployment's containers wrote.
func (l *Logs) outputs(deployment string) (string, error) {
	path, err := l.path(deployment)
	return strings.TrimSuffix(path, logSuffix) + outputSuffix, err
}

// outputsIn gives the containers of which output is kept in a folder.
func outputsIn(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("look for what containers wrote: %w", err)
	}
	var names []string
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") { // what a crash has left of one that was being written
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// dropHalves removes what a crash has left of outputs that were being written; that takes seconds at most.
func dropHalves(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("look for what containers wrote: %w", err)
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") || !olderThan(e, time.Hour) {
			continue
		}
		if err := os.Remove(filepath.Join(dir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove a half of what a container wrote: %w", err)
		}
	}
	return nil
}

// dropOutputs lets go of what was written first when there is too much. Others may do so at the same time.
func dropOutputs(dir string) error {
	if err := dropHalves(dir); err != nil {
		return err
	}
	names, err := outputsIn(dir)
	if err != nil {
		return err
	}
	written := map[string]time.Time{}
	for _, name := range names {
		info, err := os.Stat(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("look at what a container wrote: %w", err)
		}
		written[name] = info.ModTime()
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(written[a].Compare(written[b]), strings.Compare(a, b)) })
	for _, name := range names[:max(0, len(names)-mostOutputs)] {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("let go of what a container wrote: %w", err)
		}
	}
	return nil
}

// readOutput tells of the lines of a container that are kept, as the engine would of one that is there.
func readOutput(dir, container string, since time.Time, fn func(at time.Time, stderr bool, line string) error) error {
	f, err := os.Open(filepath.Join(dir, container))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read what container %s wrote: %w", container, err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.ModTime().Before(since) {
		return err
	}
	in := bufio.NewScanner(f)
	in.Buffer(nil, 2*engine.KeptBytes) // a mask may be longer than what it hides
	for in.Scan() {
		line, ok := parseKept(in.Text())
		if !ok || line.At.Before(since) {
			continue
		}
		if err := fn(line.At, line.Stderr, line.Text); err != nil {
			return err
		}
	}
	if err := in.Err(); err != nil {
		return fmt.Errorf("read what container %s wrote: %w", container, err)
	}
	return nil
}

func parseKept(text string) (line engine.Line, ok bool) {
	nanos, rest, _ := strings.Cut(text, " ")
	stream, text, found := strings.Cut(rest, " ")
	at, err := strconv.ParseInt(nanos, 10, 64)
	return engine.Line{At: time.Unix(0, at), Stderr: stream == "e", Text: text}, found && err == nil
}
