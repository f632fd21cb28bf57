package schedule

import (
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

const (
	initialRetryDelay = time.Minute
	maxRetryDelay     = time.Hour
	skewed            = 5 * time.Minute // tolerated clock skew between nodes
)

// Plan returns the next backup task to commit, or nil if there is none. The task either creates a backup or removes one
// that exceeds the retention limit. The stalled callback reports whether a backup's node has made no progress for too
// long. The caller assigns the ID of a new backup.
func Plan(s *fsm.State, now fsm.Time, stalled func(*fsm.Backup) bool) *fsm.BackupOrder {
	settings := s.Settings()
	if settings.BackupTo == "" || len(settings.BackupRecipients) == 0 {
		return nil
	}
	open := s.OpenBackup()
	if open == nil || open.State != fsm.BackupRunning { // removals come first, because the destination may be full
		if order := removal(s, now, stalled); order != nil {
			return order
		}
	}
	switch {
	case open == nil:
		if next := s.NextBackup(now); next == 0 || next > now {
			return nil
		}
		open = &fsm.Backup{At: now}
	case open.State == fsm.BackupRunning && !lost(s, open) && !stalled(open), open.State == fsm.BackupFailed && !shouldRetry(s, open, now):
		return nil
	}
	if node := choose(s, open); node != "" {
		return &fsm.BackupOrder{ID: open.ID, At: open.At, Node: node, Attempt: open.Attempt + 1}
	}
	return nil
}

// lost reports whether the node that is working on a backup is lost or removed.
func lost(s *fsm.State, b *fsm.Backup) bool {
	n := s.Node(b.Node)
	return n == nil || n.State == fsm.NodeLost
}

// shouldRetry reports whether to retry a failed order: after a backoff, or immediately if the settings or the credential have
// changed.
func shouldRetry(s *fsm.State, b *fsm.Backup, now fsm.Time) bool {
	if s.Cluster().ModifyIndex > b.ModifyIndex {
		return true
	}
	if c := s.Credential(s.Settings().BackupCredential); c != nil && c.ModifyIndex > b.ModifyIndex {
		return true
	}
	waited := fsm.Millis(now - b.FailedAt).Std()
	return waited >= backoff.Exponential(initialRetryDelay, b.Failures, maxRetryDelay) || waited < -skewed
}

// choose returns the node that should create a backup, or "" if there is none. It prefers the node that created the
// last backup, because the destination folder may be local to that node. After a failure it chooses the next node.
func choose(s *fsm.State, b *fsm.Backup) string {
	var work, ready []string
	for n := range s.Nodes() {
		if n.State == fsm.NodeReady {
			ready = append(ready, n.ID)
		}
		if n.TakesWork() {
			work = append(work, n.ID)
		}
	}
	if len(work) == 0 {
		work = ready // all nodes are drained, but backups are still needed
	}
	if len(work) == 0 {
		return ""
	}
	slices.Sort(work)
	if b.Node != "" { // this is a retry, so move on to the node after the one that failed or was lost
		i, _ := slices.BinarySearch(work, b.Node+"\x00")
		return work[i%len(work)]
	}
	if last := s.LastBackup(); last != nil && slices.Contains(work, last.Node) {
		return last.Node
	}
	return work[0]
}

// removal returns an order to remove the oldest removable backup, if there are more backups than the retention limit
// allows. It never removes backups at other destinations, or backups made by the original cluster before a restore.
func removal(s *fsm.State, now fsm.Time, stalled func(*fsm.Backup) bool) *fsm.BackupOrder {
	settings := s.Settings()
	var kept []*fsm.Backup
	for b := range s.Backups() {
		switch {
		case !s.BackupHere(b) || !b.Made():
		case b.State != fsm.BackupRemoving && s.BackupHeld(b): // it displaces no other backup
		case b.State != fsm.BackupRemoving:
			kept = append(kept, b)
		case !lost(s, b) && !stalled(b):
			return nil
		default:
			if order := remove(s, b); order != nil {
				return order
			}
		}
	}
	slices.SortFunc(kept, func(a, b *fsm.Backup) int { return int(a.CreateIndex) - int(b.CreateIndex) })
	reserved := 0
	if settings.BackupEvery > 0 {
		reserved = settings.KeepsBackups() / 2
	}
	for _, old := range expired(kept, settings.KeepsBackups(), reserved) {
		if order := remove(s, old); order != nil && (old.Failures == 0 || shouldRetry(s, old, now)) {
			return order
		}
	}
	return nil
}

// remove assigns a backup's removal to the node that created it, or to another node if that node has left the cluster. It
// returns nil while the node is unavailable.
func remove(s *fsm.State, b *fsm.Backup) *fsm.BackupOrder {
	node := b.Node
	if n := s.Node(node); n == nil {
		node = choose(s, b)
	} else if n.State != fsm.NodeReady {
		return nil
	}
	if node == "" {
		return nil
	}
	return &fsm.BackupOrder{ID: b.ID, Node: node, Attempt: b.Attempt + 1, Remove: true}
}
