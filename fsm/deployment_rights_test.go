package fsm

import (
	"crypto/sha256"
	"testing"
)

func TestClusterWideIsRecorded(t *testing.T) {
	m := atLevel(t, Level8)
	for n, want := range []bool{false, true} {
		b := creation(n+1, "shop")
		b.ClusterWide = want
		m.ok(b)
		if got := m.state().ClusterWide(m.deployment(b.ID)); got != want {
			t.Errorf("ClusterWide is %t, want %t", got, want)
		}
	}
}

func TestClusterWideIsInferredBelowLevel8(t *testing.T) {
	m := atLevel(t, Level7)
	cluster, shop := []Grant{{Role: Deployer}}, []Grant{{Role: Admin, Projects: []string{"shop"}}}
	m.ok(UserPut{Name: "vera", New: true, Grants: cluster})
	m.ok(UserPut{Name: "omar", New: true, Grants: cluster})
	m.ok(UserPut{Name: "lena", New: true, Grants: shop})
	for n, tok := range []Token{{Name: "ci", Grants: cluster}, {Name: "shop-ci", Grants: shop}, {Name: "viewer", Grants: []Grant{{Role: Viewer}}},
		{Name: "veras", User: "vera"}, {Name: "omars", User: "omar"}, {Name: "omars-shop", User: "omar", Grants: shop}, {Name: "lena", Grants: cluster}} {
		sum := sha256.Sum256([]byte(tok.Name))
		tok.ID, tok.Role, tok.Hash = nth(100+n), TokenLimited, sum[:]
		m.ok(TokenCreate{Token: tok})
	}
	m.ok(TokenRevoke{ID: nth(105)}) // a revoked token may have made the request
	for actor, want := range map[string]bool{"ci": true, "vera": true, "shop-ci": false, "viewer": false, "omar": false, "lena": false, "webhook:shop": false,
		"token:ci": true, "token:shop-ci": false, "token:lena": true, "token:veras": false} {
		if got := m.state().ClusterWide(&Deployment{Actor: actor}); got != want {
			t.Errorf("ClusterWide of %s is %t, want %t", actor, got, want)
		}
	}
}
