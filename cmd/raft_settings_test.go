package cmd

import (
	"strings"
	"testing"
	"time"
)

func TestRaftTimingsComeFromFileFlagAndEnvironment(t *testing.T) {
	file := writeFile(t, "kontiki.yaml", "data: /d\nnode: n1\nraft_election: 2s\n")
	n, err := settingsOf(t, map[string]string{"KONTIKI_RAFT_HEARTBEAT": "500ms"}, "--config", file, "--raft-lease", "20ms")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := n.config()
	if got := cfg.Timing; err != nil || got.Lease != 20*time.Millisecond || got.Heartbeat != 500*time.Millisecond || got.Election != 2*time.Second {
		t.Errorf("the timing is %+v, %v", got, err)
	}
}

func TestRaftTimingsOfNobodyAreTheDefaults(t *testing.T) {
	n, err := settingsOf(t, nil, "--data", "/d", "--node", "n1")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := n.config()
	if got := cfg.Timing; err != nil || got.Lease != 120*time.Millisecond || got.Heartbeat != 150*time.Millisecond || got.Election != 150*time.Millisecond {
		t.Errorf("the timing is %+v, %v", got, err)
	}
}

func TestBadRaftTimingsAreRefusedAtTheDoor(t *testing.T) {
	for _, tt := range []struct{ name, lines, want, hint string }{
		{"no duration", "raft_lease: 100\n", `:3:raft_lease: "100" is not a valid Raft timeout`, "from 20ms to 2s"},
		{"too short", "raft_lease: 19ms\n", `:3:raft_lease: "19ms" is not a valid Raft timeout`, "from 20ms to 2s"},
		{"negative", "raft_heartbeat: -1s\n", `:3:raft_heartbeat: "-1s" is not a valid Raft timeout`, "from 20ms to 2s"},
		{"too long", "raft_election: 2001ms\n", `:3:raft_election: "2001ms" is not a valid Raft timeout`, "from 20ms to 2s"},
		{"lease above heartbeat", "raft_heartbeat: 200ms\nraft_election: 200ms\nraft_lease: 300ms\n",
			":5:raft_lease: raft_lease is 300ms, which is longer than raft_heartbeat, 200ms", "raft_lease <= raft_heartbeat <= raft_election"},
		{"heartbeat above election", "raft_heartbeat: 300ms\nraft_election: 200ms\n",
			":3:raft_heartbeat: raft_heartbeat is 300ms, which is longer than raft_election, 200ms", "raft_lease <= raft_heartbeat"},
		{"below the default lease", "raft_heartbeat: 100ms\n",
			":3:raft_heartbeat: raft_lease is 120ms, which is longer than raft_heartbeat, 100ms", "the defaults are 120ms, 150ms and 150ms"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := writeFile(t, "kontiki.yaml", "data: /d\nnode: n1\n"+tt.lines)
			_, err := settingsOf(t, nil, "--config", file)
			if err == nil || exitCode(err) != ExitUsage {
				t.Fatalf("error %v with exit code %d", err, exitCode(err))
			}
			if text := err.Error(); !strings.Contains(text, file+tt.want) || !strings.Contains(text, tt.hint) {
				t.Errorf("the error is %q; want %q and %q in it", text, file+tt.want, tt.hint)
			}
		})
	}
}
