// Package project restores one project from a cluster backup. The client decrypts the backup and sends only that
// project, as an Archive. A node reads it with an Importer.
//
// The archive is a tar file: the project and its deployments with their secrets in clear, where its snapshots are, its
// volume data, and its blobs. It is never written to disk.
package project

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/secret"
	"kontiki/internal/volume/remote/layout"
	"kontiki/pki"
)

// The first entries of an archive.
const (
	nameContents   = "contents.json"
	nameDefinition = "project.cbor"
)

// contents describes an archive. Its volume data and blobs follow in the order listed.
type contents struct {
	Cluster  string              `json:"cluster"`
	BackupAt fsm.Time            `json:"backup_at"`
	Blobs    []backup.Blob       `json:"blobs"`
	Data     []backup.VolumeData `json:"volume_data"`
	// CatalogKey decrypts the project's snapshot catalog. If it is nil, snapshots are not restored.
	CatalogKey []byte `json:"catalog_key,omitempty"`
	// Snapshots is the s3:// URL of the generation that the backed-up cluster wrote to, or "".
	Snapshots string `json:"snapshots,omitempty"`
	// Earlier is the URL of the generation that had the project's newest snapshot, which differs until that has been uploaded to Snapshots.
	Earlier string `json:"earlier_snapshots,omitempty"`
	// Catalog is the s3:// URL of the project's directory, if the user has selected one. No other is then searched.
	Catalog string `json:"catalog,omitempty"`
	// InS3 is set if the project had snapshots in S3 when the backup was created.
	InS3 bool `json:"in_s3,omitempty"`
	// Newest and NewestRoot are the number and the root of the newest of those. Version 0.3.0 sends only InS3.
	Newest     uint64 `json:"newest_snapshot,omitempty"`
	NewestRoot string `json:"newest_root,omitempty"`
}

// Options selects a project in a backup.
type Options struct {
	File        string
	With        backup.Openers
	Project     string
	NoSnapshots bool // restore volumes only from the backup's data
	NoDomains   bool // omit the custom domains
	Stopped     bool // start no service or job
	// SnapshotsFrom is the s3:// URL of a project's directory to use instead of the one that the backup leads to.
	SnapshotsFrom string
}

// Archive is a project in a backup file. Seek to the start before reading, and call Stop afterwards.
type Archive struct {
	*backup.Stream
	Manifest backup.Manifest
	Project  fsm.Project
	// Live is the live deployment, or nil if there is none or the backup lacks its content.
	Live *fsm.Deployment
	// LostAccess is set if the access rules are lost with the live deployment.
	LostAccess bool
	// LostHook is set if the webhook is omitted, because a push would deploy without the access rules, volumes or compose options of the live deployment.
	LostHook bool
	// Databases are the services that were added with kontiki db add. They are restored even if Live is nil.
	Databases []string
	// StoppedJobs are the jobs that are restored stopped.
	StoppedJobs []string
	// Data is the project's volume data.
	Data []backup.VolumeData
	Size int64 // bytes
}

// Open verifies a backup and extracts a project from it.
func Open(ctx context.Context, o Options) (*Archive, error) {
	machine := fsm.New()
	var keys backup.Keys
	m, err := backup.ReadFile(ctx, o.File, o.With, backup.Visitor{Manifest: checkLevel, State: machine.Restore, Keys: func(k backup.Keys) error { keys = k; return nil }})
	if err != nil {
		return nil, err
	}
	s := machine.State()
	b, err := s.ExportProject(o.Project)
	if err != nil {
		return nil, errs.New(errs.NotFound, "the backup has no project %q", errs.Clip(o.Project)).WithHint("use a backup that was created while the project existed")
	}
	for _, image := range m.StoredImages() {
		for i := range b.Deployments {
			image.AddTo(&b.Deployments[i])
		}
	}
	complete := hasContent(m, b)
	lostAccess := !complete && b.Deployments[0].Spec.Edge.Access.Restricted()
	// A push inherits the choice of compose files and routes, and the volumes that no compose file declares.
	inherits := func(d fsm.Deployment) bool {
		c := d.Spec.Compose
		return len(c.Files)+len(c.Profiles) > 0 || c.Route != "" || d.Attached == "" && d.Spec.Container.Compose == nil && len(d.Spec.Container.Volumes) > 0
	}
	lostHook := b.Project.Hook != nil && (lostAccess || !complete && slices.ContainsFunc(b.Deployments, inherits))
	if lostHook {
		b.Project.Hook = nil
	}
	if !complete {
		b.Deployments = b.OnlyDatabases()
		for i, d := range b.Deployments {
			// Pull an image that the cluster had stored, if the backup lacks it.
			if a := d.Artifact; a != nil && a.Image != nil && a.Image.Reference != "" && !hasBlob(m, a.Content) {
				b.Deployments[i].Artifact = &fsm.Artifact{Kind: a.Kind, Bytes: a.Bytes, Image: a.Image}
			}
		}
	}
	if o.Stopped {
		b.Stop()
	}
	if o.NoDomains {
		b.Project.Domains = nil
		for i := range b.Deployments {
			b.Deployments[i].Spec.Domains = nil
		}
	}
	if err := secret.OpenProject(&b, keys.Secrets); err != nil {
		return nil, fmt.Errorf("failed to decrypt the secrets of project %s: %w", o.Project, err)
	}
	digests := b.Digests()
	c := contents{Cluster: m.Cluster, BackupAt: m.CreatedAt,
		Blobs: slices.DeleteFunc(slices.Clone(m.Blobs), func(x backup.Blob) bool { return !slices.Contains(digests, x.Digest) }),
		Data:  slices.DeleteFunc(slices.Clone(m.Data), func(d backup.VolumeData) bool { return d.Project != o.Project })}
	if !o.NoSnapshots { // even without volumes, because the project may have got one since
		if c.CatalogKey, err = catalogKey(keys, o.Project); err != nil {
			return nil, err
		}
		c.Snapshots, c.Catalog = layout.OwnGeneration(s), strings.TrimSuffix(o.SnapshotsFrom, "/")
		for _, v := range s.VolumeSnapshots(o.Project) {
			if v.S3 != "" && c.Snapshots != "" {
				c.InS3, c.Earlier = true, v.S3[:strings.LastIndex(v.S3, "/")]
				c.Newest, c.NewestRoot = v.Number, v.Root
			}
		}
		if c.Earlier == c.Snapshots {
			c.Earlier = ""
		}
	}
	list, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	definition := b.Encode()
	a := &Archive{Manifest: m, Project: b.Project, LostAccess: lostAccess, LostHook: lostHook, StoppedJobs: b.StoppedJobs, Data: c.Data,
		Size: entrySize(int64(len(list))) + entrySize(int64(len(definition)))}
	for _, x := range c.Blobs {
		a.Size += entrySize(x.Size)
	}
	for _, d := range c.Data {
		a.Size += entrySize(d.Size)
	}
	if complete && len(b.Deployments) > 0 {
		a.Live = &b.Deployments[0]
	}
	for _, d := range b.Deployments {
		if d.Attached != "" {
			a.Databases = append(a.Databases, d.Service)
		}
	}
	a.Stream = backup.NewStream(func(w io.Writer) error { return write(ctx, w, o, c, list, definition) })
	return a, nil
}

func checkLevel(m backup.Manifest) error {
	if m.Level > fsm.LevelNewest {
		return errs.New(errs.UnknownCommand, "the backup is from a cluster at feature level %d, but this version supports only levels up to %d", m.Level, fsm.LevelNewest).
			WithHint("use Kontiki %s, which created the backup, or a later version", m.Version)
	}
	return nil
}

// hasContent reports whether the backup has everything that the deployments need to run.
func hasContent(m backup.Manifest, b fsm.ProjectImport) bool {
	b.Deployments = slices.Clone(b.Deployments)
	for i := range b.Deployments {
		b.Deployments[i].Source = fsm.Source{} // only a rebuild needs the source
	}
	return !slices.ContainsFunc(b.Digests(), func(digest string) bool { return !hasBlob(m, digest) })
}

func hasBlob(m backup.Manifest, digest string) bool {
	return slices.ContainsFunc(m.Blobs, func(x backup.Blob) bool { return x.Digest == digest })
}

func catalogKey(keys backup.Keys, project string) ([]byte, error) {
	all, err := pki.ParseAuthorities(keys.CACert, keys.CAKey)
	if err != nil {
		return nil, fmt.Errorf("failed to read the CA in the backup: %w", err)
	}
	key, err := layout.KeyOf(all[0])
	if err != nil {
		return nil, err
	}
	return key.Project(project)
}

// entrySize returns the bytes that an entry takes in a GNU tar file.
func entrySize(size int64) int64 {
	const block = 512
	return block + (size+block-1)/block*block
}

// write writes an archive. It omits the tar trailer, because the contents say where the archive ends.
func write(ctx context.Context, w io.Writer, o Options, c contents, list, definition []byte) error {
	out := tar.NewWriter(w)
	add := func(name string, size int64, r io.Reader) error {
		if err := out.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600, Format: tar.FormatGNU}); err != nil {
			return err
		}
		_, err := io.Copy(out, r)
		return cmp.Or(err, out.Flush())
	}
	if err := errors.Join(add(nameContents, int64(len(list)), bytes.NewReader(list)), add(nameDefinition, int64(len(definition)), bytes.NewReader(definition))); err != nil {
		return err
	}
	if len(c.Data) > 0 {
		if _, err := backup.ReadFile(ctx, o.File, o.With, backup.Visitor{Data: func(d backup.VolumeData, r io.Reader) error {
			if d.Project != o.Project {
				return nil
			}
			return add(d.Digest, d.Size, r)
		}}); err != nil {
			return err
		}
	}
	// The blobs come last, because the cluster removes a blob that nothing uses a few minutes after its upload.
	_, err := backup.ReadFile(ctx, o.File, o.With, backup.Visitor{Blob: func(b backup.Blob, r io.Reader) error {
		if !slices.Contains(c.Blobs, b) {
			return nil
		}
		return add(b.Digest, b.Size, r)
	}})
	return err
}
