package cluster

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestRaftLogsUseSlog(t *testing.T) {
	var out bytes.Buffer
	l := raftLogger(slog.New(slog.NewTextHandler(&out, nil)))
	l.Error("failed to heartbeat to", "peer", "n2", "servers", hclog.Fmt("%d of %d", 1, 3))
	l.Warn("failed to contact", "time", 3, "node", "n2")
	l.Info("entering follower state")
	for _, want := range []string{`level=WARN msg=raft event="failed to heartbeat to" peer=n2 servers="1 of 3"`,
		`level=INFO msg=raft event="failed to contact" raft_time=3 raft_node=n2`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in %s", want, out.String())
		}
	}
	if strings.Contains(out.String(), "follower state") {
		t.Error("what Raft finds interesting is for debugging")
	}
}

func TestRepeatedRaftLogsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		l := raftLogger(slog.New(slog.NewTextHandler(&out, nil)))
		for range logBurst + 7 {
			l.Error("failed to heartbeat to")
		}
		l.Error("another message")
		time.Sleep(logWindow)
		l.Error("failed to heartbeat to")
		if got := out.String(); strings.Count(got, "\n") != logBurst+2 || !strings.HasSuffix(got, "omitted=7\n") {
			t.Errorf("the log is:\n%s", got)
		}
	})
}
