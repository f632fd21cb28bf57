package fsm

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

// LogID returns a string that identifies the last node command in the log, or "" if there is none. Unlike a log index, it does
// not recur after the state has been rolled back. It consists of the command's index, a period and the hash of its ID.
func (f *FSM) LogID() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	last := f.memory.node.at(f.memory.node.next - 1)
	if last == nil {
		return ""
	}
	return fmt.Sprintf("%d.%x", last.Index, last.Key[:])
}

// Lacks reports whether the applied log is certain not to have the command that a LogID identifies. It returns false if id
// is invalid, or older than the retained results; see maxNodeResults.
func (f *FSM) Lacks(id string) bool {
	digits, hash, _ := strings.Cut(id, ".")
	index, badIndex := strconv.ParseUint(digits, 10, 64)
	key, badKey := hex.DecodeString(hash)
	if badIndex != nil || badKey != nil || len(key) != len(dedupKey{}) {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	oldest := f.memory.node.at(f.memory.node.first)
	result, _ := f.memory.lookup(dedupKey(key), Command{})
	return oldest != nil && oldest.Index < index && result.Index != index
}
