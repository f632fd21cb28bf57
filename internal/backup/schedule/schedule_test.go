package schedule_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/backup/schedule"
	"kontiki/internal/base/fault"
)

const (
	day    = fsm.Millis(24 * 3_600_000)
	digest = "sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
)

// rig is a cluster's log and a fake backup destination.
type rig struct {
	*fsmtest.Log
	term  uint64
	mu    sync.Mutex
	files map[string]string // file name → node that wrote it
	fail  map[string]error  // by node

	deleted string // the ID of a backup that the bucket has lost
	content *fsm.BackupContent
}

// propose has the size limit of a real cluster.
func (r *rig) propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	if len(cmd.Encode()) > 1<<20 {
		return fsm.Result{}, errs.New(errs.TooLarge, "the change is too large to replicate")
	}
	return r.Propose(ctx, cmd)
}

func newRig(t *testing.T, change func(*fsm.Settings)) *rig {
	r := &rig{term: 1, files: map[string]string{}, fail: map[string]error{}}
	r.Log = fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1"}, fsm.Node{ID: "n2", ClusterAddr: "127.0.0.1:2"}, fsm.Node{ID: "n3", ClusterAddr: "127.0.0.1:3"})
	r.Must(t, fsm.ClusterLevel{Level: fsm.Level7}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	r.settings(t, func(s *fsm.Settings) {
		s.BackupEvery, s.BackupTo, s.BackupRecipients = day, "/backups", []string{"age1qqqqqqqqqqqqqqqqqqqqqqqqq"}
		if change != nil {
			change(s)
		}
	})
	return r
}

func (r *rig) settings(t *testing.T, change func(*fsm.Settings)) {
	t.Helper()
	s := r.State().Settings()
	change(&s)
	r.Must(t, fsm.SettingsPut{From: r.State().Cluster().ModifyIndex, Settings: s})
}

// node runs a node until the returned function is called, which simulates a crash.
func (r *rig) node(t *testing.T, id string, leads bool) (kill func()) {
	s := schedule.New(schedule.Config{Node: id, Logger: slog.New(slog.DiscardHandler), State: r.State, Changed: r.Changed, Propose: r.propose, ReadBarrier: func(context.Context) error { return nil },
		Create: func(_ context.Context, b *fsm.Backup, alive func(int64), final func() error) (schedule.Created, error) {
			alive(5)
			if err := final(); err != nil {
				return schedule.Created{}, err
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			if err := r.fail[id]; err != nil {
				return schedule.Created{}, err
			}
			r.files[b.Name] = id
			return schedule.Created{Size: 10, Digest: digest, Content: r.content}, nil
		},
		Missing: func(_ context.Context, b *fsm.Backup) bool { return b.ID == r.deleted },
		Remove: func(_ context.Context, b *fsm.Backup) error {
			r.mu.Lock()
			defer r.mu.Unlock()
			delete(r.files, b.Name)
			return nil
		}})
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() { s.Run(ctx) })
	if leads {
		done.Go(func() { s.Lead(ctx, r.term) })
	}
	kill = sync.OnceFunc(func() { cancel(); done.Wait() })
	t.Cleanup(kill)
	return kill
}

func (r *rig) await(t *testing.T, what string, ok func(s *fsm.State) bool) {
	t.Helper()
	deadline := time.After(2 * time.Minute)
	for {
		changed := r.Changed()
		if ok(r.State()) {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			t.Fatalf("%s does not come: %+v", what, r.all())
		}
	}
}

func (r *rig) all() (out []fsm.Backup) {
	for b := range r.State().Backups() {
		out = append(out, *b)
	}
	return out
}

// made records a complete backup.
func (r *rig) made(t *testing.T, node string, at fsm.Time) string {
	t.Helper()
	id := fsm.NewID()
	r.Must(t, fsm.BackupOrder{ID: id, At: at, Node: node, Attempt: 1}, fsm.BackupReport{ID: id, Attempt: 1, At: at, Size: 10, Digest: digest})
	return id
}

func never(*fsm.Backup) bool { return false }

func TestBackupScheduling(t *testing.T) {
	now := fsm.Now()
	ago := func(d time.Duration) fsm.Time { return now - fsm.Time(d.Milliseconds()) }
	failed := func(t *testing.T, r *rig, at fsm.Time) {
		id := fsm.NewID()
		r.Must(t, fsm.BackupOrder{ID: id, At: at, Node: "n1", Attempt: 1}, fsm.BackupReport{ID: id, Attempt: 1, At: at, Message: "no"})
	}
	for _, tt := range []struct {
		name    string
		before  func(t *testing.T, r *rig)
		stalled bool
		want    string // node and attempt, "" for nothing
	}{
		{"the first one", func(*testing.T, *rig) {}, false, "n1 1"},
		{"none before its time", func(t *testing.T, r *rig) { r.made(t, "n2", ago(23*time.Hour)) }, false, ""},
		{"the next one, by the node that made the last", func(t *testing.T, r *rig) { r.made(t, "n2", ago(25*time.Hour)) }, false, "n2 1"},
		{"by another one when that is away", func(t *testing.T, r *rig) {
			r.made(t, "n2", ago(25*time.Hour))
			r.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeAway, Reason: "no contact"})
		}, false, "n1 1"},
		{"by a clock that was wrong", func(t *testing.T, r *rig) { r.made(t, "n2", ago(-1000*time.Hour)) }, false, "n2 1"},
		{"none while one is made", func(t *testing.T, r *rig) {
			r.Must(t, fsm.BackupOrder{ID: fsm.NewID(), At: now, Node: "n1", Attempt: 1})
		}, false, ""},
		{"by another one when it does not get on", func(t *testing.T, r *rig) {
			r.Must(t, fsm.BackupOrder{ID: fsm.NewID(), At: now, Node: "n1", Attempt: 1})
		}, true, "n2 2"},
		{"by another one when it is lost", func(t *testing.T, r *rig) {
			r.Must(t, fsm.BackupOrder{ID: fsm.NewID(), At: now, Node: "n3", Attempt: 1}, fsm.NodeStatus{ID: "n3", State: fsm.NodeLost, Reason: "no contact"})
		}, false, "n1 2"},
		{"none at once after a failure", func(t *testing.T, r *rig) { failed(t, r, now) }, false, ""},
		{"the next node a while after a failure", func(t *testing.T, r *rig) { failed(t, r, ago(2*time.Minute)) }, false, "n2 2"},
		{"at once when the settings have changed", func(t *testing.T, r *rig) {
			failed(t, r, now)
			r.settings(t, func(s *fsm.Settings) { s.BackupTo = "/elsewhere" })
		}, false, "n2 2"},
		{"at once when somebody asks", func(t *testing.T, r *rig) {
			failed(t, r, now)
			r.Must(t, fsm.BackupAsk{ID: fsm.NewID(), At: now})
		}, false, "n2 2"},
		{"none without a schedule", func(t *testing.T, r *rig) { r.settings(t, func(s *fsm.Settings) { s.BackupEvery = 0 }) }, false, ""},
		{"by a drained node when there is no other", func(t *testing.T, r *rig) {
			r.Must(t, fsm.NodeDrain{ID: "n2"}, fsm.NodeDrain{ID: "n3"}, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway, Reason: "no contact"})
		}, false, "n2 1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRig(t, nil)
			tt.before(t, r)
			got := ""
			if o := schedule.Plan(r.State(), fsm.Now(), func(*fsm.Backup) bool { return tt.stalled }); o != nil {
				got = fmt.Sprintf("%s %d", o.Node, o.Attempt)
			}
			if got != tt.want {
				t.Errorf("it orders %q, want %q", got, tt.want)
			}
		})
	}
}

func TestOnlyOldestOwnBackupsAreRemoved(t *testing.T) {
	r, now := newRig(t, func(s *fsm.Settings) { s.BackupKeep = 2 }), fsm.Now()
	former := r.made(t, "n1", now)
	r.Must(t, fsm.BackupDisown{})
	r.settings(t, func(s *fsm.Settings) { s.BackupTo = "/elsewhere" })
	elsewhere := r.made(t, "n1", now)
	r.settings(t, func(s *fsm.Settings) { s.BackupTo = "/backups" })
	oldest := r.made(t, "n3", now)
	for range 2 {
		if o := schedule.Plan(r.State(), now, never); o != nil {
			t.Fatalf("with as many as are kept it orders %+v", o)
		}
		r.made(t, "n1", now)
	}
	o := schedule.Plan(r.State(), now, never)
	if o == nil || !o.Remove || o.ID != oldest || o.Node != "n3" || o.ID == former || o.ID == elsewhere {
		t.Fatalf("it orders %+v", o)
	}
	r.Must(t, *o)
	if o := schedule.Plan(r.State(), now, never); o != nil {
		t.Errorf("while one is removed it orders %+v", o)
	}
}

// Data that is missing from recent backups may exist only in an older, complete one.
func TestTheNewestCompleteBackupStays(t *testing.T) {
	r, now := newRig(t, func(s *fsm.Settings) { s.BackupKeep = 1 }), fsm.Now()
	incomplete := func() string {
		id := fsm.NewID()
		r.Must(t, fsm.BackupOrder{ID: id, At: now, Node: "n1", Attempt: 1}, fsm.BackupReport{ID: id, Attempt: 1, At: now, Size: 10, Digest: digest, Missing: 1})
		return id
	}
	removed := func(want string) {
		t.Helper()
		got := ""
		if o := schedule.Plan(r.State(), now, never); o != nil {
			got = o.ID
			r.Must(t, *o, fsm.BackupReport{ID: o.ID, Attempt: o.Attempt, At: now})
		}
		if got != want {
			t.Errorf("it removes %q, want %q of %+v", got, want, r.all())
		}
	}
	complete := r.made(t, "n1", now)
	first := incomplete()
	removed("")
	second := incomplete()
	removed(first)
	removed("")
	r.made(t, "n1", now)
	removed(complete)
	removed(second)
	removed("")
}

// Whenever the leader or the node that creates the backup crashes, exactly one backup results.
func TestBackupCompletesAfterAnyNodeFailure(t *testing.T) {
	t.Cleanup(func() { _ = fault.Arm("", "") })
	for _, point := range []string{"backup.order.before", "backup.order.after", "backup.report.before"} {
		t.Run(point, func(t *testing.T) {
			r, dir := newRig(t, nil), t.TempDir()
			if err := fault.Arm(point+"=error", dir); err != nil {
				t.Fatal(err)
			}
			kill := r.node(t, "n1", true)
			awaitFired(t, dir, point)
			kill()
			r.term = 2
			r.Lead(r.term)
			r.node(t, "n1", false) // it comes back as a follower
			r.node(t, "n2", true)
			r.await(t, "the backup", func(s *fsm.State) bool { return s.LastBackup() != nil })
			if all := r.all(); len(all) != 1 || len(r.files) != 1 || r.files[all[0].Name] == "" {
				t.Errorf("there are %+v and the files %v", all, r.files)
			}
		})
	}
}

func awaitFired(t *testing.T, dir, point string) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(time.Millisecond) {
		if _, err := os.Stat(filepath.Join(dir, point+".fired")); err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s was not reached", point)
		}
	}
}

func TestInterruptedRemoval(t *testing.T) {
	t.Cleanup(func() { _ = fault.Arm("", "") })
	for _, point := range []string{"backup.remove.before", "backup.remove.after"} {
		r, dir := newRig(t, func(s *fsm.Settings) { s.BackupKeep = 1 }), t.TempDir()
		old := r.made(t, "n1", fsm.Now())
		r.made(t, "n1", fsm.Now())
		if err := fault.Arm(point+"=error", dir); err != nil {
			t.Fatal(err)
		}
		kill := r.node(t, "n1", true)
		awaitFired(t, dir, point)
		kill()
		r.node(t, "n1", true)
		r.await(t, "the removal", func(s *fsm.State) bool { return s.Backup(old) == nil })
		if r.State().LastBackup() == nil {
			t.Errorf("after %s there is no backup", point)
		}
	}
}

func TestFailureIsReportedAndTheNextNodeRetries(t *testing.T) {
	r := newRig(t, nil)
	r.fail["n1"] = errs.New(errs.Unavailable, "there is no folder /backups").WithHint("make it")
	r.node(t, "n1", true)
	r.await(t, "the failure", func(s *fsm.State) bool { b := s.OpenBackup(); return b != nil && b.Failures == 1 })
	if b := r.State().OpenBackup(); !strings.Contains(b.Message, "there is no folder") || b.Hint != "make it" {
		t.Errorf("it says %+v", b)
	}
	r.node(t, "n2", false)
	r.Must(t, fsm.BackupAsk{ID: fsm.NewID(), At: fsm.Now()})
	r.await(t, "the backup", func(s *fsm.State) bool { return s.LastBackup() != nil })
	if last := r.State().LastBackup(); last.Node != "n2" || last.Failures != 0 {
		t.Errorf("it is %+v", last)
	}
}

// A node that is partitioned while writing and returns after another node has taken over does not finalize its file.
func TestAbandonedNodeDoesNotFinish(t *testing.T) {
	r := newRig(t, func(s *fsm.Settings) { s.BackupEvery = 0 })
	began, goOn, ended := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	s := schedule.New(schedule.Config{Node: "n1", Logger: slog.New(slog.DiscardHandler), State: r.State, Changed: func() <-chan struct{} { return nil }, Propose: r.Propose, ReadBarrier: func(context.Context) error { return nil },
		Create: func(_ context.Context, _ *fsm.Backup, _ func(int64), final func() error) (schedule.Created, error) {
			close(began)
			<-goOn
			err := final()
			ended <- err
			return schedule.Created{}, err
		}})
	id := fsm.NewID()
	r.Must(t, fsm.BackupOrder{ID: id, At: 1, Node: "n1", Attempt: 1})
	ctx, cancel := context.WithCancel(t.Context())
	var run sync.WaitGroup
	run.Go(func() { s.Run(ctx) })
	<-began
	r.Must(t, fsm.BackupOrder{ID: id, Node: "n2", Attempt: 2})
	close(goOn)
	if err := <-ended; errs.CodeOf(err) != errs.StaleReport {
		t.Errorf("it may finish: %v", err)
	}
	cancel()
	run.Wait()
	if b := r.State().OpenBackup(); b.Attempt != 2 || b.State != fsm.BackupRunning {
		t.Errorf("it is %+v", b)
	}
}

func TestABackupThatTheBucketHasLostIsReplaced(t *testing.T) {
	r := newRig(t, nil)
	older := r.made(t, "n1", fsm.Now()-2*fsm.Time(day))
	r.deleted = r.made(t, "n1", fsm.Now())
	r.node(t, "n1", true)
	r.await(t, "a new backup", func(s *fsm.State) bool { return s.Backup(r.deleted) == nil && s.LastBackup().ID != older })
	if r.State().Backup(older) == nil {
		t.Error("the other backup was forgotten too")
	}
}

func TestANewSnapshotLocationGetsOneBackup(t *testing.T) {
	r := newRig(t, nil)
	r.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	r.made(t, "n1", fsm.Now())
	for _, to := range [][2]string{{"s3://bucket/a", "https://one"}, {"s3://bucket/b", "https://one"}, {"s3://bucket/b", "https://two"}} {
		r.settings(t, func(s *fsm.Settings) { s.SnapshotsTo, s.BackupEndpoint, s.BackupCredential = to[0], to[1], "s3" })
		if schedule.Plan(r.State(), fsm.Now(), never) == nil {
			t.Errorf("no backup records %s", to)
		}
		r.made(t, "n1", fsm.Now())
		if order := schedule.Plan(r.State(), fsm.Now(), never); order != nil {
			t.Errorf("another backup follows: %+v", order)
		}
	}
	if r.Must(t, fsm.SnapshotsDisown{}); schedule.Plan(r.State(), fsm.Now(), never) == nil {
		t.Error("no backup records the new generation")
	}
}

func TestABackupOfVeryManyVolumesCompletes(t *testing.T) {
	r := newRig(t, nil)
	r.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	r.content = &fsm.BackupContent{Volumes: slices.Repeat([]fsm.BackupVolume{{Project: strings.Repeat("p", 60), Name: strings.Repeat("v", 60)}}, 10_000)}
	r.node(t, "n1", true)
	r.await(t, "the backup", func(s *fsm.State) bool { return s.LastBackup() != nil })
}
