package cmd

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestSwitchWithoutATerminalIsRefusedBeforeTheRecovery(t *testing.T) {
	for flags, refused := range map[string]bool{"--switch": true, "--switch --yes": false, "": false} {
		var recovering atomic.Bool
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/recover") {
				recovering.Store(true)
			}
			http.Error(w, `{"error":{"code":"conflict","message":"no WAL archive"}}`, http.StatusConflict)
		}))
		code, _, messages := cmdline{args: strings.Fields("db restore shop --at latest --server " + node.URL + " " + flags)}.run(t)
		node.Close()
		if recovering.Load() == refused || (code == cli.ExitUsage && strings.Contains(messages, "add --yes")) != refused {
			t.Errorf("%q: recovery requested: %t, exit code %d:\n%s", flags, recovering.Load(), code, messages)
		}
	}
}
