package cmd

import (
	"os"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
)

// local lists the commands that do not contact a cluster, or that authenticate as a node or with a join token.
var local = []string{"backup key", "backup verify", "build-limits", "cluster create", "port-check", "commands", "pg-replay", "pg-supervisor", "recover", "restore", "completion", "config check", "config dockerfile", "config docs", "context", "context set", "context list", "context use", "context remove", "demo", "exec-helper", "exit-codes", "hash-password", "init", "join", "manual", "node cleanup", "roles", "serve", "server", "volume-data pack", "volume-data unpack", "volume-data scan", "volume-data pause", "volume-data claim", "volume-data kill", "volume-data mark", "volume-data install", "volume-data freeze", "volume-data write", "watchdog"}

// Every command is either in the role table or local, and every command in the table exists.
func TestEveryCommandHasItsRole(t *testing.T) {
	var inRules []string
	for _, rule := range api.Rules {
		inRules = append(inRules, rule.Commands...)
	}
	root := newRoot(&cli.App{})
	for _, c := range descendants(root) {
		name := cli.CommandPath(c)
		if original := c.Annotations[cli.AnnotationSameAs]; original != "" {
			name = original
		}
		hasRule := slices.ContainsFunc(inRules, func(r string) bool { return r == name || strings.HasPrefix(r, name+" --") })
		if !hasRule && !c.HasSubCommands() && !slices.Contains(local, name) && !(c.Name() == "list" && slices.Contains(inRules, strings.TrimSuffix(name, " list"))) {
			t.Errorf("%q has no rule in api.Rules", name)
		}
		if hasRule && slices.Contains(local, name) {
			t.Errorf("%q has a rule, but is listed as local", name)
		}
	}
	for _, name := range inRules {
		words := strings.Fields(name)
		flag := ""
		if last := words[len(words)-1]; strings.HasPrefix(last, "--") {
			flag, words = strings.TrimPrefix(last, "--"), words[:len(words)-1]
		}
		c, rest, err := root.Find(words)
		if err != nil || len(rest) > 0 || c == root || flag != "" && c.Flags().Lookup(flag) == nil {
			t.Errorf("api.Rules names %q, which is not a command", name)
		}
	}
}

func TestHelpListsTheRoleOfEachCommand(t *testing.T) {
	code, out, problems := kontiki(t, "help", "roles")
	if code != cli.ExitOK || problems != "" {
		t.Fatalf("exit code %d, %q", code, problems)
	}
	for line := range strings.Lines(out) {
		if len(line) > cli.HelpWidth+1 {
			t.Errorf("a line has %d columns: %s", len(line), line)
		}
	}
	role, project := "", ""
	for word := range strings.SplitSeq(out, "\n") {
		switch {
		case strings.HasPrefix(word, "  ") && word[2] != ' ':
			role = strings.TrimSpace(word)
		case role == "deployer" && strings.Contains(word, "for a project:"):
			project = word
		}
	}
	if !strings.Contains(project, "cancel, cp, db add, ") {
		t.Errorf("the commands of a deployer are %q in\n%s", project, out)
	}
}

// The role table in the documentation matches api.Rules.
func TestManualRoleTableIsCurrent(t *testing.T) {
	const manual = "../docs/operations/users.md"
	text, err := os.ReadFile(manual)
	if err != nil {
		t.Fatal(err)
	}
	const head = "| role | enough for the project that it is about | for the whole cluster only |\n|---|---|---|\n"
	before, rest, found := strings.Cut(string(text), head)
	if !found {
		t.Fatalf("%s has no table with the head\n%s", manual, head)
	}
	end := strings.Index(rest, "\n\n") + 1
	var want strings.Builder
	for _, r := range roleRows() {
		want.WriteString("| " + r.role + " | " + quoted(r.project) + " | " + quoted(r.cluster) + " |\n")
	}
	if rest[:end] == want.String() {
		return
	}
	if !*rewrite {
		t.Fatalf("the table differs from api.Rules; to update it: go test ./cmd -rewrite\n%s", want.String())
	}
	if err := os.WriteFile(manual, []byte(before+head+want.String()+rest[end:]), 0o644); err != nil {
		t.Fatal(err)
	}
}

func quoted(commands []string) string {
	if len(commands) == 0 {
		return "-"
	}
	return "`" + strings.Join(commands, "`, `") + "`"
}
