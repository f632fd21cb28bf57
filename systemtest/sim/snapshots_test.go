package sim

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/volume"
)

// This file is the part of an engine that the snapshotter uses. In a snapshot, a volume is a directory with one symbolic link,
// whose target is the volume's content. The real scanner cannot be used, because it records inode numbers and real timestamps.

// ScanVolumes implements snapshotter.Engine. It speaks the protocol of snapshot.Scan.
func (e nodeEngine) ScanVolumes(ctx context.Context, project string, names, _ []string, _ time.Duration, session engine.ScanSession) error {
	var mounts []*dockerVolume
	err := e.do(ctx, func() error {
		if mounts = e.existing(project, names); len(mounts) < len(names) {
			return errs.New(errs.NotFound, "a volume of project %q is missing", project)
		}
		return nil
	})
	if err != nil {
		return err
	}
	out := bytes.NewBufferString("p") // ready for the pause
	return session(io.Discard, out, func(during func() error) (time.Duration, error) {
		var paused []*container
		err := e.do(ctx, func() error {
			paused = slices.DeleteFunc(e.users(mounts), func(c *container) bool { return c.d.Replicated() }) // a member runs a base backup instead
			e.setPaused(paused, true)
			out.WriteByte('r') // scanned
			for _, v := range mounts {
				out.Write(manifestEntry(tar.TypeDir, v.Name+"/", ""))
				out.Write(manifestEntry(tar.TypeSymlink, v.Name+"/content", strconv.Itoa(v.content)))
			}
			return out.WriteByte('z')
		})
		if err != nil {
			return 0, err
		}
		took := time.Duration(0)
		if len(paused) > 0 {
			took = e.n.disk.pauseTime()
		}
		pause(ctx, took)
		e.mu.Lock()
		e.setPaused(paused, false)
		e.mu.Unlock()
		return took, during()
	})
}

func (e nodeEngine) setPaused(containers []*container, paused bool) {
	for _, c := range containers {
		c.paused, e.n.machine.pausedAt = paused, time.Now()
	}
}

func (e nodeEngine) PausedSince(_ string, since time.Time) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.n.machine.pausedAt.After(since) || slices.ContainsFunc(e.local(), func(c *container) bool { return c.paused })
}

// manifestEntry encodes an entry without data, as docs/design/volumes.md specifies it.
func manifestEntry(kind byte, name, link string) []byte {
	b := []byte{'e', kind}
	for _, s := range []string{name, link} {
		b = append(binary.AppendVarint(b, int64(len(s))), s...)
	}
	return append(b, make([]byte, 8)...) // mode, owner, time, size, attributes and runs
}

// existing returns those of the named volumes that the node has; see engine.VolumeAt.
func (e nodeEngine) existing(project string, names []string) (found []*dockerVolume) {
	for _, name := range names {
		name, generation, explicit := engine.ParseVolumeAt(name)
		if !explicit {
			generation = e.n.fsm.State().Project(project).VolumeGeneration(name, e.n.id)
		}
		if v := e.volume(e.n.id, name, generation); v != nil {
			found = append(found, v)
		}
	}
	return found
}

// users returns the running containers that mount one of the volumes.
func (e nodeEngine) users(volumes []*dockerVolume) []*container {
	return slices.DeleteFunc(e.local(), func(c *container) bool {
		return !c.running() || !slices.ContainsFunc(c.mounts, func(v *dockerVolume) bool { return slices.Contains(volumes, v) })
	})
}

func (e nodeEngine) busy(project string, names []string) bool {
	return len(e.users(e.existing(project, names))) > 0
}

func (e nodeEngine) VolumesBusy(ctx context.Context, project string, names []string) (busy bool, err error) {
	err = e.do(ctx, func() error { busy = e.busy(project, names); return nil })
	return busy, err
}

// CheckForeignWriters finds none, because these engines run only Kontiki's containers.
func (nodeEngine) CheckForeignWriters(context.Context, string, []string) error { return nil }

// stagedData is the content of a staging volume.
type stagedData struct {
	version  string         // "" while it is incomplete
	contents map[string]int // by volume; a switch takes them out
	switched bool
}

type stageWriter struct {
	nodeEngine
	stage   engine.Stage
	release func()
}

func (e nodeEngine) OpenStage(ctx context.Context, s engine.Stage) (engine.StageWriter, error) {
	release, err := e.n.machine.stageLocks.Exclusive(ctx, s.ID, nil)
	return stageWriter{e, s, release}, err
}

func (stageWriter) Prepare(context.Context) {}

func (w stageWriter) Close() { w.release() }

func (w stageWriter) Write(ctx context.Context, version string, source volume.Source) error {
	var old stagedData
	err := w.do(ctx, func() error {
		if old = w.n.machine.stages[w.stage]; old.version != version {
			w.n.machine.stages[w.stage] = stagedData{}
		}
		return nil
	})
	if err != nil || old.version == version {
		return err
	}
	if old.switched {
		old = stagedData{}
	}
	write, incremental := source(old.version)
	contents := map[string]int{}
	if incremental {
		maps.Copy(contents, old.contents)
		w.w.tally.count("incremental copies")
	}
	var archive bytes.Buffer
	if err := write(&archive); err != nil {
		return err
	}
	for r := tar.NewReader(&archive); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil && h.Typeflag == tar.TypeSymlink {
			contents[path.Dir(h.Name)], err = strconv.Atoi(h.Linkname)
		}
		if err != nil {
			return err
		}
	}
	return w.do(ctx, func() error {
		w.n.machine.stages[w.stage] = stagedData{version: version, contents: contents}
		return nil
	})
}

func (w stageWriter) Switch(ctx context.Context, version string, d *fsm.Deployment, names, staged []string) error {
	for i, name := range names {
		err := w.do(ctx, func() error {
			data := w.n.machine.stages[w.stage]
			switch {
			case data.version != version:
				return errs.New(errs.NotFound, "the data is not staged")
			case w.busy(d.Project, names):
				return errs.New(errs.Conflict, "a container is using the volumes")
			}
			if content, pending := data.contents[staged[i]]; pending {
				v := w.ensureVolume(d, name)
				v.content, v.hasData, data.switched = content, v.acceptsWrites(), true
				delete(data.contents, staged[i])
			}
			w.n.machine.stages[w.stage] = data
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (e nodeEngine) Stages(ctx context.Context) (all []engine.Stage, err error) {
	err = e.do(ctx, func() error {
		all = slices.SortedFunc(maps.Keys(e.n.machine.stages), func(a, b engine.Stage) int { return strings.Compare(a.ID, b.ID) })
		return nil
	})
	return all, err
}

func (e nodeEngine) DiscardStage(ctx context.Context, s engine.Stage) error {
	release, err := e.n.machine.stageLocks.Exclusive(ctx, s.ID, nil)
	if err != nil {
		return err
	}
	defer release()
	return e.do(ctx, func() error { delete(e.n.machine.stages, s); return nil })
}

// VolumeNames returns the current volumes that the node has.
func (e nodeEngine) VolumeNames(ctx context.Context, project string) (names []string, err error) {
	err = e.do(ctx, func() error {
		for _, v := range e.volumes {
			if slices.Contains(e.existing(project, []string{v.Name}), v) && !(fsm.Volume{Name: v.Name}).OfPreview() {
				names = append(names, v.Name)
			}
		}
		return nil
	})
	slices.Sort(names)
	return names, err
}

var errNotSimulated = errors.New("the simulation has no snapshot hooks, full disks or restores of backups below level 9")

func (nodeEngine) AwaitExecs(context.Context, *fsm.Deployment) error { return errNotSimulated }

func (nodeEngine) LastOutOfMemory(context.Context, *fsm.Deployment) (time.Time, error) {
	return time.Time{}, errNotSimulated
}

func (nodeEngine) PackVolumes(context.Context, string, []string, io.Writer) error {
	return errNotSimulated
}

func (nodeEngine) FillVolumes(context.Context, *fsm.Deployment, []string, io.Reader) error {
	return errNotSimulated
}

func (nodeEngine) StartExec(context.Context, *fsm.Deployment, api.ExecCommand) (engine.Process, error) {
	return nil, errNotSimulated
}
