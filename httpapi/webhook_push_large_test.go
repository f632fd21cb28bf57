package httpapi_test

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

// Anyone can start a large delivery. One that stalls must not block others.
func TestSlowDeliveriesDoNotKeepLargeOnesOut(t *testing.T) {
	testtier.Slow(t)
	g := hooked(t, 1)
	for range 4 {
		conn, err := net.Dial("tcp", strings.TrimPrefix(g.replicas[0].url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		if _, err := fmt.Fprint(conn, "POST /hooks/app HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 2000000\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		if line, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(line, "100 Continue") { // the body is being read
			t.Fatalf("%q, %v", line, err)
		}
	}
	body := pushBody("refs/heads/main", commitA)
	body += strings.Repeat(" ", 25<<20-len(body))
	if status, made, e := g.deliver(t, 0, "app", body, github(body, "large")...); status != http.StatusAccepted || made.Deployment == "" {
		t.Errorf("%d %+v", status, e)
	}
	body += " "
	req, err := http.NewRequestWithContext(t.Context(), "POST", g.replicas[0].url+"/hooks/app", struct{ *strings.Reader }{strings.NewReader(body)})
	if err != nil {
		t.Fatal(err)
	}
	res, err := http.DefaultTransport.RoundTrip(req) // no Content-Length
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	if e := refusal(t, res); e.Code != errs.TooLarge {
		t.Errorf("%+v", e)
	}
}
