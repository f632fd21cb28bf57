package cmd

import (
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
)

// Invalid names are rejected without a request: this test has no node.
func TestInvalidNamesAreRejectedWithAnExample(t *testing.T) {
	site := siteFolder(t, map[string]string{"index.html": "x"})
	for _, row := range []struct {
		args       []string
		says, next string
	}{
		{[]string{"certificate", "set", ""}, "the host is empty", "kontiki certificate set shop.example.org"},
		{[]string{"certificate", "set", "https://www.example.org/"}, `the host cannot be "https://www.example.org/"`, "kontiki certificate set www.example.org"},
		{[]string{"maintenance", "on", ""}, "the project is empty", "kontiki maintenance on shop"},
		{[]string{"projects", "delete", ""}, "the name is empty", "kontiki projects delete shop"},
		{[]string{"projects", "domains", "..", "a.example.org"}, `the name cannot be ".."`, "kontiki projects domains shop"},
		{[]string{"db", "status", "shop/orders"}, `the project cannot be "shop/orders"`, "kontiki db status shop orders"},
		{[]string{"node", "drain", "a/b"}, `the node cannot be "a/b"`, "kontiki node drain n1"},
		{[]string{"status", "http://shop.example.org"}, "the project or deployment cannot be", "kontiki status shop"},
		{[]string{"deploy", site, "--project", "../x"}, `the project cannot be "../x"`, "--project shop"},
	} {
		code, out, problems := kontiki(t, row.args...)
		if code != cli.ExitNotFound || out != "" || !strings.Contains(problems, row.says) || !strings.Contains(problems, "next: ") || !strings.Contains(problems, row.next) {
			t.Errorf("%q: exit code %d\n%s%s", row.args, code, out, problems)
		}
	}
}

// An unset shell variable must not widen a command that destroys data, or direct it at the live data.
func TestEmptySelectorsAreRejected(t *testing.T) {
	for _, line := range []string{
		"volume restore shop --snapshot 1 --into=", "volume restore shop --snapshot 1 --volume=", "volume delete-stale shop --node=",
		"volume accept-empty shop --volume=", "volume delete shop data --node=", "db import shop x.sql --deployment=",
		"db import shop x.sql --database=", "db restore shop --switch --at=", "db shell shop --deployment=", "node failover n2 ",
		"promote staging shop --deployment=",
	} {
		if code, _, problems := kontiki(t, strings.Split(line, " ")...); code != cli.ExitUsage || !strings.Contains(problems, " is empty") {
			t.Errorf("%s: exit code %d\n%s", line, code, problems)
		}
	}
}

func TestNewNamesAreValidatedByTheAPI(t *testing.T) {
	for _, args := range [][]string{{"deployments", ""}, {"projects", "create", ""}, {"certificate", "remove", "*.example.org"}, {"maintenance", "off", "Shop"}, {"settings", "get"}} {
		c, rest, err := newRoot(&cli.App{}).Find(args)
		if err == nil {
			err = cli.CheckNameArgument(c, rest)
		}
		if err != nil {
			t.Errorf("%q: %v", args, err)
		}
	}
}
