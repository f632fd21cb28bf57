//go:build linux

package supervisor

import (
	"context"
	"fmt"
	"math"
	"net"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kontiki/internal/base/backoff"
	"kontiki/internal/database/failover"
)

const (
	probeInterval = 250 * time.Millisecond
	probeTimeout  = 5 * time.Second
	// dialTimeout is short, so that the first probe after a partition does not wait for TCP's retransmission.
	dialTimeout = time.Second
)

// upstream probes the primary of one epoch for a standby. It uses the replication protocol, whose connections the
// application cannot exhaust, and keeps its connection open.
type upstream struct {
	epoch uint32

	mu      sync.Mutex
	last    probe
	failing time.Time // when the oldest probe without a response began, or zero
}

// probe is a response of the epoch's primary.
type probe struct {
	address string // "" until the primary has responded
	history history
	flushed uint64
	// ownSlot is where the primary's slot for this member is, and oldestSlot the lowest for any standby.
	ownSlot, oldestSlot uint64
}

func (u *upstream) silence() time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.failing.IsZero() {
		return 0
	}
	return time.Since(u.failing)
}

func (u *upstream) lastProbe() probe {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.last
}

// conninfo returns the options for a connection to the primary at an address.
func (s *supervisor) conninfo(address string) string {
	host, port, _ := net.SplitHostPort(address) // accept has checked it
	return fmt.Sprintf("host=%s port=%s user=%s passfile=%s connect_timeout=5", quoteOption(host), quoteOption(port), replicationRole, quoteOption(s.inDir("pgpass")))
}

// libpqOptions end a connection of PostgreSQL's programs if the primary's machine is gone.
const libpqOptions = " keepalives_idle=5 keepalives_interval=2 keepalives_count=5"

func (s *supervisor) connectPrimary(ctx context.Context, o failover.Order, address, options string) (*pgconn.PgConn, error) {
	c, err := pgconn.ParseConfig(s.conninfo(address) + " dbname=postgres application_name=kontiki " + options)
	if err != nil {
		return nil, err
	}
	c.Password, c.DialFunc = o.Password, (&net.Dialer{Timeout: dialTimeout}).DialContext
	return pgconn.ConnectConfig(ctx, c)
}

// watch probes the primary until ctx is done.
func (s *supervisor) watch(ctx context.Context, u *upstream) {
	var conn *pgconn.PgConn
	var p probe
	for ctx.Err() == nil {
		o := s.currentOrder()
		u.mu.Lock()
		if u.failing.IsZero() {
			u.failing = time.Now()
		}
		first := u.last.address != o.Address
		u.mu.Unlock()

		attempt, cancel := context.WithTimeout(ctx, probeTimeout)
		var err error
		if conn == nil && o.Address != "" && o.Epoch == u.epoch {
			p = probe{address: o.Address}
			conn, _ = s.connectPrimary(attempt, o, o.Address, "replication=true options='-c idle_session_timeout=20s'") // the silence is the report
		}
		if conn != nil {
			if err = p.refresh(attempt, conn, o, u.epoch); err == nil {
				u.mu.Lock()
				u.last, u.failing = p, time.Time{}
				u.mu.Unlock()
				if first {
					s.notify()
				}
			}
			if err != nil || p.address != o.Address {
				hangUp(conn)
				conn = nil
			}
		}
		cancel()
		interval := probeInterval
		if first && u.silence() < 3*time.Second {
			interval /= 4 // a promotion is about to finish
		}
		_ = backoff.For(ctx, interval) // the loop checks ctx
	}
	if conn != nil {
		hangUp(conn)
	}
}

func (p *probe) refresh(ctx context.Context, conn *pgconn.PgConn, o failover.Order, epoch uint32) error {
	system, err := execute(ctx, conn, "IDENTIFY_SYSTEM")
	if err != nil {
		return err
	}
	if number(system[0]) != o.SystemID || number(system[1]) != uint64(epoch) {
		return fmt.Errorf("%s is not the primary of epoch %d", p.address, epoch)
	}
	if p.flushed == 0 && epoch > 1 {
		file, err := execute(ctx, conn, fmt.Sprint("TIMELINE_HISTORY ", epoch))
		if err == nil {
			p.history, err = parseHistory(file[1])
		}
		if err != nil {
			return err
		}
	}
	p.flushed, p.oldestSlot = parseLSN(system[2]), math.MaxUint64
	for _, name := range o.Members {
		if name == o.Primary {
			continue
		}
		slot, err := execute(ctx, conn, "READ_REPLICATION_SLOT "+slotPrefix+name)
		if err != nil {
			return err
		}
		if p.oldestSlot = min(p.oldestSlot, parseLSN(slot[1])); name == o.Member {
			p.ownSlot = parseLSN(slot[1])
		}
	}
	return nil
}
