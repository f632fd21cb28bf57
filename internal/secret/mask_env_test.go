package secret

import (
	"slices"
	"testing"
)

func TestOnlySecretsAreHidden(t *testing.T) {
	env := map[string]string{"APP_ENV": "production", "PORT": "8080", "DEBUG": "false", "HOST": "localhost", "LEVEL": "info", "FORMAT": "json",
		"DB_PASSWORD": "hunter", "DATABASE_URL": "postgres://u:p@db/x", "API_KEY": "abc", "SESSION": "f3a9c1d2e8", "STRIPE": "sk_live_4eC39HqLy", "NOTE": "correct horse", "DB_ROOT": "hunter"}
	want := []string{"abc", "correct horse", "f3a9c1d2e8", "hunter", "hunter", "postgres://u:p@db/x", "sk_live_4eC39HqLy"}
	if got := SensitiveValues(env); !slices.Equal(got, want) {
		t.Errorf("hidden are %q, want %q", got, want)
	}
}
