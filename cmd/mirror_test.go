package cmd

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

func TestMirrorStatus(t *testing.T) {
	at := fsm.Now() - 90*60_000
	k := &fakeCluster{t: t, mirror: api.MirrorStatus{State: "connecting", Node: "n1", Applied: 812, HistoryFrom: 12,
		MirrorNumbers: api.MirrorNumbers{LagEntries: 30, LagSeconds: 2.04, Rows: 4000, RowsPerSecond: 12.6, Transactions: 99},
		LastError:     &api.MirrorError{Error: *errs.New(errs.Unavailable, "write to database db at h:5432: it does not answer").WithHint("look after it"), At: at},
		Verified:      &api.MirrorVerified{Passes: 2, Rows: 500, At: at, Differing: 1},
		Reported:      &fsm.Mirrored{Applied: 800, Overflow: 7, OverflowIndex: 830}}}
	code, out, _ := cmdline{args: []string{"mirror", "status"}, env: k.env()}.run(t)
	want := `state       connecting
written by  n1
index       812
behind      30 entries, 2.0 s
rows        4000 in 99 transactions, 13 rows/s
history     complete since log index 12
verified    2 passes completed; the last one compared 500 rows (1h ago)
found       corrected 0 missing, 1 modified and 0 unexpected rows; 0 history rows were altered and cannot be restored
last error  1h ago, write to database db at h:5432: it does not answer (unavailable)
            hint: look after it
retained    history after log index 800, until it is mirrored
lost        7 history records dropped because the backlog overflowed, most recently at log index 830
`
	if diff := cmp.Diff(want, out); diff != "" || code != cli.ExitOK {
		t.Errorf("exit code %d: %s", code, diff)
	}
	k.run(cli.ExitOK, "mirror status --json", `"lag_entries":30`, `"code":"unavailable"`)
	k.mirror = api.MirrorStatus{State: api.MirrorOff, Node: "n2"}
	code, out, _ = cmdline{args: []string{"mirror", "status"}, env: k.env()}.run(t)
	if diff := cmp.Diff("state       off\nwritten by  n2\nretained    nothing\n", out); diff != "" || code != cli.ExitOK {
		t.Errorf("exit code %d: %s", code, diff)
	}
	k.mirror.Unknown = "n2 does not answer"
	k.run(cli.ExitOK, "mirror status", "cannot reach the leader: n2 does not answer")
}

func TestMirrorVerifyRebuildForget(t *testing.T) {
	k := &fakeCluster{t: t, mirror: api.MirrorStatus{Verified: &api.MirrorVerified{}}}
	k.run(cli.ExitOK, "mirror verify", "no differences found")
	k.mirror.Verified.MirrorVerification = api.MirrorVerification{Missing: 1, Differing: 2, Foreign: 3, Altered: 4}
	k.run(cli.ExitOK, "mirror verify", "corrected 1 missing, 2 modified and 3 unexpected rows; 4 history rows were altered")
	k.run(cli.ExitOK, "mirror verify --json", `"altered":4`)
	k.run(cli.ExitUsage, "mirror rebuild", "Rebuild the PostgreSQL mirror?", "--yes")
	k.run(cli.ExitUsage, "mirror forget", "Stop keeping history for the PostgreSQL mirror?", "--yes")
	k.asked = nil
	k.run(cli.ExitOK, "mirror rebuild --yes", "rebuilt the mirror up to Raft log index 9 (120 rows in 1.5s)")
	k.run(cli.ExitOK, "mirror forget --yes", "stopped queueing history")
	k.wantAsked("POST /api/mirror/rebuild", "POST /api/mirror/forget")
}

func TestOlderDeploymentsComeFromTheMirror(t *testing.T) {
	one := func(id string, status fsm.Status) fsm.Deployment {
		return fsm.Deployment{ID: id, Project: "hello", Number: 1, Status: status, Phase: fsm.PhaseFailed}
	}
	k := &fakeCluster{t: t, list: api.Page[fsm.Deployment]{Items: []fsm.Deployment{one("D2", fsm.StatusFailed), one("D1", fsm.StatusCancelled)},
		History: &api.History{Available: true, Items: []string{"D1"}}}}
	code, out, problems := cmdline{args: []string{"deployments"}, env: k.env()}.run(t)
	want := `DEPLOYMENT  PROJECT  NUMBER  STATUS           PHASE   PROGRESS  NODES  CREATED
D2          hello    1       failed           failed  0 %       -      -
D1          hello    1       cancelled, past  failed  0 %       -      -
`
	if diff := cmp.Diff(want, out); diff != "" || code != cli.ExitOK || problems != "" {
		t.Errorf("exit code %d: %s%s", code, problems, diff)
	}
	k.list.History = &api.History{Reason: "the database does not answer"}
	k.run(cli.ExitOK, "deployments", "older deployments are not shown: the database does not answer")
	if _, _, problems := (cmdline{args: []string{"deployments", "--limit", "2"}, env: k.env()}).run(t); problems != "" {
		t.Errorf("more than was asked for is missed: %s", problems)
	}
}
