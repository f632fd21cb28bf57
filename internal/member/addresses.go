package member

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"kontiki/fsm"
	"kontiki/internal/base/disk"
)

// AddressBook holds candidate peer addresses in addition to those in the state. A wrong address costs only a failed
// connection, because both ends authenticate.
type AddressBook struct {
	node, path string
	state      func() *fsm.State
	saved      map[string]string // last content of the file; used only by Announcer.Run
	savedAt    uint64            // log index of the state that the file is known to match

	mu sync.Mutex
	at map[string][]string // addresses by node ID, newest first
}

// LoadAddressBook returns a node's address book, with the addresses saved in its data directory and the configured
// addresses.
func LoadAddressBook(dataDir, node string, state func() *fsm.State, configured map[string]string, logger *slog.Logger) (*AddressBook, error) {
	b := &AddressBook{node: node, path: filepath.Join(dataDir, peersFile), state: state, at: map[string][]string{}}
	text, err := os.ReadFile(b.path)
	if err == nil {
		if err = json.Unmarshal(text, &b.saved); err != nil { // ignore a damaged file; it is rewritten later
			logger.Warn("cannot parse the saved peer addresses", "path", b.path, "error", err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("failed to read the saved peer addresses: %w", err)
	}
	for _, addrs := range []map[string]string{b.saved, configured} {
		for id, addr := range addrs {
			b.add(id, addr)
		}
	}
	return b, nil
}

// maxPeerAddresses is the number of addresses kept per node.
const maxPeerAddresses = 3

// peersFile stores the last known addresses of the other nodes.
const peersFile = "peers.json"

func (b *AddressBook) add(node, addr string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	others := slices.DeleteFunc(slices.Clone(b.at[node]), func(a string) bool { return a == addr })
	b.at[node] = append([]string{addr}, others[:min(len(others), maxPeerAddresses-1)]...)
}

func (b *AddressBook) of(node string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.at[node]
}

func (b *AddressBook) all() map[string][]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.at)
}

// save writes the other nodes' addresses in the state to peersFile. The state must be current.
func (b *AddressBook) save() error {
	s, now := b.state(), map[string]string{}
	if s.Index == b.savedAt {
		return nil
	}
	for other := range s.Nodes() {
		if other.ID != b.node {
			now[other.ID] = other.ClusterAddr
		}
	}
	if maps.Equal(now, b.saved) {
		b.savedAt = s.Index
		return nil
	}
	text, err := json.MarshalIndent(now, "", "  ")
	if err == nil {
		err = disk.Replace(b.path, append(text, '\n'))
	}
	if err != nil {
		return fmt.Errorf("failed to save the peer addresses: %w", err)
	}
	b.saved, b.savedAt = now, s.Index
	return nil
}

// Candidates returns the addresses to dial in addition to the one in Raft's configuration. It must not call into Raft,
// because Raft itself dials connections.
func (b *AddressBook) Candidates(node string) []string {
	addrs := b.of(node)
	if known := b.state().Node(node); known != nil {
		return append([]string{known.ClusterAddr}, addrs...)
	}
	return addrs
}
