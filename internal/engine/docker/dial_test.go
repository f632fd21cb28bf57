package docker

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

func TestDialUsesTheContainersAddress(t *testing.T) {
	t.Parallel()
	e := open(t)
	e.limits.route = time.Minute // a busy engine must not cause the fallback to the published port
	d := e.deploy(t, serving)
	inst := e.ensureApp(t, d, nil)
	port, inside := strings.TrimPrefix(inst.Endpoint, "http://"), e.inside(e.onlyApp(t))
	expect := func(when, want string) {
		t.Helper()
		conn, err := e.Dial(t.Context(), d.Project, d.ID, port)
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		defer conn.Close()
		if got := conn.RemoteAddr().String(); got != want {
			t.Errorf("%s: connected to %s, want %s", when, got, want)
		}
	}
	if rec, err := e.get(d, "/"); err != nil {
		t.Fatal(rec, err)
	}
	expect("running", inside)

	waiting, err := e.Dial(t.Context(), d.Project, d.ID, port)
	if err != nil {
		t.Fatal(err)
	}
	defer waiting.Close()

	cached, _ := e.cacheOf(application(d.Project, d.ID))
	cache := &cached.direct
	direct := *cache.current
	cache.current = &route{published: port, address: "127.0.0.1:0", link: direct.link}
	expect("its address is unreachable", port)

	// The container is disconnected, and another server gets its address before the node sees the event.
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := e.api.NetworkDisconnect(t.Context(), "bridge", inst.Container, true); err != nil {
		t.Fatal(err)
	}
	direct.address = other.Addr().String()
	cache.current = &direct
	_, err = e.Dial(t.Context(), d.Project, d.ID, port)
	if op := (*net.OpError)(nil); !errors.As(err, &op) || op.Op != "dial" || !errors.Is(err, errPortMoved) {
		t.Errorf("after its address was reused: got %v", err)
	}

	e.invalidateEndpoint(application(d.Project, d.ID)) // as the event does
	_ = waiting.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := waiting.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("a connection to the disconnected container: got %v, want EOF", err)
	}
}
