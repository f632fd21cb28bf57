package secret

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/secret/secrettest"
)

func TestRotationResealsThePreviewsVariables(t *testing.T) {
	l := newLone(t, true)
	secrettest.Plant(t, l, somewhere, func(b ...fsm.Body) { l.f.Must(t, b...) })
	l.f.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.PreviewsEnv{Project: "hello", Set: l.f.State().Project("hello").Env})
	r, err := l.Rotate(t.Context(), l.commit)
	if keys := secrettest.Check(t, l, l.f.State(), somewhere); err != nil || !slices.Equal(keys, []string{r.Key}) {
		t.Fatalf("encrypted with %v instead of %s: %v", keys, r.Key, err)
	}
}

func TestReplayedRotationKeepsTheCurrentKey(t *testing.T) {
	l := newLone(t, true)
	secrettest.Plant(t, l, somewhere, func(b ...fsm.Body) { l.f.Must(t, b...) })
	current := l.f.State().Cluster().SecretKey
	r, err := l.Rotate(t.Context(), func(context.Context, fsm.Body) (fsm.Result, error) { return fsm.Result{Replayed: true}, nil })
	if keys := secrettest.Check(t, l, l.f.State(), somewhere); err != nil || r.Key != current || !slices.Equal(keys, []string{current}) {
		t.Errorf("returned %s and encrypted with %v instead of %s: %v", r.Key, keys, current, err)
	}
}

func TestRotationResealsTheSecretsInTheTrash(t *testing.T) {
	l := newLone(t, true)
	env, err := l.SealEnv(t.Context(), map[string]string{"KEY": "value"})
	if err != nil {
		t.Fatal(err)
	}
	key, err := l.SealSecret(t.Context(), ScopeSnapshots("p"), "key")
	if err != nil {
		t.Fatal(err)
	}
	l.f.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.ProjectCreate{Name: "p"}, fsm.ProjectEnv{Project: "p", Set: env}, fsm.SnapshotKey{Project: "p", Key: key},
		fsm.TrashAdd{Project: "p", Name: "data", Node: "n1", Index: 1 << 40, Reason: "test"}, fsm.ProjectDelete{Name: "p"})
	r, err := l.Rotate(t.Context(), l.commit)
	if err != nil {
		t.Fatal(err)
	}
	l.f.Must(t, fsm.TrashRestore{Project: "p", IDs: []string{l.f.State().Trash()[0].ID}})
	env = l.f.State().Project("p").Env
	if got, err := l.Env(t.Context(), env); err != nil || got["KEY"] != "value" || env["KEY"].Key != r.Key {
		t.Errorf("restored %v, encrypted with %s instead of %s: %v", got, env["KEY"].Key, r.Key, err)
	}
	restored := l.f.State().Project("p").SnapshotKey
	if restored == nil || restored.Key != r.Key {
		t.Fatalf("the snapshot key is %+v, want one that is encrypted with %s", restored, r.Key)
	}
	if got, err := l.OpenSecret(t.Context(), ScopeSnapshots("p"), *restored); err != nil || got != "key" {
		t.Errorf("restored the snapshot key %q: %v", got, err)
	}
}

func TestRotationResealsAReplicationPassword(t *testing.T) {
	l := newLone(t, true)
	sealed, err := l.SealSecret(t.Context(), ScopeDatabaseGroup("p"), "value")
	if err != nil {
		t.Fatal(err)
	}
	l.f.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.ProjectCreate{Name: "p"}, fsm.DatabaseGroupCreate{Project: "p", Service: "db", Volume: "data", Node: "n1", Secret: sealed})
	r, err := l.Rotate(t.Context(), l.commit)
	if err != nil {
		t.Fatal(err)
	}
	sealed = l.f.State().DatabaseGroup("p", "db").Secret
	if got, err := l.OpenSecret(t.Context(), ScopeDatabaseGroup("p"), sealed); err != nil || got != "value" || sealed.Key != r.Key {
		t.Errorf("got %q, encrypted with %s instead of %s: %v", got, sealed.Key, r.Key, err)
	}
}

func TestRotationResealsAllAndRemovesTheOldKey(t *testing.T) {
	l := newLone(t, true)
	first := l.currentID()
	secrettest.Plant(t, l, somewhere, func(b ...fsm.Body) { l.f.Must(t, b...) })
	l.f.Must(t, fsm.DeploymentCreate{ID: fsm.NewID(), Project: "hello", Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("0", 64)}})
	if keys := secrettest.Check(t, l, l.f.State(), somewhere); !slices.Equal(keys, []string{first}) {
		t.Fatalf("sealed with %v", keys)
	}
	r, err := l.Rotate(t.Context(), l.commit)
	if err != nil || r.Resealed != 6 || r.Key == first || l.currentID() != r.Key {
		t.Fatalf("%+v %v", r, err)
	}
	if keys := secrettest.Check(t, l, l.f.State(), somewhere); !slices.Equal(keys, []string{r.Key}) {
		t.Fatalf("sealed with %v, not %s", keys, r.Key)
	}
	now := time.Now()
	for i, step := range []struct {
		after time.Duration
		has   bool
	}{{0, true}, {59 * time.Minute, true}, {time.Hour, false}} {
		l.keepOnce(t.Context(), now.Add(step.after))
		if l.cfg.Keys.Has(first) != step.has || !l.cfg.Keys.Has(r.Key) {
			t.Fatalf("look %d: keys %v", i, l.cfg.Keys.IDs())
		}
	}
	secrettest.Check(t, l, l.f.State(), somewhere)
	if n, err := l.resealAll(t.Context(), r.Key, 0); n != 0 || err != nil {
		t.Errorf("sealing anew what is under the present key: %d %v", n, err)
	}
}

// The leader re-encrypts a value that was encrypted before a key rotation and committed after it. Until then, the old
// key is kept.
func TestInFlightValueIsResealed(t *testing.T) {
	l := newLone(t, true)
	first := l.currentID()
	l.f.Must(t, fsm.ProjectCreate{Name: "p"})
	late, err := l.SealEnv(t.Context(), map[string]string{"A": "late"})
	if err != nil {
		t.Fatal(err)
	}
	r, err := l.Rotate(t.Context(), l.commit)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	l.keepOnce(t.Context(), now)
	l.f.Must(t, fsm.ProjectEnv{Project: "p", Set: late})
	l.keepOnce(t.Context(), now.Add(30*time.Minute))
	if l.keepOnce(t.Context(), now.Add(90*time.Minute)); !l.cfg.Keys.Has(first) {
		t.Fatal("a key that is needed was dropped")
	}
	if err := l.leadOnce(t.Context(), 2); errs.CodeOf(err) == "" || l.f.State().Project("p").Env["A"].Key != first {
		t.Fatalf("a leader of another term takes effect: %v", err)
	}
	if err := l.leadOnce(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	env := l.f.State().Project("p").Env
	if got, err := l.Env(t.Context(), env); err != nil || got["A"] != "late" || env["A"].Key != r.Key {
		t.Fatalf("%v %v under %s", got, err, env["A"].Key)
	}
	// The key becomes unused again here, so its grace period restarts.
	l.keepOnce(t.Context(), now.Add(91*time.Minute))
	if l.keepOnce(t.Context(), now.Add(92*time.Minute)); !l.cfg.Keys.Has(first) {
		t.Error("the key was dropped at once")
	}
}

// A value that cannot be decrypted is reported and does not block the others.
func TestResealingContinuesPastDamage(t *testing.T) {
	l := newLone(t, true)
	l.f.Must(t, fsm.ProjectCreate{Name: "p"}, fsm.ProjectCreate{Name: "q"})
	env, err := l.SealEnv(t.Context(), map[string]string{"A": "a", "B": "b"})
	if err != nil {
		t.Fatal(err)
	}
	env["A"] = fsm.Sealed{Key: env["A"].Key, Box: env["B"].Box}
	l.f.Must(t, fsm.ProjectEnv{Project: "p", Set: env}, fsm.ProjectEnv{Project: "q", Set: map[string]fsm.Sealed{"B": env["B"]}})
	before := l.currentID()
	r, err := l.Rotate(t.Context(), l.commit)
	if err != nil || r.Resealed != 2 {
		t.Fatalf("%+v %v", r, err)
	}
	if _, err := l.resealAll(t.Context(), r.Key, 0); errs.CodeOf(err) != errs.Invalid || !strings.Contains(err.Error(), "project:p") {
		t.Error(err)
	}
	s := l.f.State()
	if s.Project("p").Env["A"].Key != before || s.Project("p").Env["B"].Key != r.Key || s.Project("q").Env["B"].Key != r.Key {
		t.Errorf("%+v %+v", s.Project("p").Env, s.Project("q").Env)
	}
}

// Many large values are split across commands that each fit in the log.
func TestResealingIsBounded(t *testing.T) {
	l := newLone(t, true)
	want := map[string]string{}
	for i := range 8 {
		want[fmt.Sprintf("LARGE_%d", i)] = strings.Repeat(fmt.Sprint(i), 30<<10)
	}
	for i := range 3 * resealBatch {
		name := fmt.Sprintf("p%d", i)
		part := map[string]string{"A": name}
		if i == 0 {
			part = want
		}
		env, err := l.SealEnv(t.Context(), part)
		if err != nil {
			t.Fatal(err)
		}
		l.f.Must(t, fsm.ProjectCreate{Name: name}, fsm.ProjectEnv{Project: name, Set: env})
	}
	var mu sync.Mutex
	commands, largest := 0, 0
	l.cfg.Propose = func(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
		mu.Lock()
		commands, largest = commands+1, max(largest, len(cmd.Encode()))
		mu.Unlock()
		return l.f.Propose(ctx, cmd)
	}
	r, err := l.Rotate(t.Context(), l.commit)
	if err != nil || r.Resealed != 8+3*resealBatch-1 {
		t.Fatalf("%+v %v", r, err)
	}
	if largest > 128<<10 || commands < 3*resealBatch+8 {
		t.Errorf("%d commands, the largest of %d bytes", commands, largest)
	}
	if got, err := l.Env(t.Context(), l.f.State().Project("p0").Env); err != nil || !maps.Equal(got, want) {
		t.Errorf("%d values: %v", len(got), err)
	}
}

// Wherever a rotation is interrupted, all values can still be decrypted, and the next rotation or the leader completes
// it.
func TestRotationInterruptedAtEveryPoint(t *testing.T) {
	for _, point := range []string{"secret.key.spread.before", "secret.key.spread.after", "secret.rotate.before", "secret.rotate.after",
		"secret.reseal.before", "secret.reseal.after", "secret.key.fetch.before", "secret.key.fetch.after"} {
		t.Run(point, func(t *testing.T) {
			l := newLone(t, true)
			first := l.currentID()
			secrettest.Plant(t, l, somewhere, func(b ...fsm.Body) { l.f.Must(t, b...) })
			marks := t.TempDir()
			if err := fault.Arm(point+"=error", marks); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = fault.Arm("", "") }() // disarming cannot fail
			if strings.Contains(point, "fetch") {
				l.loseKey(t, first)
				if _, err := l.Credential(t.Context(), "forge"); !errors.Is(err, fault.ErrInjected) {
					t.Fatal(err)
				}
			} else if _, err := l.Rotate(t.Context(), l.commit); (err == nil) != strings.Contains(point, "reseal") {
				t.Fatalf("the leader goes on with resealing, nothing else: %v", err)
			}
			if _, err := os.Stat(filepath.Join(marks, point+".fired")); err != nil {
				t.Fatal(err)
			}
			secrettest.Check(t, l, l.f.State(), somewhere)
			if err := l.leadOnce(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			if keys := secrettest.Check(t, l, l.f.State(), somewhere); !slices.Equal(keys, []string{l.currentID()}) {
				t.Errorf("the present key is %s, values are under %v", l.currentID(), keys)
			}
			// Keys from failed rotations are removed too.
			now := time.Now()
			l.keepOnce(t.Context(), now)
			if l.keepOnce(t.Context(), now.Add(time.Hour)); !slices.Equal(l.cfg.Keys.IDs(), []string{l.currentID()}) {
				t.Errorf("keys %v, needed is %s", l.cfg.Keys.IDs(), l.currentID())
			}
		})
	}
}

func TestCopiesOfAValueStayEqual(t *testing.T) {
	l := newLone(t, true)
	env, err := l.SealEnv(t.Context(), map[string]string{"A": "a"})
	if err != nil {
		t.Fatal(err)
	}
	l.f.Must(t, fsm.ProjectCreate{Name: "p"}, fsm.ProjectCreate{Name: "q"}, fsm.ProjectEnv{Project: "p", Set: env}, fsm.ProjectEnv{Project: "q", Set: env})
	r, err := l.Rotate(t.Context(), l.commit)
	if p, q := l.f.State().Project("p").Env["A"], l.f.State().Project("q").Env["A"]; err != nil || p.Key != r.Key || string(p.Box) != string(q.Box) {
		t.Errorf("the copies are %v and %v: %v", p, q, err)
	}
}
