package access

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/auth/oidc"
)

func FuzzSSOUserName(f *testing.F) {
	for _, name := range []string{"", "ann@example.org", "node:n1", "nodeːn1", "\u3164", "a\u202eb", "\xff", "--", strings.Repeat("ü", 99)} {
		f.Add(name)
	}
	state := fsm.New().State()
	f.Fuzz(func(t *testing.T, suggested string) {
		name := ssoUserName(state, "https://id.example.org", oidc.Identity{Subject: "1", Name: suggested})
		if err := fsm.CheckUserName(name); err != nil {
			t.Error(err)
		}
		if err := checkNewUser(new(rest.Call), state, name); err != nil {
			t.Error(err)
		}
	})
}
