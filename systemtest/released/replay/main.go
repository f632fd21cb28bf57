// Command replay applies log entries and reports the outcome of each. It is also built with the state machines of released
// versions, so it may use only the parts of package fsm that version 0.1.0 has. Requests and responses are encoded with gob, on
// standard input and output.
package main

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/gob"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"

	"kontiki/fsm"
)

// request is the next operation. Its fields are those of released.request.
type request struct {
	New         bool   // begin with an empty state machine
	Restore     []byte // a snapshot, when there is one
	Index, Term uint64
	Entry       []byte
	HashOnly    bool // leave the snapshot out of the answer
}

// answer is the result of a request. Its fields are those of released.Outcome.
type answer struct {
	Applied               uint64
	Hash, Results, Halted string
	Snapshot              string
}

func main() {
	if err := serve(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "replay:", err)
		os.Exit(1)
	}
}

func serve(r io.Reader, w io.Writer) error {
	in, out := gob.NewDecoder(r), bufio.NewWriter(w)
	answers := gob.NewEncoder(out)
	f := fsm.New()
	for {
		var q request
		if err := in.Decode(&q); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read a request: %w", err)
		}
		var results []fsm.Result
		switch {
		case q.New:
			f = fsm.New()
		case q.Restore != nil:
			if err := f.Restore(bytes.NewReader(q.Restore)); err != nil {
				return err
			}
		default:
			results = f.Apply(q.Index, q.Term, q.Entry)
		}
		if err := errors.Join(answers.Encode(outcome(f, results, q.HashOnly)), out.Flush()); err != nil {
			return fmt.Errorf("answer: %w", err)
		}
	}
}

// outcome summarizes a state machine after an entry that had the given results.
func outcome(f *fsm.FSM, results []fsm.Result, hashOnly bool) answer {
	a := answer{Applied: f.Applied(), Results: sum(fsm.EncodeResults(results))}
	snapshot := f.Snapshot().(*fsm.Snapshot)
	a.Hash = snapshot.Hash()
	if err := f.Halted(); err != nil {
		a.Halted = err.Error()
		return a
	}
	if hashOnly {
		return a
	}
	all := sha256.New()
	_, _ = snapshot.WriteTo(all) // fails only if the state machine has halted
	a.Snapshot = hex.EncodeToString(all.Sum(nil))
	return a
}

func sum(b []byte) string { s := sha256.Sum256(b); return hex.EncodeToString(s[:]) }
