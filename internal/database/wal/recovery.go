package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/database/spool"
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
	v := a.survey(ctx, s, p)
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
	v := a.survey(ctx, s, p)
	all := v.allReaches(db)
	for i, x := range all {
		if x.Snapshot == from.Number {
			r, err = a.recovery(ctx, p.Name, v, x, all[:i], x.lastCommit())
			r.Gap = x.broken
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
	read := func(ctx context.Context, f spool.File) (content []byte, failed error) {
		for i, from := range v.stores {
			if _, has := slices.BinarySearchFunc(v.listings[i].Files, f, spool.Compare); !has {
				continue
			}
			sealed, err := from.get(ctx, f)
			if err == nil {
				if content, err = key.Open(f.String(), sealed); err == nil {
					return content, nil
				}
			}
			failed = errors.Join(failed, fmt.Errorf("%s: %w", from, err))
		}
		return nil, errs.New(errs.Unavailable, "no intact copy of WAL file %s is available: %w", f.PostgresName(), failed).
			WithHint("make a node or bucket with a copy available, or recover an earlier time with kontiki db restore")
	}
	out := Recovery{Base: r.Base, Time: until, Files: r.files(until), Read: read}
	for _, x := range slices.Backward(earlier) {
		if t := cmp.Or(until, x.lastCommit()); x.passes(r.Base) && (until == 0 || x.covers(until)) {
			out.Earlier = append(out.Earlier, Recovery{Base: x.Base, Time: t, Files: x.files(t), Read: read})
		}
	}
	return out, nil
}
