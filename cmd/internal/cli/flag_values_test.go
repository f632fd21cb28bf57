package cli

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/internal/config/contexts"
)

func TestPastedConnectionSettingsAreTrimmed(t *testing.T) {
	env := map[string]string{"KONTIKI_SERVER": "https://a:7400\r\nhttps://b:7400\n", "KONTIKI_TOKEN": "\ufeffsecret\r\n", "KONTIKI_CA": strings.Repeat("AB:", 31) + "AB\n"}
	a := &App{Getenv: func(name string) string { return env[name] }}
	got, err := a.ResolveStored()
	if err != nil || fmt.Sprint(got.Servers) != "[https://a:7400 https://b:7400]" || got.Token != "secret" || got.CA != strings.Repeat("ab", 32) {
		t.Errorf("%+v, %v", got, err)
	}
	if _, err := a.ClientFor(contexts.Context{Servers: got.Servers, Token: "two\nlines"}); ExitCode(err) != ExitUsage || strings.Contains(err.Error(), "lines") {
		t.Errorf("a token with a line break: %v", err)
	}
}
