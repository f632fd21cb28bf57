//go:build bench

package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kontiki/internal/base/backoff"
	"kontiki/internal/base/scratch"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/mirror/pgserver"
	"kontiki/systemtest/harness"
)

// patroniConfig has synchronous commits. The timeouts are below the defaults, in which ttl is 30 and loop_wait 10.
const patroniConfig = `scope: bench
name: %[1]s
restapi: {listen: "%[2]s:8008", connect_address: "%[2]s:8008"}
etcd3: {hosts: "%[2]s:2379"}
watchdog: {mode: "off"}
bootstrap:
  dcs:
    ttl: 20
    loop_wait: 2
    retry_timeout: 3
    synchronous_mode: true
    synchronous_mode_strict: true
    postgresql: {use_pg_rewind: true}
  pg_hba: [host all all all trust, host replication all all trust]
postgresql:
  listen: "%[2]s:5432"
  connect_address: "%[2]s:5432"
  bin_dir: %[3]s
  data_dir: %[4]s/data
  pgpass: %[4]s/pgpass
  parameters: {unix_socket_directories: ""}
  authentication: {superuser: {username: postgres}, replication: {username: replicator, password: secret}}
`

// patroniHost is a machine with etcd, Patroni and PostgreSQL.
type patroniHost struct {
	*dockertest.Namespace
	name, dir string
	peers     string // etcd's initial cluster
	cmd       *exec.Cmd
}

func (h *patroniHost) powerOn(t *testing.T) {
	h.SetConnected(t, true)
	script := fmt.Sprintf(`%s --name %s --data-dir etcd --initial-cluster %s --listen-peer-urls http://%s:2380 --initial-advertise-peer-urls http://%[4]s:2380 \
		--listen-client-urls http://%[4]s:2379 --advertise-client-urls http://%[4]s:2379 >etcd.log 2>&1 &
		rm -f data/postmaster.pid; patroni patroni.yaml >>patroni.log 2>&1`, os.Getenv("KONTIKI_ETCD"), h.name, h.peers, h.Addr)
	line := append(h.Enter(), "unshare", "--pid", "--ipc", "--fork", "--kill-child", "--mount-proc", "setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "--pdeathsig=keep", "sh", "-c", script)
	h.cmd = exec.Command(line[0], line[1:]...)
	h.cmd.Dir, h.cmd.Env, h.cmd.SysProcAttr = h.dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + h.dir}, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := h.cmd.Start(); err != nil {
		t.Fatal(err)
	}
}

func (h *patroniHost) powerOff(t *testing.T) {
	h.SetConnected(t, false)
	_, _ = h.cmd.Process.Kill(), h.cmd.Wait() // the error says that it was killed
}

func startPatroni(t *testing.T) (hosts []*patroniHost) {
	programs, err := pgserver.Programs()
	dir, failed := scratch.New("/tmp", "kontiki-patroni-", nil)
	if err := errors.Join(err, failed); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = dir.Remove() }) // a later run removes what is left
	var peers []string
	for _, name := range []string{"a", "b", "c"} {
		h := &patroniHost{Namespace: dockertest.NewHost(t), name: name, dir: filepath.Join(dir.Path, name)}
		hosts, peers = append(hosts, h), append(peers, fmt.Sprintf("%s=http://%s:2380", name, h.Addr))
	}
	for _, h := range hosts {
		h.peers = strings.Join(peers, ",")
		if err := errors.Join(os.Chmod(dir.Path, 0o711), os.Mkdir(h.dir, 0o777), os.Chmod(h.dir, 0o777),
			os.WriteFile(filepath.Join(h.dir, "patroni.yaml"), fmt.Appendf(nil, patroniConfig, h.name, h.Addr, programs, h.dir), 0o644)); err != nil {
			t.Fatal(err)
		}
		h.powerOn(t)
		t.Cleanup(func() {
			if h.powerOff(t); t.Failed() {
				log, err := os.ReadFile(filepath.Join(h.dir, "patroni.log"))
				t.Logf("%s: %v\n%s", h.name, err, log[max(0, len(log)-3000):])
			}
		})
	}
	return hosts
}

// awaitPatroni waits until both standbys stream, and returns the primary and the synchronous standby.
func awaitPatroni(t *testing.T, hosts []*patroniHost) (primary, standby *patroniHost) {
	type member struct {
		Role        string
		Replication []struct{ State string }
	}
	get := func(h *patroniHost, path string) (m member, ok bool) {
		res, err := (&http.Client{Timeout: time.Second}).Get(fmt.Sprintf("http://%s:8008/%s", h.Addr, path))
		if err != nil {
			return m, false
		}
		defer res.Body.Close()
		return m, json.NewDecoder(res.Body).Decode(&m) == nil && res.StatusCode == http.StatusOK
	}
	harness.Await(t, "a primary with two standbys", 30*time.Second, func() error {
		primary, standby = nil, nil
		for _, h := range hosts {
			if m, ok := get(h, "primary"); ok && len(m.Replication) == 2 && m.Replication[0].State == "streaming" && m.Replication[1].State == "streaming" {
				primary = h
			} else if _, ok := get(h, "synchronous"); ok {
				standby = h
			}
		}
		if primary == nil || standby == nil {
			return errors.Join(errors.New("a role is missing"), backoff.For(t.Context(), 200*time.Millisecond))
		}
		return nil
	})
	return primary, standby
}

// measurePatroni returns the pauses of a writer for each host, which connects to it directly and so needs no load balancer.
func measurePatroni(t *testing.T) (switchovers, powerOffs times) {
	hosts := startPatroni(t)
	primary, standby := awaitPatroni(t, hosts)
	var mu sync.Mutex
	var acknowledged []time.Time
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for _, h := range hosts {
		writers.Go(func() {
			for backoff.For(ctx, 50*time.Millisecond) == nil {
				if commitOnce(ctx, h) == nil {
					mu.Lock()
					acknowledged = append(acknowledged, time.Now())
					mu.Unlock()
				}
			}
		})
	}
	pause := func(event func()) (longest time.Duration) {
		last := time.Now()
		event()
		ended := time.Now()
		harness.Await(t, "acknowledged writes", time.Minute, func() error {
			mu.Lock()
			defer mu.Unlock()
			if len(acknowledged) < 20 || acknowledged[len(acknowledged)-20].Before(ended) {
				return errors.New("there are too few")
			}
			for _, at := range acknowledged[slices.IndexFunc(acknowledged, last.Before):] {
				longest, last = max(longest, at.Sub(last)), at
			}
			return nil
		})
		return longest
	}
	for range failovers {
		pause(func() {})
		switchovers.add(pause(func() {
			res, err := http.Post(fmt.Sprintf("http://%s:8008/switchover", primary.Addr), "application/json", strings.NewReader(fmt.Sprintf(`{"leader": %q, "candidate": %q}`, primary.name, standby.name)))
			if err != nil || res.Body.Close() != nil || res.StatusCode != http.StatusOK {
				t.Fatalf("switchover: %+v, %v", res, err)
			}
		}), true)
		primary, standby = awaitPatroni(t, hosts)
	}
	for range failovers {
		pause(func() {})
		powerOffs.add(pause(func() { primary.powerOff(t) }), true)
		primary.powerOn(t)
		primary, _ = awaitPatroni(t, hosts)
	}
	return switchovers, powerOffs
}

func commitOnce(ctx context.Context, h *patroniHost) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conn, err := pgconn.Connect(ctx, fmt.Sprintf("host=%s user=postgres sslmode=disable", h.Addr))
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	return conn.Exec(ctx, "CREATE TABLE IF NOT EXISTS commits (); INSERT INTO commits DEFAULT VALUES").Close()
}
