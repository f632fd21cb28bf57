package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

// TestMain runs as a helper process that replaces a binary if UPGRADE_TEST_DIR is set. It also reports a version, as kontiki does.
func TestMain(m *testing.M) {
	if slices.Contains(os.Args, "--client") {
		fmt.Println(`{"version":"v1"}`)
		return
	}
	dir := os.Getenv("UPGRADE_TEST_DIR")
	if dir == "" {
		os.Exit(m.Run())
	}
	s := testSwap(dir, os.Getenv("UPGRADE_TEST_FAILS") != "")
	if os.Getenv("UPGRADE_TEST_HANGUP") != "" {
		s.Supervisor = "kill -HUP $PPID $$; " + s.Supervisor.(Command)
		s.Progress = func(format string, _ ...any) { fmt.Println(format) }
	}
	if err := s.Run(context.Background()); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

// testSwap returns a Swap for the binary in dir. The fake node is a file that records which binary was started last.
func testSwap(dir string, fails bool) Swap {
	path := filepath.Join(dir, "kontiki")
	return Swap{Path: path, New: filepath.Join(dir, "made"), Previous: path + ".previous", Supervisor: Command("cp '" + path + "' '" + dir + "/runs'"),
		WaitReady: func(_ context.Context, rolledBack bool) error {
			if fails && !rolledBack {
				return errors.New("it does not answer")
			}
			return nil
		},
		CanRollBack: func(context.Context) error { return nil }, Progress: func(string, ...any) {}}
}

func folder(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range map[string]string{"kontiki": "old", "made": "new one"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func content(t *testing.T, parts ...string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(parts...))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func names(t *testing.T, dir string) (out []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

// Whenever an upgrade is killed, the path holds a complete binary. The next upgrade succeeds and leaves nothing behind.
func TestBinaryIsAlwaysComplete(t *testing.T) {
	testtier.Slow(t)
	for _, tt := range []struct {
		point string
		fails bool // the node does not serve with the new binary
		there string
	}{
		{"upgrade.keep.before", false, "old"}, {"upgrade.keep.after", false, "old"}, {"upgrade.copy.before", false, "old"}, {"upgrade.copy.after", false, "old"},
		{"upgrade.replace.after", false, "new one"}, {"upgrade.restart.before", false, "new one"}, {"upgrade.restart.after", false, "new one"},
		{"upgrade.back.before", true, "new one"}, {"upgrade.back.after", true, "old"},
	} {
		t.Run(tt.point, func(t *testing.T) {
			dir, marks := folder(t), t.TempDir()
			c := exec.Command(os.Args[0])
			c.Env = append(os.Environ(), "UPGRADE_TEST_DIR="+dir, "KONTIKI_FAULT="+tt.point+"=kill", "KONTIKI_FAULT_DIR="+marks)
			if tt.fails {
				c.Env = append(c.Env, "UPGRADE_TEST_FAILS=1")
			}
			out, err := c.CombinedOutput()
			var ended *exec.ExitError
			if !errors.As(err, &ended) || ended.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
				t.Fatalf("it was not killed: %v\n%s", err, out)
			}
			if !slices.Contains(names(t, marks), tt.point+".fired") {
				t.Fatal("the fault did not fire")
			}
			if got := content(t, dir, "kontiki"); got != tt.there {
				t.Errorf("at the path there is %q", got)
			}
			if err := testSwap(dir, false).Run(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := names(t, dir); content(t, dir, "kontiki") != "new one" || content(t, dir, "runs") != "new one" || !slices.Equal(got, []string{"kontiki", "made", "runs"}) {
				t.Errorf("afterwards there are %v", got)
			}
		})
	}
}

func TestFailedUpgradeRestoresThePreviousBinary(t *testing.T) {
	dir := folder(t)
	s := testSwap(dir, true)
	var back *RolledBackError
	if err := s.Run(t.Context()); !errors.As(err, &back) || !strings.Contains(err.Error(), "it does not answer") {
		t.Fatalf("%v", err)
	}
	if got := names(t, dir); content(t, dir, "kontiki") != "old" || content(t, dir, "runs") != "old" || !slices.Equal(got, []string{"kontiki", "made", "runs"}) {
		t.Errorf("there are %v", got)
	}
	if info, err := os.Stat(s.Path); err != nil || info.Mode() != 0o755 {
		t.Errorf("its mode is %v (%v)", info.Mode(), err)
	}
}

func TestLostSessionDoesNotPreventTheRollback(t *testing.T) {
	dir := folder(t)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	_ = r.Close() // a write to w now raises SIGPIPE
	c := exec.Command(os.Args[0])
	c.Env, c.Stdout = append(os.Environ(), "UPGRADE_TEST_DIR="+dir, "UPGRADE_TEST_FAILS=1", "UPGRADE_TEST_HANGUP=1"), w
	if err := c.Run(); c.ProcessState.ExitCode() != 1 || content(t, dir, "kontiki") != "old" || content(t, dir, "runs") != "old" {
		t.Errorf("not rolled back: %v", err)
	}
}

func TestIncompatiblePreviousBinaryIsNotRestored(t *testing.T) {
	dir := folder(t)
	s := testSwap(dir, true)
	s.CanRollBack = func(context.Context) error {
		return errs.New(errs.UpgradePending, "the cluster has gone on").WithHint("keep it")
	}
	err := s.Run(t.Context())
	if errs.CodeOf(err) != errs.Conflict || errs.From(err).Hint != "keep it" || content(t, dir, "kontiki") != "new one" || content(t, s.Previous) != "old" {
		t.Errorf("%v", err)
	}
}

func TestParseService(t *testing.T) {
	p := parseService(`LoadState=loaded
MainPID=0
ExecStart={ path=/usr/bin/kontiki ; argv[]=/usr/bin/kontiki server --config /etc/kontiki/kontiki.yaml ; ignore_errors=no ; start_time=[n/a] }
Environment=KONTIKI_ENGINE=embedded A=b
WorkingDirectory=
`)
	if p == nil || p.Binary != "/usr/bin/kontiki" || !slices.Equal(p.Args, []string{"server", "--config", "/etc/kontiki/kontiki.yaml"}) || p.Getenv("KONTIKI_ENGINE") != "embedded" || p.Getenv("KONTIKI") != "" || p.Dir != "/" {
		t.Errorf("%+v", p)
	}
	if p := parseService("LoadState=not-found\nMainPID=0\n"); p != nil {
		t.Errorf("no service is %+v", p)
	}
}

func TestSameContent(t *testing.T) {
	dir := folder(t)
	for name, content := range map[string]string{"same": "old", "length": "odd"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for other, want := range map[string]bool{"kontiki": true, "same": true, "length": false, "made": false} {
		if got, err := SameContent(filepath.Join(dir, "kontiki"), filepath.Join(dir, other)); err != nil || got != want {
			t.Errorf("%s: %v, %v", other, got, err)
		}
	}
}
