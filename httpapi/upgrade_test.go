package httpapi_test

import (
	"context"
	"strings"
	"sync"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
)

// updated is a replica that reports the versions of the nodes.
type updated struct {
	*replica
	mu    sync.Mutex
	looks []api.Upgrade // one per poll; the last one repeats
}

func (u *updated) Status(ctx context.Context) (api.ClusterStatus, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	out, err := u.replica.Status(ctx)
	out.Upgrade = u.looks[0]
	if len(u.looks) > 1 {
		u.looks = u.looks[1:]
	}
	out.Upgrade.Level = u.Level()
	return out, err
}

func TestFinishingAnUpgrade(t *testing.T) {
	nodes := func(lacks ...string) (out []api.UpgradingNode) {
		for i, l := range lacks {
			out = append(out, api.UpgradingNode{ID: "n" + string(rune('1'+i)), Level: 2, Lacks: l})
		}
		return out
	}
	all := api.Upgrade{Newest: 2, Next: 2, In: 1000, Nodes: nodes("", "time")}
	for _, tt := range []struct {
		name  string
		looks []api.Upgrade
		want  fsm.Level
		says  string // expected error text
	}{
		{"nothing is new", []api.Upgrade{{Newest: 1, Nodes: nodes("", "")}}, 1, ""},
		{"every node follows", []api.Upgrade{all}, 2, ""},
		{"one is silent for a moment", []api.Upgrade{{Newest: 2, Nodes: nodes("", "contact")}, all}, 2, ""},
		{"one is silent", []api.Upgrade{{Newest: 2, Nodes: nodes("", "contact")}}, 1, "start n2"},
		{"two are to be updated", []api.Upgrade{{Newest: 2, Nodes: nodes("", "update", "update")}}, 1, "upgrade kontiki on n2, n3"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			g := newGroup(t, 1, func(d *httpapi.Deps) { d.Members = &updated{replica: d.Members.(*replica), looks: tt.looks} })
			up, err := g.client(t, adminSecret, 0).FinishUpgrade(t.Context())
			switch {
			case tt.says == "" && (err != nil || up.Level != tt.want):
				t.Errorf("%+v %v", up, err)
			case tt.says != "" && (errs.CodeOf(err) != errs.UpgradePending || !strings.Contains(errs.From(err).Hint, tt.says)):
				t.Errorf("it is refused with %v", err)
			}
			if l := g.replicas[0].Level(); l != tt.want {
				t.Errorf("the cluster is at level %d", l)
			}
		})
	}
}
