// Command replay applies log entries and says after each what has come of it. It is built with the state machine of an earlier
// version too, so it uses nothing of package fsm but what commit 112726b has. Requests and answers are encoded with gob, on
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

// request is what to do next. Its fields are those of released.request.
type request struct {
	New         bool   // begin with an empty state machine
	Restore     []byte // a snapshot, when there is one
	Index, Term uint64
	Entry       []byte
	HashOnly    bool // leave the snapshot out of the answer
}

// answer is what has come of it. Its fields are those of released.Outcome.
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

// outcome says how a state machine is after an entry with the results.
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
	_, _ = snapshot.WriteTo(all) // only one of a halted state machine fails
	a.Snapshot = hex.EncodeToString(all.Sum(nil))
	return a
}

func sum(b []byte) string { s := sha256.Sum256(b); return hex.EncodeToString(s[:]) }
