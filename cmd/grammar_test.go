package cmd

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

func TestHelpFitsOneScreen(t *testing.T) {
	_, out, _ := kontiki(t, "--help")
	lines := strings.Split(strings.TrimSuffix(out, "\n"), "\n")
	if widest := slices.MaxFunc(lines, func(a, b string) int { return len(a) - len(b) }); len(lines) > 24 || len(widest) > 80 {
		t.Errorf("the help has %d lines, the widest with %d characters:\n%s", len(lines), len(widest), out)
	}
	root, names := newRoot(&cli.App{}), slices.Clone(everyday)
	for _, g := range overviewGroups {
		names = append(names, strings.Fields(g.commands)...)
	}
	for _, name := range names {
		if c, _, err := root.Find([]string{name}); err != nil || c.Name() != name || c.Hidden {
			t.Errorf("the help names %q, which is not a visible command", name)
		}
	}
	_, all, _ := kontiki(t, "help", allCommands)
	for _, c := range root.Commands() {
		if c.IsAvailableCommand() && !strings.Contains(all, "\n  "+c.Name()+" ") {
			t.Errorf("help %s omits %s", allCommands, c.Name())
		}
	}
}

// withoutList are the command groups that manage one thing or none, and so have nothing to list.
var withoutList = []string{"authority", "cluster", "config", "maintenance", "mirror", "secrets", "sso", "totp", "fence", "volume-data"}

func TestAllCommandsShareOneGrammar(t *testing.T) {
	for _, c := range descendants(newRoot(&cli.App{})) {
		path, has := cli.CommandPath(c), func(flag string) bool { return c.Flags().Lookup(flag) != nil }
		switch {
		case takesProject(c) && c.Runnable() && !has("project"):
			t.Errorf("%s takes a project, but not --project", path)
		case path == "scale": // it takes SERVICE=REPLICAS, as Docker Compose does
		case strings.Contains(c.Use, "service") != (takesService(c) || strings.Contains(c.Use, "/service]")) || takesService(c) && !has("service"):
			t.Errorf("%s does not take its service both after the project and as --service: %s", path, c.Use)
		case has("service") && !takesService(c) && takesProject(c):
			t.Errorf("%s takes --service, but no service after its project", path)
		case strings.Contains(c.Use, "deployment") && c.Name() != "deployments" && !has("deployment"):
			t.Errorf("%s takes a deployment, but not its number", path)
		case has("deployment") && !strings.Contains(c.Flags().Lookup("deployment").Usage, "number"):
			t.Errorf("--deployment of %s does not take a number", path)
		}
		lists := slices.ContainsFunc(c.Commands(), func(sub *cobra.Command) bool { return sub.Name() == "list" || sub.HasAlias("list") }) ||
			slices.Contains(listings, path) || path == projectListing
		if c.HasSubCommands() && lists == slices.Contains(withoutList, path) {
			t.Errorf("%s has list: %v", path, lists)
		}
	}
}

// A command that needs only a project takes it from kontiki.yaml, unless it deletes or replaces something.
func TestRequiredProjectsComeFromTheProjectFile(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("kontiki.yaml", []byte("project: shop\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	checked := 0
	for _, c := range descendants(newRoot(&cli.App{})) {
		if !c.Runnable() || !strings.Contains(c.Use, " <project") {
			continue
		}
		args := strings.Fields(cli.CommandPath(c))
		for _, word := range strings.Fields(strings.Replace(c.Use, " | deployment", "", 1))[2:] {
			if strings.HasPrefix(word, "--") {
				args = append(args, word)
			} else if strings.Contains(word, "<") && !strings.HasSuffix(word, "]") {
				args = append(args, "1")
			}
		}
		_, _, said := kontiki(t, append(args, "--server", "ftp://invalid")...)
		if used := strings.Contains(said, "using project shop from"); used == deletes(c) {
			t.Errorf("%q uses the project file: %v\n%s", args, used, said)
		}
		checked++
	}
	if checked < 40 {
		t.Errorf("only %d commands require a project", checked)
	}
}

func TestOtherArgumentsAreNotTakenForTheProject(t *testing.T) {
	t.Chdir(t.TempDir())
	(&fakeCluster{t: t}).run(cli.ExitUsage, "exec --service web -- redis ping", "a project is required")
	if err := os.WriteFile("kontiki.yaml", []byte("project: shop\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for line, inferred := range map[string]bool{"port-forward --service db 5432": true, "domains add a.example.org b.example.org": true, "scale web=2 worker=3": true,
		"exec --service web -- redis ping": true, "domains add blog a.example.org": false, "volume restore day=1/backup.age": false} {
		if _, _, said := kontiki(t, append([]string{"--server", "ftp://invalid"}, strings.Fields(line)...)...); strings.Contains(said, "using project shop from") != inferred {
			t.Errorf("%s: %s", line, said)
		}
	}
}
