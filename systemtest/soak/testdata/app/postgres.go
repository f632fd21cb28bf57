package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	postgresUser   = 999
	postgresVolume = "/var/lib/postgresql/data"
)

// runPostgres runs PostgreSQL next to serve, and initializes an empty volume first, as the official image does.
func runPostgres(ctx context.Context, serve func(context.Context) error) error {
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: postgresUser, Gid: postgresUser}}
		cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGINT) }
		return cmd
	}
	data, staging := postgresVolume+"/pgdata", postgresVolume+"/new"
	if _, err := os.Stat(data); errors.Is(err, os.ErrNotExist) {
		schema := command("postgres", "--single", "-D", staging, "postgres")
		schema.Stdin = strings.NewReader("CREATE TABLE rows (id int PRIMARY KEY, body text, processed bool DEFAULT false)\n")
		err := errors.Join(os.Chown(postgresVolume, postgresUser, postgresUser), os.RemoveAll(staging),
			command("initdb", "--auth", "trust", "--no-sync", "--wal-segsize", "1", staging).Run(), schema.Run(),
			os.WriteFile(staging+"/pg_hba.conf", []byte("host all all all trust\n"), 0))
		if err != nil {
			return err
		}
		if err := os.Rename(staging, data); err != nil {
			return err
		}
	}
	go serve(ctx)
	err := command("postgres", "-D", data, "-c", "listen_addresses=*", "-c", "unix_socket_directories=", "-c", "shared_buffers=16MB").Run()
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// database is a pool of one connection, which uses PostgreSQL's simple query protocol.
type database struct {
	addr string

	mu   sync.Mutex
	conn net.Conn // nil until the next query
	in   *bufio.Reader
}

// query runs statements in one transaction, and returns the first column of all their rows.
func (db *database) query(sql string) (rows []string, err error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	defer func() {
		if err != nil && db.conn != nil {
			db.conn.Close()
			db.conn = nil
		}
	}()
	if db.conn == nil {
		if db.conn, err = net.DialTimeout("tcp", db.addr, 3*time.Second); err != nil {
			return nil, err
		}
		db.in = bufio.NewReader(db.conn)
		if _, err := db.exchange("", "\x00\x03\x00\x00user\x00postgres\x00\x00"); err != nil {
			return nil, err
		}
	}
	return db.exchange("Q", sql+"\x00")
}

// exchange sends a message, and reads responses until the server is ready for the next one.
func (db *database) exchange(kind, body string) (rows []string, err error) {
	db.conn.SetDeadline(time.Now().Add(15 * time.Second))
	if _, err := db.conn.Write(append(binary.BigEndian.AppendUint32([]byte(kind), uint32(4+len(body))), body...)); err != nil {
		return nil, err
	}
	for {
		var header [5]byte
		if _, err := io.ReadFull(db.in, header[:]); err != nil {
			return nil, err
		}
		message := make([]byte, binary.BigEndian.Uint32(header[1:])-4)
		if _, err := io.ReadFull(db.in, message); err != nil {
			return nil, err
		}
		switch header[0] {
		case 'D':
			rows = append(rows, string(message[6:6+binary.BigEndian.Uint32(message[2:])]))
		case 'E':
			return nil, fmt.Errorf("postgres: %s", strings.ReplaceAll(string(message), "\x00", " "))
		case 'Z':
			return rows, nil
		}
	}
}
