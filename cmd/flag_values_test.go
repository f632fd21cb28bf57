package cmd

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/internal/config/contexts"
)

func TestFlagsAcceptCommonValues(t *testing.T) {
	deploy, _, err := newRoot(&app{}).Find([]string{"deploy"})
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

func TestSettingsAcceptCommonValues(t *testing.T) {
	got, err := settingChanges([]string{"keep_logs=14d", "sources.limit=2g", "alerts.disk_low=15%", "base_domain=Bücher.Example.org.", "backup_volumes=True",
		"on_demand=false", "backup_at=2:30", "backup_endpoint= s3.example.org\n"})
	const want = "map[alerts:map[disk_low:15] backup_at:02:30 backup_endpoint:https://s3.example.org backup_volumes:true base_domain:xn--bcher-kva.example.org " +
		"keep_logs:336h0m0s on_demand:off sources:map[limit:2147483648]]"
	if fmt.Sprint(got) != want || err != nil {
		t.Errorf("%v, %v", got, err)
	}
}

func TestPastedConnectionSettingsAreTrimmed(t *testing.T) {
	env := map[string]string{"KONTIKI_SERVER": "https://a:7400\r\nhttps://b:7400\n", "KONTIKI_TOKEN": "\ufeffsecret\r\n", "KONTIKI_CA": strings.Repeat("AB:", 31) + "AB\n"}
	a := &app{Env: Env{Getenv: func(name string) string { return env[name] }}}
	got, err := a.resolveStored()
	if err != nil || fmt.Sprint(got.Servers) != "[https://a:7400 https://b:7400]" || got.Token != "secret" || got.CA != strings.Repeat("ab", 32) {
		t.Errorf("%+v, %v", got, err)
	}
	if _, err := a.clientFor(contexts.Context{Servers: got.Servers, Token: "two\nlines"}); exitCode(err) != ExitUsage || strings.Contains(err.Error(), "lines") {
		t.Errorf("a token with a line break: %v", err)
	}
}
