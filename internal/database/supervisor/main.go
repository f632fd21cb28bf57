//go:build linux

package supervisor

import (
	"cmp"
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"runtime/debug"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kontiki/fsm"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/failover"
	"kontiki/internal/database/spool"
)

// Main runs an action of Command. It takes over the process: its signals, children and user.
func Main(args []string) error {
	switch {
	case len(args) > 1 && args[0] == "run":
		return run(args[1:])
	case len(args) == 1 && args[0] == "health":
		return checkHealth()
	case len(args) == 2 && args[0] == "release":
		return Release(args[1])
	case len(args) == 2 && args[0] == "release-copy":
		return ReleaseCopy(args[1])
	case len(args) > 1 && args[0] == WALAction:
		quit := make(chan os.Signal, 1)
		signal.Notify(quit, syscall.SIGQUIT) // an immediate shutdown sends it, and Go would print its stacks in the database's log
		go func() { <-quit; os.Exit(128 + int(syscall.SIGQUIT)) }()
		os.Exit(spool.Run(args[1:], os.Stderr))
	}
	return errors.New("expected run ENTRYPOINT..., health, release PGDATA or release-copy PGDATA")
}

var logger = log.New(os.Stderr, "kontiki: ", log.Ldate|log.Ltime|log.Lmicroseconds|log.LUTC|log.Lmsgprefix)

// supervisor is the state of the process. Only the goroutine of run uses the fields above mu; image is constant.
type supervisor struct {
	*image
	archiver *archiver.Archiver
	children *children
	state    state
	loaded   state     // as of the start; constant
	busyAt   time.Time // when the main loop was last notified, or started a server
	settings settings
	server   *server // nil if PostgreSQL is not running
	conn     *pgconn.PgConn
	wake     chan struct{}

	mu       sync.Mutex
	report   failover.Report
	port     string // of the server, once known
	order    failover.Order
	endEpoch context.CancelFunc // interrupts the work for the order's epoch
	upstream *upstream
}

func listenAddress() string { return ":" + strconv.Itoa(Port) }

func run(command []string) error {
	debug.SetMemoryLimit(16 << 20)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGHUP)
	s := &supervisor{children: adoptChildren(), wake: make(chan struct{}, 1), report: failover.Report{Role: failover.Stopped}, endEpoch: func() {}}
	var err error
	if s.image, err = inspect(command, s.children); err != nil {
		return err
	}
	if err := s.load(); err != nil {
		return err
	}
	if s.archiver, err = s.newArchiver(); err != nil {
		return err
	}
	s.loaded = s.state
	listener, err := net.Listen("tcp", listenAddress())
	if err != nil {
		return fmt.Errorf("%w: port %d is reserved for Kontiki's supervisor", err, Port)
	}
	api := &http.Server{Handler: s.authorize(s.routes()), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: maxMessage, ErrorLog: logger}
	go func() { _ = api.Serve(listener) }() // it ends with the process

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	go s.forward(signals, stop)
	go s.archiver.Run(ctx)
	if s.mode == fsm.PostgresReplicated {
		s.runMember(ctx)
	} else {
		err = s.runAlone(ctx)
	}
	s.publish(func(r *failover.Report) { r.Ready = false })
	deadline := time.Now().Add(s.grace * 8 / 10) // the rest is for an immediate shutdown, after which unlogged tables are empty
	s.checkpoint(context.Background(), s.grace*4/10)
	s.stop(time.Until(deadline))
	return err
}

// forward ends the supervisor on the first stop signal. SIGQUIT or a second signal stops the server immediately.
func (s *supervisor) forward(signals <-chan os.Signal, stop func()) {
	stopping := false
	for sig := range signals {
		switch {
		case sig == syscall.SIGHUP:
			s.children.signalServer(syscall.SIGHUP)
			continue
		case stopping || sig == syscall.SIGQUIT:
			stop()
			s.children.signalServer(syscall.SIGQUIT)
		}
		stopping = true
		stop()
	}
}

func (s *supervisor) routes() *http.ServeMux {
	mux := http.NewServeMux()
	s.archiver.Serve(mux)
	mux.HandleFunc("GET /report", s.writeReport)
	mux.HandleFunc("PUT /order", func(w http.ResponseWriter, r *http.Request) {
		var o failover.Order
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxMessage)).Decode(&o)
		if err == nil {
			err = s.accept(o)
		}
		if err != nil {
			http.Error(w, "invalid order: "+err.Error(), http.StatusBadRequest)
			return
		}
		s.writeReport(w, r)
	})
	return mux
}

func (s *supervisor) authorize(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+s.token)) != 1 {
			http.Error(w, "incorrect token", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (s *supervisor) writeReport(w http.ResponseWriter, _ *http.Request) {
	_ = json.NewEncoder(w).Encode(s.currentReport()) // the client is gone
}

func (s *supervisor) currentReport() failover.Report {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.report
	if u := s.upstream; u != nil && u.epoch == r.Epoch {
		r.Silence = u.silence()
	}
	return r
}

func (s *supervisor) publish(change func(*failover.Report)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.report)
}

// notify ends the current wait of the main loop.
func (s *supervisor) notify() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// The main loop runs at these intervals, depending on whether the server has reached its role.
const (
	settledInterval = 500 * time.Millisecond
	busyInterval    = 25 * time.Millisecond
)

func (s *supervisor) wait(ctx context.Context, d time.Duration) {
	var exited <-chan struct{}
	if s.server != nil {
		exited = s.server.done
	}
	select {
	case <-ctx.Done():
	case <-s.wake:
		s.busyAt = time.Now()
	case <-exited:
	case <-time.After(d):
	}
}

func checkHealth() error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	dial := func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", listenAddress())
	}
	r, err := NewClient(dial, os.Getenv(TokenVariable)).Report(ctx)
	switch {
	case err != nil:
		return err
	case r.Refused != "":
		return errors.New(r.Refused)
	case !r.Ready && fsm.PostgresMode(os.Getenv(ModeVariable)) != fsm.PostgresReplicated:
		return errors.New("PostgreSQL is not ready: " + cmp.Or(r.Error, string(r.Role)))
	}
	return nil
}
