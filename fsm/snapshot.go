package fsm

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/hashicorp/go-memdb"

	"kontiki/errs"
)

// A snapshot is a stream of records, each of the form: kind byte | length, 4 bytes big endian | CBOR. It begins with a head
// record and ends with the SHA-256 of everything before it. Records have a fixed order, so equal states produce equal bytes,
// except for the head record and the wording of stored errors. The state hash covers the same stream, without the head
// record and that wording.
const (
	recordHead    = 'h'
	recordAudit   = 'a'
	recordNode    = 'n' // stored results of nodes' commands
	recordKey     = 'k' // stored results of commands with an Idempotency-Key
	recordEnd     = 'e'
	maxRecordSize = 16 << 20
)

type snapshotHead struct {
	Version int    `cbor:"1,keyasint"`
	Applied uint64 `cbor:"2,keyasint"`
	Now     Time   `cbor:"3,keyasint"`
}

// tables lists each table's record byte and type, in stream order.
var tables = []struct {
	record byte
	name   string
	fresh  func() any
}{
	{'C', tableCluster, func() any { return new(Cluster) }},
	{'P', tableProjects, func() any { return new(Project) }},
	{'D', tableDeployments, func() any { return new(Deployment) }},
	{'N', tableNodes, func() any { return new(Node) }},
	{'X', tableRemoved, func() any { return new(RemovedNode) }},
	{'T', tableTokens, func() any { return new(Token) }},
	{'J', tableJoinTokens, func() any { return new(JoinToken) }},
	{'B', tableBlobs, func() any { return new(Blob) }},
	{'R', tableRepairs, func() any { return new(Repair) }},
	{'K', tableCredentials, func() any { return new(Credential) }},
	{'H', tableCertificates, func() any { return new(Certificate) }},
	{'U', tableUsers, func() any { return new(User) }},
	{'A', tableAlerts, func() any { return new(Alert) }},
	{'Q', tableSilences, func() any { return new(Silence) }},
	{'L', tableChannels, func() any { return new(Channel) }},
	{'I', tableNotices, func() any { return new(Notice) }},
	{'F', tableBackups, func() any { return new(Backup) }},
	{'W', tableNetwork, func() any { return new(NetworkState) }},
	{'O', tableJobs, func() any { return new(Job) }},
	{'V', tableVolumeSnapshots, func() any { return new(VolumeSnapshot) }},
	{'Z', tableLeases, func() any { return new(Lease) }},
	{'G', tableTrash, func() any { return new(TrashEntry) }},
	{'E', tableDatabaseGroups, func() any { return new(DatabaseGroup) }},
	{'M', tableMirror, func() any { return new(Mirrored) }},
	{'S', tableTombstones, func() any { return new(Tombstone) }},
}

// Snapshot is the complete state at one index. Taking one is cheap, and WriteTo may run concurrently with Apply.
type Snapshot struct {
	head   snapshotHead
	txn    *memdb.Txn
	client ring[remembered]
	node   ring[remembered]
	audit  ring[Audit]
	halted error  // why the state machine had halted, if it had
	hash   string // cached hash of a checkpoint; the other fields are then empty
}

// Snapshot returns the current state. If the state machine has halted, writing the snapshot fails.
func (f *FSM) Snapshot() io.WriterTo {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.snapshot(f.Applied())
}

// State returns a view of the snapshot's state.
func (s *Snapshot) State() *State {
	return &State{Index: s.head.Applied, LogTime: s.head.Now, txn: s.txn}
}

func (f *FSM) snapshot(index uint64) *Snapshot {
	level := (&State{txn: f.db.Txn(false)}).Level()
	return &Snapshot{head: snapshotHead{Version: level.Format(), Applied: index, Now: f.now}, txn: f.db.Txn(false),
		client: f.memory.client.view(), node: f.memory.node.view(), audit: f.audit.view(), halted: f.halted}
}

// WriteTo streams the snapshot.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	if s.halted != nil {
		return 0, fmt.Errorf("write snapshot: %w", s.halted)
	}
	sum := sha256.New()
	out := &recorder{w: bufio.NewWriterSize(io.MultiWriter(w, sum), 64<<10)}
	out.record(recordHead, s.head)
	s.body(out, func(r *remembered) *remembered { return r })
	if err := out.w.Flush(); err != nil && out.err == nil {
		out.err = err
	}
	total := sum.Sum(nil)
	out.w.Reset(w)
	out.raw(recordEnd, total)
	if err := out.w.Flush(); err != nil && out.err == nil {
		out.err = err
	}
	if out.err != nil {
		return out.n, fmt.Errorf("write snapshot: %w", out.err)
	}
	return out.n, nil
}

// body writes everything but the head. form converts each stored result before it is written.
func (s *Snapshot) body(out *recorder, form func(*remembered) *remembered) {
	for _, t := range tables {
		it, err := s.txn.Get(t.name, byID+"_prefix", []byte(nil))
		if err != nil {
			panic(err) // cannot happen: tables and indexes are constants of this package
		}
		for raw := it.Next(); raw != nil && out.err == nil; raw = it.Next() {
			out.record(t.record, raw)
		}
	}
	s.client.each(func(r *remembered) bool { out.record(recordKey, form(r)); return out.err == nil })
	s.node.each(func(r *remembered) bool { out.record(recordNode, form(r)); return out.err == nil })
	s.audit.each(func(a *Audit) bool { out.record(recordAudit, a); return out.err == nil })
}

// Hash returns the hex SHA-256 of the state. Two nodes have the same hash exactly when their states are equal.
func (s *Snapshot) Hash() string {
	if s.hash != "" {
		return s.hash
	}
	sum := sha256.New()
	out := &recorder{w: bufio.NewWriterSize(sum, 64<<10)}
	s.body(out, (*remembered).hashed)
	_ = out.w.Flush() // writing to a hash cannot fail
	return hex.EncodeToString(sum.Sum(nil))
}

type recorder struct {
	w   *bufio.Writer
	n   int64
	err error
}

func (r *recorder) record(kind byte, v any) { r.raw(kind, encode(v)) }

func (r *recorder) raw(kind byte, b []byte) {
	if r.err != nil {
		return
	}
	var head [5]byte
	head[0] = kind
	binary.BigEndian.PutUint32(head[1:], uint32(len(b)))
	if _, r.err = r.w.Write(head[:]); r.err == nil {
		_, r.err = r.w.Write(b)
	}
	r.n += int64(len(head) + len(b))
}

// Restore replaces the state with a snapshot. If the stream is truncated or corrupt, it leaves the state unchanged and
// returns a StateCorrupt error.
func (f *FSM) Restore(r io.Reader) error {
	in := &restorer{r: bufio.NewReaderSize(r, 64<<10), sum: sha256.New(), txn: nil, memory: newMemory()}
	db := newDB()
	in.txn = db.Txn(true)
	if err := in.run(); err != nil {
		in.txn.Abort()
		if errs.CodeOf(err) == errs.UnknownCommand {
			return err // the snapshot was written by a later version and is not corrupt
		}
		return errs.New(errs.StateCorrupt, "restore snapshot: %w", err)
	}
	in.txn.Commit()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.db = db
	f.now, f.memory, f.audit = in.head.Now, in.memory, in.audit
	f.tombstones, f.timelines = in.tombstones, in.timelines
	f.publish(in.head.Applied)
	return nil
}

type restorer struct {
	r      *bufio.Reader
	sum    hash.Hash
	txn    *memdb.Txn
	head   snapshotHead
	memory memory
	audit  ring[Audit]

	tombstones, timelines tally
}

// run reads the stream. A format or level that is too new is reported only once the checksum has been verified, because a
// corrupt snapshot can also appear to have a newer format or level.
func (in *restorer) run() error {
	var unsupported error
	for first := true; ; first = false {
		kind, b, err := in.next()
		if err != nil {
			return err
		}
		if first != (kind == recordHead) {
			return errors.New("the snapshot header is missing or duplicated")
		}
		if kind == recordEnd {
			if !bytes.Equal(b, in.sum.Sum(nil)) {
				return errors.New("checksum mismatch")
			}
			if _, err := in.r.ReadByte(); !errors.Is(err, io.EOF) {
				return errors.New("unexpected data after the end of the snapshot")
			}
			return unsupported
		}
		in.sum.Write(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(b))))
		in.sum.Write(b)
		if unsupported != nil {
			continue // the remaining records may be of unknown kinds
		}
		if err := in.record(kind, b); errs.CodeOf(err) == errs.UnknownCommand {
			unsupported = err
		} else if err != nil {
			return err
		}
	}
}

func (in *restorer) next() (byte, []byte, error) {
	var head [5]byte
	if _, err := io.ReadFull(in.r, head[:]); err != nil {
		return 0, nil, fmt.Errorf("truncated: %w", err)
	}
	size := binary.BigEndian.Uint32(head[1:])
	if size > maxRecordSize {
		return 0, nil, fmt.Errorf("invalid record size: %d bytes", size)
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(in.r, b); err != nil {
		return 0, nil, fmt.Errorf("truncated: %w", err)
	}
	return head[0], b, nil
}

func (in *restorer) record(kind byte, b []byte) error {
	switch kind {
	case recordHead:
		if err := decode(b, &in.head); err != nil {
			return err
		}
		if in.head.Version < 1 || in.head.Version > LevelNewest.Format() {
			return errs.New(errs.UnknownCommand, "unsupported snapshot format %d: this version supports formats up to %d", in.head.Version, LevelNewest.Format()).
				WithHint("upgrade kontiki on this node")
		}
		return nil
	case recordKey, recordNode:
		var r remembered
		err := decode(b, &r)
		if err == nil {
			in.memory.remember(r)
		}
		return err
	case recordAudit:
		var a Audit
		err := decode(b, &a)
		if err == nil {
			in.audit.append(a)
		}
		return err
	}
	return in.object(kind, b)
}

func (in *restorer) object(kind byte, b []byte) error {
	for _, t := range tables {
		if t.record != kind {
			continue
		}
		o := t.fresh()
		if err := decode(b, o); err != nil {
			return err
		}
		switch o := o.(type) {
		case *Tombstone:
			in.tombstones.add(1, len(o.Last))
		case *Deployment:
			in.timelines.count(o.excess(), 1)
		case *Cluster:
			if o.Level > LevelNewest {
				return tooNew(o.Level)
			}
		}
		return in.txn.Insert(t.name, o)
	}
	return fmt.Errorf("unknown record kind %q", kind)
}

// mark retains the state at index for HashAt. Only the last few checkpoints are kept.
func (f *FSM) mark(index uint64) {
	f.checkpoints[index] = f.snapshot(index)
	oldest := index
	for i := range f.checkpoints {
		oldest = min(oldest, i)
	}
	if len(f.checkpoints) > 8 {
		delete(f.checkpoints, oldest)
	}
}

// HashAt waits until the checkpoint command at index has been applied and returns the hash of the state at that point.
// It returns NotFound if index is not a checkpoint or is no longer retained.
func (f *FSM) HashAt(ctx context.Context, index uint64) (string, error) {
	if err := f.Wait(ctx, index); err != nil {
		return "", err
	}
	f.mu.Lock()
	s := f.checkpoints[index]
	f.mu.Unlock()
	if s == nil {
		return "", errs.New(errs.NotFound, "this node has no checkpoint at log index %d", index).WithHint("request a new checkpoint")
	}
	hash := s.Hash()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.checkpoints[index] == s {
		f.checkpoints[index] = &Snapshot{hash: hash} // release the old objects that the checkpoint retained
	}
	return hash, nil
}
