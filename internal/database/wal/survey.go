package wal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/fsm"
	"kontiki/internal/database/spool"
	"kontiki/internal/volume/remote"
)

var errLost = errors.New("the node is lost")

// survey describes a project's WAL on all nodes and in S3.
type survey struct {
	state    *fsm.State
	stores   []store // this node first, and S3 last
	listings []listing
	failures []error
	files    []spool.File // of all stores, sorted
	bases    []Base
}

func (a *Archive) survey(ctx context.Context, s *fsm.State, p *fsm.Project) survey {
	return a.surveyWithin(ctx, s, p, listTimeout)
}

// recoverySurvey waits for S3 as long as an upload does, so that what was archived can be recovered. A failover must not wait that long.
func (a *Archive) recoverySurvey(ctx context.Context, s *fsm.State, p *fsm.Project) survey {
	if p.Failover.Active() {
		return a.survey(ctx, s, p)
	}
	return a.surveyWithin(ctx, s, p, transferTimeout)
}

func (a *Archive) surveyWithin(ctx context.Context, s *fsm.State, p *fsm.Project, idle time.Duration) survey {
	v := survey{state: s, stores: []store{nodeStore{a, a.Node, dirName(p)}}, bases: basesOf(s, p.Name, (*fsm.VolumeSnapshot).MayBeReadable)}
	for n := range s.Nodes() {
		if n.ID != a.Node {
			v.stores = append(v.stores, nodeStore{a, n.ID, dirName(p)})
		}
	}
	urls := []string{remote.ProjectURL(s, p)}
	for _, snapshot := range s.VolumeSnapshots(p.Name) {
		urls = append(urls, snapshot.WALDirectories()...)
	}
	for _, url := range slices.Compact(slices.Sorted(slices.Values(urls))) {
		if url != "" && s.Settings().BackupCredential != "" {
			v.stores = append(v.stores, s3Store{wal: a.S3.WAL(url), url: url})
		}
	}
	v.listings, v.failures = make([]listing, len(v.stores)), make([]error, len(v.stores))
	var wg sync.WaitGroup
	for i, from := range v.stores {
		n, isNode := from.(nodeStore)
		// The node that a failover leaves may only be unable to reach the leader, and have commits that it could not send.
		replaced := isNode && p.Failover.Active() && p.Failover.From == n.node
		if isNode && n.node != a.Node && (s.Node(n.node).State == fsm.NodeLost || replaced && s.Node(n.node).State != fsm.NodeReady) {
			v.failures[i] = errLost
			continue
		}
		wg.Go(func() {
			if v.listings[i], v.failures[i] = from.list(ctx, idle); v.failures[i] != nil && replaced {
				v.failures[i] = errLost
			}
		})
	}
	wg.Wait()
	for _, l := range v.listings {
		slices.SortFunc(l.Files, spool.Compare)
		v.files = append(v.files, l.Files...)
	}
	slices.SortFunc(v.files, spool.Compare)
	v.files = slices.Compact(v.files)
	return v
}

// reaches returns the reach of each base of a database that a recovery may choose, oldest first.
func (v survey) reaches(db fsm.Database) []reach {
	return slices.DeleteFunc(v.allReaches(db), func(r reach) bool { return !v.state.HasCopy(v.state.VolumeSnapshot(db.Workload.Project, r.Snapshot)) })
}

// offered is like reaches, but ends the archives that the running primary's has replaced at its first base. Their later commits are
// another cluster's, such as production's if this one was restored from its backup. An archive that has been used again, such as that of
// a volume from the trash, does not cover the time in which the database ran on other data.
func (v survey) offered(db fsm.Database) []reach {
	all := v.reaches(db)
	_, primary := v.primary(db.Workload)
	if first := slices.IndexFunc(all, func(r reach) bool { return r.Archive == primary.Archive }); first > 0 {
		for i := range first {
			all[i].until = min(all[i].until, all[first].Time)
		}
	}
	for i, r := range all {
		for j := i + 1; j < len(all); j++ {
			returned := r.Archive == primary.Archive || slices.ContainsFunc(all[j:], func(o reach) bool { return o.Archive == r.Archive })
			if all[j].Archive != r.Archive && returned {
				all[i].abandoned = append(slices.Clip(all[i].abandoned), r.pauseAt(all[j].Time))
			}
		}
	}
	return all
}

// allReaches also returns those whose copies were withdrawn or are in a bucket that is no longer configured, for a recovery whose
// snapshot has been chosen.
func (v survey) allReaches(db fsm.Database) []reach {
	return slices.DeleteFunc(reaches(v.bases, v.files), func(r reach) bool { return !v.state.SameDatabase(db.Workload, r.Service, r.Volume) })
}

// primary returns the node and the status of a workload's primary. node is "" if none is known to run.
func (v survey) primary(w *fsm.Deployment) (node string, status server) {
	for i, l := range v.listings {
		for _, x := range l.Servers {
			// A primary that is cut off may not know yet that it has been replaced.
			if x.Workload == w.ID && x.Primary && x.Archive != "" && x.Timeline >= status.Timeline {
				node, status = v.stores[i].(nodeStore).node, x
			}
		}
	}
	return node, status
}

// unread returns the end of a message that names the stores that cannot be read, or "".
func (v survey) unread() string {
	var parts []string
	for i, err := range v.failures {
		if err != nil {
			parts = append(parts, fmt.Sprintf("; %s may have more WAL, but cannot be read", v.stores[i]))
		}
	}
	return strings.Join(slices.Compact(parts), "")
}
