package harness

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

var shellBlock = regexp.MustCompile("(?ms)^```sh ?([a-z]*)\n(.*?)^```$")

// PageBlocks returns the commands in the sh blocks of a documentation page. Blocks for a specific machine are marked
// with its name.
func PageBlocks(t *testing.T, page, machine string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for _, block := range shellBlock.FindAllStringSubmatch(string(text), -1) {
		if block[1] == machine {
			out.WriteString(block[2] + "\n")
		}
	}
	if out.Len() == 0 {
		t.Fatalf("%s has no commands for machine %q", page, machine)
	}
	return out.String()
}

// Script holds the commands that a reader types.
type Script struct{ Text string }

// Replace substitutes a test value for text from the page.
func (s *Script) Replace(t *testing.T, named, ours string) {
	t.Helper()
	if !strings.Contains(s.Text, named) {
		t.Fatalf("%q is not in the manual any more, which this test replaces", named)
	}
	s.Text = strings.ReplaceAll(s.Text, named, ours)
}

// Run runs the commands in one shell in dir, stopping at the first failure. It returns the traced commands and their
// output.
func (s *Script) Run(t *testing.T, dir string, env ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Slack*4*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", "set -x\n"+s.Text)
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // the group includes the nodes it starts
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 10 * time.Second
	cmd.Env = append(append(os.Environ(), "HOME="+dir, "XDG_CONFIG_HOME="), env...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Run(); err != nil {
		if cmd.Process != nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // there may be none left
		}
		t.Errorf("%v\n%s", err, &out)
	}
	return out.String()
}

func Shell(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v: %s", name, strings.Join(args, " "), err, out)
	}
}
