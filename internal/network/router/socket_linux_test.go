package router

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"kontiki/internal/network"
)

// namedProgram reports its name as the kind of its tunnel.
type namedProgram string

func (namedProgram) apply(*network.Plan) error { return nil }
func (namedProgram) intact() (bool, error)     { return true, nil }

func (p namedProgram) maintain(status *network.Status) error {
	status.Tunnel = string(p)
	return nil
}

// After a reboot, the engine restarts the old router while the node starts its replacement, and either may listen last.
func TestTheRemainingDaemonKeepsTheStatusSocket(t *testing.T) {
	for _, stopped := range []string{"first", "second"} {
		dir, stop := t.TempDir(), map[string]func(){}
		if err := os.WriteFile(filepath.Join(dir, network.PlanFile), []byte("{}"), 0o600); err != nil {
			t.Fatal(err)
		}
		responds := func(name string) {
			eventually(t, "the "+name+" daemon responds", func() error {
				status, err := network.Sync(t.Context(), dir, "s.sock")
				if err == nil && status.Tunnel != name {
					err = os.ErrNotExist
				}
				return err
			})
		}
		for _, name := range []string{"first", "second"} {
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan struct{})
			d := &daemon{Dir: dir, Socket: "s.sock", Logger: slog.New(slog.DiscardHandler), program: namedProgram(name)}
			go func() {
				defer close(done)
				if err := d.run(ctx, nil); err != nil {
					t.Error(err)
				}
			}()
			stop[name] = func() { cancel(); <-done }
			responds(name)
		}
		remaining := map[string]string{"first": "second", "second": "first"}[stopped]
		stop[stopped]()
		responds(remaining)
		stop[remaining]()
		if _, err := os.Stat(filepath.Join(dir, "s.sock")); err == nil {
			t.Error("the last daemon has left its socket behind")
		}
	}
}
