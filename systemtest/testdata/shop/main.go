// Shop is the application of the compose tests. Its first argument selects the process:
//
//	web      adds an order for each request of /, and responds with VERSION; /sql?q= runs a query, and /settings
//	         returns the second argument and the secret api_key; port 8443 responds with VERSION over TLS
//	worker   marks orders as shipped by VERSION
//	migrate  applies the new files in /migrations
//	record   records that it ran for VERSION
//	ping     exits with code 0 if the database accepts connections
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	var err error
	switch version := os.Getenv("VERSION"); os.Args[1] {
	case "web":
		err = web(ctx, version)
	case "worker":
		for err == nil && ctx.Err() == nil {
			_, err = query("UPDATE orders SET shipped_by = '" + version + "' WHERE shipped_by IS NULL")
			time.Sleep(200 * time.Millisecond)
		}
	case "migrate":
		err = migrate()
	case "record":
		_, err = query("CREATE TABLE IF NOT EXISTS hooks (version text); INSERT INTO hooks VALUES ('" + version + "')")
	case "ping":
		_, err = query("SELECT 1")
	}
	if err != nil {
		log.Fatal(err)
	}
}

func web(ctx context.Context, version string) error {
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		sql := "INSERT INTO orders DEFAULT VALUES RETURNING '" + version + "'"
		if r.URL.Path == "/sql" {
			sql = r.FormValue("q")
		}
		result, err := query(sql)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, result)
	})
	http.HandleFunc("/settings", func(w http.ResponseWriter, _ *http.Request) {
		key, err := os.ReadFile("/run/secrets/api_key")
		fmt.Fprint(w, os.Args[2], " ", string(key), " ", err)
	})
	l, err := net.Listen("tcp", ":8443")
	if err != nil {
		return err
	}
	overTLS := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, version, " over TLS") })
	(&httptest.Server{Listener: l, Config: &http.Server{Handler: overTLS}}).StartTLS()
	server, failed := &http.Server{Addr: ":8080"}, make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.Background())
	}
}

// migrate records each of its runs. Like many migration tools, it takes no lock.
func migrate() error {
	_, err := query(`CREATE TABLE IF NOT EXISTS migrations (name text PRIMARY KEY); CREATE TABLE IF NOT EXISTS runs (version text);
		INSERT INTO runs VALUES ('` + os.Getenv("VERSION") + `')`)
	if err != nil {
		return err
	}
	applied, err := query("SELECT string_agg(name, ' ') FROM migrations")
	files, _ := filepath.Glob("/migrations/*.sql") // the pattern is valid
	for _, name := range files {
		if err != nil || strings.Contains(applied, name) {
			continue
		}
		fmt.Println("applying", name)
		var sql []byte
		if sql, err = os.ReadFile(name); err == nil {
			_, err = query(string(sql) + "; INSERT INTO migrations VALUES ('" + name + "')")
		}
	}
	return err
}

// query runs statements on a new connection to PostgreSQL, and returns the first column of the last row.
func query(sql string) (result string, err error) {
	conn, err := net.DialTimeout("tcp", os.Getenv("DATABASE_ADDR"), 20*time.Second)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	frame := func(body string) string {
		return string(binary.BigEndian.AppendUint32(nil, uint32(len(body)+4))) + body
	}
	if _, err := io.WriteString(conn, frame("\x00\x03\x00\x00user\x00postgres\x00\x00")+"Q"+frame(sql+"\x00")); err != nil {
		return "", err
	}
	r := bufio.NewReader(conn)
	for ready := 0; ready < 2; {
		head := make([]byte, 5)
		if _, err := io.ReadFull(r, head); err != nil {
			return "", err
		}
		body := make([]byte, binary.BigEndian.Uint32(head[1:])-4)
		if _, err := io.ReadFull(r, body); err != nil {
			return "", err
		}
		switch head[0] {
		case 'Z':
			ready++
		case 'D':
			result = string(body[6 : 6+max(0, int32(binary.BigEndian.Uint32(body[2:])))])
		case 'E':
			return "", fmt.Errorf("database: %s", strings.ReplaceAll(string(body), "\x00", " "))
		}
	}
	_, err = io.WriteString(conn, "X"+frame(""))
	return result, err
}
