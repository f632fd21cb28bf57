package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/database/spool"
	"kontiki/internal/volume/remote"
)

const (
	// relistInterval is how often the primary's node, and any other that has new files, checks what a destination has. The former
	// sends each new file at once. The others send only after such a check, which completes the copies if that node is lost.
	relistInterval = 10 * time.Minute
	maxRetry       = 20 * time.Second
	// sharedTurn limits a send of those others, unless the destination has got nothing from elsewhere since the last one. All nodes send the
	// same files in the same order, so over a shared link the backlog might never shrink.
	sharedTurn = time.Minute
)

// target is a node's state for a destination. Only one send uses it at a time, and holds project.state to change has, limit and began.
type target struct {
	has      map[spool.File]bool // nil until it has been listed
	listed   time.Time
	limit    int64     // see listing.Limit
	source   bool      // whether this node had a primary or was leaving at that time
	sent     uint64    // local.changes when everything had last been sent
	began    time.Time // of the send in progress, or zero
	shared   bool      // sharedTurn applies until the next listing
	yielded  bool      // the last send ended after sharedTurn
	failures int
	retryAt  time.Time
	err      error
}

// send copies the files that a destination lacks. A leaving node sends them at once, like the primary's.
func (a *Archive) send(ctx context.Context, p *project, s *fsm.State, of *fsm.Project, to store, leaving bool) error {
	p.state.Lock()
	if p.targets[to] == nil {
		p.targets[to] = &target{}
	}
	t := p.targets[to]
	p.state.Unlock()
	source, version := p.isSource() || leaving || t.sent < p.stoppedAt.Load(), p.changes()
	current := t.has != nil && time.Since(t.listed) < relistInterval && (t.source || !source)
	if time.Now().Before(t.retryAt) || t.err == nil && t.has != nil && (t.sent == version && !t.yielded && (current || !source) || !source && current) {
		return t.err
	}
	wanted := func(spool.File) bool { return true }
	if t.has != nil && t.sent == version && !creating(s, of) { // the destination had them all, and may have expired some
		wanted = neededBy(s, of.Name)
	}
	read := func(f spool.File) ([]byte, error) { return a.readIntact(ctx, p, of.Name, f) }
	if t.err = p.sendFiles(ctx, to, t, read, wanted, !current, source); t.err == errTurnOver {
		t.failures, t.err = 0, nil
	} else if t.err != nil {
		t.failures++
		t.retryAt, t.err = time.Now().Add(backoff.Exponential(pollInterval, t.failures, maxRetry)), fmt.Errorf("failed to send WAL to %s: %w", to, t.err)
	} else {
		t.failures, t.sent = 0, version
	}
	return t.err
}

var (
	errDamaged  = errors.New("the WAL file is damaged")
	errTurnOver = errors.New("the remaining files wait for the next listing")
)

// readIntact returns a sealed file after authenticating it. If the file is damaged, it hides it and returns errDamaged.
func (a *Archive) readIntact(ctx context.Context, own *project, project string, f spool.File) ([]byte, error) {
	key, err := a.Key(ctx, project)
	if err != nil {
		return nil, err
	}
	sealed, err := os.ReadFile(own.path(f))
	if err == nil {
		_, err = key.Open(f.String(), slices.Clone(sealed))
	} else if !disk.IsDamaged(err) {
		return nil, err
	}
	if err != nil {
		a.Logger.Warn("skipping a damaged WAL file", "project", project, "file", f.String(), "error", err)
		own.hide(f)
		return nil, errDamaged
	}
	return sealed, nil
}

func (p *project) sendFiles(ctx context.Context, to store, t *target, read func(spool.File) ([]byte, error), wanted func(spool.File) bool, relist, source bool) error {
	files, _, err := p.list()
	if err != nil {
		return err
	}
	setBegan := func(at time.Time) {
		p.state.Lock()
		defer p.state.Unlock()
		t.began = at
	}
	setBegan(time.Now())
	defer setBegan(time.Time{})
	if relist {
		var l listing
		if len(files) > 0 {
			if l, err = to.list(ctx, transferTimeout); err != nil {
				return err
			}
		}
		t.shared, t.yielded = !source && (!t.yielded || slices.ContainsFunc(l.Files, func(f spool.File) bool { return !t.has[f] })), false
		has := holdings(l, files)
		for _, f := range files {
			has[f] = has[f] || !wanted(f)
		}
		p.state.Lock()
		t.has, t.listed, t.source, t.limit = has, time.Now(), source, l.Limit
		p.state.Unlock()
	}
	// Without its history, a timeline's first segment would cut all earlier bases off.
	segments := slices.DeleteFunc(slices.Clone(files), spool.File.History)
	for _, f := range append(slices.DeleteFunc(slices.Clone(files), func(f spool.File) bool { return !f.History() }), segments...) {
		if t.has[f] {
			continue
		}
		sealed, err := read(f)
		if errors.Is(err, errDamaged) {
			continue
		}
		if errors.Is(err, fs.ErrNotExist) { // it has expired, or was removed by hand
			if err := p.remove(f); err != nil {
				return err
			}
			continue
		}
		if err == nil {
			err = fault.Point("wal.send.before")
		}
		if err == nil {
			err = to.put(ctx, f, sealed)
		}
		if err != nil {
			return err
		}
		p.state.Lock()
		t.has[f] = true
		p.state.Unlock()
		if t.shared && time.Since(t.listed) > sharedTurn {
			t.yielded = true
			return errTurnOver
		}
	}
	return nil
}

// copyLimit returns how much WAL the roomiest destination keeps. A failover cannot replay more.
func (p *project) copyLimit() (limit int64) {
	p.state.Lock()
	defer p.state.Unlock()
	for _, t := range p.targets {
		limit = max(limit, cmp.Or(t.limit, maxLimit))
	}
	return cmp.Or(limit, maxLimit)
}

// unsent reports whether this node may have a file that no destination has.
func (p *project) unsent() bool {
	files, _, err := p.list()
	p.state.Lock()
	defer p.state.Unlock()
	for _, t := range p.targets {
		files = slices.DeleteFunc(files, func(f spool.File) bool { return t.has[f] })
	}
	return err != nil || len(files) > 0
}

// holdings returns the files that need not be sent to a store: those that it has, and those that it would evict at once.
func holdings(l listing, own []spool.File) map[spool.File]bool {
	has := map[spool.File]bool{}
	for _, f := range l.Files {
		has[f] = true
	}
	for _, f := range l.archived {
		delete(has, f)
	}
	if l.Evicted != nil {
		all := maps.Clone(has)
		for _, f := range slices.Concat(own, []spool.File{*l.Evicted}) {
			all[f] = true
		}
		order := oldestFirst(all)
		for _, f := range order[:slices.Index(order, *l.Evicted)+1] {
			has[f] = true
		}
	}
	return has
}

// collect removes the WAL that no snapshot needs from this node and from S3. The WAL of a deleted project stays in S3 as long as
// its snapshots do.
func (a *Archive) collect(ctx context.Context, dir string) error {
	own, s := a.project(dir), a.Replica.State()
	files, err := own.unhide() // damaged files expire too
	if err != nil {
		return err
	}
	var url string
	var stored listing
	var unlisted error
	if p := projectOf(s, dir); p != nil && remote.ProjectURL(s, p) != "" {
		url = remote.ProjectURL(s, p)
		stored, unlisted = s3Store{wal: a.S3.WAL(url), url: url}.list(ctx, transferTimeout)
	}
	// Catch up after the listings, so that the state has every snapshot that needs a listed file. The next pass retries.
	if a.CatchUp(ctx) != nil {
		return nil
	}
	s = a.Replica.State()
	p := projectOf(s, dir)
	if p == nil {
		a.projects.Delete(dir)
		return os.RemoveAll(own.dir)
	}
	if creating(s, p) {
		return nil
	}
	if err := fault.Point("wal.collect.before"); err != nil {
		return err
	}
	keep := neededBy(s, p.Name)
	for _, f := range slices.DeleteFunc(files, keep) {
		if err := own.remove(f); err != nil {
			return err
		}
	}
	// While uploads fail, the bucket's newest base is older than the nodes', and is all that a restored cluster would have.
	expired := slices.DeleteFunc(slices.DeleteFunc(stored.Files, keep), needed(basesOf(s, p.Name, s.KeptInS3)))
	if len(expired) == 0 {
		return unlisted
	}
	if back, err := a.S3.RolledBack(ctx, url, a.Replica); back || err != nil {
		return err
	}
	for _, f := range expired {
		if err := a.S3.WAL(url).Remove(ctx, f.String()); err != nil {
			return err
		}
	}
	return unlisted
}
