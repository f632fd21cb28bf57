package ingress

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"testing"

	"kontiki/fsm"
)

// connected returns both ends of a connection. The server end is wrapped like an accepted user connection.
func connected(t *testing.T) (ours *conn, user net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if user, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = user.Close() })
	accepted, err := Listener(l, nil).Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = accepted.Close() }) // a test may have closed it
	return accepted.(*conn), user
}

func TestPartialWritesAreCoalesced(t *testing.T) {
	c, user := connected(t)
	c.hold()
	for _, part := range []string{"header ", "page"} {
		if n, err := io.WriteString(c, part); n != len(part) || err != nil {
			t.Fatal(n, err)
		}
	}
	if got := c.join.Buffered(); got != len("header page") {
		t.Errorf("%d bytes wait", got)
	}
	if err := c.release(); err != nil {
		t.Fatal(err)
	}
	_, _ = io.WriteString(c, "!") // sent immediately
	got := make([]byte, len("header page!"))
	if _, err := io.ReadFull(user, got); err != nil || string(got) != "header page!" {
		t.Errorf("the user reads %q, %v", got, err)
	}
}

// The server treats a buffered response as sent. It must not write the next response after a partial one.
func TestConnectionThatStopsReadingIsClosed(t *testing.T) {
	c, _ := connected(t)
	c.hold()
	_, _ = io.WriteString(c, "page")
	if err := c.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if c.release() == nil {
		t.Error("nothing is said")
	}
	if _, err := c.Read(make([]byte, 1)); err == nil || err == io.EOF {
		t.Errorf("the connection is open: %v", err)
	}
}

func TestResponsesOfAllSizesArriveIntact(t *testing.T) {
	w := level5(t, "n1")
	n := w.nodes("n1")["n1"]
	page := bytes.Repeat([]byte("0123456789abcdef"), 8<<10)
	n.site.add(w.deploy("shop", fsm.PhaseActive, "n1"))
	n.site.handle = func(w http.ResponseWriter, r *http.Request, _ string) {
		size := len(r.URL.Path) << 9
		_, _ = w.Write(page[:size/3])
		_, _ = w.Write(page[size/3 : size])
		_, _ = io.Copy(w, io.LimitReader(bytes.NewReader(page[size:]), 100))
	}
	plain, secure := n.listen(t, "127.0.0.0/8")
	for scheme, addr := range map[string]string{"http": plain, "https": secure} {
		c := browser(t, addr, nil)
		for path := "/"; len(path) < 100; path += "abcdefg" {
			if got := body(t, browse(t, c, scheme+"://"+shop+path)); got != string(page[:len(path)<<9+100]) {
				t.Fatalf("%s: %d bytes in place of %d", scheme, len(got), len(path)<<9+100)
			}
		}
	}
}
