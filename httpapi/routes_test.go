package httpapi

import (
	"maps"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

type idleNode struct {
	rest.Node
	rest.Replica
}

func (idleNode) ID() string      { return "n1" }
func (idleNode) Version() string { return "test" }

func TestEveryHandlerHasOneRoute(t *testing.T) {
	var names []string
	for _, r := range api.Routes {
		names = append(names, r.Name)
	}
	slices.Sort(names)
	_, handlers := newServer(Deps{Node: idleNode{}, Replica: idleNode{}})
	if diff := cmp.Diff(names, slices.Sorted(maps.Keys(handlers))); diff != "" {
		t.Errorf("-routes +handlers:\n%s", diff)
	}
}

// A route whose declaration omits the role would admit every valid token.
func TestEveryRouteDeclaresWhoMayCallIt(t *testing.T) {
	for _, r := range api.Routes {
		rule, ruled := api.Rules[r.Method+" "+r.Path]
		switch {
		case ruled == r.Public:
			t.Errorf("%s is public: %t, and has a rule: %t", r.Name, r.Public, ruled)
		case r.Public && (r.Role != "" || r.Of != "" || r.Action != ""):
			t.Errorf("%s is public, so its role is not enforced", r.Name)
		case !r.Public && !slices.Contains(fsm.UserRoles, rule.Role) && (rule.Role != "" || rule.Of != api.OfAny):
			t.Errorf("%s requires no role: set Role, or set Of to OfAny to admit every valid token", r.Name)
		}
	}
}
