package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
	"kontiki/errs"
)

// A password on the command line, which other users can read, is rejected. Passwords are never printed.
func TestMirrorSettings(t *testing.T) {
	base := []string{"--data", "/d", "--node", "n1"}
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("geheim-in-file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	empty := filepath.Join(t.TempDir(), "empty")
	if err := os.WriteFile(empty, []byte("\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name, want, hint string
		env              map[string]string
		args             []string
	}{
		{"password in a flag", "--postgres: a password on the command line", "--postgres-password-file", nil, []string{"--postgres", "postgres://u:geheim@h/d"}},
		{"as a parameter", "--postgres: a password on the command line", "KONTIKI_POSTGRES", nil, []string{"--postgres", "postgres://u@h/d?password=geheim"}},
		{"among keywords", "--postgres: a password on the command line", "KONTIKI_POSTGRES", nil, []string{"--postgres", "host=h user=u PASSWORD = geheim"}},
		{"in no URL", "--postgres: a password on the command line", "KONTIKI_POSTGRES", nil, []string{"--postgres", "postgres://u:geh%zzeim@h/d"}},
		{"bad flag", "--postgres: invalid PostgreSQL connection string", "postgres://", nil, []string{"--postgres", "postgres://u@h:port/geheim"}},
		{"bad environment", "KONTIKI_POSTGRES: invalid PostgreSQL connection string", "postgres://", map[string]string{"KONTIKI_POSTGRES": "postgres://u:geheim@h:x/d"}, nil},
		{"no password file", "--postgres-password-file: failed to read the password", "this user can read", nil, []string{"--postgres", "postgres://u@h/d", "--postgres-password-file", file + "x"}},
		{"empty password file", "--postgres-password-file: the file is empty", "to the file", nil, []string{"--postgres", "postgres://u@h/d", "--postgres-password-file", empty}},
		{"a password for nothing", "--postgres-password-file: a password is set, but no PostgreSQL URL is configured", "set the URL with --postgres", nil, []string{"--postgres-password-file", file}},
	} {
		_, err := settingsOf(t, tt.env, append(base, tt.args...)...)
		if err == nil || cli.ExitCode(err) != cli.ExitUsage || !strings.Contains(err.Error(), tt.want) || !strings.Contains(hintOf(err), tt.hint) {
			t.Errorf("%s: %v", tt.name, err)
		} else if strings.Contains(err.Error()+hintOf(err), "geh") {
			t.Errorf("%s: the password is shown: %v", tt.name, err)
		}
	}
	n, err := settingsOf(t, map[string]string{"KONTIKI_POSTGRES": "postgres://u:geheim@h/d?sslmode=verify-full"}, append(base, "--postgres-password-file", file)...)
	if err != nil {
		t.Fatal(err)
	}
	if cfg, err := n.config(); err != nil || cfg.Mirror.Password != "geheim-in-file" || cfg.Mirror.DSN != "postgres://u:geheim@h/d?sslmode=verify-full" {
		t.Errorf("%+v, %v", cfg.Mirror, err)
	}
	yaml := clitest.WriteFile(t, "kontiki.yaml", "data: /d\nnode: n1\npostgres: postgres://u:geheim@h:x/d\n")
	if _, err := settingsOf(t, nil, "--config", yaml); err == nil || cli.ExitCode(err) != cli.ExitUsage || !strings.Contains(err.Error(), yaml+":3:postgres: ") || strings.Contains(err.Error(), "geheim") {
		t.Errorf("in a file: %v", err)
	}
	if n, err := settingsOf(t, nil, base...); err != nil || n.Mirror.DSN != "" {
		t.Errorf("without one: %+v, %v", n.Mirror, err)
	}
}

func hintOf(err error) string { return errs.From(err).Hint }
