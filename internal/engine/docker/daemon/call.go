package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"

	"kontiki/errs"
	"kontiki/internal/base/watchdog"
)

// CallWithin runs one engine call with a timeout. The error wraps the engine's and has the code DockerTimeout, DiskFull or
// DockerError.
func CallWithin(ctx context.Context, limit time.Duration, action string, f func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := f(limited)
	switch {
	case err == nil:
		return nil
	case limited.Err() != nil && ctx.Err() == nil:
		return errs.New(errs.DockerTimeout, "failed to %s: no response within %s: %w", action, limit, err).
			WithHint("check that Docker is working: docker info")
	}
	return WrapError(action, err)
}

// WrapError wraps an engine error with the matching code and hint.
func WrapError(action string, err error) error {
	if e, unmounted := errors.AsType[storageError](err); unmounted { // status shows only the message
		return errs.New(errs.DockerError, "%w", e)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return errs.New(errs.DockerTimeout, "failed to %s: %w", action, err).WithHint("check that Docker is working: docker info")
	case client.IsErrConnectionFailed(err):
		return errs.New(errs.DockerError, "failed to %s: %w", action, err).WithHint("start Docker: systemctl start docker")
	case strings.Contains(err.Error(), "imum supported API version"): // a minimum or maximum; the client negotiates its version only once
		return errs.New(errs.DockerError, "Docker was upgraded or downgraded, and no longer supports the API version in use; restart Kontiki on this node: %w", err)
	case strings.Contains(err.Error(), "no space left on device"): // the engine has no error code for a full disk
		return errs.New(errs.DiskFull, "failed to %s: %w", action, err).WithHint("free disk space in Docker's data directory; to see what uses it: docker system df")
	}
	return errs.New(errs.DockerError, "failed to %s: %w", action, err)
}

// Call runs one engine call with the default timeout; see CallWithin.
func (cli *Client) Call(ctx context.Context, action string, f func(context.Context) error) error {
	return CallWithin(ctx, cli.Limits.Call, action, f)
}

// Query is like Call, for a request that returns a value.
func Query[T any](ctx context.Context, e *Client, action string, f func(context.Context) (T, error)) (out T, err error) {
	err = e.Call(ctx, action, func(ctx context.Context) (err error) {
		out, err = f(ctx)
		return err
	})
	return out, err
}

// Hijack calls one of the Docker client's attach methods. Those ignore ctx while they wait for the engine's response; Hijack does not.
func Hijack[Options any](ctx context.Context, attach func(context.Context, string, Options) (types.HijackedResponse, error), id string, o Options) (types.HijackedResponse, error) {
	var conn types.HijackedResponse
	done := make(chan error)
	go func() {
		var err error
		conn, err = attach(ctx, id, o)
		select {
		case done <- err:
		case <-ctx.Done():
			if err == nil {
				conn.Close()
			}
		}
	}()
	select {
	case err := <-done:
		return conn, err
	case <-ctx.Done():
		return types.HijackedResponse{}, ctx.Err()
	}
}

// IgnoreNotFound returns nil if err says that the object does not exist, and otherwise err.
func IgnoreNotFound(err error) error {
	if cerrdefs.IsNotFound(err) {
		return nil
	}
	return err
}

// ListVolumes lists the volumes that match args. what describes them in an error.
func (cli *Client) ListVolumes(ctx context.Context, what string, args filters.Args) ([]*volume.Volume, error) {
	listed, err := Query(ctx, cli, "list "+what, func(ctx context.Context) (volume.ListResponse, error) {
		return cli.API.VolumeList(ctx, volume.ListOptions{Filters: args})
	})
	return listed.Volumes, err
}

// CheckListening returns an error unless the engine responds on a new connection. An engine that shuts down stops listening before it
// stops its containers, but older versions keep responding on the existing connections.
func (cli *Client) CheckListening(ctx context.Context) error {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return cli.API.Dialer()(ctx) } // includes TLS
	api, err := client.NewClientWithOpts(client.WithHost(cli.Host()), client.WithDialContext(dial))
	if err != nil {
		return err
	}
	defer api.Close()
	_, err = Query(ctx, cli, "reach the Docker engine", api.Ping)
	return err
}

// EngineTime returns the time of the engine's clock, in RFC 3339 format.
func (cli *Client) EngineTime(ctx context.Context) (string, error) {
	info, err := Query(ctx, cli, "read the engine's time", cli.API.Info)
	return info.SystemTime, err
}

// PastEvents calls each for the events in the engine's buffer that match opts, which must have an end time.
func (cli *Client) PastEvents(ctx context.Context, limit time.Duration, opts events.ListOptions, each func(events.Message)) error {
	return CallWithin(ctx, limit, "read the engine's past events", func(ctx context.Context) error {
		for messages, failed := cli.API.Events(ctx, opts); ; {
			select {
			case m := <-messages:
				each(m)
			case err := <-failed:
				if errors.Is(err, io.EOF) {
					return nil
				}
				return err
			}
		}
	})
}

// Message is one line of the engine's response to a pull, load, import or build.
type Message struct {
	ID       string `json:"id"` // layer ID
	Status   string `json:"status"`
	Stream   string `json:"stream"` // output of a load
	Progress struct {
		Current int64 `json:"current"`
		Total   int64 `json:"total"`
	} `json:"progressDetail"`
	Error string `json:"error"`
}

// ReadMessages calls each for every message in the response. It returns an error that the stream reports.
func ReadMessages(r io.Reader, each func(Message)) error {
	for lines := json.NewDecoder(r); ; {
		var m Message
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

// Transfer runs a call that times out only if it stops making progress. It returns the same error codes as call.
// The engine is silent while it packs or unpacks an image, so the timeout grows with size, the image's bytes.
func (cli *Client) Transfer(ctx context.Context, action string, size int64, f func(context.Context, *watchdog.Watchdog) error) error {
	const slowDisk = 20 << 20 // bytes per second
	idle := cli.Limits.Idle + time.Duration(size/slowDisk)*time.Second
	watched, dog := watchdog.New(ctx, idle)
	defer dog.Stop()
	err := f(watched, dog)
	if err != nil && dog.Expired() {
		return errs.New(errs.DockerTimeout, "failed to %s: no progress for %s: %w", action, idle, err).
			WithHint("check that Docker is working: docker info")
	}
	return WrapError(action, err)
}

// Concurrently calls f for 0 to n-1, at most limit at a time, and waits for all calls.
func Concurrently(n, limit int, f func(i int)) {
	slots := make(chan struct{}, limit)
	var wg sync.WaitGroup
	for i := range n {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			f(i)
		})
	}
	wg.Wait()
}
