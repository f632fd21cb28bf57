package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// ledger is the model of the volumes' data. It knows the acknowledged writes, the user's commands, and what the cluster has told
// its users: the time of each snapshot, and the completion of restores and failovers. It does not use the cluster's lineages.
//
// A volume's content is the number of its last write, and implies all writes before that one. 0 is an empty volume.
type ledger struct {
	*engines // its mutex guards the ledger
	state    *fsm.State
	writes   []write
	want     map[string]contents // by volume
	forks    map[string]int      // how often each volume's content was replaced
	forkedAt fsm.Time
	// untracked counts the forks from before the cluster recorded lineages. A failover may return to the data that they replaced.
	untracked map[string]int
	// snapshots holds the promise of each snapshot of the current project, by number.
	snapshots map[uint64]*promise
	trashed   map[string]contents // of the snapshots in the trash, by entry
	backup    map[string]contents // the promise of the backup that the user restores
	migrated  map[uint64]fsm.Time // when each deployment's migration changed the database, by number
	schema    fsm.Time            // the same for the last one that went live
}

type write struct {
	previous int
	at       fsm.Time
}

// contents are the permitted contents of a volume: newest, and the earlier ones down to oldest.
type contents struct{ oldest, newest int }

type promise struct {
	contents map[string]contents
	forks    map[string]int // at the snapshot's creation
	complete bool
	kept     bool // only a user may delete it during a simulation
}

const (
	writeInterval = 500 * time.Millisecond
	// startupTime is how long a new container takes until it writes. It exceeds the watchdog's interval.
	startupTime = 300 * time.Millisecond
)

// startModels lets every running container write to its volumes, and starts the checks of the ledger and the auditor.
func (w *world) startModels() {
	e := w.engines
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ledger = &ledger{engines: e, state: w.nodes[0].fsm.State(), writes: []write{{}}, want: map[string]contents{}, forks: map[string]int{},
		untracked: map[string]int{}, snapshots: map[uint64]*promise{}, trashed: map[string]contents{}, migrated: map[uint64]fsm.Time{}}
	e.auditor = &auditor{engines: e, settings: map[string]settings{}, variables: map[string]currentVariable{}}
	w.book.observe.Store(new(func(s *fsm.State, requests []fsm.Body) {
		e.mu.Lock()
		defer e.mu.Unlock()
		was := e.ledger.state
		e.ledger.observe(s, requests)
		e.auditor.observe(was, s, requests)
	}))
	done := make(chan struct{})
	w.stopModels = sync.OnceFunc(func() { close(done) })
	go func() {
		for tick := time.Tick(writeInterval); ; {
			select {
			case <-tick:
				e.mu.Lock()
				e.ledger.write()
				e.auditor.checkStatus(e.ledger.state)
				e.mu.Unlock()
			case <-done:
				return
			}
		}
	}()
}

// latest returns the newest committed state.
func (w *world) latest() *fsm.State {
	w.engines.mu.Lock()
	defer w.engines.mu.Unlock()
	return w.engines.ledger.state
}

// writers returns the volumes that accept writes. Nobody relies on those that were deleted, or whose project was, or on the new
// volume of a deployment that is not live yet.
func (l *ledger) writers() (volumes []*dockerVolume) {
	p := l.state.Project("shop")
	for _, c := range l.containers {
		if p == nil || !c.running() || c.paused || time.Since(c.started) < startupTime || c.d.CreateIndex < p.CreateIndex {
			continue
		}
		for _, v := range c.mounts {
			d := l.state.Deployment(c.d.ID)
			v.wasLive = v.wasLive || d != nil && d.Live() && d.Serves(v.node)
			if v.acceptsWrites() && v.server == nil && (v.wasLive || v.content != 0) && !slices.Contains(volumes, v) && l.state.TrashEntryOf(v.Project, v.Name, v.node, v.Generation) == nil {
				volumes = append(volumes, v)
			}
		}
	}
	return volumes
}

// write checks the content of each volume in use, and adds an acknowledged write.
func (l *ledger) write() {
	volumes := l.writers()
	for i, v := range volumes {
		if other := slices.IndexFunc(volumes, func(o *dockerVolume) bool { return o.Name == v.Name }); other != i {
			l.w.fatalf("two copies of a volume accept writes: %+v and %+v", v, volumes[other])
		}
		if want := l.want[v.Name]; !l.permits(want, v.content) {
			l.w.fatalf("a volume has %s, but must have between %s and %s: %+v", l.describe(v.content), l.describe(want.oldest), l.describe(want.newest), v)
		}
		l.writes = append(l.writes, write{v.content, fsm.Now()})
		v.content = len(l.writes) - 1
		l.want[v.Name] = contents{v.content, v.content}
		l.w.tally.count("volume writes")
	}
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

// until returns the permitted contents of a volume if the writes from the given time on may be missing.
func (l *ledger) until(volume string, t fsm.Time) contents {
	c := l.want[volume]
	for c.oldest != 0 && l.writes[c.oldest].at >= t {
		c.oldest = l.writes[c.oldest].previous
	}
	return c
}

func (l *ledger) fork(volume string, c contents) {
	l.want[volume], l.forkedAt = c, fsm.Now()
	if l.forks[volume]++; !l.state.Has(feature.Lineage) {
		l.untracked[volume] = l.forks[volume]
	}
}

// observe follows the log. requests are the users' commands in the entry that took effect.
func (l *ledger) observe(s *fsm.State, requests []fsm.Body) {
	before := l.state
	l.observeSnapshots() // they may have the writes since the previous entry
	l.state = s
	for _, b := range requests {
		l.observeRequest(before, b)
	}
	was, p := before.Project("shop"), s.Project("shop")
	if was == nil || p == nil {
		return
	}
	if p.Active != was.Active {
		l.schema = cmp.Or(l.migrated[s.ActiveOf(p).Number], l.schema)
		if s.ActiveOf(p).Operation == fsm.OperationRemoveDatabase {
			l.observeDeletion(was, storeVolume)
		}
	}
	if r := p.Restore; r != nil && !r.Active() && was.Restore.Active() {
		l.observeRestore(r)
	}
	if f := p.Failover; f != nil && f.Phase == fsm.FailoverComplete && was.Failover.Active() {
		l.observeFailover(f)
		if l.postgres != nil && slices.Contains(f.Volumes, storeVolume) {
			l.postgres.failOverFromSnapshot(before, f)
		}
	}
	l.observeSnapshots()
}

// observeRequest permits what a user's command names.
func (l *ledger) observeRequest(before *fsm.State, b fsm.Body) {
	was := before.Project("shop")
	switch b := b.(type) {
	case fsm.ProjectDelete:
		for _, t := range l.state.Trash() {
			if t.Snapshot != nil && before.TrashEntry(t.ID) == nil {
				l.trashed[t.ID] = l.snapshots[t.Snapshot.Number].contents[t.Name]
			}
		}
		clear(l.snapshots)
		clear(l.migrated)
		l.schema = 0
		for name := range l.want {
			l.observeDeletion(was, name)
		}
	case fsm.VolumeDelete:
		l.observeDeletion(was, b.Name)
	case fsm.VolumeAcceptEmpty:
		l.fork(b.Name, contents{})
	case fsm.SnapshotDelete:
		delete(l.snapshots, b.Number)
	case fsm.TrashRestore:
		t := before.TrashEntry(b.IDs[0])
		l.observeDeletion(was, t.Name)
		if v := l.volume(t.Node, t.Name, t.Generation); v != nil {
			v.restored = true
			l.fork(t.Name, contents{v.content, v.content})
			l.w.tally.count("restores from the trash")
		}
		l.observeAdoption(t)
	case fsm.TrashPurge:
		t := before.TrashEntry(b.ID)
		l.allowRemoval(t.Node, t.Name, t.Generation)
	case fsm.StaleVolumeDelete:
		l.allowRemoval(b.Node, b.Name, b.Generation)
	case fsm.ProjectImport:
		for name, c := range l.backup {
			l.fork(name, c)
		}
	}
}

// observeAdoption records that a snapshot from the trash has what it had before the deletion.
func (l *ledger) observeAdoption(t *fsm.TrashEntry) {
	if t.Snapshot == nil {
		return
	}
	v := l.state.VolumeSnapshot("shop", t.Snapshot.Number)
	if v == nil || v.Root != t.Snapshot.Root || !slices.Contains(v.Volumes, t.Name) {
		return
	}
	if l.snapshots[v.Number] == nil {
		l.snapshots[v.Number] = &promise{contents: map[string]contents{}, forks: map[string]int{}, complete: true}
	}
	l.snapshots[v.Number].contents[t.Name], l.snapshots[v.Number].forks[t.Name] = l.trashed[t.ID], -1
	l.w.tally.count("snapshots from the trash")
}

func (l *ledger) allowRemoval(node, name string, generation uint64) {
	if v := l.volume(node, name, generation); v != nil {
		v.purgeable = true
	}
}

// observeDeletion checks that a volume's acknowledged data is in the trash, unless a restore was replacing it.
func (l *ledger) observeDeletion(was *fsm.Project, name string) {
	want := l.want[name]
	kept := slices.ContainsFunc(l.state.Trash(), func(t *fsm.TrashEntry) bool {
		v := l.volume(t.Node, t.Name, t.Generation)
		return v != nil && l.permits(want, v.content)
	})
	present := was != nil && slices.ContainsFunc(was.Volumes, func(r fsm.VolumeRecord) bool { return r.Name == name && r.Missing == "" })
	if !kept && want.oldest != 0 && present && (was.Restore == nil || !was.Restore.Incomplete) {
		l.w.fatalf("the trash does not have %s of volume %s", l.describe(want.oldest), name)
	}
	l.fork(name, contents{})
}

// observeRestore handles the end of a restore or move. A move permits no loss.
func (l *ledger) observeRestore(r *fsm.Restore) {
	switch {
	case r.Move != nil:
		l.w.tally.count("moves " + string(r.Phase))
	case r.Phase != fsm.RestoreComplete:
		l.w.tally.count("restores " + string(r.Phase))
	case r.Backup:
		l.w.tally.count("restores from a backup")
	default:
		l.w.tally.count("restores complete")
		for _, name := range r.Volumes {
			l.fork(name, l.snapshots[r.Snapshot].contents[name])
		}
	}
}

// observeFailover permits the loss that the failover's alert names.
func (l *ledger) observeFailover(f *fsm.Failover) {
	l.w.book.logStep("cluster: failover of %v from %s to %s with snapshot %d", f.Volumes, f.From, f.To, f.Snapshot)
	switch alert := l.state.OpenAlert(fsm.AlertFailedOver, "shop"); {
	case !l.state.Has(feature.OutageNotices): // the leader raises the alert later
	case alert == nil:
		l.w.fatalf("no alert names the loss of the failover %+v", f)
	case slices.Contains(f.Volumes, "data") && f.SnapshotAt < l.schema && l.schema < f.CreatedAt && !strings.Contains(alert.Message, "migration"):
		l.w.fatalf("the failover %+v silently undid a migration", f)
	}
	for _, name := range f.Volumes {
		if loss := fsm.Millis(l.writes[l.want[name].newest].at - f.SnapshotAt); f.Automatic && loss > l.shop.spec.Failover.MaxLoss {
			l.w.fatalf("the failover %+v lost the writes of %s", f, loss.Std())
		}
		if p := l.snapshots[f.Snapshot]; p.forks[name] < l.untracked[name] {
			l.fork(name, p.contents[name])
		} else {
			l.fork(name, l.until(name, f.SnapshotAt))
		}
	}
	l.w.tally.count(map[bool]string{true: "automatic failovers", false: "manual failovers"}[f.Automatic])
}

// observeSnapshots records that a complete snapshot has every write from before its time, and checks that none disappears early.
func (l *ledger) observeSnapshots() {
	all := l.state.VolumeSnapshots("shop")
	for _, v := range all {
		p := l.snapshots[v.Number]
		if p == nil {
			p = &promise{contents: map[string]contents{}, forks: map[string]int{}}
			for _, name := range v.Volumes {
				p.forks[name] = l.forks[name]
			}
			l.snapshots[v.Number] = p
		}
		if p.complete {
			continue
		}
		for _, name := range v.Volumes {
			if p.forks[name] == l.forks[name] { // otherwise, a restore of it must yield the data from before the fork
				p.contents[name] = l.until(name, v.Instant())
			}
		}
		if p.complete = v.Status == fsm.SnapshotComplete; p.complete {
			p.kept = v.Trigger != fsm.SnapshotSchedule && v.Trigger != fsm.SnapshotMove && l.state.Has(feature.SafetySnapshots)
			l.w.tally.count("snapshots")
		}
	}
	for number, p := range l.snapshots {
		if p.kept && !slices.ContainsFunc(all, func(v *fsm.VolumeSnapshot) bool { return v.Number == number }) {
			l.w.fatalf("snapshot %d has disappeared, although no user deleted it", number)
		}
	}
}
