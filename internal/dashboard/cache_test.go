package dashboard

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"kontiki/errs"
)

func TestSharedReadSurvivesAPanic(t *testing.T) {
	var r sharedRead[int]
	for _, client := range []*apiClient{{token: "secret"}, {token: "session", tokenID: "t1"}} {
		v := &request{Request: httptest.NewRequest(http.MethodGet, "/", nil), server: &server{}, api: client}
		if _, err := r.get(v, func(*apiClient, context.Context) (int, error) { panic("broken") }); errs.CodeOf(err) != errs.Internal {
			t.Errorf("got %v, want an internal error", err)
		}
		if got, err := r.get(v, func(*apiClient, context.Context) (int, error) { return 7, nil }); got != 7 || err != nil {
			t.Fatalf("got %d, %v", got, err)
		}
	}
}
