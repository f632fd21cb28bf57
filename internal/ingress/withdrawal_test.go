package ingress

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"kontiki/fsm"
)

func TestWebSocketIsClosedWhenItsReplicaIsWithdrawn(t *testing.T) {
	t.Parallel()
	w, n, id := oneReplica(t, fsm.Level8)
	// The node accepts the WebSocket, and then responds to nothing.
	frozen := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		if r.Header.Get(headerNote) == "" {
			fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n%s: %s\r\n\r\n", HeaderRelease, id)
		}
		_, _ = io.Copy(io.Discard, conn) // until the other node closes the connection
	}))
	defer frozen.Close()
	n["n1"].cfg.Peers.(*network).addrs["n2"] = frozen.Listener.Addr().String()
	conn, err := net.Dial("tcp", n["n1"].users.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "GET / HTTP/1.1\r\nHost: %s\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n", shop)
	in := bufio.NewReader(conn)
	if res, err := http.ReadResponse(in, nil); err != nil || res.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("got %v, %v", res, err)
	}
	w.apply(fsm.NodeStatus{ID: "n2", State: fsm.NodeAway, Reason: "test"})
	w.place(id, "n3")
	if err := conn.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := in.ReadByte(); err != io.EOF {
		t.Errorf("the WebSocket was not closed: %v", err)
	}
}
