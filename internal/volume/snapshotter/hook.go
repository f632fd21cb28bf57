package snapshotter

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
	"kontiki/internal/secret"
)

const (
	maxHookOutput = 500      // how much of a failed hook's standard error is reported
	maxTail       = 64 << 10 // how much of it is kept for masking
)

// runHook runs a snapshot's hook in its service's container. v is the snapshot as it was before this attempt. The errors have
// codes that retryScan does not retry, because a dump is expensive.
func (m *Snapshotter) runHook(ctx context.Context, v *fsm.VolumeSnapshot) error {
	if v.Attempts > 0 {
		m.hooks.Store(v.Project, true)
	}
	var w *fsm.Deployment
	s := m.Replica.State()
	if p := s.Project(v.Project); p != nil {
		w = s.CurrentHookWorkload(p, v, m.Node)
	}
	if w == nil {
		return errs.New(errs.NotFound, "cannot run the snapshot hook: no running service mounts volume %q", v.Hook.Volume).WithHint("try again when the service that mounts the volume is running")
	}
	limit := v.Hook.TimeLimit().Std()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	// A hook outlives a node that is killed or fails to stop it, and two of them could garble each other's dump.
	if _, left := m.hooks.Load(v.Project); left {
		if err := m.Engine.AwaitExecs(ctx, w); err != nil {
			return errs.New(errs.Invalid, "the hook command of an interrupted snapshot may still be running: %s", describe(err)).WithHint("try again when the hook command and all other commands in the container have finished")
		}
		m.hooks.Delete(v.Project)
	}
	declaring := cmp.Or(s.Deployment(v.Deployment), s.ActiveOf(s.Project(v.Project)), w)
	command, err := m.hookCommand(ctx, declaring, v.Hook)
	if err != nil {
		return errs.New(errs.Invalid, "cannot read the secrets in the snapshot hook: %s", describe(err))
	}
	var stderr tail
	var code int
	var lastKill time.Time
	earlierKill, err := m.Engine.LastOutOfMemory(ctx, w)
	if err == nil {
		code, err = m.exec(ctx, w, command, &stderr)
	}
	if err == nil && code == 0 {
		lastKill, err = m.Engine.LastOutOfMemory(ctx, w)
	}
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return errs.New(errs.Timeout, "the snapshot hook timed out after %s", limit).WithHint("raise snapshots.hook.timeout")
	case err != nil:
		return errs.New(errs.Invalid, "cannot run the snapshot hook: %s", m.hookOutput(ctx, w, declaring, tail(err.Error()))) // it may quote the command
	case code != 0:
		return errs.New(errs.Invalid, "the snapshot hook exited with code %d: %s", code, m.hookOutput(ctx, w, declaring, stderr))
	case lastKill.After(earlierKill): // a pipeline succeeds even if its first command was killed
		return errs.New(errs.Invalid, "the dump may be incomplete, because the container ran out of memory during the snapshot hook").WithHint("raise the service's memory limit, or free up memory on its node")
	}
	return fault.Point("snapshot.hook.after")
}

// hookCommand returns a hook's command with the secrets that d's project file interpolated into it.
func (m *Snapshotter) hookCommand(ctx context.Context, d *fsm.Deployment, hook *fsm.SnapshotHook) ([]string, error) {
	command := slices.Clone(hook.Command)
	for i, word := range command {
		if strings.Contains(word, fsm.CommandVariable("")) {
			env, err := m.Secrets.Env(ctx, d.Spec.Env)
			if err = cmp.Or(err, fsm.CheckCommandSecrets([]string{word}, env)); err != nil {
				return nil, err
			}
			command[i] = fsm.ExpandPrivate(word, env)
		}
	}
	return command, nil
}

// hookOutput returns the end of a hook's standard error as one line, with the variables of the workload and of the deployment that
// declares the hook masked.
func (m *Snapshotter) hookOutput(ctx context.Context, w, declaring *fsm.Deployment, stderr tail) string {
	var values []string
	for _, sealed := range slices.Concat(m.Replica.State().MaskedEnv(w), m.Replica.State().MaskedEnv(declaring)) {
		env, err := m.Secrets.Env(ctx, sealed)
		if err != nil {
			return "the hook's output is omitted because the service's variables cannot be decrypted"
		}
		values = append(values, secret.SensitiveValues(w.Project, env)...)
	}
	return cmp.Or(stderr.masked(values), "no error output")
}

// exec runs a command in a workload's container and returns its exit code. It ends the command if ctx is done first.
func (m *Snapshotter) exec(ctx context.Context, w *fsm.Deployment, command []string, stderr io.Writer) (code int, err error) {
	process, err := m.Engine.StartExec(ctx, w, api.ExecCommand{Args: command})
	if err != nil {
		if _, refused := errors.AsType[engine.StartError](err); !refused && errs.CodeOf(err) != errs.Conflict { // the engine may have started it
			m.hooks.Store(w.Project, true)
		}
		return 0, err
	}
	defer func() {
		if err := process.Close(); err != nil {
			m.hooks.Store(w.Project, true)
			m.Logger.Warn("cannot stop a snapshot hook", "project", w.Project, "error", err)
		}
	}()
	if err := fault.Point("snapshot.hook.started"); err != nil {
		return 0, err
	}
	return process.Wait(ctx, io.Discard, stderr)
}

// tail keeps the last maxTail bytes that are written to it.
type tail []byte

func (t *tail) Write(b []byte) (int, error) {
	*t = append(*t, b...)
	*t = (*t)[max(0, len(*t)-maxTail):]
	return len(b), nil
}

// masked hides the values, and then returns the last maxHookOutput bytes as one line.
func (t tail) masked(values []string) string {
	text := secret.NewMasker(values).Mask(string(t))
	if len(t) == maxTail { // the first line may start in the middle of a value
		_, text, _ = strings.Cut(text, "\n")
	}
	text = strings.Join(strings.Fields(text), " ")
	return text[max(0, len(text)-maxHookOutput):]
}
