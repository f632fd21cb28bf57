package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"kontiki/errs"
)

// atStart are the parameters that a session may begin with: PgBouncer refuses any other, and keeps these apart for each
// of its clients. The last two cannot be set later.
var atStart = []string{"application_name", "client_encoding", "datestyle", "timezone", "standard_conforming_strings", "options", "replication"}

// settled makes a connection begin with few parameters and take the others when it stands, so that it may lead through a
// pooler, and refuses one that does not keep a session to itself.
func settled(conf *pgx.ConnConfig) {
	later := map[string]string{}
	for name, value := range conf.RuntimeParams {
		if !slices.Contains(atStart, strings.ToLower(name)) {
			later[name] = value
			delete(conf.RuntimeParams, name)
		}
	}
	another := conf.Config.Copy() // without what follows
	conf.AfterConnect = func(ctx context.Context, c *pgconn.PgConn) error {
		if err := keepsSessions(ctx, c, another); err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(later)) {
			set := c.ExecParams(ctx, "SELECT set_config($1, $2, false)", [][]byte{[]byte(name), []byte(later[name])}, nil, nil, nil).Read()
			if set.Err != nil {
				return set.Err
			}
		}
		return nil
	}
}

// keepsSessions refuses a pooler that gives each transaction another session. There is a pooler when the server's process is
// not the one that the connection was told of. When another connection then gets the same process, which this one still
// has, or this one gets another, they are shared. A connection that gets no process at all shows that this one's is kept.
func keepsSessions(ctx context.Context, c *pgconn.PgConn, conf *pgconn.Config) error {
	mine, err := backend(ctx, c)
	if err != nil || strings.HasPrefix(mine, fmt.Sprint(c.PID(), " ")) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	other, err := pgconn.ConnectConfig(ctx, conf)
	if err != nil {
		return nil
	}
	theirs, err := backend(ctx, other)
	closing, done := context.WithTimeout(context.Background(), time.Second)
	defer done()
	_ = other.Close(closing) // it was for this question
	if err != nil {
		return nil
	}
	again, err := backend(ctx, c)
	if err == nil && (theirs == mine || again != mine) {
		return sharesSessions()
	}
	return err
}

func sharesSessions() error {
	return errs.New(errs.Unavailable, "the pooler before the mirror's database gives each transaction another session").
		WithHint("the mirror needs sessions of its own: set pool_mode=session for this database in PgBouncer, or connect to PostgreSQL itself")
}

// backend tells which of the server's processes answers, and since when there is that one.
func backend(ctx context.Context, c *pgconn.PgConn) (string, error) {
	results, err := c.Exec(ctx, "SELECT pid || ' ' || backend_start FROM pg_stat_activity WHERE pid = pg_backend_pid()").ReadAll()
	if err != nil {
		return "", err
	}
	if len(results) != 1 || len(results[0].Rows) != 1 {
		return "", errs.New(errs.Unavailable, "the mirror's database does not say which process answers").
			WithHint("the role has to see its own sessions in pg_stat_activity")
	}
	return string(results[0].Rows[0][0]), nil
}
