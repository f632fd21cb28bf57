package sim

import (
	"fmt"
	"slices"
	"time"

	"kontiki/fsm"
)

// ledger is the model of the database's data. It knows the acknowledged writes, and what the cluster has told its users: the
// time of each snapshot, and the completion of restores, failovers and deletions. It does not use the cluster's lineages.
//
// A volume's content is the number of its last write, and implies all writes before that one. 0 is an empty volume.
type ledger struct {
	*engines // its mutex guards the ledger
	state    *fsm.State
	writes   []write
	want     contents
	forks    int // how often the content was replaced
	// snapshots holds the promise of each snapshot of the current project, by number.
	snapshots map[uint64]*promise
	stops     int // how often the database was asked to stop
}

type write struct {
	previous int
	at       fsm.Time
}

// contents are the permitted contents of a volume: newest, and the earlier ones down to oldest.
type contents struct{ oldest, newest int }

type promise struct {
	contents
	forks    int // at the snapshot's creation
	complete bool
}

const (
	writeInterval = 500 * time.Millisecond
	// startupTime is how long a new database takes until it accepts writes. It exceeds the watchdog's interval.
	startupTime = 300 * time.Millisecond
)

// startLedger lets every running database accept writes, until stop is called.
func (w *world) startLedger() (stop func()) {
	l := &ledger{engines: w.engines, state: w.nodes[0].fsm.State(), writes: []write{{}}, snapshots: map[uint64]*promise{}}
	l.mu.Lock()
	defer l.mu.Unlock()
	w.engines.ledger = l
	w.book.observe.Store(new(l.observe))
	done := make(chan struct{})
	go func() {
		for tick := time.Tick(writeInterval); ; {
			select {
			case <-tick:
				l.mu.Lock()
				l.write()
				l.mu.Unlock()
			case <-done:
				return
			}
		}
	}()
	return func() { close(done) }
}

func (l *ledger) errorf(format string, args ...any) {
	l.w.t.Errorf("seed %d: at %s, index %d: %s", l.w.seed, time.Now().Format("04:05.000"), l.state.Index, fmt.Sprintf(format, args...))
}

// writers returns the volume of each database that accepts writes. Nobody relies on those whose project or volume was deleted, or
// on the new volume of a deployment that is not live yet.
func (l *ledger) writers() (volumes []*dockerVolume) {
	p := l.state.Project("shop")
	for _, c := range l.containers {
		if p == nil || !c.isDatabase() || !c.running() || time.Since(c.started) < startupTime || c.d.CreateIndex < p.CreateIndex {
			continue
		}
		v, d := c.mounts[0], l.state.Deployment(c.d.ID)
		v.wasLive = v.wasLive || d != nil && d.Live() && d.Serves(v.node)
		if (v.wasLive || v.content != 0) && l.state.TrashEntryOf(v.Project, v.Name, v.node, v.Generation) == nil {
			volumes = append(volumes, v)
		}
	}
	return volumes
}

// write checks the database's content, and adds an acknowledged write.
func (l *ledger) write() {
	volumes := l.writers()
	if len(volumes) == 0 || l.w.t.Failed() {
		return
	}
	v := volumes[0]
	switch {
	case len(volumes) > 1:
		l.errorf("two databases accept writes: %+v and %+v", v, volumes[1])
	case !l.permits(l.want, v.content):
		l.errorf("the database has %s, but must have between %s and %s: %+v", l.describe(v.content), l.describe(l.want.oldest), l.describe(l.want.newest), v)
	}
	l.writes = append(l.writes, write{v.content, fsm.Now()})
	v.content = len(l.writes) - 1
	l.want = contents{v.content, v.content}
	l.w.tally.count("database writes")
}

func (l *ledger) describe(content int) string {
	if content == 0 {
		return "no writes"
	}
	return fmt.Sprintf("write %d of %s", content, l.writes[content].at.Std().UTC().Format("04:05.000"))
}

func (l *ledger) permits(c contents, content int) bool {
	n := c.newest
	for n > content {
		n = l.writes[n].previous
	}
	return n == content && n >= c.oldest
}

// until returns the permitted contents if the writes from the given time on may be missing.
func (l *ledger) until(t fsm.Time) contents {
	c := l.want
	for c.oldest != 0 && l.writes[c.oldest].at >= t {
		c.oldest = l.writes[c.oldest].previous
	}
	return c
}

func (l *ledger) fork(c contents, event string) {
	l.want = c
	l.forks++
	l.w.tally.count(event)
}

// observe follows the log. applied lists the commands of the entry that took effect.
func (l *ledger) observe(s *fsm.State, applied []fsm.Kind) {
	l.mu.Lock()
	defer l.mu.Unlock()
	was, p := l.state.Project("shop"), s.Project("shop")
	l.state = s
	for _, kind := range applied {
		switch kind {
		case fsm.ProjectDelete{}.Kind():
			clear(l.snapshots)
			l.observeDeletion(was)
		case fsm.VolumeDelete{}.Kind():
			l.observeDeletion(was)
		case fsm.TrashRestore{}.Kind():
			r, content := p.Volumes[0], 0
			if v := l.volume(r.Node, r.Name, p.VolumeGeneration(r.Name, r.Node)); v != nil {
				content = v.content
			}
			l.fork(contents{content, content}, "restores from the trash")
		}
	}
	if was == nil || p == nil {
		return
	}
	if r := p.Restore; r != nil && !r.Active() && was.Restore.Active() {
		l.observeRestore(r)
	}
	if f := p.Failover; f != nil && f.Phase == fsm.FailoverComplete && was.Failover.Active() {
		l.observeFailover(f)
	}
	for _, v := range s.VolumeSnapshots("shop") {
		l.observeSnapshot(v)
	}
}

// observeDeletion checks that the acknowledged data is in the trash, unless a restore was replacing it.
func (l *ledger) observeDeletion(was *fsm.Project) {
	kept := slices.ContainsFunc(l.state.Trash(), func(t *fsm.TrashEntry) bool {
		v := l.volume(t.Node, t.Name, t.Generation)
		return v != nil && l.permits(l.want, v.content)
	})
	if !kept && l.want.oldest != 0 && len(was.Volumes) > 0 && (was.Restore == nil || !was.Restore.Incomplete) {
		l.errorf("the trash does not have %s", l.describe(l.want.oldest))
	}
	l.fork(contents{}, "deletions")
}

// observeRestore handles the end of a restore or move. A move permits no loss.
func (l *ledger) observeRestore(r *fsm.Restore) {
	switch {
	case r.Move != nil:
		l.w.tally.count("moves " + string(r.Phase))
	case r.Phase == fsm.RestoreComplete:
		l.fork(l.snapshots[r.Snapshot].contents, "restores complete")
	default:
		l.w.tally.count("restores " + string(r.Phase))
	}
}

// observeFailover permits the loss that the failover's alert names.
func (l *ledger) observeFailover(f *fsm.Failover) {
	if l.state.OpenAlert(fsm.AlertFailedOver, "shop") == nil {
		l.errorf("no alert names the loss of the failover %+v", f)
	}
	if !f.Automatic {
		l.fork(l.until(f.SnapshotAt), "manual failovers")
		return
	}
	if loss := fsm.Millis(l.writes[l.want.newest].at - f.SnapshotAt); loss > l.spec.Failover.MaxLoss {
		l.errorf("the failover %+v lost the writes of %s", f, loss.Std())
	}
	l.fork(l.until(f.SnapshotAt), "automatic failovers")
}

// observeSnapshot records that a complete snapshot has every write from before its time.
func (l *ledger) observeSnapshot(v *fsm.VolumeSnapshot) {
	p := l.snapshots[v.Number]
	if p == nil {
		p = &promise{forks: l.forks}
		l.snapshots[v.Number] = p
	}
	switch {
	case p.complete:
	case p.forks == l.forks: // otherwise, a restore of it must yield the data from before the fork
		p.contents = l.until(v.Instant())
		fallthrough
	default:
		if p.complete = v.Status == fsm.SnapshotComplete; p.complete {
			l.w.tally.count("snapshots")
		}
	}
}
