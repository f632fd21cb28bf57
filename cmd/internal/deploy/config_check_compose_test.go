package deploy

import (
	"io"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/upload"
)

func TestRouteErrorDoesNotHideTheApplication(t *testing.T) {
	const want = "(Node.js 24) does not run"
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"package.json":     {Data: []byte(`{"scripts": {"start": "node app.js"}}`)},
		"login/realm.json": {},
		"compose.yaml":     {Data: []byte("services: {login: {image: a, ports: ['81:81'], volumes: ['./login:/import']}, mail: {image: b, ports: ['82:82']}}")},
	}); err != nil {
		t.Fatal(err)
	}
	var messages strings.Builder
	check := newConfigCheck(&cli.App{Out: io.Discard, Err: &messages, Getenv: func(string) string { return "" }})
	check.SetContext(t.Context())
	if err := check.RunE(check, []string{dir}); err == nil || !strings.Contains(errs.From(err).Hint, "--build-auto") || !strings.Contains(messages.String(), want) {
		t.Errorf("config check returns %v, and prints %q", err, &messages)
	}
	content, err := upload.Stat(dir)
	if err == nil {
		err = checkContent(t.Context(), &content, "shop", &api.Deploy{})
	}
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("deploy returns %v", err)
	}
}
