package docker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"kontiki/errs"
	"kontiki/internal/engine"
)

// message is one line of the engine's response to a pull, load, import or build.
type message struct {
	ID       string `json:"id"` // layer ID
	Status   string `json:"status"`
	Stream   string `json:"stream"` // output of a load
	Progress struct {
		Current int64 `json:"current"`
		Total   int64 `json:"total"`
	} `json:"progressDetail"`
	Error string `json:"error"`
}

// messages calls each for every message in the response. It returns an error that the stream reports.
func messages(r io.Reader, each func(message)) error {
	for lines := json.NewDecoder(r); ; {
		var m message
		switch err := lines.Decode(&m); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("failed to read the Docker engine's response: %w", err)
		case m.Error != "":
			return errors.New(m.Error)
		}
		each(m)
	}
}

type readFunc func([]byte) (int, error)

func (f readFunc) Read(b []byte) (int, error) { return f(b) }

// transfer runs a call that times out only if it stops making progress. It returns the same error codes as call.
func (e *Engine) transfer(ctx context.Context, action string, f func(context.Context, *engine.Watchdog) error) error {
	watched, dog := engine.NewWatchdog(ctx, e.limits.idle)
	defer dog.Stop()
	err := f(watched, dog)
	if err != nil && dog.Expired() {
		return errs.New(errs.DockerTimeout, "failed to %s: no progress for %s: %w", action, e.limits.idle, err).
			WithHint("check that Docker is working: docker info")
	}
	return engineFailed(action, err)
}
