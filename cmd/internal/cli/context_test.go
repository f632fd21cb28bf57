package cli

import (
	"strings"
	"testing"

	"kontiki/cmd/internal/cli/clitest"
)

func TestConnectionSettingsPrecedence(t *testing.T) {
	file := clitest.WriteFile(t, "context.yaml", "server: https://file:1\ntoken: from-file\nca: ca-file\n")
	env := map[string]string{"KONTIKI_CONTEXT": file, "KONTIKI_TOKEN": "from-env"}
	a := &App{Getenv: func(key string) string { return env[key] }}
	a.Access.CA = "ca-flag"
	x, err := a.Resolve()
	if err != nil || x.Token != "from-env" || x.CA != "ca-flag" || strings.Join(x.Servers, ",") != "https://file:1" {
		t.Errorf("%+v, %v", x, err)
	}
}
