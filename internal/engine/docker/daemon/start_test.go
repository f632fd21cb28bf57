package daemon

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/internal/engine"
)

func TestAStartIsRetriedOnlyIfTheEngineChoseAUsedPort(t *testing.T) {
	for _, c := range []struct {
		message          string
		failures, starts int32
	}{
		{"failed to bind host port for 127.0.0.1::172.17.0.2:80/tcp", 2, 3},
		{"failed to bind host port for 127.0.0.1::172.17.0.2:80/tcp", 100, maxPortAttempts},
		{"failed to bind host port for 127.0.0.1:8080:172.17.0.2:80/tcp", 2, 1},
		{"Error starting userland proxy: listen tcp4 127.0.0.1:32965: bind", 2, 3},
		{"Error starting userland proxy: listen tcp4 0.0.0.0:8080: bind", 2, 1},
	} {
		var starts atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/start") && starts.Add(1) <= c.failures {
				http.Error(w, c.message+": address already in use", http.StatusInternalServerError)
			}
		}))
		defer server.Close()
		cli, err := Open(t.Context(), engine.Config{Host: "tcp://" + server.Listener.Addr().String(), Lazy: true})
		if err != nil {
			t.Fatal(err)
		}
		if err := cli.StartContainer(t.Context(), "id"); starts.Load() != c.starts || (err == nil) != (c.starts > c.failures) {
			t.Errorf("%+v: %d starts, %v", c, starts.Load(), err)
		}
	}
}
