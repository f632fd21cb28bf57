//go:build linux

package supervisor

import (
	"context"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/internal/database/failover"
)

// testChildren is shared, because it reaps every child of the process.
var testChildren = sync.OnceValue(adoptChildren)

func TestOnlyAnIdleRewindIsKilled(t *testing.T) {
	for name, tt := range map[string]struct {
		stopping   bool
		busy, want time.Duration
	}{
		"slow":                 {false, 2 * time.Hour, 0},
		"slow, while stopping": {true, 2 * time.Hour, 0},
		"hung":                 {false, time.Minute, time.Minute + rewindIdleLimit},
		"hung, while stopping": {true, time.Minute, time.Minute + rewindIdleLimitStopping},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			if tt.stopping {
				stop()
			}
			began, done := time.Now(), make(chan struct{})
			defer time.AfterFunc(time.Hour, func() { close(done) }).Stop()
			var got time.Duration
			if stalls(ctx, done, func() string { return min(time.Since(began), tt.busy).Truncate(10 * time.Second).String() }) {
				got = time.Since(began)
			}
			if got != tt.want {
				t.Errorf("%s: killed after %s, want %s", name, got, tt.want)
			}
		})
	}
}

func TestTheActivityOfAProcessChangesWhenItWorks(t *testing.T) {
	self := &process{pid: os.Getpid()}
	if before := self.activity(); before == self.activity() { // each call reads files
		t.Errorf("the activity is still %q", before)
	}
}

func TestPartlyRewoundDataIsUnusable(t *testing.T) {
	for name, tt := range map[string]struct {
		script         string
		member, usable bool // whether the member can continue, and whether PostgreSQL can start on its data
	}{
		"complete":      {`touch "$2/backup_label"`, true, true},
		"no connection": {`echo "pg_rewind: error: connection to server failed"; exit 1`, true, true},
		"missing WAL":   {`echo "pg_rewind: connected to server"; exit 1`, false, true},
		"failed copy":   {`echo "pg_rewind: connected to server"; echo "pg_rewind: need to copy 1 MB"; exit 1`, false, false},
		"failed":        {`exit 1`, false, false},
		"killed":        {`touch "$2/backup_label"; kill -9 $$`, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			m := &member{supervisor: &supervisor{image: &image{bin: t.TempDir(), data: t.TempDir(), dir: t.TempDir(), major: 17}, children: testChildren()}}
			// The copy simulates a power failure during the rewind.
			crashed := &member{supervisor: &supervisor{image: &image{data: t.TempDir(), dir: t.TempDir(), major: 17}}}
			script := "#!/bin/sh\ncp \"$2/PG_VERSION\" " + strconv.Quote(crashed.data) + "\ncp " + strconv.Quote(m.inDir("state.json")) + " " + strconv.Quote(crashed.dir) + "\n" + tt.script
			for path, content := range map[string]string{m.program("pg_rewind"): script, m.inData("PG_VERSION"): "17\n"} {
				if err := os.WriteFile(path, []byte(content), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			ctx, stop := context.WithCancel(t.Context())
			stop() // a stop does not interrupt it
			result := m.runRewind(ctx, "primary:5432")
			if intact := m.state.Changing == "" && m.state.Damage == ""; intact != tt.member || (m.checkVersion() == nil) != tt.usable {
				t.Errorf("the rewind returned %v; the state is %+v, and the check of the data returns %v", result, m.state, m.checkVersion())
			}
			if err := crashed.checkVersion(); err == nil || !strings.Contains(err.Error(), "pg_rewind did not finish") {
				t.Errorf("after a crash, the check of the data returns %v", err)
			}
			if err := crashed.load(); err != nil || crashed.state.Changing != failover.Rewinding || crashed.startMember(ctx, launch{}) == nil || !crashed.r.DataLost {
				t.Errorf("after a crash, the state is %+v (%v), and the report %+v", crashed.state, err, crashed.r)
			}
		})
	}
}

func TestProgressDoesNotDisplaceTheErrorOfARewind(t *testing.T) {
	_, err := testChildren().run(t.Context(), "/bin/sh", "-c", `yes "  512/90112 kB (0%) copied" | head -n 9000; echo "pg_rewind: error: no space"; exit 1`)
	if err == nil || !strings.HasSuffix(err.Error(), ": pg_rewind: error: no space") || strings.Contains(err.Error(), "copied") {
		t.Errorf("the error is %v", err)
	}
}
