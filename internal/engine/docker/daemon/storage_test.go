package daemon

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/errs"
	"kontiki/internal/engine"
)

func TestAnEngineWithoutItsDiskIsUnavailable(t *testing.T) {
	dir, err := os.MkdirTemp("", "") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	l, err := net.Listen("unix", filepath.Join(dir, "socket"))
	if err != nil {
		t.Fatal(err)
	}
	var root, unmounted atomic.Value
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"DockerRootDir": %q}`, root.Load()) })}
	server.SetKeepAlivesEnabled(false) // as if the engine restarted after each request
	go server.Serve(l)
	defer server.Close()
	cli, err := Open(t.Context(), engine.Config{Host: "unix://" + l.Addr().String(), Lazy: true, CheckStorage: func(dir string) error {
		if dir == unmounted.Load() {
			return errs.New(errs.Conflict, "is not mounted").WithHint("mount it")
		}
		return errs.New(errs.DiskFull, "cannot record it")
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer cli.API.Close()
	for _, c := range []struct {
		root, unmounted string
		refused         bool
	}{{"/old", "/old/volumes", true}, {"/old", "", false}, {"/old", "/old/volumes", true}, {"/new", "/old/volumes", false}} {
		root.Store(c.root)
		unmounted.Store(c.unmounted)
		_, err := cli.Platform(t.Context())
		if (err != nil) != c.refused || c.refused && !strings.Contains(errs.From(err).Message, "is not mounted; stop Docker and mount it") {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
