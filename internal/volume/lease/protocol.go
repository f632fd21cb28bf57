// Package lease stops the containers of a project that fails over automatically before another node starts them.
//
// A Keeper runs in the node. It renews the node's lease through the Raft log, and writes each project's expiry and containers
// to a file. A Watchdog runs in a container with the host's PID namespace, and kills the processes of containers whose lease has
// expired. It needs neither the node nor the Docker engine for that. If the failover watchdog is not responding, the Keeper stops
// renewing, and kills the containers itself when the lease expires.
package lease

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kontiki/internal/base/disk"
)

// The node and the watchdog share a directory that only the node's user and root can enter. The node writes fileName there,
// and containersFile, which has the same leases without their expiries.
// The watchdog listens on a Unix socket, and responds to each connection with its status, after it has read the file.
const (
	fileName       = "leases.json"
	containersFile = "containers.json"
	socketSuffix   = ".sock"
	syncTimeout    = 3 * time.Second
)

// Instant is a reading of the watchdog's clock, which counts time in suspend and never jumps.
type Instant struct {
	Boot   string        `json:"boot"` // the kernel's boot ID
	Uptime time.Duration `json:"uptime"`
}

func (i Instant) add(d time.Duration) Instant { return Instant{i.Boot, i.Uptime + d} }

// until returns the time from i to an expiry. An expiry from another boot has passed.
func (i Instant) until(expiry Instant) time.Duration {
	if i.Boot != expiry.Boot {
		return 0
	}
	return max(0, expiry.Uptime-i.Uptime)
}

// grant is the lease of one project.
type grant struct {
	Expires    Instant  `json:"expires"`
	Containers []string `json:"containers"` // full IDs
}

// grants maps project names to their leases.
type grants map[string]grant

// expired returns the same leases without their expiries.
func (all grants) expired() grants {
	out := grants{}
	for project, g := range all {
		out[project] = grant{Containers: g.Containers}
	}
	return out
}

func (all grants) equal(other grants) bool {
	return maps.EqualFunc(all, other, func(a, b grant) bool { return a.Expires == b.Expires && slices.Equal(a.Containers, b.Containers) })
}

// readGrants returns the leases, and whether fileName is intact. If it is missing or damaged, as after a power failure, the leases
// are those of containersFile, which have all expired. That also applies after an error.
func readGrants(dir string) (all grants, intact bool, err error) {
	if all, err = readFile(filepath.Join(dir, fileName)); all != nil {
		return all, true, nil
	}
	all, listErr := readFile(filepath.Join(dir, containersFile))
	return all.expired(), false, errors.Join(err, listErr)
}

// readFile returns nil if there is no file, or only a part of one.
func readFile(path string) (grants, error) {
	encoded, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !json.Valid(encoded) {
		return nil, nil
	}
	var all grants
	if err == nil {
		err = json.Unmarshal(encoded, &all)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to read the leases: %w", err)
	}
	if all == nil { // the file contains null
		all = grants{}
	}
	return all, nil
}

// writeContainers syncs the file to disk, so that the watchdog still knows the containers after a crash of the machine.
func writeContainers(dir string, expired grants) error {
	encoded, err := json.Marshal(expired)
	if err == nil {
		err = disk.Replace(filepath.Join(dir, containersFile), encoded)
	}
	if err != nil {
		return disk.Error(err, "write the containers of the failover leases")
	}
	return nil
}

// writeGrants does not sync the file to disk: after a crash of the machine, no lease is valid and no container with one restarts.
func writeGrants(dir string, all grants) error {
	encoded, err := json.Marshal(all)
	if err == nil {
		path := filepath.Join(dir, fileName)
		err = disk.ReplaceUnsynced(path, path+".new", encoded, 0o600)
	}
	if err != nil {
		return disk.Error(err, "write the failover leases")
	}
	return nil
}

// status is the watchdog's response.
type status struct {
	Now   Instant `json:"now"`
	Error string  `json:"error,omitempty"` // why it cannot enforce the leases
}

// Check returns an error unless the watchdog with the given name enforces the leases in dir.
func Check(ctx context.Context, dir, name string) error {
	_, err := query(ctx, dir, name+socketSuffix)
	return err
}

// syncAny makes one of the watchdogs read the leases, and returns its clock. During an upgrade, there are two.
func syncAny(ctx context.Context, dir string) (Instant, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return Instant{}, fmt.Errorf("failed to find the watchdog: %w", err)
	}
	err = errors.New("the watchdog is not running")
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), socketSuffix) {
			continue
		}
		var now Instant
		if now, err = query(ctx, dir, e.Name()); err == nil {
			return now, nil
		}
	}
	return Instant{}, err
}

func query(ctx context.Context, dir, socket string) (Instant, error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	d, err := os.Open(dir)
	if err != nil {
		return Instant{}, err
	}
	defer d.Close()
	conn, err := new(net.Dialer).DialContext(ctx, "unix", shortPath(d, socket))
	if err != nil {
		return Instant{}, fmt.Errorf("failed to connect to the watchdog: %w", errors.Unwrap(err))
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var s status
	if err := json.NewDecoder(conn).Decode(&s); err != nil {
		return Instant{}, fmt.Errorf("the failover watchdog is not responding: %w", err)
	}
	if s.Error != "" {
		return Instant{}, fmt.Errorf("the failover watchdog cannot stop containers when their lease expires: %s", s.Error)
	}
	return s.Now, nil
}

// shortPath returns a path in an open directory that fits the 108 bytes of a socket address.
func shortPath(dir *os.File, name string) string {
	return fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), name)
}
