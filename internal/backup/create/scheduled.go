package create

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/backup/schedule"
	"kontiki/internal/backup/store"
	"kontiki/internal/base/iofunc"
)

// openDestination opens the destination of a backup.
func (c *Creator) openDestination(ctx context.Context, b *fsm.Backup, progress func()) (store.Store, error) {
	p := store.Destination{To: b.To, Alive: progress}
	if fsm.BucketOf(b.To) == "" {
		p.Inherited = true
		for other := range c.Replica.State().Backups() {
			if !other.Made() || other.To != b.To {
				continue
			}
			p.Inherited = p.Inherited && other.Former
			// Node also matches the backups that this node wrote before a cluster recovery. Once a backup's removal has
			// been ordered, it no longer says who wrote the file.
			if other.Node == c.Node && other.State == fsm.BackupWhole && other.Failures == 0 {
				p.Known = append(p.Known, other.Name)
			} else {
				p.Others = append(p.Others, other.Name)
			}
		}
		return store.Open(p)
	}
	key, err := c.Secrets.Credential(ctx, c.Replica.State().Settings().BackupCredential)
	if err != nil {
		return nil, fmt.Errorf("failed to decrypt the backup credential: %w", err)
	}
	p.Endpoint, p.AccessKey, p.Secret = b.Service, key.Username, key.Secret
	return store.Open(p)
}

// Missing reports whether a bucket confirms that a backup's file does not exist; see schedule.Config.Missing.
func (c *Creator) Missing(ctx context.Context, b *fsm.Backup) bool {
	if fsm.BucketOf(b.To) == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	to, err := c.openDestination(ctx, b, func() {})
	bucket, ok := to.(store.Bucket)
	if err != nil || !ok {
		return false
	}
	err = bucket.Read(ctx, b.Name, func(io.Reader) error { return nil })
	return errs.CodeOf(err) == errs.NotFound || store.IsMissingBucket(err)
}

// Create writes a scheduled backup to its destination; see schedule.Config.Create.
func (c *Creator) Create(ctx context.Context, b *fsm.Backup, progress func(size int64), commit func() error) (schedule.Created, error) {
	to, err := c.openDestination(ctx, b, func() { progress(0) })
	if err != nil {
		return schedule.Created{}, err
	}
	c.removePartial(ctx, to, b)
	s := c.Replica.State()
	settings, everyNodeFailed := s.Settings(), b.Failures >= len(slices.Collect(s.Nodes())) && strings.Contains(b.Message, errNoSpace.Error())
	var except, omitted []string
	if store := s.Project(s.S3Project()); store != nil && settings.BackupVolumes && fsm.BucketOf(b.To) != "" { // each backup would contain the earlier ones
		except = []string{store.Name}
		for _, r := range s.CurrentVolumes(store) {
			omitted = append(omitted, fmt.Sprintf("project %s on node %s: the project serves the bucket", store.Name, r.Node))
		}
	}
	p, err := c.prepare(ctx, api.Backup{Recipients: settings.BackupRecipients, Volumes: settings.BackupVolumes, Images: settings.BackupImages}, everyNodeFailed, func() { progress(0) }, except...)
	if err != nil {
		return schedule.Created{}, err
	}
	file, err := to.Put(ctx, b.Name, p.size(), func(w io.Writer) error {
		if err := p.write(iofunc.AfterWrite(w, progress)); err != nil {
			return err
		}
		return commit()
	})
	described := p.Manifest // the backup counts as complete, but retention keeps the last one with those volumes
	described.DataMissing = slices.Concat(p.DataMissing, slices.Compact(omitted))
	return schedule.Created{Size: file.Size, Digest: file.Digest, Missing: len(p.Missing) + len(p.DataMissing) + len(p.MissingImages()),
		MissingText: DescribeMissing(described), Content: describeContent(p.Data)}, errors.Join(err, p.release())
}

// DescribeMissing describes what a backup does not contain. It lists volumes first, including volumes whose data was
// not requested. The retention code in package schedule parses this text for backups made by any Kontiki version, so
// the format must not change.
func DescribeMissing(m backup.Manifest) string {
	var parts []string
	for _, volumes := range m.DataMissing {
		parts = append(parts, "the volumes of "+volumes)
	}
	for _, image := range m.MissingImages() {
		parts = append(parts, "image "+image.Reference+" of project "+image.Project+": "+image.Error)
	}
	if len(m.DataMissing) == 0 && len(m.Data) == 0 {
		var omitted []string
		for _, v := range m.Volumes {
			if !slices.Contains(omitted, v.Project) {
				omitted = append(omitted, v.Project)
			}
		}
		if len(omitted) > 0 {
			parts = append(parts, "the data of the volumes of "+strings.Join(omitted, ", "))
		}
	}
	for _, digest := range m.Missing {
		parts = append(parts, "the blob "+digest)
	}
	return strings.Join(parts, "; ")
}

// removePartial removes the partial files that abandoned attempts left at a backup's destination. It also removes the
// partial files of other backups, because this node may be the only one that can access the directory.
func (c *Creator) removePartial(ctx context.Context, at store.Store, b *fsm.Backup) {
	for other := range c.Replica.State().Backups() {
		if other.Former || other.To != b.To || other.Service != b.Service {
			continue
		}
		for _, name := range other.Left {
			_ = at.Remove(ctx, name) // must not prevent new backups; Remove tries again, and reports a failure
		}
	}
}

// Remove deletes a scheduled backup and the partial files of its abandoned attempts.
func (c *Creator) Remove(ctx context.Context, b *fsm.Backup) error {
	from, err := c.openDestination(ctx, b, nil)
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

// CheckRecipients rejects keys that are not valid age recipients.
func CheckRecipients(keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	if _, err := backup.For("", keys); err != nil {
		return errs.From(err).WithField("backup_recipients").WithHint("use age public keys (age1…); create one with: kontiki backup key")
	}
	return nil
}
