package main

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const createTable = "CREATE TABLE IF NOT EXISTS rows (id int PRIMARY KEY, body text, processed bool DEFAULT false)"

// database is a pool of one connection.
type database struct {
	url string

	mu   sync.Mutex
	conn *pgconn.PgConn // nil until the next query
}

// query runs statements in one transaction, and returns the first column of all their rows. It never cancels a statement, because
// PostgreSQL reports a commit as successful if its wait for a standby is canceled.
func (db *database) query(sql string) (rows []string, err error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	if db.conn == nil {
		config, err := pgconn.ParseConfig(db.url)
		if err != nil {
			return nil, err
		}
		config.DialFunc = (&net.Dialer{Timeout: 3 * time.Second}).DialContext
		if db.conn, err = pgconn.ConnectConfig(ctx, config); err != nil {
			return nil, err
		}
		sql = createTable + "; " + sql // a restore may have returned the database to before the first migration
	}
	results, err := db.conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		db.conn.Close(ctx)
		db.conn = nil
		return nil, err
	}
	for _, result := range results {
		for _, row := range result.Rows {
			rows = append(rows, string(row[0]))
		}
	}
	return rows, nil
}
