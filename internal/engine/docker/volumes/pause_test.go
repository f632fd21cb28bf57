package volumes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/internal/base/iofunc"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/volume"
)

func TestSetFrozenFindsTheCgroup(t *testing.T) {
	for _, c := range []struct{ marker, file, other, frozen, thawed string }{
		{"tasks", "freezer/docker/abc/freezer.state", "freezer/docker/ab/freezer.state", "FROZEN", "THAWED"},
		{"tasks", "freezer/system.slice/docker-abc.scope/freezer.state", "cpu/docker/abc/freezer.state", "FROZEN", "THAWED"},
		{"cgroup.controllers", "system.slice/docker-abc.scope/cgroup.freeze", "system.slice/docker-0abc.scope/cgroup.freeze", "1", "0"},
		{"cgroup.controllers", "docker/abc/cgroup.freeze", "docker/cgroup.freeze", "1", "0"},
	} {
		root := t.TempDir()
		for _, name := range []string{c.marker, c.file, c.other} {
			path := filepath.Join(root, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		for frozen, want := range map[bool]string{true: c.frozen, false: c.thawed} {
			err := SetFrozen(root, "abc", frozen)
			got, _ := os.ReadFile(filepath.Join(root, c.file))
			other, _ := os.ReadFile(filepath.Join(root, c.other))
			if err != nil || string(got) != want || len(other) > 0 {
				t.Errorf("%s contains %q, want %q; %s contains %q: %v", c.file, got, want, c.other, other, err)
			}
		}
		if SetFrozen(root, "missing", false) == nil {
			t.Error("a missing container was thawed")
		}
	}
}

// A lease can expire before a slow engine has paused the container. Callers tell from the error that the limit was the cause.
func TestSlowPauseReportsTheExpiredLease(t *testing.T) {
	ctx, expire := context.WithCancelCause(t.Context())
	defer expire(nil)
	cgroups := t.TempDir()
	state := filepath.Join(cgroups, "freezer", "abc", "freezer.state")
	if err := os.MkdirAll(filepath.Dir(state), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(state, 0o600); err != nil {
		t.Fatal(err)
	}
	thaws, err := os.OpenFile(state, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer thaws.Close()
	expired := volume.ErrPauseLimit
	stub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/pause") {
			expire(expired)
			_, _ = thaws.Read(make([]byte, 1)) // respond only after the container has been thawed
		}
		_, _ = io.WriteString(w, "{}")
	}))
	defer stub.Close()
	cli, err := daemon.Open(t.Context(), engine.Config{Host: "tcp://" + stub.Listener.Addr().String(), Lazy: true})
	if err != nil {
		t.Fatal(err)
	}
	defer cli.API.Close()
	_, err = Freezer{New(cli, nil), "", cgroups}.pause(ctx, []string{"abc"})
	if !errors.Is(err, expired) || strings.Contains(err.Error(), "\n") {
		t.Errorf("got %v, want one line that names the expired lease", err)
	}
}

func TestInputRenewsThePauseLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, renew := io.Pipe()
		defer renew.Close()
		ctx, cancel := withLease(t.Context(), time.Minute, in)
		defer cancel()
		start := time.Now()
		time.Sleep(50 * time.Second)
		if _, err := renew.Write([]byte{'\n'}); err != nil {
			t.Fatal(err)
		}
		<-ctx.Done()
		if got := time.Since(start); got != 110*time.Second {
			t.Errorf("the lease expired after %s", got)
		}
	})
}

func TestAPauseFailsIfItsContainerIsStopped(t *testing.T) {
	for name, c := range map[string]struct {
		pause int    // the status of the response to the pause request
		state string // at the end of the pause; "" if the container has exited
		fails bool
	}{
		"still paused":     {http.StatusNoContent, "paused", false},
		"exited before":    {http.StatusConflict, "", false},
		"stopped":          {http.StatusNoContent, "", true},
		"resumed":          {http.StatusNoContent, "running", true},
		"paused elsewhere": {http.StatusConflict, "running", true},
	} {
		t.Run(name, func(t *testing.T) {
			stub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch list := strings.HasSuffix(r.URL.Path, "/containers/json"); {
				case strings.HasSuffix(r.URL.Path, "/pause"):
					w.WriteHeader(c.pause)
				case list && c.state == "":
					fmt.Fprint(w, "[]")
				case list:
					fmt.Fprintf(w, `[{"State": %q}]`, c.state)
				default:
					fmt.Fprint(w, `{"State": {}, "Config": {}, "NetworkSettings": {}}`)
				}
			}))
			defer stub.Close()
			t.Setenv("DOCKER_HOST", "tcp://"+stub.Listener.Addr().String())
			in, release := io.Pipe()
			defer release.Close()
			out := iofunc.Writer(func(b []byte) (int, error) { return len(b), release.Close() })
			err := HoldPaused(t.Context(), Pause{Containers: []string{"abc"}, Lease: time.Minute}, in, out)
			if (err != nil) != c.fails || c.fails && !strings.Contains(err.Error(), "resumed or stopped") {
				t.Errorf("got %v, want a failure: %t", err, c.fails)
			}
		})
	}
}
