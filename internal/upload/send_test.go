package upload

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/internal/blob/chunk"
)

func TestResendingAllChunksKeepsTheIdempotencyKey(t *testing.T) {
	keys := make(chan string, 2)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var reply any = api.Chunks{MaxSize: 1 << 30}
		if r.Method == http.MethodPost {
			_, _ = io.Copy(io.Discard, r.Body)
			keys <- r.Header.Get(api.HeaderKey)
			reply = struct{}{}
		}
		if len(keys) == 1 {
			w.WriteHeader(http.StatusConflict)
			reply = api.ErrorBody{Error: api.Error{Error: *errs.New(errs.Conflict, "a chunk is missing").WithField(chunk.Field)}}
		}
		_ = json.NewEncoder(w).Encode(reply)
	}))
	defer server.Close()
	to, err := client.New(client.Config{Addresses: []string{server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	c := Content{Path: t.TempDir()}
	if err := errors.Join(os.WriteFile(filepath.Join(c.Path, "index.html"), make([]byte, chunk.Threshold), 0o600), c.Scan(nil)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Send(t.Context(), to, "shop", api.Deploy{}, func(Progress) {}); err != nil || len(keys) != 2 {
		t.Fatalf("%d uploads: %v", len(keys), err)
	}
	if first, second := <-keys, <-keys; first != second {
		t.Errorf("the keys are %q and %q", first, second)
	}
}
