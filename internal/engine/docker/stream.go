package docker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"kontiki/errs"
)

// message is one line of the engine's answer to a pull, load, import or build.
type message struct {
	ID       string `json:"id"` // layer
	Status   string `json:"status"`
	Stream   string `json:"stream"` // what a load says
	Progress struct {
		Current int64 `json:"current"`
		Total   int64 `json:"total"`
	} `json:"progressDetail"`
	Error string `json:"error"`
}

// messages reads the answer to its end. An error that the engine reports in it is of type engineError.
func messages(r io.Reader, each func(message)) error {
	for lines := json.NewDecoder(r); ; {
		var m message
		switch err := lines.Decode(&m); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("read the engine's answer: %w", err)
		case m.Error != "":
			return engineError(m.Error)
		}
		each(m)
	}
}

// engineError is what the engine says went wrong after it had begun to answer.
type engineError string

func (e engineError) Error() string { return string(e) }

// watch ends the context when nothing has moved for the limit. Whoever moves something calls moved; stalled reports
// whether it has come to that.
func watch(ctx context.Context, limit time.Duration) (watched context.Context, w *watchdog) {
	watched, cancel := context.WithCancel(ctx)
	w = &watchdog{limit: limit, cancel: cancel}
	w.timer = time.AfterFunc(limit, func() {
		w.stalled.Store(true)
		cancel()
	})
	return watched, w
}

type watchdog struct {
	limit   time.Duration
	timer   *time.Timer
	cancel  context.CancelFunc
	stalled atomic.Bool
}

func (w *watchdog) moved() {
	if !w.stalled.Load() {
		w.timer.Reset(w.limit)
	}
}

// rest lets time pass until something has moved.
func (w *watchdog) rest() { w.timer.Stop() }

func (w *watchdog) stop() {
	w.timer.Stop()
	w.cancel()
}

// reader tells the watchdog of what is read.
func (w *watchdog) reader(r io.Reader) io.Reader {
	return readFunc(func(b []byte) (int, error) {
		n, err := r.Read(b)
		w.moved()
		return n, err
	})
}

type readFunc func([]byte) (int, error)

func (f readFunc) Read(b []byte) (int, error) { return f(b) }

// transfer makes a call that may take as long as it moves. Its error is of the codes of call.
func (e *Engine) transfer(ctx context.Context, action string, f func(context.Context, *watchdog) error) error {
	watched, dog := watch(ctx, e.limits.idle)
	defer dog.stop()
	err := f(watched, dog)
	if err != nil && dog.stalled.Load() {
		return errs.New(errs.DockerTimeout, "%s: no progress for %s: %w", action, e.limits.idle, err).
			WithHint("check whether the engine works: docker info")
	}
	return engineFailed(action, err)
}
