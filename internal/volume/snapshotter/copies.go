package snapshotter

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/volume/snapshot"
)

const (
	// otherCopies is the number of nodes that keep a copy of a snapshot, in addition to the node that has the volumes.
	otherCopies = 2
	// verifyInterval is how often each copy is checked, unless a file is found damaged. Only the files that have changed or are due
	// are read; see snapshot.Store.Verified.
	verifyInterval = 24 * time.Hour
	copyRetry      = time.Minute
	// abandonAfter is how long a partial copy that does not fit is kept, in case the shortage is temporary.
	abandonAfter = time.Hour
	// copyTurn is how long one project's copies may delay those of the others, and garbage collection.
	copyTurn = 15 * time.Second
	// copyPass is shared among the projects that use up their turns, as all do after a restart. Each still gets a second.
	copyPass = time.Minute
)

// assigned reports whether a node should have a copy of a snapshot. All snapshots of a project prefer the same nodes, so that
// they share their packs there. A node that is away and has a copy keeps its rank, so that a restart does not spread the history to another node.
func assigned(s *fsm.State, v *fsm.VolumeSnapshot, node string) bool {
	rank := func(id string) []byte { sum := sha256.Sum256([]byte(v.Project + "/" + id)); return sum[:] }
	own, ahead := rank(node), 0
	for n := range s.Nodes() {
		if ahead == otherCopies {
			break
		}
		counts := n.State == fsm.NodeReady || n.State == fsm.NodeAway && slices.Contains(v.Copies, n.ID)
		if n.ID != v.Node && counts && bytes.Compare(rank(n.ID), own) < 0 {
			ahead++
		}
	}
	return node == v.Node || ahead < otherCopies
}

// maintenance is the state of the loop that copies, verifies and removes files.
type maintenance struct {
	next map[fsm.SnapshotRef]time.Time // time of each snapshot's next check
	// resume has, by project, the unfinished snapshot that was the newest of its node when its copy began. It goes before newer ones, or no copy
	// would ever be completed while snapshots are created faster than they are copied.
	resume    map[string]fsm.SnapshotRef
	fullSince map[fsm.SnapshotRef]time.Time // when each copy that does not fit first failed
	abandoned []fsm.SnapshotRef             // the partial copies to remove
	turn      time.Duration                 // of the current pass; 0 for copyTurn
	expiry    time.Time
	losses    uint64 // snapshot.Store.Losses when next was last cleared
	collected string // hash of the snapshot list at the last garbage collection
}

// maintain fetches and verifies each project's copies in turn, and then collects garbage. It repeats that until ctx is done.
func (m *Snapshotter) maintain(ctx context.Context) {
	var w maintenance
	busy := 0 // projects that ran out of time in the last pass
	for ctx.Err() == nil {
		if losses := m.Store.Losses(); time.Now().After(w.expiry) || losses != w.losses {
			w = maintenance{next: map[fsm.SnapshotRef]time.Time{}, resume: map[string]fsm.SnapshotRef{}, fullSince: map[fsm.SnapshotRef]time.Time{},
				expiry: time.Now().Add(verifyInterval), losses: losses}
			busy = len(slices.Collect(m.Replica.State().Projects("")))
		}
		changed := m.Replica.Changed()
		w.turn, busy = min(copyTurn, max(copyPass/time.Duration(max(busy, 1)), time.Second)), 0
		verified := sync.OnceValue(func() map[string]bool { return m.Store.Verified(time.Now()) })
		for p := range m.Replica.State().Projects("") {
			if m.takeTurn(ctx, &w, p.Name, verified) {
				busy++
			}
		}
		m.fetchNewRoots(ctx, &w)
		if err := m.collect(ctx, &w); err != nil && ctx.Err() == nil {
			m.Logger.Warn("cannot remove unused snapshot data", "error", err)
		}
		if busy == 0 {
			awaitChange(ctx, changed, retryDelay)
		}
	}
}

// turn is a project's share of a pass. It begins after the first file, so that waiting for an unresponsive source does not use it up.
type turn struct {
	length time.Duration
	end    time.Time
}

func (t *turn) over() bool {
	if t.end.IsZero() {
		t.end = time.Now().Add(t.length)
	}
	return time.Now().After(t.end)
}

// takeTurn fetches and verifies a project's copies, newest first. It reports whether it ran out of time.
func (m *Snapshotter) takeTurn(ctx context.Context, w *maintenance, project string, verified func() map[string]bool) (unfinished bool) {
	s, t := m.Replica.State(), &turn{length: cmp.Or(w.turn, copyTurn)}
	queue := slices.DeleteFunc(s.VolumeSnapshots(project), func(v *fsm.VolumeSnapshot) bool { return v.Root == "" || s.InTransit(v) })
	slices.Reverse(queue)
	if i := slices.IndexFunc(queue, func(v *fsm.VolumeSnapshot) bool { return v.Ref() == w.resume[project] }); i > 0 {
		queue = slices.Concat(queue[i:i+1], queue[:i], queue[i+1:])
	}
	delete(w.resume, project)
	for i, v := range queue {
		if time.Now().Before(w.next[v.Ref()]) || !m.maintains(s, v) {
			continue
		}
		if len(v.Copies) == 0 && recovering(s) {
			continue // leave the disk and the network to the snapshots that services are waiting for
		}
		err := m.keep(ctx, v, verified(), t.over)
		m.noteRoom(w, v, errs.CodeOf(err) != errs.DiskFull)
		if errors.Is(err, snapshot.ErrIncomplete) {
			if !slices.ContainsFunc(queue[:i], func(newer *fsm.VolumeSnapshot) bool { return newer.Node == v.Node }) {
				w.resume[project] = v.Ref()
			}
			return true
		}
		w.next[v.Ref()] = w.expiry
		if err != nil && ctx.Err() == nil {
			m.Logger.Warn("failed to store a copy of a snapshot on this node", "project", v.Project, "snapshot", v.Number, "error", err)
			w.next[v.Ref()] = time.Now().Add(copyRetry)
		}
		if t.over() {
			return true
		}
	}
	return false
}

// maintains reports whether this node should fetch and verify its copy of a snapshot. It continues an unfinished copy that is not
// assigned to it only while no ready node has one. The files of such a copy stay until the snapshot expires, and a restore, move or
// failover fetches the others that it needs.
func (m *Snapshotter) maintains(s *fsm.State, v *fsm.VolumeSnapshot) bool {
	return assigned(s, v, m.Node) || slices.Contains(v.Copies, m.Node) || slices.Contains(v.Damaged, m.Node) || !onReadyNode(s, v) && m.hasRoot(v)
}

// onReadyNode reports whether a ready node has a verified copy of a snapshot.
func onReadyNode(s *fsm.State, v *fsm.VolumeSnapshot) bool {
	return slices.ContainsFunc(v.Copies, func(id string) bool { return s.Node(id) != nil && s.Node(id).State == fsm.NodeReady })
}

// noteRoom records whether a copy has fit. A partial one that cannot be completed would keep this node from storing any other
// snapshot, so it is abandoned, unless its files may be needed.
func (m *Snapshotter) noteRoom(w *maintenance, v *fsm.VolumeSnapshot, fits bool) {
	switch since, failed := w.fullSince[v.Ref()]; {
	case fits || v.Node == m.Node || slices.Contains(v.Copies, m.Node) || slices.Contains(v.Damaged, m.Node) || !onReadyNode(m.Replica.State(), v):
		delete(w.fullSince, v.Ref())
	case !failed:
		w.fullSince[v.Ref()] = time.Now()
	case time.Since(since) >= abandonAfter:
		w.abandoned = append(w.abandoned, v.Ref())
	}
}

// fetchNewRoots downloads the root of each assigned snapshot that no turn has reached, so that garbage collection keeps its
// packs. A first copy can take so long that retention deletes its snapshot, and would otherwise begin again.
func (m *Snapshotter) fetchNewRoots(ctx context.Context, w *maintenance) {
	s, unavailable := m.Replica.State(), map[string]bool{}
	for _, v := range s.VolumeSnapshots("") {
		if v.Root == "" || !w.next[v.Ref()].IsZero() || slices.Contains(v.Copies, m.Node) || s.InTransit(v) || !assigned(s, v, m.Node) || m.hasRoot(v) {
			continue
		}
		for _, id := range v.Copies {
			if n := s.Node(id); n == nil || n.State != fsm.NodeReady || unavailable[id] {
				continue
			}
			err := m.downloadFrom(ctx, id, v, false, v.Root)
			if err == nil {
				break
			}
			unavailable[id] = errs.CodeOf(err) == errs.Unavailable // the snapshot's turn reports failures
		}
	}
}

// holds reports whether the store may have files of the snapshot. A damaged copy may lack only its root.
func (m *Snapshotter) holds(v *fsm.VolumeSnapshot) bool {
	return slices.Contains(v.Copies, m.Node) || slices.Contains(v.Damaged, m.Node) || m.hasRoot(v)
}

// hasRoot reports whether the store may have the snapshot's root.
func (m *Snapshotter) hasRoot(v *fsm.VolumeSnapshot) bool {
	_, err := m.Store.Blobs.Stat(v.Root)
	return errs.CodeOf(err) != errs.NotFound
}

// keep fetches, verifies or repairs this node's copy of a snapshot, and records whether the node has one. It records nothing
// if stop interrupts it; see snapshot.Store.Fetch.
func (m *Snapshotter) keep(ctx context.Context, v *fsm.VolumeSnapshot, verified map[string]bool, stop func() bool) error {
	unlock, err := m.files.Shared(ctx, "", nil) // a backup collects garbage from another goroutine
	if err != nil {
		return err
	}
	defer unlock()
	err = m.fetch(ctx, v, verified, stop)
	if ctx.Err() != nil || errors.Is(err, snapshot.ErrIncomplete) || slices.Contains(v.Copies, m.Node) == (err == nil) {
		return err
	}
	if err := fault.Point("snapshot.copy.before"); err != nil {
		return err
	}
	if _, failed := m.commit(ctx, fsm.SnapshotCopy{Ref: v.Ref(), Node: m.Node, Lost: err != nil}); failed != nil {
		return failed
	}
	return err
}

// sourceS3 stands for S3 in a list of nodes to download from.
const sourceS3 = ""

// sources returns where to download a snapshot's files from, in order. Ready nodes come first, then the others and S3, and stalled
// sources last. Nodes without a copy follow those that have one, because two damaged copies can repair each other.
func (m *Snapshotter) sources(v *fsm.VolumeSnapshot) []string {
	s, nodes := m.Replica.State(), slices.Clone(v.Copies)
	for n := range s.Nodes() {
		if !slices.Contains(nodes, n.ID) {
			nodes = append(nodes, n.ID)
		}
	}
	var ready, others []string
	for _, id := range nodes {
		switch n := s.Node(id); {
		case id == m.Node || n == nil || n.State == fsm.NodeLost:
		case n.State == fsm.NodeReady:
			ready = append(ready, id)
		default:
			others = append(others, id)
		}
	}
	var responsive, stalled []string
	for _, source := range slices.Concat(ready, others, []string{sourceS3}) {
		if m.stalls.check(s, source) == nil {
			responsive = append(responsive, source)
		} else {
			stalled = append(stalled, source)
		}
	}
	return append(responsive, stalled...)
}

// fetch downloads the missing and damaged files of a snapshot.
func (m *Snapshotter) fetch(ctx context.Context, v *fsm.VolumeSnapshot, verified map[string]bool, stop func() bool) error {
	return m.Store.Fetch(ctx, v.Root, verified, m.downloader(v, false), stop)
}

// fetchVolumes is like fetch for the files that the named volumes need. It also tries the copies in S3 that have been withdrawn.
func (m *Snapshotter) fetchVolumes(ctx context.Context, key snapshot.Key, v *fsm.VolumeSnapshot, volumes []string, verified map[string]bool) error {
	affected, err := m.Store.FetchVolumes(ctx, key, v.Root, volumes, hasOnly(v, volumes), verified, m.downloader(v, true))
	if e := errs.From(err); errs.CodeOf(err) == errs.Digest {
		if now := m.Replica.State().VolumeSnapshot(v.Project, v.Number); v.Number != 0 && (now == nil || now.Ref() != v.Ref()) { // an import has no number
			return errs.New(errs.NotFound, "snapshot %d of project %q expired or was deleted while it was being read", v.Number, v.Project).
				WithHint("choose another snapshot from: kontiki volume snapshots %s", v.Project)
		}
		return errs.New(e.Code, "cannot read volume %s of project %q: %s", strings.Join(affected, ", "), v.Project, e.Message).WithHint("%s", e.Hint)
	}
	return err
}

// hasOnly reports whether a snapshot has no volumes other than the named ones.
func hasOnly(v *fsm.VolumeSnapshot, volumes []string) bool {
	return !slices.ContainsFunc(v.Volumes, func(name string) bool { return !slices.Contains(volumes, name) })
}

// downloader returns a function that tries each source of a snapshot's files. A node that does not respond moves behind all other
// sources, so that it does not delay each file. For needed, see downloadFrom.
func (m *Snapshotter) downloader(v *fsm.VolumeSnapshot, needed bool) snapshot.Download {
	sources := m.sources(v)
	without := func(source string) []string {
		return slices.DeleteFunc(slices.Clone(sources), func(s string) bool { return s == source })
	}
	try := func(ctx context.Context, digest string) error {
		var failed error = errs.New(errs.Digest, "snapshot %d is damaged or incomplete: no intact copy of %s is available", v.Number, digest).
			WithHint("start the nodes that have a copy, or choose another snapshot")
		for _, source := range sources {
			err := m.downloadFrom(ctx, source, v, needed, digest)
			if source != sourceS3 {
				if err == nil {
					sources = slices.Insert(without(source), 0, source)
				} else if errs.CodeOf(err) == errs.Unavailable {
					sources = append(without(source), source)
					if n := m.Replica.State().Node(source); n != nil && n.State == fsm.NodeReady && slices.Contains(v.Copies, source) {
						failed = err // the file may be intact
					}
				}
			} else if errs.CodeOf(err) != errs.NotFound && errs.CodeOf(err) != errs.Digest {
				failed = err // the file may be intact
			}
			if err == nil || ctx.Err() != nil || errs.CodeOf(err) == errs.DiskFull {
				return err
			}
		}
		return failed
	}
	if !needed {
		return try
	}
	return retryInterrupted(try)
}

// resetPatience is how long a download is retried after earlier ones have succeeded.
const resetPatience = 5 * time.Second

// retryInterrupted keeps a connection reset or brief throttling from failing a transfer that may have run for hours.
func retryInterrupted(download snapshot.Download) snapshot.Download {
	started := false
	return func(ctx context.Context, digest string) error {
		err := download(ctx, digest)
		for failed := time.Now(); started && errs.CodeOf(err) == errs.Unavailable && time.Since(failed) < resetPatience && backoff.For(ctx, time.Second) == nil; {
			err = download(ctx, digest)
		}
		started = started || err == nil
		return err
	}
}

// downloadFrom stores a file from one source. needed is set if a restore or export waits for it, and includes the withdrawn copies
// in S3. Otherwise a stalled source fails immediately, because it would delay the copies of all projects.
func (m *Snapshotter) downloadFrom(ctx context.Context, source string, v *fsm.VolumeSnapshot, needed bool, digest string) error {
	s := m.Replica.State()
	if err := m.stalls.check(s, source); err != nil && !needed {
		return err
	}
	return m.stalls.watch(ctx, s, source, func() error {
		if source == sourceS3 {
			return m.downloadS3(ctx, v, needed, digest)
		}
		return m.download(ctx, source, digest)
	})
}

func (m *Snapshotter) download(ctx context.Context, node, digest string) error {
	base, err := m.Peers.URL(node)
	if err != nil {
		return err
	}
	if _, err := m.Store.Blobs.Stat(digest); err == nil {
		return m.Store.Blobs.Refetch(ctx, m.Peers.Client.Downloads(), base+"/snapshots", digest)
	}
	_, err = m.Store.Blobs.Fetch(ctx, m.Peers.Client.Downloads(), base+"/snapshots", digest)
	return err
}

// collect removes the files that no snapshot in the state refers to. It does nothing while a snapshot is being created,
// because that snapshot's files are not referenced until its report is committed.
func (m *Snapshotter) collect(ctx context.Context, w *maintenance) error {
	summary := func(s *fsm.State) (text string, creating bool) {
		sum := sha256.New()
		for _, v := range s.VolumeSnapshots("") {
			fmt.Fprintln(sum, v.CreateIndex, v.ModifyIndex, v.Number)
			creating = creating || v.Node == m.Node && v.Status == fsm.SnapshotPending
		}
		fmt.Fprintln(sum, m.imports.Load(), otherRoots(s))
		return string(sum.Sum(nil)), creating
	}
	abandoned := w.abandoned
	w.abandoned = nil
	if now, creating := summary(m.Replica.State()); creating {
		m.blocked.CompareAndSwap(nil, new(fsm.Now()))
		return nil
	} else if now == w.collected && abandoned == nil {
		m.blocked.Store(nil)
		return nil
	}
	unlock, ok := m.files.TryExclusive("")
	if !ok {
		return nil
	}
	defer unlock()
	if files, err := m.Store.Blobs.List(); err != nil || len(files) == 0 {
		w.collected, _ = summary(m.Replica.State())
		m.blocked.Store(nil)
		return err
	}
	// Catch up first, because an outdated state could omit a snapshot whose files must be kept. On failure, the next
	// call retries.
	if m.CatchUp(ctx) != nil {
		return nil
	}
	s := m.Replica.State()
	now, creating := summary(s)
	if creating {
		return nil
	}
	if now != w.collected {
		abandoned = nil // they may fit after this collection
	}
	w.collected = now
	m.blocked.Store(nil)
	keep := map[string]bool{}
	for _, v := range s.VolumeSnapshots("") {
		if slices.Contains(abandoned, v.Ref()) {
			delete(w.fullSince, v.Ref())
		} else if v.Root != "" && m.holds(v) {
			keep[v.Root] = true
		}
	}
	for _, root := range otherRoots(s) {
		if m.hasRoot(&fsm.VolumeSnapshot{Root: root}) {
			keep[root] = true
		}
	}
	if err := fault.Point("snapshot.collect.before"); err != nil {
		return err
	}
	return m.Store.Collect(slices.Collect(maps.Keys(keep)))
}
