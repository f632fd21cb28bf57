package containers

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"kontiki/errs"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
)

// LogOptions selects lines of a container's output.
type LogOptions struct {
	Since  time.Time
	Tail   int  // number of lines from the end; 0 for all
	Follow bool // continue until the container exits or ctx is done; neither is an error
}

// Tail returns the last output lines of the deployment's container, oldest first, or no lines if there is no container.
func (sv *Supervisor) Tail(ctx context.Context, project, deployment string, most int) (lines []string, err error) {
	found, err := sv.ContainersOf(ctx, daemon.App(project, deployment))
	for _, c := range found {
		err := sv.ReadLogs(ctx, c.ID, LogOptions{}, func(_ time.Time, _ bool, line string) error {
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

// ReadLogs calls fn for each line of a container's output, and returns any error from fn. Lines come in the engine's order,
// so stdout and stderr lines may not be interleaved as they were written.
func (sv *Supervisor) ReadLogs(ctx context.Context, id string, opts LogOptions, fn func(at time.Time, stderr bool, line string) error) error {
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
	late := time.AfterFunc(sv.Limits.Call, cancel) // limits only the wait for the response to start
	r, err := sv.API.ContainerLogs(opening, id, request)
	if !late.Stop() && ctx.Err() == nil {
		if err == nil {
			err = errors.Join(context.DeadlineExceeded, r.Close())
		}
		return errs.New(errs.DockerTimeout, "failed to %s: no response within %s: %w", action, sv.Limits.Call, err)
	}
	if err != nil {
		return daemon.WrapError(action, err)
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
	return daemon.WrapError(action, err)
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

// ReadOutput implements engine.Engine.
func (sv *Supervisor) ReadOutput(ctx context.Context, id string, since time.Time, fn func(at time.Time, stderr bool, line string) error) error {
	err := sv.ReadLogs(ctx, id, LogOptions{Since: since}, fn)
	if cerrdefs.IsNotFound(err) || cerrdefs.IsConflict(err) { // a conflict means that it is being removed, after its output was saved
		return errs.New(errs.NotFound, "container %s does not exist: %w", id, err)
	}
	return err
}

// keepOutput passes the last output of a stopped container to Config.SaveOutput. It is safe to repeat, and delays the
// removal only briefly: the container is removed even if the engine or the disk fails to save the output.
func (sv *Supervisor) keepOutput(ctx context.Context, p daemon.Part, id string, grace time.Duration) {
	if sv.Config.SaveOutput == nil || p.Role != daemon.RoleApp && p.Role != daemon.RoleJob {
		return
	}
	limit := sv.Limits.Output
	// Shorten the timeout for a forced removal, because canceling a deployment must finish within a second.
	if grace == 0 {
		limit = min(limit, sv.Limits.ForcedOutput)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var last lastLines
	err := sv.ReadLogs(ctx, id, LogOptions{Tail: engine.MaxSavedLines}, last.add)
	if cerrdefs.IsNotFound(err) {
		return
	}
	if err == nil && len(last.lines) > 0 {
		err = sv.Config.SaveOutput(ctx, engine.FinalOutput{Project: p.Project, Deployment: p.Deployment, Container: id, Lines: last.lines})
	}
	if err != nil {
		sv.Config.Logger.Warn("cannot save the last output of a removed container", p.Attrs("container", id, "error", err)...)
	}
}

// lastLines collects lines and discards the oldest beyond the limits.
type lastLines struct {
	lines []engine.Line
	bytes int
}

func (l *lastLines) add(at time.Time, stderr bool, text string) error {
	l.lines, l.bytes = append(l.lines, engine.Line{At: at, Stderr: stderr, Text: text}), l.bytes+len(text)
	for len(l.lines) > engine.MaxSavedLines || l.bytes > engine.MaxSavedBytes {
		l.bytes -= len(l.lines[0].Text)
		l.lines[0].Text = ""
		l.lines = l.lines[1:]
	}
	return nil
}

// lastLines returns the end of a container's output.
func (sv *Supervisor) lastLines(ctx context.Context, id string) string {
	var output strings.Builder
	ctx, cancel := context.WithTimeout(ctx, sv.Limits.Call)
	defer cancel()
	err := sv.ReadLogs(ctx, id, LogOptions{Tail: 10}, func(_ time.Time, _ bool, line string) error {
		_, err := output.WriteString(line + "\n")
		return err
	})
	if err != nil {
		fmt.Fprintf(&output, "(%v)", err)
	}
	return TruncateOutput(output.String())
}

// maxOutput is the maximum number of output bytes included in an error.
const maxOutput = 2000

// TruncateOutput returns at most the last maxOutput bytes of a text. It drops a line or word that the limit cuts, because part
// of a secret would not be masked.
func TruncateOutput(text string) string {
	text = strings.TrimSpace(text)
	if len(text) > maxOutput {
		text = text[len(text)-maxOutput:]
		if _, lines, found := strings.Cut(text, "\n"); found {
			text = lines
		} else {
			text = text[strings.IndexAny(text, " \t,\"")+1:]
		}
		text = "…" + strings.ToValidUTF8(text, "")
	}
	return text
}

// TailBuffer keeps only the end of what is written, because a check's output is unbounded.
type TailBuffer struct{ kept []byte }

func (b *TailBuffer) Write(p []byte) (int, error) {
	const most = maxOutput + utf8.UTFMax // keep more than TruncateOutput returns, so that it detects the truncation
	b.kept = append(b.kept, p[max(0, len(p)-most):]...)
	if extra := len(b.kept) - most; extra > 0 {
		b.kept = b.kept[:copy(b.kept, b.kept[extra:])]
	}
	return len(p), nil
}

func (b *TailBuffer) String() string { return string(b.kept) }
