// Package wal is a node's part of the WAL archive of supervised PostgreSQL databases. It collects WAL from their spools, encrypts
// it, copies it to other nodes and to S3, expires it, and plans recoveries. The state lists no WAL: see docs/design/wal.md.
package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/loop"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/spool"
	"kontiki/internal/peer"
	"kontiki/internal/propose"
	"kontiki/internal/volume/remote"
	"kontiki/internal/volume/snapshot"
)

// Archive manages the WAL on one node.
type Archive struct {
	Node    string // this node's ID
	Dir     string
	Replica *fsm.FSM
	CatchUp func(ctx context.Context) error // waits until Replica has applied everything that is committed
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	Peers   peer.Members
	S3      *remote.Storage
	// Key returns the key of a project's snapshots, and creates it if necessary.
	Key func(ctx context.Context, project string) (snapshot.Key, error)
	// Connect returns the client of a workload's container on this node. It is nil if the node has no engine.
	Connect func(ctx context.Context, w *fsm.Deployment) (archiver.Client, error)
	Logger  *slog.Logger

	projects sync.Map // *project by dirName
	running  sync.Map // the keys of the tasks in progress
	tasks    sync.WaitGroup
}

const (
	pollInterval = 2 * time.Second
	// reportAfter is how long WAL may fail to reach a destination before that raises an alert.
	reportAfter = time.Minute
	// lagAlert is how far a destination may fall behind before that raises an alert.
	lagAlert = 10 * time.Minute
	// gapAlert is how long dropped WAL raises an alert.
	gapAlert = time.Hour
	// WAL is expired at every collectInterval, but not until firstCollect after the node has started.
	collectInterval = time.Hour
	firstCollect    = 10 * time.Minute
)

// project is a node's state for a project's WAL.
type project struct {
	local
	stoppedAt atomic.Uint64 // local.changes when a primary last stopped here; the node sends those files as if it still ran
	// loadedAt is when this process first used the directory, and storedAt when it had last changed by then, or zero if it did not exist.
	loadedAt, storedAt time.Time

	state    sync.Mutex
	resumed  bool                 // see resume
	gap      spool.Gap            // the last damaged file that was dropped from a spool, or the last rewrite
	rewrites map[string]bool      // by archive, whether its last segment replaced another
	servers  map[string]server    // by workload
	targets  map[store]*target    // by destination
	failures map[string]failure   // by what fails, such as a destination
	ordered  map[string]time.Time // when each archive's bases were last checked
	checks   map[string]baseCheck // by archive
}

// failure is the first of consecutive errors. Later ones may differ in details, and each change would add an entry to the log.
type failure struct {
	since time.Time
	err   error
}

// dirName returns the name of a project's directory, which differs from that of a deleted project with the same name.
func dirName(p *fsm.Project) string { return fmt.Sprintf("%s.%013d", p.Name, p.CreatedAt) }

func projectName(dir string) string { return dir[:max(strings.LastIndexByte(dir, '.'), 0)] }

// projectOf reverses dirName. It returns nil if the project has been deleted.
func projectOf(s *fsm.State, dir string) *fsm.Project {
	if p := s.Project(projectName(dir)); p != nil && dirName(p) == dir {
		return p
	}
	return nil
}

func (a *Archive) project(dir string) *project {
	p, found := a.projects.Load(dir)
	if !found {
		var storedAt time.Time
		if info, err := os.Stat(filepath.Join(a.Dir, dir)); err == nil {
			storedAt = info.ModTime()
		}
		p, _ = a.projects.LoadOrStore(dir, &project{
			loadedAt: time.Now(), storedAt: storedAt,
			dir:   filepath.Join(a.Dir, dir),
			space: func() (int64, int64, error) { return disk.Space(filepath.Dir(a.Dir)) },
			chains: func(files []spool.File) [][]spool.File {
				s := a.Replica.State()
				return newestChains(basesOf(s, projectName(dir), s.HasCopy), files)
			},
			servers: map[string]server{}, targets: map[store]*target{}, failures: map[string]failure{}, ordered: map[string]time.Time{},
			checks: map[string]baseCheck{}, rewrites: map[string]bool{}})
	}
	return p.(*project)
}

func (p *project) listing() (l listing, err error) {
	l.Files, l.Evicted, err = p.list()
	l.Limit = p.sizeLimit()
	p.state.Lock()
	defer p.state.Unlock()
	l.Servers = slices.Collect(maps.Values(p.servers))
	return l, err
}

// note records the result of an attempt.
func (p *project) note(what string, err error) (first bool) {
	p.state.Lock()
	defer p.state.Unlock()
	_, failing := p.failures[what]
	if err == nil {
		delete(p.failures, what)
	} else if !failing {
		p.failures[what] = failure{time.Now(), err}
	}
	return err != nil && !failing
}

// Run works until ctx ends.
func (a *Archive) Run(ctx context.Context) {
	defer a.tasks.Wait()
	entries, _ := os.ReadDir(a.Dir) // it exists once a file has been stored
	for _, e := range entries {
		a.project(e.Name())
	}
	nextCollect, due := time.Now().Add(firstCollect), map[string]bool{}
	for range loop.Every(ctx, pollInterval) {
		s := a.Replica.State()
		for p := range s.Projects("") {
			if _, known := a.projects.Load(dirName(p)); known || len(a.supervised(s, p)) > 0 || p.ArchiveProblem(a.Node) != (fsm.ArchiveProblem{Node: a.Node}) {
				a.maintain(ctx, s, p)
			}
		}
		expire := time.Now().After(nextCollect)
		if expire {
			nextCollect = time.Now().Add(collectInterval)
		}
		for key := range a.projects.Range {
			dir := key.(string)
			due[dir] = due[dir] || expire // it waits for a snapshot, which may be pending at this time of every hour
			if p := projectOf(s, dir); p == nil || due[dir] && !creating(s, p) {
				delete(due, dir)
				a.start("collect "+dir, func() {
					if err := a.collect(ctx, dir); err != nil && ctx.Err() == nil {
						a.Logger.Warn("cannot remove expired WAL", "directory", dir, "error", err)
					}
				})
			}
		}
	}
}

// start runs a task in the background, unless one with the same key is in progress. A slow destination thus delays no other.
func (a *Archive) start(key string, task func()) {
	if _, busy := a.running.LoadOrStore(key, true); !busy {
		a.tasks.Go(func() {
			defer a.running.Delete(key)
			task()
		})
	}
}

// supervised returns the project's supervised workloads whose database has a container on this node.
func (a *Archive) supervised(s *fsm.State, p *fsm.Project) (out []*fsm.Deployment) {
	if a.Connect == nil || len(p.Volumes) == 0 {
		return nil
	}
	for w := range s.WorkloadsOf(p.Name) {
		if w.Supervised() && (w.Live() && !w.Stopped && w.Serves(a.Node) || len(a.successors(s, w)) > 0) {
			out = append(out, w)
		}
	}
	return out
}

// maintain starts a project's tasks.
func (a *Archive) maintain(ctx context.Context, s *fsm.State, p *fsm.Project) {
	own, workloads, destinations := a.project(dirName(p)), a.supervised(s, p), a.destinations(s, p)
	current, self := map[string]bool{}, s.Node(a.Node)
	leaving := self != nil && self.State == fsm.NodeLeaving
	earlier := own.resume(p.ArchiveProblem(a.Node))
	attempt := func(what string, task func() error) {
		if current[what] = true; earlier != nil {
			own.state.Lock()
			own.failures[what] = *earlier
			own.state.Unlock()
		}
		a.start(what+" "+dirName(p), func() {
			if err := task(); ctx.Err() == nil && own.note(what, err) {
				a.Logger.Warn("cannot archive WAL; retrying", "project", p.Name, "error", err)
			}
		})
	}
	for _, w := range workloads {
		attempt(w.ID, func() error { return a.drain(ctx, own, w) })
	}
	for _, to := range destinations {
		attempt(to.String(), func() error { return a.send(ctx, own, s, p, to, leaving) })
	}
	if len(destinations) == 0 && own.isSource() && len(slices.Collect(s.Nodes())) > 1 {
		attempt("peers", func() error { return errs.New(errs.Unavailable, "no other node is ready to store WAL") })
	}
	problem := own.review(a.Node, current, destinations)
	problem.Unsent = leaving && own.unsent()
	if problem != p.ArchiveProblem(a.Node) {
		a.start("report "+dirName(p), func() {
			_ = a.commit(ctx, fsm.ArchiveStatus{Project: p.Name, Problem: problem}) // the next pass retries
		})
	}
}

// resume takes over what the node's previous process has reported, so that a restart resolves no alert. On the first pass, it
// returns the failure that applies to each task until that succeeds, if there was one.
func (p *project) resume(reported fsm.ArchiveProblem) *failure {
	p.state.Lock()
	defer p.state.Unlock()
	if p.resumed {
		return nil
	}
	if p.resumed = true; reported.Gap != "" {
		p.gap = spool.Gap{Time: time.Now(), Reason: reported.Gap}
	}
	if reported.Failing == "" {
		return nil
	}
	return &failure{time.Now().Add(-reportAfter), errors.New(reported.Failing)}
}

// review forgets the workloads and destinations that are gone, and returns what the others have to report.
func (p *project) review(node string, current map[string]bool, destinations []store) fsm.ArchiveProblem {
	p.state.Lock()
	defer p.state.Unlock()
	maps.DeleteFunc(p.failures, func(what string, _ failure) bool { return !current[what] })
	maps.DeleteFunc(p.servers, func(workload string, _ server) bool { return !current[workload] })
	maps.DeleteFunc(p.targets, func(to store, _ *target) bool { return !slices.Contains(destinations, to) })
	problem := fsm.ArchiveProblem{Node: node}
	for _, to := range destinations { // newer files wait until a send has ended
		if t := p.targets[to]; t != nil && !t.began.IsZero() && time.Since(t.began) >= lagAlert {
			problem.Failing = describe(fmt.Sprintf("the WAL in %s is more than %d minutes behind, because the connection is too slow", to, lagAlert/time.Minute))
		}
	}
	for _, what := range slices.Sorted(maps.Keys(p.failures)) {
		if f := p.failures[what]; time.Since(f.since) >= reportAfter {
			problem.Failing = describe(f.err.Error())
		}
	}
	if time.Since(p.gap.Time) < gapAlert {
		problem.Gap = describe(p.gap.Reason)
	}
	for _, workload := range slices.Sorted(maps.Keys(p.servers)) {
		if gap := p.servers[workload].Gap; gap != nil && p.isRecent(gap.Time) {
			problem.Gap = describe(cmp.Or(gap.Reason, "the disk is full"))
		}
	}
	return problem
}

// isRecent reports whether a spool's gap raises an alert. One that occurred while the node was down counts from the node's start.
func (p *project) isRecent(gap time.Time) bool {
	missed := !p.storedAt.IsZero() && gap.After(p.storedAt)
	return time.Since(gap) < gapAlert || missed && time.Since(p.loadedAt) < gapAlert
}

func describe(text string) string {
	text = errs.Line(text)
	return strings.ToValidUTF8(text[:min(len(text), fsm.MaxSnapshotError)], "")
}

func (a *Archive) commit(ctx context.Context, b fsm.Body) error {
	_, err := propose.Report(ctx, a.Propose, a.Replica.Wait, a.Node, b)
	return err
}
