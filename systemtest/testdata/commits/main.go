// Commits is a web application with a pool of connections to the PostgreSQL server in DATABASE_URL.
//
//	/write?id=n  inserts a row into the table commits, and responds with 200 only if the commit was acknowledged
//	/sql?q=      runs statements, and returns the first column of the last one's rows
//	/            responds with VERSION
//
// It never cancels a statement, because PostgreSQL reports a commit as successful if its wait for a standby is canceled.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"

	"github.com/jackc/pgx/v5/pgxpool"
)

func main() {
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err == nil { // without the lock, one of two replicas that start together can fail
		_, err = pool.Exec(ctx, "SELECT pg_advisory_xact_lock(1); CREATE TABLE IF NOT EXISTS commits (id bigint PRIMARY KEY, body text)")
	}
	if err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, os.Getenv("VERSION")) })
	http.HandleFunc("/write", func(w http.ResponseWriter, r *http.Request) {
		if _, err := pool.Exec(ctx, "INSERT INTO commits VALUES ($1::text::bigint, md5($1::text))", r.FormValue("id")); err != nil {
			http.Error(w, err.Error(), http.StatusConflict) // a 5xx would make the service count as failing
		}
	})
	http.HandleFunc("/sql", func(w http.ResponseWriter, r *http.Request) {
		err := pool.AcquireFunc(ctx, func(c *pgxpool.Conn) error {
			results, err := c.Conn().PgConn().Exec(ctx, r.FormValue("q")).ReadAll()
			if err != nil || len(results) == 0 {
				return err
			}
			for _, row := range results[len(results)-1].Rows {
				fmt.Fprintf(w, "%s\n", row[0])
			}
			return nil
		})
		if err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
		}
	})
	log.Fatal(http.ListenAndServe(":8080", nil))
}
