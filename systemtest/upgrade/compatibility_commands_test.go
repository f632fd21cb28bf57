package upgrade

import (
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kontiki/systemtest/harness"
	"kontiki/systemtest/released"
)

var (
	commandLine = regexp.MustCompile(`^  ([a-z][a-z-]*) +\S`)
	flagLine    = regexp.MustCompile(`^ +(?:(-\w), )?(--[a-z0-9-]+)(?: (\S+))?(?:   .*)?$`)
	defaultText = regexp.MustCompile(`\(default ([^ )]+)\)$`) // a value, not a description of one
	exitCode    = regexp.MustCompile(`^ +(\d+)  \S`)
	keyLine     = regexp.MustCompile(`^( *)([a-z_]+): <(.+)>$`)
)

// commands returns a line for each command and flag in the help, for each documented exit code, and for the actual exit
// codes of some commands.
func (n *queriedNode) commands(t *testing.T) []string {
	t.Helper()
	lines := n.help(t)
	for _, hidden := range [][]string{{"serve"}, {"volume-data"}, {"projects", "domains"}} { // not listed in the help, and missing in some released versions
		if n.Command(t, append(hidden, "--help")...).Run() == nil {
			lines = append(lines, n.help(t, hidden...)...)
		}
	}
	for line := range strings.Lines(string(n.Run(t, "help", "exit-codes"))) {
		if found := exitCode.FindStringSubmatch(line); found != nil {
			lines = append(lines, "exit "+found[1])
		}
	}
	server := []string{"--server", "http://" + n.APIAddr}
	for what, args := range map[string][]string{
		"done": append(server, "--token", n.Token, "status"), "a wrong command line": {"status", "--never-heard"},
		"nobody there":  {"--server", "http://" + n.Cluster.Nodes[0].Ports.ClusterAddr, "--token", n.Token, "projects"},
		"a wrong token": append(server, "--token", "kt_wrong", "projects"), "nothing of that name": append(server, "--token", n.Token, "status", "nope"),
	} {
		cmd := n.Command(t, args...)
		if _, ended := cmd.Run().(*exec.ExitError); !ended && cmd.ProcessState == nil {
			t.Fatalf("kontiki %v does not run", args)
		}
		lines = append(lines, "exit with "+what+": "+cmd.ProcessState.String())
	}
	return lines
}

// help returns the lines for a command and its subcommands.
func (n *queriedNode) help(t *testing.T, path ...string) []string {
	t.Helper()
	name := cmp.Or(strings.Join(path, " "), "kontiki")
	lines := []string{"command " + name}
	section, about, described := "", "", false // what comes before the usage describes the command
	flagDone := func() {
		if about == "" {
			return
		}
		head := flagLine.FindStringSubmatch(strings.SplitN(about, "\n", 2)[0])
		line := "flag " + name + " " + strings.TrimSpace(head[1]+" "+head[2])
		if head[3] != "" {
			line += " value"
		}
		if found := defaultText.FindStringSubmatch(strings.Join(strings.Fields(about), " ")); found != nil {
			line += " = " + found[1]
		}
		lines, about = append(lines, line), ""
		if head[1] != "" { // the long form works on its own, as in versions that had no shorthand
			lines = append(lines, strings.Replace(line, " "+head[1]+" ", " ", 1))
		}
	}
	args := append(path, "--help")
	if len(path) == 0 && n.Binary == "" { // this version's --help is only an overview
		args = []string{"help", "commands"}
	}
	for line := range strings.SplitSeq(string(n.Run(t, args...)), "\n") {
		if line != "" && line[0] != ' ' {
			flagDone()
			section, described = line, described || line == "Usage:"
			continue
		}
		switch {
		case section == "Flags:" && flagLine.MatchString(line):
			flagDone()
			about = line
		case section == "Flags:":
			about += "\n" + line
		case described && strings.HasSuffix(section, ":") && section != "Usage:" && section != "Examples:" && section != "Global Flags:" && section != "Additional help topics:":
			if found := commandLine.FindStringSubmatch(line); found != nil && found[1] != "help" {
				lines = append(lines, n.help(t, append(path[:len(path):len(path)], found[1])...)...)
			}
		}
	}
	flagDone()
	return lines
}

// keys returns a line for each project file key and its type, from `config docs`.
func (n *queriedNode) keys(t *testing.T) []string {
	t.Helper()
	var lines, above []string
	for line := range strings.SplitSeq(string(n.Run(t, "config", "docs")), "\n") {
		found := keyLine.FindStringSubmatch(line)
		if found == nil {
			continue
		}
		above = append(above[:min(len(above), len(found[1])/2)], found[2])
		lines = append(lines, "key "+strings.Join(above, ".")+" "+found[3])
	}
	return lines
}

// projectFileKeys returns how the node's binary parses the released version's example project file.
func projectFileKeys(t *testing.T, n *harness.Node, v released.Version) []byte {
	t.Helper()
	dir := t.TempDir()
	for name, content := range map[string][]byte{"kontiki.yaml": readReleased(t, v, "kontiki.project.example.yaml"), "shop.env": []byte("FROM_FILE=1\n")} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var read map[string]any
	if err := json.Unmarshal(n.Run(t, "config", "check", "--json", dir), &read); err != nil {
		t.Fatal(err)
	}
	delete(read, "file") // the path varies
	b, err := json.MarshalIndent(read, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	return append(b, '\n')
}
