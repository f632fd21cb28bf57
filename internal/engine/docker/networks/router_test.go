package networks

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
)

func TestGuardErrorHasAHintOnlyOnARootlessEngine(t *testing.T) {
	for option, hinted := range map[string]bool{"name=rootless": true, "name=userns": false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"SecurityOptions":[%q]}`, option)
		}))
		defer server.Close()
		cli, err := daemon.Open(t.Context(), engine.Config{Host: "tcp://" + server.Listener.Addr().String(), Lazy: true})
		if err != nil {
			t.Fatal(err)
		}
		br, failed := New(cli, nil, nil), errs.New(errs.DockerError, "the guard exited")
		if err := br.withRootlessHint(t.Context(), failed); !errors.Is(err, failed) || strings.Contains(err.Error(), "DETACH_NETNS=false") != hinted {
			t.Errorf("%s: %v", option, err)
		}
		if err := br.withRootlessHint(t.Context(), nil); err != nil {
			t.Errorf("%s: %v", option, err)
		}
	}
}
