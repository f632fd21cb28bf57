package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"syscall"

	"github.com/hashicorp/raft"
	bolterrors "go.etcd.io/bbolt/errors"

	"kontiki/errs"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// logSum returns the checksum of an entry. bolt checksums only its two meta pages and returns a flipped bit anywhere
// else as data. So every entry carries its own checksum in the Extensions field, which Raft reserves for layers like
// this one.
func logSum(l *raft.Log) uint32 {
	var head [17]byte
	binary.BigEndian.PutUint64(head[:], l.Index)
	binary.BigEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)
	return crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, l.Data)
}

// sealLog returns a copy of the entry with its checksum set. Raft keeps using the original.
func sealLog(l *raft.Log) *raft.Log {
	sealed := *l
	sealed.Extensions = binary.BigEndian.AppendUint32(nil, logSum(l))
	return &sealed
}

func checkLog(index uint64, l *raft.Log) error {
	if l.Index != index {
		return fmt.Errorf("the stored Raft log entry has the wrong index (%d)", l.Index)
	}
	if len(l.Extensions) != 4 {
		return errors.New("checksum is missing")
	}
	if got, want := logSum(l), binary.BigEndian.Uint32(l.Extensions); got != want {
		return fmt.Errorf("checksum mismatch: got %08x, expected %08x", got, want)
	}
	return nil
}

// sealValue appends a checksum to a stored term or vote; openValue verifies it. The checksum covers the key, so that
// one value cannot be mistaken for another.
func sealValue(key, value []byte) []byte {
	sealed := append(make([]byte, 0, len(value)+4), value...)
	return binary.BigEndian.AppendUint32(sealed, valueSum(key, value))
}

func openValue(key, sealed []byte) ([]byte, error) {
	if len(sealed) < 4 {
		return nil, fmt.Errorf("the stored value of key %q is corrupt: it is too short", key)
	}
	value := sealed[:len(sealed)-4]
	if valueSum(key, value) != binary.BigEndian.Uint32(sealed[len(value):]) {
		return nil, fmt.Errorf("checksum mismatch in the value of %q", key)
	}
	return value, nil
}

func valueSum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

// corrupt returns a StateCorrupt error. A node must not continue with less data than it has acknowledged to its peers,
// so the only recovery is to rejoin as a new node.
func corrupt(path string, why error) *errs.Error {
	return errs.New(errs.StateCorrupt, "the Raft state in %s is damaged: %w", path, why).
		WithHint("if its disk is not mounted, mount it. If this is the only node, keep the directory, and restore a backup with kontiki restore. Otherwise, %s", recovery)
}

// openError is like corrupt, unless why says nothing about the file's content.
func openError(path string, why error) *errs.Error {
	temporary := []error{os.ErrPermission, syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE, bolterrors.ErrTimeout}
	if !slices.ContainsFunc(temporary, func(e error) bool { return errors.Is(why, e) }) {
		return corrupt(path, why)
	}
	return errs.New(storeCode(why), "failed to open %s: %w", path, why).
		WithHint("the file may be intact: free disk space or memory, give the node's user write access to the directory, or stop the program that has locked it")
}

const recovery = "move the data directory elsewhere, run `kontiki peers remove <id of this node>` on another node, " +
	"and rejoin with a new node ID"

// storeCode returns DiskFull if err is caused by a full disk or quota, and Unavailable otherwise.
func storeCode(err error) errs.Code {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return errs.DiskFull
	}
	return errs.Unavailable
}

// checkLogs verifies the whole log and returns its first and last index, or zeros if it is empty. Gaps are allowed up
// to the snapshot index, because a follower may have caught up from a snapshot.
func (g *guard) checkLogs(snapshot uint64) (first, last uint64, err error) {
	first, err = g.FirstIndex()
	if err != nil {
		return 0, 0, err
	}
	last, err = g.LastIndex()
	if err != nil || last == 0 {
		return 0, 0, err
	}
	var term uint64
	for i := first; i <= last; i++ {
		var l raft.Log
		err := g.GetLog(i, &l)
		if errors.Is(err, raft.ErrLogNotFound) && i <= snapshot {
			continue
		}
		if err != nil {
			return 0, 0, fmt.Errorf("entry %d: %w", i, err)
		}
		if l.Term < term {
			return 0, 0, fmt.Errorf("entry %d has term %d, but the previous entry has term %d", i, l.Term, term)
		}
		term = l.Term
	}
	return first, last, nil
}
