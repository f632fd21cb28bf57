package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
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
		schema.Stdin = strings.NewReader(createTable + "\n")
		err := errors.Join(os.Chown(postgresVolume, postgresUser, postgresUser), os.RemoveAll(staging),
			command("initdb", "--auth", "trust", "--no-sync", "--wal-segsize", "1", staging).Run(), schema.Run(),
			os.WriteFile(staging+"/pg_hba.conf", []byte("host all all all trust\n"), 0))
		if err != nil {
			return err
		}
		volume, err := os.Open(postgresVolume)
		if err == nil {
			err = errors.Join(unix.Syncfs(int(volume.Fd())), os.Rename(staging, data), volume.Sync(), volume.Close())
		}
		if err != nil {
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
