package snapshotter

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/database/replay"
	"kontiki/internal/database/spool"
	"kontiki/internal/database/wal"
	"kontiki/internal/engine"
	"kontiki/internal/volume"
)

// stagedRoot returns what identifies a snapshot in a stage once stageLatest has finished.
func stagedRoot(v *fsm.VolumeSnapshot, replays []fsm.Replay) string {
	if len(replays) == 0 {
		return v.Root
	}
	return v.Root + "+wal"
}

// stageLatest stages a snapshot, rolls the planned databases forward to their last archived commits, and returns the results. It skips those
// that have an error. If some WAL cannot be listed, it fails, unless partial is set.
func (w *stageWriter) stageLatest(ctx context.Context, v *fsm.VolumeSnapshot, planned []fsm.Replay, partial bool) (results []fsm.Replay, err error) {
	damage := w.stage(ctx, v)
	if len(planned) == 0 || damage != nil && (errs.CodeOf(damage) != errs.Digest || planned[0].Error != "" || !w.m.Replica.State().OnlyDatabase(v, w.volumes)) {
		return nil, damage
	}
	results = slices.Clone(planned)
	for i, r := range planned {
		if r.Error != "" {
			continue
		}
		switch err := w.rollForward(ctx, v, &results[i], partial, damage); {
		case err == nil:
		case errors.Is(err, errNoImage), errs.CodeOf(err) == errs.DockerTimeout: // the WAL is intact, and another attempt can replay it
			return nil, err
		case damage == nil:
			return nil, replayError{err, i}
		case errs.CodeOf(err) == errs.Digest:
			return nil, damage
		default: // not a replayError, because an earlier base without its WAL would lose the snapshot's commits
			e := errs.From(damage)
			return nil, errs.New(e.Code, "%s; failed to rebuild it from an earlier snapshot and the WAL: %s", e.Message, errs.From(err).Message).WithHint("%s", e.Hint)
		}
	}
	// An empty archive makes the result durable, and marks it as complete.
	return results, w.amend(ctx, stageVersion(stagedRoot(v, planned), w.volumes), func(to io.Writer) error { return volume.NewWriter(to).Close() })
}

// stageEarlier stages the newest intact base among r.Earlier, and returns its snapshot and recovery. damage is the error of r's own
// base, which it returns if there is no such base.
func (w *stageWriter) stageEarlier(ctx context.Context, r wal.Recovery, damage error) (*fsm.VolumeSnapshot, wal.Recovery, error) {
	for _, earlier := range r.Earlier {
		v := w.m.Replica.State().VolumeSnapshot(w.project, earlier.Base.Snapshot)
		if v == nil {
			continue
		}
		if err := w.stage(ctx, v); errs.CodeOf(err) != errs.Digest {
			w.m.Logger.Warn("a database's snapshot is damaged; using an earlier one and the WAL", "project", w.project, "snapshot", v.Number, "error", damage)
			return v, earlier, err
		}
	}
	return nil, r, damage
}

var errNoImage = errors.New("the database's image is temporarily unavailable")

// replayError is a failure after which the snapshot can still be restored without the later commits of one database.
type replayError struct {
	error
	index int // in the planned replays
}

func (e replayError) Unwrap() error { return e.error }

// unreadableWAL is the error for a file that no store can provide.
type unreadableWAL struct {
	error
	file spool.File
}

func (e unreadableWAL) Unwrap() error { return e.error }

// rollForward replays the WAL of one database on the staged snapshot v. It stages an earlier base if v has none, or if v could not be staged
// because of damage.
func (w *stageWriter) rollForward(ctx context.Context, v *fsm.VolumeSnapshot, result *fsm.Replay, partial bool, damage error) error {
	s := w.m.Replica.State()
	base := cmp.Or(s.EarlierBase(v, result.Volume), v)
	db, err := s.DatabaseIn(base, result.Volume)
	if err != nil {
		return err
	}
	if w.m.Databases == nil {
		return errs.New(errs.NoEngine, "node %s cannot run databases", w.m.Node)
	}
	r, err := w.m.Databases.Archive.Latest(ctx, base, db)
	possible, leftOut := base == v || s.OnlyDatabase(v, w.volumes), r.Unread
	if err != nil || r.Unread != nil && possible && !partial {
		return cmp.Or(err, r.Unread)
	}
	if bad, found := w.unreadable[result.Volume]; found {
		r, leftOut = r.Before(bad.file), bad.error
	} else if r.Gap && leftOut == nil {
		leftOut = errors.New("the WAL archive has a gap")
	}
	if base != v && !r.Passes(v) {
		r.Time = 0
	} else if !possible {
		r.Time, leftOut = 0, fmt.Errorf("snapshot %d cannot be rolled forward, and an earlier one would revert the other data in its volumes", v.Number)
	}
	if result.Until, result.Error = r.Time, describe(leftOut); leftOut != nil {
		w.m.Logger.Warn("a database cannot be rolled forward completely", "project", w.project, "volume", result.Volume, "snapshot", v.Number, "error", result.Error)
	}
	if base != v {
		if r.Time == 0 {
			return damage
		}
		v, result.Base = base, base.Number
		if damage = w.stage(ctx, v); damage != nil && errs.CodeOf(damage) != errs.Digest {
			return damage
		}
	}
	if damage != nil {
		if v, r, err = w.stageEarlier(ctx, r, damage); err != nil {
			return err
		}
		result.Base = v.Number
	}
	if r.Time == 0 {
		return nil
	}
	if db.Former() {
		image, err := w.m.Databases.PullImage(ctx, db.Workload)
		if err != nil {
			return err
		}
		db.Workload.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &image}
	} else if err := w.m.Databases.FetchImage(ctx, db.Workload); errs.CodeOf(err) == errs.Unavailable {
		return errs.New(errs.Unavailable, "%w: %s", errNoImage, errs.From(err).Message).WithHint("try again when the registry or a node with the image responds")
	} else if err != nil {
		return err
	}
	w.m.Logger.Info("rolling a database forward", "project", w.project, "volume", result.Volume, "snapshot", v.Number, "until", r.Time.Std())
	return w.replay(ctx, db.Workload, r, replay.Request{Rename: result.Volume})
}

// amend applies an incremental archive to the staged data. It fails if that is gone, for example after docker volume prune.
func (w *stageWriter) amend(ctx context.Context, version string, archive func(io.Writer) error) error {
	return w.Write(ctx, version, func(staged string) (func(io.Writer) error, bool) {
		if staged == "" {
			return func(io.Writer) error {
				return errs.New(errs.Conflict, "the temporary copy of the data has been removed").WithHint("try again")
			}, true
		}
		return archive, true
	})
}

// replay adds a recovery's WAL to its staged base, and lets PostgreSQL replay it. request has the options for the result.
func (w *stageWriter) replay(ctx context.Context, database *fsm.Deployment, r wal.Recovery, request replay.Request) (err error) {
	var cause error
	err = w.amend(ctx, "wal "+r.Base.Volume, func(to io.Writer) error { cause = writeWAL(ctx, r, to); return cause })
	if errs.CodeOf(cause) == errs.Unavailable { // err also has the helper's complaint about the incomplete archive
		return cause
	} else if err != nil {
		return err
	}
	request.Volume, request.Position, request.Time = r.Base.Volume, r.Base.Position, int64(r.Time)
	process, err := w.m.Databases.Stages.StartOnStage(ctx, database, engine.Stage{Project: w.project, ID: w.id}, api.ExecCommand{}, request.CommandLine)
	if errs.CodeOf(err) == errs.ImageMissing { // it was fetched before the WAL, and has been pruned since
		return errs.New(errs.Unavailable, "%w: %s", errNoImage, errs.From(err).Message).WithHint("try again")
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, process.Close()) }()
	if err := fault.Point("snapshot.replay.started"); err != nil {
		return err
	}
	var stderr tail
	// A pending recovery keeps the node from deleting expired data. One record can copy a whole database, so the limit is generous.
	limit := 6*time.Hour + time.Duration(len(r.Files))*time.Minute
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	code, err := process.Wait(limited, io.Discard, &stderr)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		return errs.New(errs.Invalid, "PostgreSQL did not finish replaying the WAL within %s: %s", limit, stderr.masked(nil)).WithHint("recover an earlier time, or restore the snapshot")
	}
	if err == nil && code == replay.ExitKilled { // retryScan retries this code
		return errs.New(errs.DockerError, "the replay of the WAL was killed, probably for lack of memory").WithHint("free up memory on node %s, and try again", w.m.Node)
	}
	if err == nil && code != 0 && strings.Contains(string(stderr), disk.ErrReserve.Error()) {
		return errs.New(errs.Invalid, "failed to replay the WAL: %w", disk.ErrReserve).WithHint("free up disk space on node %s, and try again", w.m.Node)
	}
	if err == nil && code != 0 {
		return errs.New(errs.Invalid, "failed to replay the WAL (exit code %d): %s", code, strings.TrimPrefix(stderr.masked(nil), "kontiki: "))
	}
	return err
}

// writeWAL writes an incremental archive that adds a recovery's spool to a stage.
func writeWAL(ctx context.Context, r wal.Recovery, to io.Writer) error {
	buffered := bufio.NewWriterSize(to, 256<<10)
	out := volume.NewWriter(buffered)
	header := func(kind byte, name string, size int) *tar.Header {
		return &tar.Header{Typeflag: kind, Name: replay.SpoolDir + "/" + name, Mode: 0o755, Size: int64(size), Format: tar.FormatPAX, PAXRecords: map[string]string{}}
	}
	if err := out.Add(header(tar.TypeDir, "", 0), nil, nil); err != nil {
		return err
	}
	for _, f := range r.Files {
		content, err := r.Read(ctx, f)
		if err != nil {
			return unreadableWAL{err, f}
		}
		err = out.Add(header(tar.TypeReg, f.String(), len(content)), []volume.Range{{Length: int64(len(content))}}, func(w io.Writer, _ volume.Range) error {
			_, err := w.Write(content)
			return err
		})
		if err != nil {
			return err
		}
	}
	return errors.Join(out.Close(), buffered.Flush())
}
