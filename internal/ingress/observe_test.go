package ingress

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

func TestRequestsAreObservedAndLogged(t *testing.T) {
	w := newWorld(t, "n1")
	id := w.deploy("shop", fsm.PhaseActive, "n1")
	path := filepath.Join(t.TempDir(), "access.log")
	accessLog, err := OpenAccessLog(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	local := newSite(id)
	local.handle = func(w http.ResponseWriter, r *http.Request, _ string) {
		switch r.URL.Path {
		case "/abort":
			panic(http.ErrAbortHandler)
		case "/missing":
			w.WriteHeader(http.StatusNotFound)
		default:
			_, _ = io.WriteString(w, "hello")
		}
	}
	var observed []string
	g := New(Config{NodeID: "n1", States: w.fsm, Local: local, AccessLog: accessLog, Logger: slog.New(slog.DiscardHandler),
		Observe: func(project string, status int, _ time.Duration) {
			observed = append(observed, fmt.Sprint(project, " ", status))
		}})
	send := func(host, target string) {
		defer func() { _ = recover() }() // like the server
		r := httptest.NewRequest(http.MethodGet, target, nil)
		r.Host = host
		g.Handler().ServeHTTP(httptest.NewRecorder(), r)
	}
	send(shop, "/a%0Ab?token=secret")
	accessLog.Flush()
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	send(shop, "/missing")
	send(shop, "/abort")
	send("unknown.example", "/")
	g.Close()
	if want := []string{"shop 200", "shop 404", "shop 499"}; !slices.Equal(observed, want) {
		t.Errorf("observed %q, want %q", observed, want)
	}

	rotated, _ := os.ReadFile(path + ".1")
	var got accessEntry
	if err := json.Unmarshal(rotated, &got); err != nil || strings.Contains(string(rotated), "secret") {
		t.Fatalf("the rotated log has %s: %v", rotated, err)
	}
	want := accessEntry{Time: got.Time, Duration: got.Duration, Client: "192.0.2.1", Method: "GET", Host: shop, Path: "/a%0Ab", Protocol: "HTTP/1.1",
		Status: 200, Bytes: 5, Project: "shop", Deployment: id, Node: "n1"}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if current, _ := os.ReadFile(path); strings.Count(string(current), "\n") != 2 {
		t.Errorf("the new log has %s", current)
	}
}

func TestAccessLogMustBeWritable(t *testing.T) {
	_, err := OpenAccessLog(filepath.Join(t.TempDir(), "missing", "access.log"), nil)
	if err == nil || errs.From(err).Field != "access_log" {
		t.Errorf("got %v", err)
	}
}
