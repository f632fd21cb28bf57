package manual

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"kontiki/systemtest/harness"
)

// runbook runs the commands in a section of the Troubleshooting page. The cluster must be in the state that the section
// describes. Each command must eventually print the documented output, where "…" matches any text, or any lines when
// it is alone on a line. pairs replace names in the page with this cluster's values.
func runbook(t *testing.T, c *harness.Cluster, section string, pairs ...string) {
	t.Helper()
	at := c.Nodes[0]
	pairs = append(pairs, "http://127.0.0.1:7400", "http://"+at.APIAddr, "/var/lib/kontiki", at.Data(), "sudo ", "")
	for _, step := range runbookSteps(t, section, strings.NewReplacer(pairs...)) {
		switch step.command { // the node runs under the test, not under systemd
		case "systemctl stop kontiki":
			at.Stop(t)
			continue
		case "systemctl start kontiki":
			at.Start(t)
			continue
		}
		harness.Await(t, fmt.Sprintf("%s: what the manual says that %q answers", section, step.command), 20*time.Second, func() error {
			out, err := runbookShell(t, c, at, step.command)
			if !step.answer.MatchString(out) {
				return fmt.Errorf("it answers (%v)\n%s\nand should\n%s", err, out, step.text)
			}
			return nil
		})
	}
}

// runbookShell runs a command line as an operator on the node's machine would.
func runbookShell(t *testing.T, c *harness.Cluster, n *harness.Node, line string) (string, error) {
	t.Helper()
	path, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	bin := filepath.Join(n.Dir, "bin")
	if err := os.MkdirAll(bin, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(path, filepath.Join(bin, "kontiki")); err != nil && !os.IsExist(err) {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "bash", "-c", line)
	cmd.Dir = n.Dir
	cmd.Env = []string{"HOME=" + n.Dir, "PATH=" + bin + ":" + os.Getenv("PATH"), "KONTIKI_SERVER=http://" + n.APIAddr, "KONTIKI_TOKEN=" + c.Token}
	out, err := cmd.CombinedOutput()
	return strings.TrimSuffix(string(out), "\n") + "\n", err
}

// runbookStep is a documented command and its expected output.
type runbookStep struct {
	command, text string
	answer        *regexp.Regexp
}

var consoleBlock = regexp.MustCompile("(?ms)^```console\n(.*?)^```$")

// runbookSteps returns the commands in a section, up to the next heading.
func runbookSteps(t *testing.T, section string, here *strings.Replacer) []runbookStep {
	t.Helper()
	page, err := os.ReadFile("../../docs/TROUBLESHOOTING.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, found := strings.Cut(string(page), "# "+section+"\n")
	text, _, _ = strings.Cut(text, "\n#")
	var steps []runbookStep
	for _, block := range consoleBlock.FindAllStringSubmatch(text, -1) {
		for _, part := range strings.Split("\n"+here.Replace(block[1]), "\n$ ")[1:] {
			command, answer, _ := strings.Cut(part, "\n")
			steps = append(steps, runbookStep{command: command, text: answer, answer: answerPattern(answer)})
		}
	}
	if !found || len(steps) == 0 {
		t.Fatalf("the page has no commands in a section %q", section)
	}
	return steps
}

// answerPattern returns a pattern that matches the expected output with any whitespace between words.
func answerPattern(answer string) *regexp.Regexp {
	var out strings.Builder
	out.WriteString(`^`)
	for line := range strings.Lines(answer) {
		line = strings.TrimSpace(line)
		if line == "…" {
			out.WriteString(`(?:.*\n)*?`)
			continue
		}
		words := strings.Fields(line)
		for i := range words {
			words[i] = strings.ReplaceAll(regexp.QuoteMeta(words[i]), "…", ".*")
		}
		out.WriteString(`[ \t]*` + strings.Join(words, `[ \t]+`) + `[ \t]*\n`)
	}
	out.WriteString(`\n*$`)
	return regexp.MustCompile(out.String())
}

func TestManualResponsesAreCompared(t *testing.T) {
	pattern := answerPattern("health   critical\n…\nnode n3 is lost: no contact for …\n  next: start it\n")
	for answer, same := range map[string]bool{
		"health critical\nnode n3 is lost: no contact for 30s\n  next: start it\n":               true,
		"health critical\n\nmore\nnode n3 is lost: no contact for 30s\nnext: start it\n":         true,
		"health critical\nnode n3 is lost: no contact for 30s\n":                                 false,
		"health ok\nnode n3 is lost: no contact for 30s\n  next: start it\n":                     false,
		"health critical\nnode n3 is lost: no contact for 30s\n  next: start it\nand one more\n": false,
	} {
		if pattern.MatchString(answer) != same {
			t.Errorf("%q is taken for what the manual says: %v", answer, !same)
		}
	}
}
