package cmd

import (
	"os"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/node"
)

func TestAliasesResolveToTheirCommands(t *testing.T) {
	root := newRoot(&cli.App{})
	for alias, want := range map[string]string{
		"project ls": "projects list", "projects rm": "projects delete", "project remove": "projects delete", "users delete": "user remove",
		"nodes ls": "node list", "node rm": "node remove", "peer delete": "peers remove", "tokens rm": "token revoke", "env rm": "env unset",
		"setting ls": "settings get", "channels rm": "channel delete", "log": "logs", "deployment": "deployments", "volumes ls": "volume list",
	} {
		if c, rest, err := root.Find(strings.Fields(alias)); err != nil || len(rest) > 0 || cli.CommandPath(c) != want {
			t.Errorf("%q resolves to %q with arguments %q (%v), want %q", alias, cli.CommandPath(c), rest, err, want)
		}
	}
	for _, c := range descendants(root) {
		for name, short := range shorthands {
			if f := c.Flags().Lookup(name); f != nil && c.Flags().ShorthandLookup(short) != f {
				t.Errorf("%s has --%s but not -%s", c.CommandPath(), name, short)
			}
		}
	}
}

func TestAliasesSendTheSameRequests(t *testing.T) {
	k := &fakeCluster{t: t}
	for alias, original := range map[string]string{
		"node list": "peers", "nodes": "peers", "node rm n3 -y": "peers remove n3 --yes", "repairs ls -p shop": "repairs --project shop",
		"usage -p shop": "usage shop", "deployments -p shop": "deployments shop",
	} {
		k.run(cli.ExitOK, original)
		want := k.asked
		k.asked = nil
		k.run(cli.ExitOK, alias)
		k.wantAsked(want...)
	}
	k.run(cli.ExitUsage, "usage shop -p other", "the project is specified twice")
	k.run(cli.ExitNotFound, "logs -p a/b", `cannot be "a/b"`)
}

func TestListIsAcceptedBeforeAnOptionalProject(t *testing.T) {
	k := &fakeCluster{t: t}
	lastRequest := func(args string) string {
		k.run(cli.ExitOK, args)
		return k.asked[len(k.asked)-1]
	}
	for _, command := range projectListings {
		k.project.Name = ""
		for alias, original := range map[string]string{" list": "", " ls": "", " list shop": " shop", " ls -p shop": " shop"} {
			if got, want := lastRequest(command+alias), lastRequest(command+original); got != want {
				t.Errorf("%s%s requests %s, want %s", command, alias, got, want)
			}
		}
		k.run(cli.ExitUsage, command+" list a b", "accepts at most 1 arg(s)", "next: kontiki "+command+" --help")
		k.project.Name = "list"
		if got := lastRequest(command + " list"); !strings.Contains(got, "project=list") {
			t.Errorf("with a project named list, %s list requests %s", command, got)
		}
	}
}

func TestProjectStatusShowsTheURL(t *testing.T) {
	k := &fakeCluster{t: t, project: fsm.Project{Name: "shop", Active: "D1"}}
	k.list.Items = []fsm.Deployment{{ID: "D1", Project: "shop", Number: 1, Status: fsm.StatusActive}}
	k.run(cli.ExitOK, "status -p shop", "http://shop.example.org/")
}

func TestVersionFlag(t *testing.T) {
	if code, out, _ := kontiki(t, "--version"); code != cli.ExitOK || out != "kontiki version "+node.Version+"\n" {
		t.Errorf("exit code %d: %q", code, out)
	}
}

func TestInternalCommandsAreHidden(t *testing.T) {
	_, out, _ := kontiki(t, "--help")
	for _, name := range []string{"serve", "volume-data", "build-limits", "manual"} {
		if strings.Contains(out, "\n  "+name+" ") {
			t.Errorf("the help lists %s", name)
		}
		if code, _, problems := kontiki(t, name, "--help"); code != cli.ExitOK {
			t.Errorf("%s: exit code %d: %s", name, code, problems)
		}
	}
}

func TestOmittedProjectDefaultsToTheProjectFile(t *testing.T) {
	t.Chdir(t.TempDir())
	k := &fakeCluster{t: t, logs: []api.LogLine{{Line: "hello"}}}
	k.run(cli.ExitUsage, "logs", "arg(s), received 0")
	// Only the name is read: the rest of the file needs a variable and an env file that do not exist.
	file := "project: shop\nport: ${PORT}\nenv_file: missing.env\nenvironments:\n  staging:\n    project: shop-staging\n"
	if err := os.WriteFile("kontiki.yaml", []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	k.run(cli.ExitOK, "logs", "using project shop from kontiki.yaml", "hello")
	k.wantAsked("GET /api/projects/shop/logs")
	k.run(cli.ExitOK, "logs -p other")
	k.wantAsked("GET /api/projects/other/logs")
	k.run(cli.ExitOK, "deployments") // the project is optional here
	if len(k.asked) != 1 || strings.Contains(k.asked[0], "shop") {
		t.Errorf("requests: %q", k.asked)
	}
	for args, want := range map[string]string{"env set A=1": "shop", "deploy --image app": "shop", "deploy --image app --environment staging": "shop-staging"} {
		if _, _, messages := kontiki(t, append(strings.Fields(args), "--server", "ftp://invalid")...); !strings.Contains(messages, "using project "+want+" from") {
			t.Errorf("%s does not use project %s:\n%s", args, want, messages)
		}
	}
	for _, args := range []string{"projects delete -y", "webhook remove -y", "env unset A -y", "volume accept-empty -y"} {
		k.run(cli.ExitUsage, args, "arg(s)")
	}
}

func TestLogsTail(t *testing.T) {
	k := &fakeCluster{t: t, logs: []api.LogLine{{Line: "one"}, {Line: "two"}, {Line: "three"}}}
	for tail, want := range map[string]string{"0": "", "2": "two three", "9": "one two three", "all": "one two three"} {
		code, out, problems := cmdline{args: []string{"logs", "shop", "--tail", tail}, env: k.env()}.run(t)
		var got []string
		for line := range strings.Lines(out) {
			got = append(got, strings.Fields(line)[1])
		}
		if code != cli.ExitOK || strings.Join(got, " ") != want {
			t.Errorf("--tail %s: exit code %d, lines %q, want %q\n%s", tail, code, got, want, problems)
		}
	}
	k.run(cli.ExitUsage, "logs shop --tail -1", `invalid --tail "-1"`)
}
