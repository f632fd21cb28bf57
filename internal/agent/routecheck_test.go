package agent

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestFirstReplyTellsHTTPFromOtherProtocols(t *testing.T) {
	web := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the request reached the application") }))
	defer web.Close()
	if got := firstReply(t.Context(), web.URL, "shop"); got != httpReply {
		t.Errorf("an HTTP server replies %q", got)
	}
	for _, greeting := range []string{"SSH-2", ""} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go func() {
			if conn, err := l.Accept(); err == nil {
				_, _ = conn.Read(make([]byte, 1024))
				_, _ = conn.Write([]byte(greeting))
				_ = conn.Close()
			}
		}()
		if got := firstReply(t.Context(), "http://"+l.Addr().String(), "shop"); got != greeting {
			t.Errorf("got %q, want %q", got, greeting)
		}
	}
}
