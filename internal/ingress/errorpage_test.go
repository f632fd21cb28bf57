package ingress

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"regexp"
	"sync"
	"testing"
)

// rejections is the log of all test nodes.
var rejections = &rejectionLog{Handler: slog.DiscardHandler}

// rejectionLog records logged errors by request ID.
type rejectionLog struct {
	slog.Handler
	errors sync.Map
}

func (l *rejectionLog) Enabled(context.Context, slog.Level) bool { return true }

func (l *rejectionLog) Handle(_ context.Context, r slog.Record) error {
	attrs := map[string]string{}
	for a := range r.Attrs {
		attrs[a.Key] = a.Value.String()
	}
	l.errors.Store(attrs["request_id"], attrs["error"])
	return nil
}

var operatorDetail = regexp.MustCompile(`(?i)project|deployment|kontiki|shop|limits\.`)

// logged checks that a JSON error response is neutral, and returns the error that was logged for it.
func logged(t *testing.T, response []byte) string {
	t.Helper()
	var p problem
	if err := json.Unmarshal(response, &p); err != nil {
		t.Fatal(err)
	}
	if operatorDetail.Match(response) {
		t.Errorf("a visitor sees details for operators: %s", response)
	}
	text, _ := rejections.errors.Load(p.Error.RequestID)
	s, _ := text.(string)
	return s
}

// refused returns the status of an error response and the error that was logged for it.
func refused(t *testing.T, res *http.Response) (int, string) {
	t.Helper()
	return res.StatusCode, logged(t, []byte(body(t, res)))
}
