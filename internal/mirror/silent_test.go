package mirror

import (
	"net"
	"path/filepath"
	"testing"
	"time"

	"kontiki/errs"
)

// silent gives the folder of a socket where somebody listens and never answers; dialled gets a value for each connection.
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

// Whoever asks for a rebuild and goes away does not keep the writer from ending.
func TestRunEndsThoughNobodyWaitsForARebuild(t *testing.T) {
	dir, dialled := silent(t)
	mirror := newMirror(t, newMachine(t), "host="+dir+" dbname=x user=x sslmode=disable", func(c *Config) { c.Patience = 500 * time.Millisecond })
	stop := running(t, mirror, 1)
	failed(t, mirror, errs.Unavailable)
	mirror.jobs <- &job{rebuildAll: true, reply: make(chan outcome, 1)} // as Rebuild does, whose caller has gone
	before := len(dialled)
	until(t, "the rebuild is tried", func() bool { return len(dialled) > before })
	stop()
	if got := mirror.Status(); got.State != StateIdle {
		t.Errorf("the state is %s", got.State)
	}
}
