package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/database/spool"
	"kontiki/internal/volume/snapshot"
)

// Recovery is the WAL that rolls a base forward to a time.
type Recovery struct {
	Base  Base
	Time  fsm.Time
	Files []spool.File // the last one is a segment of the timeline to follow
	// Read returns one of the files in the format of a spool, from the first store that has an intact copy.
	Read func(ctx context.Context, f spool.File) ([]byte, error)
	// Earlier lists the recoveries that give the same commits from earlier bases, newest first.
	Earlier []Recovery

	// Archive.Latest sets these if there may be commits after Time.
	Gap    bool  // later WAL exists, but cannot be replayed
	Unread error // see survey.unlisted
}

// Before returns the part of the recovery that does not require a file. Time is 0 if that has no commit.
func (r Recovery) Before(f spool.File) Recovery {
	if i := slices.Index(r.Files, f); i >= 0 {
		r.Files, r.Time, r.Earlier = r.Files[:i], 0, nil
		for _, x := range r.Files {
			if at := fsm.Time(x.LastCommit); at > r.Base.Time {
				r.Time = max(r.Time, at)
			}
		}
	}
	return r
}

// Passes reports whether the recovery has every commit of a later snapshot of the same data, and more.
func (r Recovery) Passes(later *fsm.VolumeSnapshot) bool { return passes(r.Time, later) }

// passes reports whether a commit follows all those in a snapshot.
func passes(commit fsm.Time, v *fsm.VolumeSnapshot) bool {
	if v.Trigger == fsm.SnapshotMove { // the last one is dated before the database's shutdown
		return commit > v.FinishedAt+maxClockSkew
	}
	return commit > v.Instant()+maxClockSkew
}

// Recovery locates the WAL for a pending snapshot of a point in time.
func (a *Archive) Recovery(ctx context.Context, project string, target fsm.PointInTime) (Recovery, error) {
	s := a.Replica.State()
	p := s.Project(project)
	if p == nil {
		return Recovery{}, fsm.NotFound("project", project)
	}
	db, err := s.Database(p, target.Service, fsm.EnginePostgres)
	if err != nil {
		return Recovery{}, err
	}
	v := a.recoverySurvey(ctx, s, p)
	all := v.allReaches(db)
	i := slices.IndexFunc(all, func(r reach) bool { return r.Snapshot == target.Base && r.covers(target.Time) })
	if i < 0 {
		return Recovery{}, v.outOfRange(p, db, target.Time)
	}
	return a.recovery(ctx, project, v, all[i], all[:i], target.Time)
}

// Latest locates all WAL that can be replayed on a snapshot's base of a database. Time is 0 if none of it has a later commit.
func (a *Archive) Latest(ctx context.Context, from *fsm.VolumeSnapshot, db fsm.Database) (r Recovery, err error) {
	s := a.Replica.State()
	p := s.Project(from.Project)
	if p == nil {
		return r, fsm.NotFound("project", from.Project)
	}
	v := a.recoverySurvey(ctx, s, p)
	all := v.allReaches(db)
	for i, x := range all {
		if x.Snapshot == from.Number {
			r, err = a.recovery(ctx, p.Name, v, x, all[:i], x.lastCommit())
			r.Gap = x.omitsCommits(fsm.Now())
		}
	}
	r.Unread = v.unlisted(from)
	return r, err
}

// unlisted returns an error if a node that is not lost, or a directory in S3 that has had a base, cannot be listed.
func (v survey) unlisted(base *fsm.VolumeSnapshot) error {
	for i, failure := range slices.Backward(v.failures) {
		dir, isS3 := v.stores[i].(s3Store)
		if failure != nil && failure != errLost && (!isS3 || slices.Contains(base.WALDirectories(), dir.url) && !dir.wal.Deleted(failure)) {
			return fmt.Errorf("failed to list the WAL (%s): %w", v.stores[i], failure)
		}
	}
	return nil
}

// recovery returns the recovery from r. until is 0 if it has no commit to replay.
func (a *Archive) recovery(ctx context.Context, project string, v survey, r reach, earlier []reach, until fsm.Time) (Recovery, error) {
	key, err := a.Key(ctx, project)
	if err != nil {
		return Recovery{}, err
	}
	var unavailable sync.Map
	read := func(ctx context.Context, f spool.File) ([]byte, error) { return v.read(ctx, key, f, &unavailable) }
	out := Recovery{Base: r.Base, Time: until, Files: r.files(until), Read: read}
	for _, x := range slices.Backward(earlier) {
		if t := cmp.Or(until, x.lastCommit()); x.passes(r.Base) && (until == 0 || x.covers(until)) {
			out.Earlier = append(out.Earlier, Recovery{Base: x.Base, Time: t, Files: x.files(t), Read: read})
		}
	}
	return out, nil
}

// readPatience is how long a file is retried while a store that lists it is unavailable. A failover would give up all later commits.
const readPatience = 20 * time.Second

// read returns a file from the first store that has an intact copy. unavailable is the set of stores, by index, whose last request
// has failed. They are tried last, so that one that does not respond does not delay each file.
func (v survey) read(ctx context.Context, key snapshot.Key, f spool.File, unavailable *sync.Map) ([]byte, error) {
	for began := time.Now(); ; {
		var failed error
		transient := false
		for _, i := range v.readOrder(unavailable) {
			from := v.stores[i]
			if _, has := slices.BinarySearchFunc(v.listings[i].Files, f, spool.Compare); !has {
				continue
			}
			sealed, err := from.get(ctx, f)
			if err == nil {
				unavailable.Delete(i)
				var content []byte
				if content, err = key.Open(f.String(), sealed); err == nil {
					return content, nil
				}
			} else if errs.CodeOf(err) != errs.NotFound && !errors.Is(err, fs.ErrNotExist) {
				transient = true
				unavailable.Store(i, true)
			}
			failed = errors.Join(failed, fmt.Errorf("%s: %w", from, err))
		}
		if !transient || time.Since(began) >= readPatience || backoff.For(ctx, pollInterval) != nil {
			return nil, errs.New(errs.Unavailable, "no intact copy of WAL file %s is available: %w", f.PostgresName(), failed).
				WithHint("make a node or bucket with a copy available, or recover an earlier time with kontiki db restore")
		}
	}
}

// readOrder returns the indexes of the stores, with the unavailable ones last.
func (v survey) readOrder(unavailable *sync.Map) []int {
	var first, last []int
	for i := range v.stores {
		if _, failed := unavailable.Load(i); failed {
			last = append(last, i)
		} else {
			first = append(first, i)
		}
	}
	return append(first, last...)
}
