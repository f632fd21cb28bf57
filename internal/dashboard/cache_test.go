package dashboard

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestAFinishedRoundIsForgotten(t *testing.T) {
	var r rounds[int]
	for _, client := range []*apiClient{{token: "secret"}, {token: "session", tokenID: "t1"}} {
		v := &visit{Request: httptest.NewRequest(http.MethodGet, "/", nil), ask: client}
		if got, err := r.get(v, func(*apiClient) (int, error) { return 7, nil }); got != 7 || err != nil {
			t.Fatalf("got %d, %v", got, err)
		}
	}
	if len(r.last) > 0 {
		t.Errorf("%d finished rounds are kept", len(r.last))
	}
}
