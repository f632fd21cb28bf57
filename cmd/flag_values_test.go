package cmd

import (
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestFlagsAcceptCommonValues(t *testing.T) {
	deploy, _, err := newRoot(&cli.App{}).Find([]string{"deploy"})
	if err != nil {
		t.Fatal(err)
	}
	if err := deploy.ParseFlags([]string{"--rollback-window", "1d", "--spa=Yes", "--json=on"}); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"rollback-window": "24h0m0s", "spa": "true", "json": "true"} {
		if got := deploy.Flags().Lookup(name).Value.String(); got != want {
			t.Errorf("--%s = %s, want %s", name, got, want)
		}
	}
}
