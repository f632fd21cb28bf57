package fsm

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/go-memdb"
)

// The tables and their indexes.
const (
	tableCluster     = "cluster"
	tableProjects    = "projects"
	tableDeployments = "deployments"
	tableNodes       = "nodes"
	tableRemoved     = "removed_nodes"
	tableTokens      = "tokens"
	tableJoinTokens  = "join_tokens"
	tableBlobs       = "blobs"
	tableRepairs     = "repairs"
	tableTombstones  = "tombstones"
	tableCredentials = "credentials"
	tableMirror      = "mirror"

	tableCertificates = "certificates"

	tableUsers    = "users"
	tableAlerts   = "alerts"
	tableSilences = "silences"
	tableChannels = "channels"
	tableNotices  = "notices"

	tableBackups = "backups"
	tableNetwork = "network"
	tableJobs    = "jobs"

	tableVolumeSnapshots = "volume_snapshots"
	tableLeases          = "leases"
	tableTrash           = "trash"
	tableDatabaseGroups  = "database_groups"

	byID      = "id"
	byHash    = "hash"
	byDomain  = "domain"
	byProject = "project"
	byStatus  = "status"
	byModify  = "modify"
	byNode    = "node"
	byLong    = "long"
	byHeld    = "held"
	byHost    = "host"
	byRun     = "run"

	byWorkload    = "workload"
	byPassthrough = "passthrough"
)

// key builds the key of a string index. Each part ends with a zero byte, so that a prefix search for "a" does not match
// "ab".
func key(parts ...string) []byte {
	size := len(parts)
	for _, p := range parts {
		size += len(p)
	}
	b := make([]byte, 0, size+8) // leave room to append a number
	for _, p := range parts {
		b = append(b, p...)
		b = append(b, 0)
	}
	return b
}

func ordered(prefix []byte, n uint64) []byte { return binary.BigEndian.AppendUint64(prefix, n) }

// anyKey converts query arguments into keys, for all indexes.
type anyKey struct{}

// FromArgs accepts an encoded key, or a string to encode.
func (anyKey) FromArgs(args ...any) ([]byte, error) { return keyFromArgs(args) }

// PrefixFromArgs accepts a key prefix.
func (anyKey) PrefixFromArgs(args ...any) ([]byte, error) { return keyFromArgs(args) }

// index is a memdb index over objects of type *T that does not use reflection. An object whose key is nil is omitted from
// the index.
type index[T any] struct {
	anyKey
	key func(*T) []byte
}

func (x index[T]) FromObject(raw any) (bool, []byte, error) {
	k := x.key(raw.(*T))
	return k != nil, k, nil
}

// multiIndex is an index with any number of keys per object.
type multiIndex[T any] struct {
	anyKey
	keys func(*T) [][]byte
}

func (x multiIndex[T]) FromObject(raw any) (bool, [][]byte, error) {
	k := x.keys(raw.(*T))
	return len(k) > 0, k, nil
}

func keyFromArgs(args []any) ([]byte, error) {
	if len(args) == 1 {
		switch a := args[0].(type) {
		case []byte:
			return a, nil
		case string:
			return key(a), nil
		}
	}
	return nil, fmt.Errorf("an index lookup requires exactly one key, got %v", args)
}

func unique[T any](name string, k func(*T) []byte) *memdb.IndexSchema {
	return &memdb.IndexSchema{Name: name, Unique: true, Indexer: index[T]{key: k}}
}

func optionalIndex[T any](name string, k func(*T) []byte) *memdb.IndexSchema {
	return &memdb.IndexSchema{Name: name, AllowMissing: true, Indexer: index[T]{key: k}}
}

func many[T any](name string, k func(*T) [][]byte) *memdb.IndexSchema {
	return &memdb.IndexSchema{Name: name, AllowMissing: true, Indexer: multiIndex[T]{keys: k}}
}

func table(name string, indexes ...*memdb.IndexSchema) *memdb.TableSchema {
	t := &memdb.TableSchema{Name: name, Indexes: map[string]*memdb.IndexSchema{}}
	for _, x := range indexes {
		t.Indexes[x.Name] = x
	}
	return t
}

func schema() *memdb.DBSchema {
	s := &memdb.DBSchema{Tables: map[string]*memdb.TableSchema{}}
	for _, t := range []*memdb.TableSchema{
		table(tableCluster, unique(byID, func(*Cluster) []byte { return key("cluster") })),
		table(tableProjects, unique(byID, func(p *Project) []byte { return key(p.Name) }), many(byDomain, domainKeys)),
		table(tableDeployments,
			unique(byID, func(d *Deployment) []byte { return key(d.ID) }),
			&memdb.IndexSchema{Name: byProject, Unique: true, AllowMissing: true, Indexer: index[Deployment]{key: numberKey}},
			optionalIndex(byWorkload, workloadKey),
			optionalIndex(byStatus, statusKey), optionalIndex(byPassthrough, passthroughKey),
			unique(byModify, modifyKey), optionalIndex(byLong, longKey)),
		table(tableNodes, unique(byID, func(n *Node) []byte { return key(n.ID) })),
		table(tableRemoved, unique(byID, func(n *RemovedNode) []byte { return key(n.ID) })),
		table(tableTokens, unique(byID, func(t *Token) []byte { return key(t.ID) }),
			unique(byHash, func(t *Token) []byte { return t.Hash })),
		table(tableJoinTokens, unique(byID, func(t *JoinToken) []byte { return key(t.ID) })),
		table(tableBlobs, unique(byID, func(b *Blob) []byte { return key(b.Digest) })),
		table(tableRepairs, unique(byID, func(r *Repair) []byte { return key(r.ID) }), optionalIndex(byNode, pendingKey)),
		table(tableCredentials, unique(byID, func(c *Credential) []byte { return key(c.Name) })),
		table(tableCertificates, unique(byID, func(c *Certificate) []byte { return key(c.Name) }), many(byHost, hostKeys), optionalIndex(byNode, orderKey)),
		table(tableUsers, unique(byID, func(u *User) []byte { return key(u.Name) })),
		table(tableAlerts, unique(byID, func(a *Alert) []byte { return key(a.ID) }), optionalIndex(byHeld, openKey)),
		table(tableSilences, unique(byID, func(x *Silence) []byte { return key(silenceID(x.Kind, x.Object)) })),
		table(tableChannels, unique(byID, func(c *Channel) []byte { return key(c.Name) })),
		table(tableNotices, unique(byID, func(n *Notice) []byte { return key(n.ID) })),
		table(tableBackups, unique(byID, func(b *Backup) []byte { return key(b.ID) })),
		table(tableNetwork, unique(byID, func(*NetworkState) []byte { return key("network") })),
		table(tableJobs, unique(byID, func(j *Job) []byte { return key(j.Key()) }), many(byNode, jobNodeKeys), many(byRun, jobRunKeys)),
		table(tableVolumeSnapshots, unique(byID, func(v *VolumeSnapshot) []byte { return key(snapshotID(v.Project, v.Number)) })),
		table(tableLeases, unique(byID, func(l *Lease) []byte { return key(l.Node) })),
		table(tableTrash, unique(byID, func(e *TrashEntry) []byte { return key(e.ID) }), unique(byProject, func(e *TrashEntry) []byte { return key(e.Project, e.ID) })),
		table(tableDatabaseGroups, unique(byID, func(g *DatabaseGroup) []byte { return key(g.Key()) })),
		table(tableMirror, unique(byID, func(*Mirrored) []byte { return key("mirror") })),
		table(tableTombstones, unique(byID, tombstoneKey), optionalIndex(byHeld, heldKey)),
	} {
		s.Tables[t.Name] = t
	}
	return s
}

func domainKeys(p *Project) [][]byte {
	if len(p.Domains) == 0 {
		return nil
	}
	keys := make([][]byte, len(p.Domains))
	for i, d := range p.Domains {
		keys[i] = key(d)
	}
	return keys
}

// numberKey indexes deployments by number. It omits child deployments; see Membership.
func numberKey(d *Deployment) []byte {
	if d.IsChild() {
		return nil
	}
	return ordered(key(d.Project), d.Number)
}

// workloadKey indexes workloads, which are all deployments except parents, by number; see State.Workloads.
func workloadKey(d *Deployment) []byte {
	if d.IsParent() {
		return nil
	}
	return ordered(key(d.Project), d.Number)
}

// parentPrefix separates parents from workloads in the status index.
const parentPrefix = "parent "

// onDemand is the status under which superseded deployments that run on demand are indexed.
const onDemand = "wanted"

// statusKey orders the deployments of one status by age, for queues. The index omits failed, cancelled and garbage
// collected deployments, and superseded deployments that do not run on demand.
func statusKey(d *Deployment) []byte {
	status := string(d.Status)
	if d.IsParent() && d.Status != StatusQueued {
		status = parentPrefix + status
	}
	switch d.Status {
	case StatusQueued, StatusRunning, StatusActive:
		return ordered(key(status), d.CreateIndex)
	case StatusPreview:
		if !d.Collected {
			return ordered(key(status), d.CreateIndex)
		}
	case StatusSuperseded:
		if d.OnDemand() {
			return ordered(key(onDemand), d.CreateIndex)
		}
	}
	return nil
}

// pendingKey indexes pending repairs by node.
func pendingKey(r *Repair) []byte {
	if r.State != StepPending {
		return nil
	}
	return ordered(key(r.Node), r.CreateIndex)
}

func modifyKey(d *Deployment) []byte { return append(ordered(nil, d.ModifyIndex), d.ID...) }

// longKey indexes the deployments whose timelines are retained for the mirror, least recently modified first.
func longKey(d *Deployment) []byte {
	if d.excess() == nil {
		return nil
	}
	return modifyKey(d)
}

func tombstoneKey(t *Tombstone) []byte {
	return append(ordered(nil, t.ModifyIndex), key(t.Table, t.Key)...)
}

// heldKey indexes the tombstones that still hold the removed object, oldest first.
func heldKey(t *Tombstone) []byte {
	if len(t.Last) == 0 {
		return nil
	}
	return tombstoneKey(t)
}
