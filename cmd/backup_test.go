package cmd

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
	"kontiki/internal/backup"
	"kontiki/internal/base/testtier"
)

func TestBackupVerifyAndRestore(t *testing.T) {
	env, _ := devNode(t)
	l := live{t, env}
	l.has("projects create shop")
	dir := t.TempDir()
	at := func(name, text string) string {
		path := filepath.Join(dir, name)
		if text != "" {
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return path
	}
	right, wrong, short, file := at("right", "a passphrase for tests\n"), at("wrong", "another passphrase it is"), at("short", "short"), at("cluster.age", "")

	l.run(cli.ExitUsage, "backup", file, "--passphrase-file", short)
	l.has("backup "+file+" --passphrase-file "+right, "complete", "projects", "1")
	l.has("backup verify "+file+" --passphrase-file "+right, "complete", "dev")
	l.run(cli.ExitUsage, "backup", dir, "--passphrase-file", right)
	before, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	again := cmdline{args: []string{"backup", file, "--passphrase-file", right}, env: env, in: "n\n", terminal: true}
	if code, _, messages := again.run(t); code != cli.ExitFailed || !strings.Contains(messages, "Replace "+file) {
		t.Errorf("for an existing file it exits with %d and prints %q", code, messages)
	}
	if now, err := os.ReadFile(file); err != nil || string(now) != string(before) {
		t.Errorf("the file was replaced (%v)", err)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("others can read the file: %v, %v", info, err)
	}
	if _, messages := l.run(cli.ExitUsage, "backup", "verify", file, "--passphrase-file", wrong); !strings.Contains(messages, "different passphrase") {
		t.Errorf("with another passphrase it prints %q", messages)
	}

	data := at("n2", "")
	flags := []string{"restore", file, "--passphrase-file", right, "--data", data, "--cluster-addr", "127.0.0.1:7401", "--api-addr", "127.0.0.1:7400", "--ingress-addr", "127.0.0.1:7480"}
	if _, messages := l.run(cli.ExitFailed, append(flags, "--node", "dev")...); !strings.Contains(messages, "choose a new node ID") {
		t.Errorf("with the ID of a former node it prints %q", messages)
	}
	l.run(cli.ExitOK, append(flags, "--node", "n2")...)
	found, _ := l.run(cli.ExitUsage, "recover", "--data", data) // there is no terminal to confirm on
	if !strings.Contains(found, "projects") {
		t.Errorf("recover prints %q", found)
	}
	l.has("recover --yes --data " + data)
}

// A silently truncated download does not replace an existing backup. Only regular files are replaced.
func TestSystemTruncatedBackupReplacesNothing(t *testing.T) {
	testtier.Slow(t)
	var whole bytes.Buffer
	to, err := backup.For("a passphrase for tests", nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := backup.Write(&whole, to, backup.Content{State: strings.NewReader("state"), StateSize: 5}); err != nil {
		t.Fatal(err)
	}
	send := whole.Bytes()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(send) }))
	t.Cleanup(s.Close)
	file, passphrase := clitest.WriteFile(t, "cluster.age", "the one of yesterday"), clitest.WriteFile(t, "passphrase", "a passphrase for tests\n")
	run := func(file string) (int, string) {
		code, _, messages := cmdline{args: []string{"backup", file, "--passphrase-file", passphrase}, env: map[string]string{"KONTIKI_SERVER": s.URL, "KONTIKI_TOKEN": "x"}}.run(t)
		return code, messages
	}
	send = whole.Bytes()[:whole.Len()-1]
	if code, messages := run(file); code != cli.ExitUnreachable || !strings.Contains(messages, "is incomplete or corrupt") || !strings.Contains(messages, "next: try again; if "+file+" already existed, it was not changed") {
		t.Errorf("for a truncated backup it exits with %d and prints %q", code, messages)
	}
	if now, err := os.ReadFile(file); err != nil || string(now) != "the one of yesterday" {
		t.Errorf("there is %q, %v", now, err)
	}
	send = whole.Bytes()
	if code, messages := run(file); code != cli.ExitOK { // nightly scripts replace the file without a terminal
		t.Errorf("for a complete backup it exits with %d and prints %q", code, messages)
	}
	if now, err := os.ReadFile(file); err != nil || !bytes.Equal(now, whole.Bytes()) {
		t.Errorf("the new one is not there: %v", err)
	}
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	if code, messages := run(pipe); code != cli.ExitUsage || !strings.Contains(messages, "kontiki backup -") {
		t.Errorf("for a pipe it exits with %d and prints %q", code, messages)
	}
	for _, dir := range []string{filepath.Dir(file), filepath.Dir(pipe)} {
		if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
			t.Errorf("beside the file there is %v, %v", left, err)
		}
	}
}

func TestScheduledBackups(t *testing.T) {
	env, _ := devNode(t)
	l, dir := live{t, env}, t.TempDir()
	refused := func(hint string, args ...string) {
		t.Helper()
		if out, messages := l.run(cli.ExitFailed, args...); !strings.Contains(messages, hint) {
			t.Errorf("kontiki %s prints %q%s, want %q", strings.Join(args, " "), messages, out, hint)
		}
	}
	refused("kontiki backup key", "backup", "now")
	refused("kontiki backup key", "settings", "set", "backup_every=24h", "backup_to="+dir)
	key := filepath.Join(dir, "backup.key")
	public, messages := l.run(cli.ExitOK, "backup", "key", key)
	if !strings.Contains(messages, "outside the cluster") {
		t.Errorf("a key is made, and it prints %q", messages)
	}
	l.run(cli.ExitUsage, "backup", "key", key)
	to := filepath.Join(dir, "share")
	l.has("settings set backup_to="+to+" backup_every=24h backup_at=02:30 backup_keep=1 backup_recipients="+public, "backup_recipients", to)
	refused("mkdir -p "+to, "backup", "now")
	l.has("status", "backup", "none yet", "does not exist")
	if err := os.Mkdir(to, 0o700); err != nil {
		t.Fatal(err)
	}
	l.run(cli.ExitOK, "backup", "now")
	l.run(cli.ExitOK, "backup", "now")
	l.has("backup list", "complete", to, "dev")
	l.has("status", to)
	var files []string
	for deadline := time.Now().Add(time.Minute); len(files) != 1 && time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		files, _ = filepath.Glob(filepath.Join(to, "*")) // the older backup is removed
	}
	if len(files) != 1 {
		t.Fatalf("there is %v", files)
	}
	l.has("backup verify "+files[0]+" --identity-file "+key, "complete", "dev")
	l.has("backup forget --all --yes")
	if _, err := os.Stat(files[0]); err != nil {
		t.Errorf("what is forgotten is removed: %v", err)
	}
	l.has("settings set backup_every= backup_to= backup_recipients= backup_at= backup_keep=")
	if out := l.has("settings"); strings.Contains(out, "backup_") {
		t.Errorf("after all is unset there is\n%s", out)
	}
}
