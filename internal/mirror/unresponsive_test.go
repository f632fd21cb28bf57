package mirror

import (
	"net"
	"path/filepath"
	"testing"
	"time"

	"kontiki/errs"
)

// silent returns the directory of a socket that accepts connections and never responds. dialled receives each
// connection.
func silent(t *testing.T) (dir string, dialled <-chan net.Conn) {
	t.Helper()
	dir = t.TempDir()
	l, err := net.Listen("unix", filepath.Join(dir, ".s.PGSQL.5432"))
	if err != nil {
		t.Fatal(err)
	}
	conns := make(chan net.Conn, 100)
	over := make(chan struct{})
	go func() {
		defer close(over)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			conns <- c
		}
	}()
	t.Cleanup(func() {
		l.Close()
		<-over
		close(conns)
		for c := range conns {
			c.Close()
		}
	})
	return dir, conns
}

// A caller that requests a rebuild and then leaves does not prevent the writer from stopping.
func TestRunStopsWithAnAbandonedRebuild(t *testing.T) {
	dir, dialled := silent(t)
	mirror := newMirror(t, newMachine(t), "host="+dir+" dbname=x user=x sslmode=disable", func(c *Config) { c.Timeout = 500 * time.Millisecond })
	stop := running(t, mirror, 1)
	failed(t, mirror, errs.Unavailable)
	mirror.jobs <- &job{rebuildAll: true, reply: make(chan outcome, 1)} // like a Rebuild whose caller has left
	before := len(dialled)
	until(t, "the rebuild is tried", func() bool { return len(dialled) > before })
	stop()
	if got := mirror.Status(); got.State != StateIdle {
		t.Errorf("the state is %s", got.State)
	}
}
