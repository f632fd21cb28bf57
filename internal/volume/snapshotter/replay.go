package snapshotter

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/database/replay"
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
	if err := w.stage(ctx, v); err != nil || len(planned) == 0 {
		return nil, err
	}
	results = slices.Clone(planned)
	for i, r := range planned {
		if r.Error != "" {
			continue
		}
		if err := w.rollForward(ctx, v, &results[i], partial); err != nil {
			return nil, replayError{err, i}
		}
	}
	// An empty archive makes the result durable, and marks it as complete.
	return results, w.amend(ctx, stageVersion(stagedRoot(v, planned), w.volumes), func(to io.Writer) error { return volume.NewWriter(to).Close() })
}

// replayError is a failure after which the snapshot can still be restored without the later commits of one database.
type replayError struct {
	error
	index int // in the planned replays
}

func (e replayError) Unwrap() error { return e.error }

func (w *stageWriter) rollForward(ctx context.Context, v *fsm.VolumeSnapshot, result *fsm.Replay, partial bool) error {
	db, err := w.m.Replica.State().DatabaseIn(v, result.Volume)
	if err != nil {
		return err
	}
	if w.m.Databases == nil {
		return errs.New(errs.NoEngine, "node %s cannot run databases", w.m.Node)
	}
	r, err := w.m.Databases.Archive.Latest(ctx, v, db)
	if err != nil || r.Unread != nil && !partial {
		return cmp.Or(err, r.Unread)
	}
	if result.Until, result.Error = r.Time, describe(r.Unread); r.Gap && r.Unread == nil {
		result.Error = "the WAL archive has a gap"
	}
	if result.Error != "" {
		w.m.Logger.Warn("a database cannot be rolled forward completely", "project", w.project, "volume", result.Volume, "snapshot", v.Number, "error", result.Error)
	}
	if r.Time == 0 {
		return nil
	}
	if err := w.m.Databases.FetchImage(ctx, db.Workload); err != nil {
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
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, process.Close()) }()
	if err := fault.Point("snapshot.replay.started"); err != nil {
		return err
	}
	var stderr tail
	code, err := process.Wait(ctx, io.Discard, &stderr)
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
			return err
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
