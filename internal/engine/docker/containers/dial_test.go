package containers

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/go-connections/nat"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
)

func TestDialUsesTheContainersAddress(t *testing.T) {
	testtier.Slow(t)
	e := openSupervisor(t, "")
	e.Limits.Route = time.Minute // a busy engine must not cause the fallback to the published port
	p := daemon.App("shop", fsm.NewID())
	b := daemon.Blueprint{Part: p, Name: e.ContainerName(p),
		Config: &container.Config{Image: dockertest.Load(t, "", dockertest.Image{Ports: []string{"8080/tcp"}, Labels: map[string]string{"test": p.Deployment}}), Labels: e.Labels(p)},
		Host:   &container.HostConfig{PortBindings: nat.PortMap{"8080/tcp": {{HostIP: "127.0.0.1"}}}}}
	id, err := e.CreateContainer(t.Context(), b, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.API.ContainerRemove(context.Background(), id, container.RemoveOptions{Force: true}) })
	want := Desired{Blueprint: b, Limit: time.Minute, Ready: func(ctx context.Context, c container.InspectResponse) error {
		return checkResponds(ctx, daemon.Published(c))
	}}
	c, err := e.Run(t.Context(), want)
	if err == nil {
		c, err = e.await(t.Context(), want, c)
	}
	if err != nil {
		t.Fatal(err)
	}
	port, inside := strings.TrimPrefix(daemon.Published(c), "http://"), e.InternalAddress(c)
	expect := func(when, want string) {
		t.Helper()
		conn, err := e.Dial(t.Context(), p.Project, p.Deployment, port)
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		defer conn.Close()
		if got := conn.RemoteAddr().String(); got != want {
			t.Errorf("%s: connected to %s, want %s", when, got, want)
		}
	}
	expect("running", inside)

	waiting, err := e.Dial(t.Context(), p.Project, p.Deployment, port)
	if err != nil {
		t.Fatal(err)
	}
	defer waiting.Close()

	cached, _ := e.cacheOf(p)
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
	if err := e.API.NetworkDisconnect(t.Context(), "bridge", id, true); err != nil {
		t.Fatal(err)
	}
	direct.address = other.Addr().String()
	cache.current = &direct
	_, err = e.Dial(t.Context(), p.Project, p.Deployment, port)
	if op := (*net.OpError)(nil); !errors.As(err, &op) || op.Op != "dial" || !errors.Is(err, errPortMoved) {
		t.Errorf("after its address was reused: got %v", err)
	}

	e.InvalidateEndpoint(p) // as the event does
	_ = waiting.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := waiting.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("a connection to the disconnected container: got %v, want EOF", err)
	}
}
