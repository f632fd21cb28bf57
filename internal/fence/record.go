package fence

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
)

// recordFile is the record's name in the data directory.
const recordFile = "recovery.json"

// recovery identifies one run of `kontiki recover`.
type recovery struct {
	Survivor string   `json:"survivor"` // the node that the command ran on
	At       fsm.Time `json:"at"`
}

func (r recovery) key() string { return fmt.Sprintf("%s@%d", r.Survivor, r.At) }

// former is a node that a recovery removed from this cluster.
type former struct {
	Recovery    recovery `json:"recovery"`
	Address     string   `json:"address"`
	Incarnation string   `json:"incarnation"`
	CA          string   `json:"ca"` // fingerprint of the oldest CA that was trusted at the recovery
	Forgotten   bool     `json:"forgotten,omitempty"`
}

// order is a fence that another cluster has placed on this cluster. It is kept after it is lifted, so that a repeated
// order has no effect.
type order struct {
	Recovery recovery `json:"recovery"`
	// Split is set once this cluster has had a leader since the recovery, which means that it runs independently of the
	// recovered cluster.
	Split  bool `json:"split,omitempty"`
	Lifted bool `json:"lifted,omitempty"`
}

// record is what the members of a cluster know about recoveries. A record is never modified; merge returns a new one.
type record struct {
	Former map[string]former `json:"former,omitempty"` // keyed by node ID
	Orders map[string]order  `json:"orders,omitempty"` // keyed by recovery.key
	// Members has, for each node that was a member after a recovery, the time of the latest such recovery. Earlier versions omit it.
	Members map[string]fsm.Time `json:"members,omitempty"`
}

// recoveredAt returns the time of the latest recovery whose members are recorded, or 0.
func (r record) recoveredAt() (at fsm.Time) {
	for _, t := range r.Members {
		at = max(at, t)
	}
	return at
}

func (r record) equal(other record) bool {
	return maps.Equal(r.Former, other.Former) && maps.Equal(r.Orders, other.Orders) && maps.Equal(r.Members, other.Members)
}

// merge combines two records. Entries are never removed and flags are never cleared, so members converge whatever the order of merges.
func (r record) merge(other record) record {
	out := record{Former: map[string]former{}, Orders: map[string]order{}, Members: map[string]fsm.Time{}}
	for _, from := range []record{r, other} {
		for id, at := range from.Members {
			out.Members[id] = max(out.Members[id], at)
		}
		for id, f := range from.Former {
			known, ok := out.Former[id]
			if ok && known.Recovery.At > f.Recovery.At {
				continue
			}
			f.Forgotten = f.Forgotten || known.Forgotten && known.Recovery.At == f.Recovery.At
			out.Former[id] = f
		}
		for _, o := range from.Orders {
			known := out.Orders[o.Recovery.key()]
			o.Split, o.Lifted = o.Split || known.Split, o.Lifted || known.Lifted
			out.Orders[o.Recovery.key()] = o
		}
	}
	return out
}

// lifted returns the change that lifts every fence in r.
func (r record) lifted() record {
	out := record{Orders: map[string]order{}}
	for key, o := range r.Orders {
		o.Lifted = true
		out.Orders[key] = o
	}
	return out
}

func load(dataDir string) (r record, err error) {
	path := filepath.Join(dataDir, recordFile)
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return r, nil
	case errors.Is(err, fs.ErrPermission):
		return r, disk.PermissionError(dataDir, path, err)
	case err != nil:
		return r, fmt.Errorf("failed to read the recovery record: %w", err)
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return r, errs.New(errs.StateCorrupt, "%s is corrupt: %w", path, err).
			WithHint("copy the file from another node. If you delete the file instead, this node becomes writable again and stops monitoring the nodes that kontiki recover removed")
	}
	return r, nil
}

func (r record) save(dataDir string) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return fmt.Errorf("failed to encode the recovery record: %w", err)
	}
	if err := fault.Point("fence.save.before"); err != nil {
		return err
	}
	return cmp.Or(disk.Replace(filepath.Join(dataDir, recordFile), append(text, '\n')), fault.Point("fence.save.after"))
}

// RecordRecovery records that the cluster is being recovered on the node named by survivor, which must not be running.
// All other nodes in s, except the kept ones, become former nodes. ca is the fingerprint of the oldest CA that they may use. Any fence on the
// survivor is lifted.
func RecordRecovery(dataDir string, s *fsm.State, survivor, ca string, kept ...string) error {
	r, err := load(dataDir)
	if err != nil {
		return err
	}
	change, now := r.lifted(), recovery{Survivor: survivor, At: fsm.Now()}
	change.Former, change.Members = map[string]former{}, map[string]fsm.Time{}
	for n := range s.Nodes() {
		if n.ID == survivor || slices.Contains(kept, n.ID) {
			change.Members[n.ID] = now.At
		} else {
			change.Former[n.ID] = former{Recovery: now, Address: n.ClusterAddr, Incarnation: n.Incarnation, CA: ca}
		}
	}
	return r.merge(change).save(dataDir)
}
