package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/backup/schedule"
	"kontiki/internal/backup/store"
)

// openBackups sets up the backup scheduler.
func (n *Node) openBackups() {
	n.backups = schedule.New(schedule.Config{Node: n.ID(), State: n.fsm.State, Changed: n.fsm.Changed, Renew: n.Renew, Logger: n.cfg.Logger,
		Propose: func(ctx context.Context, cmd fsm.Command) (fsm.Result, error) { return n.cluster.Propose(ctx, cmd) },
		Make:    n.makeBackup, Remove: n.removeBackup})
}

// backupStore opens the destination of a backup.
func (n *Node) backupStore(ctx context.Context, b *fsm.Backup, alive func()) (store.Store, error) {
	p := store.Place{To: b.To, Alive: alive}
	if fsm.BucketOf(b.To) == "" {
		for other := range n.fsm.State().Backups() {
			switch {
			case !other.Made() || other.To != b.To:
			case other.Node == n.ID(): // includes backups from before a recovery
				p.Known = append(p.Known, other.Name)
			default:
				p.Others = append(p.Others, other.Name)
			}
		}
		return store.Open(p)
	}
	key, err := n.secrets.Credential(ctx, n.fsm.State().Settings().BackupCredential)
	if err != nil {
		return nil, fmt.Errorf("decrypt the backup credential: %w", err)
	}
	p.Endpoint, p.AccessKey, p.Secret = b.Service, key.Username, key.Secret
	return store.Open(p)
}

// makeBackup implements schedule.Config's Make.
func (n *Node) makeBackup(ctx context.Context, b *fsm.Backup, alive func(size int64), final func() error) (schedule.Made, error) {
	to, err := n.backupStore(ctx, b, func() { alive(0) })
	if err != nil {
		return schedule.Made{}, err
	}
	if err := n.removeLeft(ctx, to, b); err != nil {
		return schedule.Made{}, err
	}
	settings := n.fsm.State().Settings()
	p, err := n.prepareBackup(ctx, api.Backup{Recipients: settings.BackupRecipients, Volumes: settings.BackupVolumes}, func() { alive(0) })
	if err != nil {
		return schedule.Made{}, err
	}
	file, err := to.Put(ctx, b.Name, p.size(), func(w io.Writer) error {
		if err := p.write(&progressWriter{w: w, tell: alive}); err != nil {
			return err
		}
		return final()
	})
	return schedule.Made{Size: file.Size, Digest: file.Digest, Missing: len(p.Missing) + len(p.DataMissing), Lacks: lacks(p.Manifest)}, errors.Join(err, p.release())
}

// lacks describes what a backup does not contain, volumes first, including those that were not requested. Retention in package schedule
// reads this text from backups of all versions, so its format must not change.
func lacks(m backup.Manifest) string {
	var words []string
	for _, volumes := range m.DataMissing {
		words = append(words, "the volumes of "+volumes)
	}
	if len(m.DataMissing) == 0 && len(m.Data) == 0 {
		var without []string
		for _, v := range m.Volumes {
			if !slices.Contains(without, v.Project) {
				without = append(without, v.Project)
			}
		}
		if len(without) > 0 {
			words = append(words, "the data of the volumes of "+strings.Join(without, ", "))
		}
	}
	for _, digest := range m.Missing {
		words = append(words, "the blob "+digest)
	}
	return strings.Join(words, "; ")
}

// removeLeft removes the partial files that abandoned attempts left at a backup's destination. It includes those of
// other backups, because a directory may be local to this node.
func (n *Node) removeLeft(ctx context.Context, at store.Store, b *fsm.Backup) error {
	for other := range n.fsm.State().Backups() {
		if other.Former || other.To != b.To || other.Service != b.Service {
			continue
		}
		for _, name := range other.Left {
			if err := at.Remove(ctx, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// progressWriter is a writer that reports the number of bytes written so far.
type progressWriter struct {
	w    io.Writer
	n    int64
	tell func(int64)
}

func (t *progressWriter) Write(b []byte) (int, error) {
	n, err := t.w.Write(b)
	t.n += int64(n)
	t.tell(t.n)
	return n, err
}

// removeBackup implements schedule.Config's Remove.
func (n *Node) removeBackup(ctx context.Context, b *fsm.Backup) error {
	from, err := n.backupStore(ctx, b, nil)
	if err != nil {
		return err
	}
	for _, name := range append(slices.Clone(b.Left), b.Name) {
		if err := from.Remove(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// checkRecipients rejects keys that are not valid age recipients.
func checkRecipients(keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	if _, err := backup.For("", keys); err != nil {
		return errs.From(err).WithField("backup_recipients").WithHint("use age public keys (age1…); create one with: kontiki backup key")
	}
	return nil
}
