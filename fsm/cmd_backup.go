package fsm

import (
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// BackupAsk requests an immediate backup. Its result is the new Backup, or the unfinished backup if one already
// exists.
type BackupAsk struct {
	ID string `cbor:"id"`
	At Time   `cbor:"at"`
}

// Kind implements Body.
func (BackupAsk) Kind() Kind { return "backup.ask" }

// BackupOrder is the leader's instruction to a node to create or delete a backup file. Attempt must be one more than the
// backup's last attempt, so that two leaders cannot both assign the same attempt.
type BackupOrder struct {
	ID      string `cbor:"id"`
	At      Time   `cbor:"at,omitempty"` // creation time of a new backup, by the leader's clock
	Node    string `cbor:"node"`
	Attempt uint64 `cbor:"attempt"`
	Remove  bool   `cbor:"remove,omitempty"`
}

// Kind implements Body.
func (BackupOrder) Kind() Kind { return "backup.order" }

// BackupProgress is a heartbeat from the node that is working on a backup.
type BackupProgress struct {
	ID      string `cbor:"id"`
	Attempt uint64 `cbor:"attempt"`
	Size    int64  `cbor:"size"`
}

// Kind implements Body.
func (BackupProgress) Kind() Kind { return "backup.progress" }

// BackupReport records the result of creating or deleting a backup file. On failure, Message holds the error.
type BackupReport struct {
	ID      string         `cbor:"id"`
	Attempt uint64         `cbor:"attempt"`
	At      Time           `cbor:"at"` // completion time, by the node's clock
	Size    int64          `cbor:"size,omitempty"`
	Digest  string         `cbor:"digest,omitempty"`
	Missing int            `cbor:"missing,omitempty"`
	Lacks   string         `cbor:"lacks,omitempty"`
	Message string         `cbor:"message,omitempty"`
	Hint    string         `cbor:"hint,omitempty"`
	Content *BackupContent `cbor:"content,omitempty" level:"9,optional"`
}

// Kind implements Body.
func (BackupReport) Kind() Kind { return "backup.report" }

// BackupDisown marks all known backups as belonging to another cluster, which may still be running. It is used after a
// restore or a single-node recovery.
type BackupDisown struct{}

// Kind implements Body.
func (BackupDisown) Kind() Kind { return "backup.disown" }

func init() {
	registerAt(Level7, true, applyBackupAsk, func(b BackupAsk) string { return b.ID })
	registerAt(Level7, true, applyBackupOrder, func(b BackupOrder) string { return b.ID })
	registerAt(Level7, false, applyBackupProgress, func(b BackupProgress) string { return b.ID })
	registerAt(Level7, true, applyBackupReport, func(b BackupReport) string { return b.ID })
	registerAt(Level7, false, applyBackupDisown, func(BackupDisown) string { return "" })
}

// newBackup returns a new backup with the configured destination.
func (t *tx) newBackup(id string, at Time) (*Backup, error) {
	s := t.state().Settings()
	switch {
	case !ValidID(id):
		return nil, errs.New(errs.BadCommand, "invalid backup ID %q", clip(id))
	case t.state().Backup(id) != nil:
		return nil, errs.New(errs.Exists, "backup %s already exists", id)
	case s.BackupTo == "" || len(s.BackupRecipients) == 0:
		return nil, errs.New(errs.Conflict, "no backup destination or recipient key is configured").
			WithHint("create a key with `kontiki backup key backup.key`, then run: kontiki settings set backup_to=/mnt/backups/kontiki backup_recipients=age1…")
	case count(t.state().Backups()) >= 2*maxBackups:
		return nil, errs.New(errs.Conflict, "the limit of %d backups is reached", 2*maxBackups).WithHint("check why old backups are not deleted: kontiki backup list")
	}
	next := &Backup{ID: id, At: at, State: BackupWaiting}
	next.Name = next.fileName("")
	t.place(next)
	return next, nil
}

func (b *Backup) fileName(suffix string) string {
	return "kontiki-" + b.At.Std().UTC().Format("20060102T150405Z") + "-" + strings.ToLower(b.ID[len(b.ID)-8:]) + suffix + ".age"
}

// maxLeftovers is the maximum number of files from abandoned attempts that a backup tracks.
const maxLeftovers = 20

// rename changes a backup's file name, because the node of an abandoned attempt may still write, finish or remove the
// old file.
func (b *Backup) rename() {
	b.Left = append(slices.Clone(b.Left), b.Name)
	b.Left = b.Left[max(0, len(b.Left)-maxLeftovers):]
	b.Name = b.fileName("-" + strconv.FormatUint(b.Attempt, 10))
}

func applyBackupAsk(t *tx, cmd Command, b BackupAsk) (any, error) {
	next := &Backup{}
	if open := t.state().OpenBackup(); open != nil {
		*next = *open
		if next.State == BackupFailed { // retry now instead of waiting for the backoff
			next.State = BackupWaiting
		}
	} else {
		made, err := t.newBackup(b.ID, b.At)
		if err != nil {
			return nil, err
		}
		next = made
	}
	next.Asked = clip(cmd.Actor)
	if next.State != BackupRunning { // a running backup keeps the destination that it started with
		t.place(next)
	}
	put(t, tableBackups, next, &next.Indexes)
	return next, nil
}

// place sets the destination of a backup that is not running to the currently configured destination.
func (t *tx) place(b *Backup) {
	if s := t.state().Settings().BackupSettings; s.BackupTo != "" {
		b.To, b.Service = s.BackupTo, t.state().backupService(s)
	}
}

func applyBackupOrder(t *tx, _ Command, b BackupOrder) (any, error) {
	if t.state().Node(b.Node) == nil {
		return nil, notFound("node", b.Node)
	}
	next := &Backup{}
	open := t.state().OpenBackup()
	switch old := t.state().Backup(b.ID); {
	case old != nil:
		*next = *old
	case b.Remove:
		return nil, notFound("backup", b.ID)
	case open != nil:
		return nil, errs.New(errs.StaleReport, "backup %s is not complete yet", open.ID)
	default:
		made, err := t.newBackup(b.ID, b.At)
		if err != nil {
			return nil, err
		}
		next = made
	}
	if b.Attempt != next.Attempt+1 || b.Remove != next.Made() {
		return nil, errs.New(errs.StaleReport, "outdated request: backup %s is now in state %s (attempt %d)", next.ID, next.State, next.Attempt)
	}
	next.Node, next.Attempt = b.Node, b.Attempt
	if b.Remove {
		next.State = BackupRemoving
	} else {
		if next.State == BackupRunning {
			next.rename()
		}
		if next.State, next.Size = BackupRunning, 0; t.has(feature.Recovery) {
			next.SnapshotsTo, next.Generation = t.state().Settings().SnapshotsTo, t.state().Cluster().Generation
			next.Recipients = t.state().Settings().BackupRecipients
			if next.SnapshotsService = ""; next.SnapshotsTo != "" {
				next.SnapshotsService = t.state().S3Endpoint()
			}
		}
		t.place(next)
	}
	put(t, tableBackups, next, &next.Indexes)
	return nil, nil
}

// orderedBackup returns a copy of a backup, or an error unless a node is currently working on the given attempt.
func (t *tx) orderedBackup(id string, attempt uint64) (*Backup, error) {
	old := t.state().Backup(id)
	if old == nil {
		return nil, notFound("backup", id)
	}
	if old.Attempt != attempt || old.State != BackupRunning && old.State != BackupRemoving {
		return nil, errs.New(errs.StaleReport, "outdated request: backup %s is now in state %s (attempt %d)", id, old.State, old.Attempt)
	}
	next := *old
	return &next, nil
}

func applyBackupProgress(t *tx, _ Command, b BackupProgress) (any, error) {
	next, err := t.orderedBackup(b.ID, b.Attempt)
	if err != nil {
		return nil, err
	}
	next.Size = max(b.Size, 0)
	put(t, tableBackups, next, &next.Indexes)
	return nil, nil
}

func applyBackupReport(t *tx, _ Command, b BackupReport) (any, error) {
	next, err := t.orderedBackup(b.ID, b.Attempt)
	if err != nil {
		return nil, err
	}
	removing := next.State == BackupRemoving
	switch {
	case b.Message != "":
		next.Failures, next.FailedAt = next.Failures+1, b.At
		next.Message, next.Hint = errs.ClipTo(b.Message, maxReason), errs.ClipTo(b.Hint, maxReason)
		if next.State = BackupFailed; removing {
			next.State = BackupWhole
		}
	case removing:
		erase(t, tableBackups, next)
		return nil, nil
	case b.Size <= 0 || !ValidDigest(b.Digest):
		return nil, errs.New(errs.BadCommand, "invalid status report for backup %s: the size or checksum is missing", b.ID)
	default:
		next.State, next.Size, next.Digest, next.Missing, next.DoneAt = BackupWhole, b.Size, b.Digest, max(b.Missing, 0), b.At
		next.Lacks = errs.ClipTo(b.Lacks, maxReason)
		next.Failures, next.FailedAt, next.Message, next.Hint = 0, 0, "", ""
		if b.Content != nil && t.has(feature.BackupHolds) {
			t.noteBackupShrinks(next, b.Content.Volumes)
		}
	}
	put(t, tableBackups, next, &next.Indexes)
	return nil, nil
}

func applyBackupDisown(t *tx, _ Command, _ BackupDisown) (any, error) {
	for _, b := range collect(t.state().Backups()) {
		if !b.Made() {
			// Forget the unfinished backup without deleting its file, which may be the one that this cluster was
			// restored from.
			erase(t, tableBackups, b)
			continue
		}
		next := *b
		next.State, next.Former = BackupWhole, true
		put(t, tableBackups, &next, &next.Indexes)
	}
	if c := t.state().Cluster(); c != nil && c.Backups != (BackupSchedule{}) {
		next := *c
		next.Backups.Since = t.now
		put(t, tableCluster, &next, &next.Indexes)
	}
	return nil, nil
}

// BackupForget removes a backup from the state without deleting its file.
type BackupForget struct {
	ID string `cbor:"id"`
}

// Kind implements Body.
func (BackupForget) Kind() Kind { return "backup.forget" }

func init() {
	registerAt(Level7, true, applyBackupForget, func(b BackupForget) string { return b.ID })
}

func applyBackupForget(t *tx, _ Command, b BackupForget) (any, error) {
	old := t.state().Backup(b.ID)
	switch {
	case old == nil:
		return nil, notFound("backup", b.ID)
	case old.State == BackupRunning:
		return nil, errs.New(errs.Conflict, "node %s is still creating backup %s", old.Node, old.Name).WithHint("wait for the running backup to finish; check its progress with: kontiki backup list")
	}
	erase(t, tableBackups, old)
	return nil, nil
}
