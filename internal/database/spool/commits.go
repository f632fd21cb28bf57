package spool

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Commit is a transaction's commit record.
type Commit struct {
	Position uint64 // of the record's first byte
	Time     int64  // in Unix milliseconds
}

// The parts of PostgreSQL's WAL format that are needed to find commits. They are the same in versions 15 to 18.
const (
	shortPageHeader = 24
	longPageHeader  = 40
	pageContinues   = 0x1 // the page begins with the rest of a record
	pageIsLong      = 0x2
	recordHeader    = 24
	recordHead      = 64 // a commit's time is within this many bytes of its record's start

	transactionManager = 1
	operationMask      = 0x70
	commitOperation    = 0x00
	commitPrepared     = 0x30

	partTopTransaction = 252
	partOrigin         = 253
	partLongData       = 254
	partShortData      = 255

	postgresEpoch = 946_684_800_000 // 2000-01-01 in Unix milliseconds
)

// CommitScanner finds the commits in consecutive segments. It verifies no checksums; PostgreSQL does that during recovery.
type CommitScanner struct {
	start uint64 // of the current record
	head  []byte // its first bytes; empty if its beginning has not been seen
}

// Scan reads one segment, and calls visit for each commit whose record ends in it. It returns the positions that the segment covers.
func (s *CommitScanner) Scan(r io.Reader, visit func(Commit)) (start, end uint64, err error) {
	order, header := binary.NativeEndian, make([]byte, longPageHeader)
	if _, err := io.ReadFull(r, header); err != nil {
		return 0, 0, fmt.Errorf("failed to read the header of a WAL segment: %w", err)
	}
	start, size, pageSize := order.Uint64(header[8:]), uint64(order.Uint32(header[32:])), uint64(order.Uint32(header[36:]))
	switch {
	case order.Uint16(header[2:])&pageIsLong == 0 || pageSize < 1<<10 || pageSize > 64<<10 || pageSize&(pageSize-1) != 0:
		return 0, 0, errors.New("the file is not a WAL segment")
	case !validSize(size) || start%size != 0 || start+size < start:
		return 0, 0, fmt.Errorf("WAL segments of %d bytes are not supported; the limit is %d", size, MaxSegment)
	}
	page := make([]byte, pageSize)
	filled := copy(page, header)
	for position := start; position < start+size; position, filled = position+pageSize, 0 {
		if _, err := io.ReadFull(r, page[filled:]); err != nil {
			return 0, 0, fmt.Errorf("failed to read a WAL segment: %w", err)
		}
		s.scanPage(page, position, visit)
	}
	return start, start + size, nil
}

func (s *CommitScanner) scanPage(page []byte, position uint64, visit func(Commit)) {
	order := binary.NativeEndian
	flags, at, left := order.Uint16(page[2:]), uint64(shortPageHeader), uint64(order.Uint32(page[16:]))
	if flags&pageIsLong != 0 {
		at = longPageHeader
	}
	unused := order.Uint64(page[8:]) != position // it follows a segment switch
	if unused || flags&pageContinues == 0 {      // a crash can leave a record without its end
		s.head, left = s.head[:0], 0
	}
	for size := uint64(len(page)); !unused && at < size; at, left = at+(left+7)&^7, 0 {
		begins := left == 0
		if begins {
			if left = uint64(order.Uint32(page[at:])); left < recordHeader {
				return
			}
			s.start, s.head = position+at, s.head[:0]
		}
		if begins || len(s.head) > 0 {
			s.head = append(s.head, page[at:][:min(left, size-at, uint64(recordHead-len(s.head)))]...)
		}
		if left <= size-at {
			if time, ok := commitTime(s.head); ok {
				visit(Commit{s.start, time})
			}
			s.head = s.head[:0]
		}
	}
}

// commitTime returns the time in a record, if that is a commit.
func commitTime(record []byte) (int64, bool) {
	if len(record) < recordHeader || record[17] != transactionManager {
		return 0, false
	}
	if operation := record[16] & operationMask; operation != commitOperation && operation != commitPrepared {
		return 0, false
	}
	for at := recordHeader; at < len(record); {
		part, size := record[at], 0
		switch part {
		case partShortData:
			size = 2
		case partOrigin:
			size = 3
		case partLongData, partTopTransaction:
			size = 5
		default:
			return 0, false
		}
		if at += size; part >= partLongData && at+8 <= len(record) { // the data follows the last header, and begins with the time
			micros := int64(binary.NativeEndian.Uint64(record[at:]))
			return micros/1000 + postgresEpoch, micros > 0 && micros < 1<<58
		}
	}
	return 0, false
}
