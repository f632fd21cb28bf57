package docker

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"kontiki/errs"
	"kontiki/internal/engine"
)

// LogOptions selects lines of a container's output.
type LogOptions struct {
	Since  time.Time
	Tail   int  // number of lines from the end; 0 for all
	Follow bool // continue until the container exits or ctx is done; neither is an error
}

// Tail returns the last output lines of the deployment's container, oldest first, or no lines if there is no container.
func (e *Engine) Tail(ctx context.Context, project, deployment string, most int) (lines []string, err error) {
	found, err := e.list(ctx, application(project, deployment))
	for _, c := range found {
		err := e.readLogs(ctx, c.ID, LogOptions{}, func(_ time.Time, _ bool, line string) error {
			if lines = append(lines, line); len(lines) > most {
				lines = lines[1:]
			}
			return nil
		})
		if err != nil {
			return lines, err
		}
	}
	return lines, err
}

// readLogs calls fn for each line of a container's output, and returns any error from fn. Lines come in the engine's order,
// so stdout and stderr lines may not be interleaved as they were written.
func (e *Engine) readLogs(ctx context.Context, id string, opts LogOptions, fn func(at time.Time, stderr bool, line string) error) error {
	request := container.LogsOptions{ShowStdout: true, ShowStderr: true, Timestamps: true, Follow: opts.Follow}
	if !opts.Since.IsZero() {
		request.Since = fmt.Sprintf("%d.%09d", opts.Since.Unix(), opts.Since.Nanosecond())
	}
	if opts.Tail > 0 {
		request.Tail = strconv.Itoa(opts.Tail)
	}
	action := "read the output of container " + id
	opening, cancel := context.WithCancel(ctx)
	defer cancel()
	late := time.AfterFunc(e.limits.call, cancel) // limits only the wait for the response to start
	r, err := e.api.ContainerLogs(opening, id, request)
	if !late.Stop() && ctx.Err() == nil {
		if err == nil {
			err = errors.Join(context.DeadlineExceeded, r.Close())
		}
		return errs.New(errs.DockerTimeout, "failed to %s: no response within %s: %w", action, e.limits.call, err)
	}
	if err != nil {
		return engineFailed(action, err)
	}
	defer r.Close()
	lines := &logLines{since: opts.Since, fn: fn}
	stdout, stderr := &logStream{to: lines}, &logStream{to: lines, stderr: true}
	err = demultiplex(stdout, stderr, r)
	if err == nil { // a container may end in the middle of a line
		err = errors.Join(stdout.flush(), stderr.flush())
	}
	switch {
	case lines.failed != nil:
		return lines.failed
	case ctx.Err() != nil && opts.Follow:
		return nil
	}
	return engineFailed(action, err)
}

// demultiplex passes each message of a log with timestamps to the writer of its stream. The log of a container with a TTY has
// only one stream and no frames, so it starts with a timestamp.
func demultiplex(stdout, stderr io.Writer, log io.Reader) error {
	r := bufio.NewReader(log)
	if first, err := r.Peek(1); err != nil && !errors.Is(err, io.EOF) {
		return err
	} else if err != nil || first[0] <= byte(stdcopy.Systemerr) {
		_, err := stdcopy.StdCopy(stdout, stderr, r)
		return err
	}
	for {
		line, err := r.ReadSlice('\n')
		line = slices.Clone(line)
		for errors.Is(err, bufio.ErrBufferFull) {
			var more []byte
			if more, err = r.ReadSlice('\n'); len(line) < engine.MaxLineBytes { // the rest of a longer line is dropped
				line = append(line, more...)
			}
		}
		if len(line) > 0 {
			if _, err := stdout.Write(append(bytes.TrimSuffix(line, []byte("\n")), '\n')); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// logLines passes lines to fn.
type logLines struct {
	since  time.Time
	fn     func(at time.Time, stderr bool, line string) error
	failed error
}

// logStream is one of a container's two output streams. Each Write is one engine message: a timestamp, a space, and all
// or part of a line. Only the last part ends in a line feed.
type logStream struct {
	to     *logLines
	stderr bool
	at     time.Time // timestamp of the incomplete line
	text   []byte
}

func (s *logStream) Write(b []byte) (int, error) {
	stamp, text, found := bytes.Cut(b, []byte(" "))
	at, err := time.Parse(time.RFC3339Nano, string(stamp))
	if err != nil || !found {
		return 0, errs.New(errs.DockerError, "a container log line has no timestamp: %q", errs.Clip(string(b)))
	}
	if len(s.text) == 0 {
		s.at = at
	}
	s.text = append(s.text, text...)
	if bytes.HasSuffix(text, []byte("\n")) {
		return len(b), s.flush()
	}
	if len(s.text) < engine.MaxLineBytes {
		return len(b), nil
	}
	cut := engine.SplitPoint(string(s.text))
	rest := s.text[cut:]
	s.text = s.text[:cut]
	err = s.flush()
	s.at, s.text = at, append(s.text, rest...)
	return len(b), err
}

// flush emits the buffered line.
func (s *logStream) flush() error {
	if len(s.text) == 0 {
		return nil
	}
	line := string(bytes.TrimRight(s.text, "\r\n"))
	s.text = s.text[:0]
	if !s.at.Before(s.to.since) {
		s.to.failed = s.to.fn(s.at, s.stderr, line)
	}
	return s.to.failed
}
