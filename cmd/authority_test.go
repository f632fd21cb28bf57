package cmd

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

func TestAuthorityIsNotReplacedIfANodeGoesDownAtThePrompt(t *testing.T) {
	var down atomic.Bool
	env := respondingNode(t, func(r *http.Request) any {
		if r.Method == http.MethodPost {
			return errs.New(errs.Conflict, "received the replacement")
		}
		if down.Load() {
			return api.Authority{Nodes: []api.NodeCertifying{{ID: "n2", State: fsm.NodeLost}}}
		}
		return api.Authority{Nodes: []api.NodeCertifying{{ID: "n2", State: fsm.NodeReady}}}
	})
	for _, want := range []string{"could lock it out", "received the replacement"} { // the second plan warns of the node
		if _, messages := runAtPrompt(t.Context(), t, env, "authority replace", func() { down.Store(true) }); !strings.Contains(messages, want) {
			t.Errorf("want %q:\n%s", want, messages)
		}
	}
}
