//go:build linux

package supervisor

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestAnEmptyVolumeIsReportedAsLost(t *testing.T) {
	m := &member{supervisor: &supervisor{image: &image{data: t.TempDir()}}}
	m.State = fsm.MemberEligible
	if err := m.startMember(t.Context(), launch{}); err == nil || !m.r.DataLost {
		t.Errorf("the report is %+v: %v", m.r, err)
	}
}

func TestAccessRulesNeverTrustTheNetwork(t *testing.T) {
	for rule, want := range map[string]string{
		"host all all 127.0.0.1/32 trust":                    "host all all 127.0.0.1/32 scram-sha-256",
		"  hostssl\treplication all ::1/128\ttrust # a note": "  hostssl\treplication all ::1/128\tscram-sha-256 # a note",
		`host all all 10.0.0.0 255.0.0.0 "trust"`:            "host all all 10.0.0.0 255.0.0.0 scram-sha-256",
		"hostssl all all all trust clientcert=verify-ca":     "hostssl all all all scram-sha-256 clientcert=verify-ca",
		"host all all \\\n all trust\r":                      "host all all  all scram-sha-256\r",
		"host trust trust all md5":                           "host trust trust all md5",
		"host all all all md5 # not trust":                   "host all all all md5 # not trust",
		"local all all trust":                                "local all all trust",
		"include_dir conf.d":                                 "include_dir /data/conf.d",
		`include "/etc/more"`:                                `include "/etc/more"`,
	} {
		if got := accessRules("postgres", config{clients: true}, rule+"\n", "/data"); !strings.HasSuffix(got, "reject\n"+want+"\n") {
			t.Errorf("%q became:\n%s", rule, got)
		}
	}
}

func FuzzAccessRules(f *testing.F) {
	f.Add("host all all all trust\ninclude x\n")
	f.Fuzz(func(t *testing.T, rules string) {
		own := accessRules("postgres", config{}, "", "/data")
		if got := accessRules("postgres", config{}, rules, "/data"); !strings.HasPrefix(got, own) || !strings.HasSuffix(own, "all all reject\n") {
			t.Errorf("the user's rules come before the supervisor's:\n%s", got)
		}
	})
}

func FuzzParseHistory(f *testing.F) {
	f.Add("1\t0/1007528\tno recovery target specified\n\n# a comment\n4\tA/2\n")
	f.Add("2 0/1\n1 0/2")
	f.Fuzz(func(t *testing.T, content string) {
		h, err := parseHistory(content)
		if again, errAgain := parseHistory(h.String()); err == nil && (errAgain != nil || !slices.Equal(h, again)) {
			t.Errorf("%v became %v, %v", h, again, errAgain)
		}
	})
}

func FuzzParseControl(f *testing.F) {
	f.Add("Database system identifier: 7\nLatest checkpoint's TimeLineID: 2\nLatest checkpoint's REDO location: 0/28\nBytes per WAL segment: 16777216\n")
	f.Add("Bytes per WAL segment: 0")
	f.Fuzz(func(t *testing.T, out string) {
		if c, err := parseControl(out); err == nil && (c.segmentSize == 0 || c.systemID == 0 || c.redo.Timeline == 0) {
			t.Errorf("accepted %+v", c)
		}
	})
}

func TestHistoryFiles(t *testing.T) {
	dir := t.TempDir()
	check := func(err error, want ...string) {
		t.Helper()
		var got []string
		for timeline := range uint32(10) {
			if content, err := os.ReadFile(filepath.Join(dir, historyName(timeline))); err == nil {
				got = append(got, string(rune('0'+timeline))+strings.Repeat("+", strings.Count(string(content), "\n")))
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q: %v", got, want, err)
		}
	}
	check(os.Mkdir(filepath.Join(dir, "archive_status"), 0o700))
	check(installHistory(dir, 1, 3, history{{Timeline: 1, LSN: 100}}), "2", "3+")
	check(addPlaceholders(dir, 1, 6), "2", "3+", "4", "5")
	check(removePlaceholders(dir), "2", "3+") // discovery would stop at a gap below the newest real file

	// Timeline 3 was abandoned, and 6 descends from 4.
	h := history{{Timeline: 1, LSN: 200}, {Timeline: 4, LSN: 300}}
	check(installHistory(dir, 1, 6, h), "2", "3", "4+", "5", "6++")
	if exists(filepath.Join(dir, "archive_status", historyName(5)+".ready")) || !exists(filepath.Join(dir, "archive_status", historyName(6)+".ready")) {
		t.Error("only real files must be archived")
	}
	for p, want := range map[fsm.WALPosition]bool{{Timeline: 1, LSN: 200}: true, {Timeline: 1, LSN: 201}: false, {Timeline: 3, LSN: 150}: false, {Timeline: 4, LSN: 250}: true} {
		if h.contains(p) != want {
			t.Errorf("contains %s: %t", p, !want)
		}
	}
}

func TestServerOptionsOfACommand(t *testing.T) {
	for command, want := range map[string]string{
		"sh docker-entrypoint.sh postgres": "", "sh /usr/local/bin/docker-entrypoint.sh -c a=b": "-c a=b", "sh docker-entrypoint.sh postgres -N 5": "-N 5",
		"sh docker-entrypoint.sh": "refused", "sh docker-entrypoint.sh bash -c postgres": "refused", "sh postgres": "refused",
	} {
		args, err := CheckContainer(strings.Fields(command), func(name string) string { return map[string]string{"PGDATA": "/data"}[name] })
		if got := strings.Join(args, " "); err == nil && got != want || err != nil && want != "refused" {
			t.Errorf("%s: %q, %v", command, got, err)
		}
	}
}
