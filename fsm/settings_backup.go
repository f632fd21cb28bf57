package fsm

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// BackupSettings configure automatic backups: their schedule, destination and encryption.
type BackupSettings struct {
	BackupEvery Millis `json:"backup_every,omitempty" level:"7"` // 0 for no schedule
	BackupAt    string `json:"backup_at,omitempty" level:"7"`    // hh:mm in UTC that the schedule is aligned to; "" for any time
	BackupKeep  int    `json:"backup_keep,omitempty" level:"7"`  // number of backups to keep; 0 for DefaultBackupKeep
	// BackupTo is a directory on the nodes, or s3://<bucket>/<prefix>.
	BackupTo string `json:"backup_to,omitempty" level:"7"`
	// BackupEndpoint is the URL of the S3 service, which may have a path from Level8 on. The default is the credential's server, over HTTPS.
	BackupEndpoint string `json:"backup_endpoint,omitempty" level:"7"`
	// BackupCredential is the name of the s3 credential for that service.
	BackupCredential string `json:"backup_credential,omitempty" level:"7"`
	// BackupRecipients are age public keys. Any of the matching private keys decrypts the backups.
	BackupRecipients []string `json:"backup_recipients,omitempty" level:"7"`
	// BackupVolumes includes volume data in backups.
	BackupVolumes bool `json:"backup_volumes,omitempty" level:"7"`
	// BackupImages includes the images from registries in backups.
	BackupImages bool `json:"backup_images,omitempty" level:"9"`
	// SnapshotsTo is s3://<bucket>/<prefix> if volume snapshots are also stored in S3, with the same service and credential.
	SnapshotsTo string `json:"snapshots_to,omitempty" level:"8"`
}

// DefaultBackupKeep is the default number of backups to keep.
const DefaultBackupKeep = 7

const (
	minBackupInterval   = Millis(10 * 60 * 1000)
	maxBackups          = 1000
	maxBackupRecipients = 20
	maxSnapshotsTo      = 200
	s3Scheme            = "s3://"
)

var (
	bucketForm    = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`)
	endpointPath  = regexp.MustCompile(`^(https?://[^/]+)(/[\w~:-][\w.~:-]{0,63}){1,8}/?$`)
	recipientForm = regexp.MustCompile(`^age1[a-z0-9]+$`)
)

func (s BackupSettings) validate(level Level, bad func(field, hint string) error) error {
	switch {
	case s.BackupEvery != 0 && (s.BackupEvery < minBackupInterval || s.BackupEvery > Longest):
		return bad("backup_every", "use a duration from 10m to 720h, such as 24h")
	case s.BackupAt != "" && !timeOfDay(s.BackupAt):
		return bad("backup_at", "use a time of day in UTC such as 02:30")
	case s.BackupKeep < 0 || s.BackupKeep > maxBackups:
		return bad("backup_keep", "use a number from 1 to 1000")
	case s.BackupTo != "" && !backupPlace(s.BackupTo):
		return bad("backup_to", "use a directory that exists on the nodes, such as /mnt/backups/kontiki, or s3://<bucket>/<prefix>")
	case s.BackupEndpoint != "" && level.Has(feature.BackupEndpointPath) && !endpoint(endpointPath.ReplaceAllString(s.BackupEndpoint, "$1")):
		return bad("backup_endpoint", "use the URL of the S3 service, such as http://minio.example.org:9000 or https://example.org/storage/v1/s3")
	case s.BackupEndpoint != "" && !level.Has(feature.BackupEndpointPath) && !endpoint(s.BackupEndpoint):
		return bad("backup_endpoint", "use the URL of the S3 service without a path, such as http://minio.example.org:9000")
	case s.BackupCredential != "" && CheckName("credential", s.BackupCredential) != nil:
		return bad("backup_credential", "use the name of an s3 credential")
	case len(s.BackupRecipients) > maxBackupRecipients || slices.ContainsFunc(s.BackupRecipients, func(key string) bool { return len(key) > maxPath || !recipientForm.MatchString(key) }):
		return bad("backup_recipients", "use age public keys (age1…); create one with kontiki backup key")
	case BucketOf(s.BackupTo) != "" && s.BackupCredential == "":
		return errs.New(errs.Invalid, "backup_to is an S3 bucket, but backup_credential is not set").WithField("backup_credential").
			WithHint("store the access key with `kontiki credential set backups --kind s3 --host s3.example.org --username <access key>`, then set backup_credential=backups")
	case s.SnapshotsTo != "" && (!validS3(s.SnapshotsTo) || len(s.SnapshotsTo) > maxSnapshotsTo):
		return bad("snapshots_to", "use s3://<bucket>/<prefix>, with at most 200 characters")
	case s.SnapshotsTo != "" && s.BackupCredential == "":
		return errs.New(errs.Invalid, "snapshots_to is set, but backup_credential is not").WithField("backup_credential").
			WithHint("store the access key with `kontiki credential set backups --kind s3 --host s3.example.org --username <access key>`, then set backup_credential=backups")
	case s.BackupEvery == 0:
		return nil
	case s.BackupTo == "":
		return errs.New(errs.Invalid, "backup_every is set, but backup_to is not").WithField("backup_to").
			WithHint("set backup_to=/mnt/backups/kontiki too, or backup_to=s3://<bucket>/<prefix>")
	case len(s.BackupRecipients) == 0:
		return errs.New(errs.Invalid, "backup_every is set, but backup_recipients is not").WithField("backup_recipients").
			WithHint("create a key with `kontiki backup key backup.key`, then set backup_recipients=age1… to its public key. Store the key file outside the cluster; you need it to decrypt backups")
	}
	return nil
}

func timeOfDay(s string) bool {
	_, err := time.Parse("15:04", s)
	return err == nil && len(s) == 5
}

func backupPlace(s string) bool {
	if len(s) > maxPath || !Printable(s) {
		return false
	}
	rest, bucket := strings.CutPrefix(s, s3Scheme)
	if !bucket {
		return strings.HasPrefix(s, "/") && len(s) > 1 && !unclean(s[1:])
	}
	name, prefix, _ := strings.Cut(rest, "/")
	return bucketForm.MatchString(name) && !unclean(strings.TrimSuffix(prefix, "/"))
}

// unclean reports whether a path has empty, "." or ".." elements.
func unclean(path string) bool {
	return path != "" && slices.ContainsFunc(strings.Split(strings.TrimSuffix(path, "/"), "/"), func(part string) bool { return part == "" || part == "." || part == ".." })
}

func endpoint(s string) bool {
	for _, scheme := range []string{"https://", "http://"} {
		if host, ok := strings.CutPrefix(s, scheme); ok {
			return validServer(strings.TrimSuffix(host, "/"))
		}
	}
	return false
}

// BucketOf returns the bucket of a backup destination, or "" for a directory.
func BucketOf(place string) string {
	rest, ok := strings.CutPrefix(place, s3Scheme)
	if !ok {
		return ""
	}
	bucket, _, _ := strings.Cut(rest, "/")
	return bucket
}

// KeepsBackups returns the number of backups to keep.
func (s BackupSettings) KeepsBackups() int {
	if s.BackupKeep == 0 {
		return DefaultBackupKeep
	}
	return s.BackupKeep
}

// BackupSchedule records the cluster's backup schedule. It is kept when only the backup_every setting is cleared, so that a
// schedule that was removed by mistake is noticed.
type BackupSchedule struct {
	Every Millis `json:"every,omitzero"`
	Since Time   `json:"since,omitzero"` // when the current interval and destination were set
}

// reschedule records a change of schedule or destination. moved means that the destination is on a different S3
// service.
func (c *Cluster) reschedule(old, now BackupSettings, moved bool, at Time) {
	if now.BackupEvery == old.BackupEvery && now.BackupTo == old.BackupTo && !moved {
		return
	}
	switch {
	case now.BackupEvery != 0:
		c.Backups = BackupSchedule{Every: now.BackupEvery, Since: at}
	case now.BackupTo == "": // backups were turned off deliberately
		c.Backups = BackupSchedule{}
	}
}
