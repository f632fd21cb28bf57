package logs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
	"kontiki/internal/secret"
	"kontiki/inventory"
)

// wrote is a fake engine with container output.
type wrote struct {
	deployment string
	lines      map[string][]engine.Line // by container
	listed     []string                 // still listed, although removed
}

func (w *wrote) Containers(context.Context, ...string) ([]inventory.ContainerState, error) {
	var all []inventory.ContainerState
	for _, id := range w.listed {
		all = append(all, inventory.ContainerState{Deployment: w.deployment, Container: id})
	}
	return all, nil
}

func (w *wrote) ReadOutput(_ context.Context, id string, since time.Time, fn func(time.Time, bool, string) error) error {
	if w.lines[id] == nil {
		return errs.New(errs.NotFound, "it is gone")
	}
	for _, l := range w.lines[id] {
		if l.At.Before(since) {
			continue
		}
		if err := fn(l.At, l.Stderr, l.Text); err != nil {
			return err
		}
	}
	return nil
}

// reader follows a deployment's logs as a cursor does.
type reader struct {
	logs  *Logs
	query Query
	told  []string
}

func (r *reader) read(t *testing.T) {
	t.Helper()
	lines, err := r.logs.own(t.Context(), r.query)
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range lines {
		r.told = append(r.told, l.Line)
		r.query.After[l.Stream] = l.Place
	}
}

func (r *reader) want(t *testing.T, lines ...string) {
	t.Helper()
	if r.read(t); !slices.Equal(r.told, lines) {
		t.Fatalf("told %q, want %q", r.told, lines)
	}
}

// Each output line is returned exactly once, whether the container exists, is being removed or is gone. A removal that
// is interrupted at any point saves the output once. Secret values are never written to disk.
func TestOutputOfContainersThatAreGone(t *testing.T) {
	f, d := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1"}), fsm.NewID()
	spec := fsm.DefaultSpec()
	spec.Env = map[string]fsm.Sealed{"PASSWORD": {Key: strings.Repeat("0", 32), Box: []byte("box")}}
	f.Must(t, fsm.DeploymentCreate{ID: d, Project: "shop", Create: true, Spec: spec, Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "docker.io/library/nginx:1"}}})
	at := time.Now().Add(-time.Minute)
	first, second := strings.Repeat("1", 64), strings.Repeat("2", 64)
	e := &wrote{deployment: d, listed: []string{first}, lines: map[string][]engine.Line{first: {
		{At: at, Text: "one"}, {At: at, Stderr: true, Text: "two kanarienvogel"}, {At: at, Text: "three"}}}}
	l := New(Config{Node: "n1", Dir: t.TempDir(), State: f.State, Engine: func() Engine { return e },
		Env: func(context.Context, map[string]fsm.Sealed) (map[string]string, error) {
			return map[string]string{"PASSWORD": "kanarienvogel"}, nil
		},
		Mask: func(values []string) func(string) string { return secret.NewMasker(values).Mask }})
	r := &reader{logs: l, query: Query{Project: "shop", After: map[string]string{}, Limit: 2}}
	r.want(t, "one", "two ***")

	e.lines[first] = append(e.lines[first], engine.Line{At: at.Add(time.Second), Text: "the end"})
	ending := engine.FinalOutput{Project: "shop", Deployment: d, Container: first, Lines: slices.Clone(e.lines[first])}
	for _, point := range []string{"logs.output.before", "logs.output.after"} {
		if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
			t.Fatal(err)
		}
		if err := l.KeepOutput(t.Context(), ending); err == nil {
			t.Errorf("the error at %s is lost", point)
		}
	}
	if err := fault.Arm("", ""); err != nil {
		t.Fatal(err)
	}
	if err := l.KeepOutput(t.Context(), ending); err != nil {
		t.Fatal(err)
	}
	fresh := &reader{logs: l, query: Query{Project: "shop", After: map[string]string{}}}
	fresh.want(t, "one", "two ***", "three", "the end") // saved, and the container still exists

	delete(e.lines, first) // removed after it was listed
	e.listed = append(e.listed, second)
	e.lines[second] = []engine.Line{{At: at.Add(time.Millisecond), Text: "beside it"}} // its successor started before it exited
	r.query.Limit = 10
	r.want(t, "one", "two ***", "three", "beside it", "the end")
	e.listed = []string{second}
	r.want(t, "one", "two ***", "three", "beside it", "the end")
	since := &reader{logs: l, query: Query{Project: "shop", Deployment: d, After: map[string]string{}, Since: fsm.Time(at.Add(time.Second).UnixMilli())}}
	since.want(t, "the end")
	if found, err := filepath.Glob(filepath.Join(l.cfg.Dir, d+".out", "*")); err != nil || len(found) != 1 {
		t.Errorf("kept are %q, %v", found, err)
	} else if b, err := os.ReadFile(found[0]); err != nil || strings.Contains(string(b), "kanarienvogel") {
		t.Errorf("kept is %s, %v", b, err)
	}
	var streams []api.LogStream
	lines, err := l.own(t.Context(), Query{Project: "shop"})
	for _, l := range lines {
		streams = append(streams, l.LogLine.Stream)
	}
	if want := []api.LogStream{api.StreamStdout, api.StreamStderr, api.StreamStdout, api.StreamStdout, api.StreamStdout}; err != nil || !slices.Equal(streams, want) {
		t.Errorf("streams are %v, %v", streams, err)
	}
}

// If a deployment's container is replaced repeatedly, the output of the most recent ones is kept.
func TestOutputOfManyContainers(t *testing.T) {
	l := New(Config{Dir: t.TempDir(), Node: "n1"})
	d := fsm.NewID()
	began := time.Now().Add(-time.Hour)
	dir, err := l.outputs(d)
	if err != nil {
		t.Fatal(err)
	}
	for i := range maxOutputs + 2 {
		id := fmt.Sprint("container", 9-i)
		if err := l.keepOutput(engine.FinalOutput{Deployment: d, Container: id, Lines: []engine.Line{{At: began, Text: "x"}}}); err != nil {
			t.Fatal(err)
		}
		written := began.Add(time.Duration(i) * time.Minute)
		if err := os.Chtimes(filepath.Join(dir, id), written, written); err != nil {
			t.Fatal(err)
		}
	}
	left, err := outputsIn(dir)
	if err != nil || len(left) != maxOutputs || slices.Contains(left, "container9") || slices.Contains(left, "container8") {
		t.Errorf("kept are %q, %v", left, err)
	}
}

// Concurrent removals of a deployment's containers prune the same old outputs, and none reports its own output as lost.
func TestOutputsOfContainersRemovedAtOnce(t *testing.T) {
	l := New(Config{Dir: t.TempDir(), Node: "n1"})
	d := fsm.NewID()
	dir, err := l.outputs(d)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("nothing", filepath.Join(dir, "listed-and-gone")); err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for i := range 8 * maxOutputs {
		all.Go(func() {
			if err := l.keepOutput(engine.FinalOutput{Deployment: d, Container: fmt.Sprint("c", i), Lines: []engine.Line{{Text: "x"}}}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if left, err := outputsIn(dir); err != nil || len(left) > maxOutputs {
		t.Errorf("kept are %q, %v", left, err)
	}
}

// Partial output files from a crash are removed when the next output is saved, but files that are still being written
// are kept.
func TestPartialOutputsAreRemoved(t *testing.T) {
	l := New(Config{Dir: t.TempDir(), Node: "n1"})
	d := fsm.NewID()
	dir, err := l.outputs(d)
	if err != nil {
		t.Fatal(err)
	}
	old, fresh := filepath.Join(dir, ".tmp-1"), filepath.Join(dir, ".tmp-2")
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(old, nil, 0o600), os.WriteFile(fresh, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	yesterday := time.Now().Add(-24 * time.Hour)
	if err := os.Chtimes(old, yesterday, yesterday); err != nil {
		t.Fatal(err)
	}
	if err := l.keepOutput(engine.FinalOutput{Deployment: d, Container: "c", Lines: []engine.Line{{Text: "x"}}}); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(old); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the old half: %v", err)
	}
	if _, err := os.Stat(fresh); err != nil {
		t.Errorf("the one being written: %v", err)
	}
}

// Container output is removed after keep_logs, whatever the deployment's status, and when the deployment is removed.
func TestSavedOutputExpires(t *testing.T) {
	l := New(Config{Dir: t.TempDir(), Node: "n1"})
	known := fsm.NewID()
	state := knowing(t, known)
	for _, d := range []string{known, fsm.NewID()} {
		if err := l.keepOutput(engine.FinalOutput{Deployment: d, Container: "c", Lines: []engine.Line{{At: time.Now(), Text: "x"}}}); err != nil {
			t.Fatal(err)
		}
	}
	sweep := func(want int) {
		t.Helper()
		if err := l.sweep(func() *fsm.State { return state }); err != nil {
			t.Fatal(err)
		}
		if left, err := os.ReadDir(l.cfg.Dir); err != nil || len(left) != want {
			t.Errorf("left are %v, %v", left, err)
		}
	}
	sweep(1)
	old := time.Now().Add(-state.Settings().KeepLogs.Std() - time.Minute)
	if err := os.Chtimes(filepath.Join(l.cfg.Dir, known+".out"), old, old); err != nil {
		t.Fatal(err)
	}
	sweep(0)
}
