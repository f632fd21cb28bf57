package docker

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/internal/engine"
)

func TestABuildIsCancelledWhileTheEngineIsSilent(t *testing.T) {
	t.Parallel()
	real := realEngine(t)
	for _, path := range []string{"/session", "/grpc"} {
		t.Run(path, func(t *testing.T) {
			free := make(chan struct{})
			defer close(free)
			asked := make(chan struct{}, 100)
			f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != path {
					real.ServeHTTP(w, r)
					return
				}
				asked <- struct{}{}
				select {
				case <-r.Context().Done(): // the connection has ended
				case <-free:
				}
			})
			e := open(t, func(c *engine.Config) { c.Host = f.host() })
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			ended := make(chan error, 1)
			go func() {
				_, err := e.Build(ctx, tree(t, "FROM scratch\nCOPY app /app\n", nil), (&lines{}).progress)
				ended <- err
			}()
			<-asked
			cancel()
			select {
			case err := <-ended:
				if !errors.Is(err, context.Canceled) {
					t.Errorf("error is %v", err)
				}
			case <-time.After(2 * time.Minute):
				t.Fatal("the build goes on")
			}
		})
	}
}

// On Docker 20.10, BuildKit can hang while containers keep running.
func TestSystemBuildTimesOutWhenBuildKitHangs(t *testing.T) {
	t.Parallel()
	real := realEngine(t)
	free := make(chan struct{})
	defer close(free)
	f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/grpc" {
			real.ServeHTTP(w, r)
			return
		}
		select {
		case <-r.Context().Done(): // the connection has ended
		case <-free:
		}
	})
	e := open(t, func(c *engine.Config) { c.Host = f.host() })
	e.Limits.Idle = time.Second
	_, err := e.Build(t.Context(), tree(t, "FROM scratch\nCOPY app /app\n", nil), (&lines{}).progress)
	if errs.CodeOf(err) != errs.DockerTimeout || !strings.Contains(err.Error(), "BuildKit made no progress for 1s") {
		t.Errorf("error is %v", err)
	}
}
