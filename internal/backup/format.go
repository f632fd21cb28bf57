// Package backup implements the backup file format: one file with the cluster state at one log index, the blobs of its
// deployments, and the keys needed to use them. It is encrypted with age, using a passphrase or public keys.
//
// The plaintext is a tar archive. It starts with manifest.json, which lists the contents, followed by the keys, a state
// machine snapshot, and the blobs by digest. A truncated, corrupt or incomplete file is always detected. Everything
// after the manifest is compressed with zstd. The manifest itself is not compressed, so that any Kontiki version can
// read it and find the format version.
//
// The package is stateless and safe for concurrent use.
package backup

import (
	"archive/tar"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// Format is the current format version. Below cluster level 8, a backup is written in the oldest format that can hold
// its content, so that nodes that run an earlier Kontiki version can read it.
const (
	Format        = 3 // compressed
	formatVolumes = 2 // with volume data
	formatPlain   = 1
)

const (
	tarBlock  = 512
	maxWindow = 8 << 20 // bounds the decompressor's memory
)

// Manifest lists the contents of a backup.
type Manifest struct {
	Format    int       `json:"format"`
	Cluster   string    `json:"cluster"` // cluster ID
	CreatedAt fsm.Time  `json:"created_at"`
	Version   string    `json:"version"` // Kontiki version that created the backup
	Level     fsm.Level `json:"level"`
	Index     uint64    `json:"index"` // the last log index included
	Term      uint64    `json:"term"`
	Nodes     []string  `json:"nodes"`
	Projects  int       `json:"projects"`
	// StateOnly means that the backup has no blobs, so projects must be redeployed.
	StateOnly bool   `json:"state_only,omitempty"`
	Blobs     []Blob `json:"blobs,omitempty"`
	// Missing lists the digests of blobs that no node could provide. Their deployments must be redeployed.
	Missing []string `json:"missing,omitempty"`
	// Volumes lists the cluster's volumes. Their contents are included only if they are in Data.
	Volumes []Volume     `json:"volumes,omitempty"`
	Data    []VolumeData `json:"volume_data,omitempty"`
	// DataMissing lists the volumes whose data could not be read, with the reasons.
	DataMissing []string `json:"volume_data_missing,omitempty"`
	// Unmanaged lists the host paths and driver volumes in which services keep their data. Their contents are never included.
	Unmanaged []Volume `json:"unmanaged_data,omitempty"`
	// Images lists the live deployments' images from registries.
	Images []Image `json:"images,omitempty"`
}

// Blob identifies deployment content.
type Blob struct {
	Digest string `json:"digest"`
	Size   int64  `json:"size"` // bytes
}

// Volume is a project's volume and the nodes that hold it.
type Volume struct {
	Project string   `json:"project"`
	Path    string   `json:"path"`
	Nodes   []string `json:"nodes"`
}

// VolumeData is the content of a project's volumes on one node, as packed by package volume.
type VolumeData struct {
	Project string   `json:"project"`
	Node    string   `json:"node"`
	Names   []string `json:"names"`
	Digest  string   `json:"digest"`
	Size    int64    `json:"size"` // bytes
	// ReadAt is when the node began to send the data, which can be long after the backup began. Earlier versions omit it.
	ReadAt fsm.Time `json:"read_at,omitzero"`
	// Volumes describes the content, if it is known. It is set only while the backup is created.
	Volumes []fsm.BackupVolume `json:"-"`
}

// VolumeNames returns the names of a project's volumes in data.
func VolumeNames(data []VolumeData, project string) (names []string) {
	for _, d := range data {
		if d.Project == project {
			names = append(names, d.Names...)
		}
	}
	return names
}

// Has reports whether the backup contains a volume's data from every node that holds it.
func (m Manifest) Has(v Volume) bool {
	for _, node := range v.Nodes {
		if !slices.ContainsFunc(m.Data, func(d VolumeData) bool { return d.Project == v.Project && d.Node == node }) {
			return false
		}
	}
	return len(v.Nodes) > 0 && len(m.Data) > 0
}

// Incomplete reports whether requested content could not be read. Content left out on purpose does not count.
func (m Manifest) Incomplete() bool {
	return len(m.Missing)+len(m.DataMissing)+len(m.MissingImages()) > 0
}

// Keys holds the cluster CA and the keys that encrypt secrets.
type Keys struct {
	CACert  []byte            `json:"ca_cert"` // PEM
	CAKey   []byte            `json:"ca_key"`  // PEM
	Secrets map[string][]byte `json:"secrets"` // encryption keys by key ID
}

// Names of the entries in the archive.
const (
	nameManifest = "manifest.json"
	nameState    = "state"
	nameKeys     = "keys.json"
	blobsDir     = "blobs/"
	volumesDir   = "volumes/"
)

const maxJSONSize = 64 << 20

// Content holds the parts to write to a backup.
type Content struct {
	Manifest
	Keys      Keys
	State     io.WriterTo // a snapshot of the state machine, of StateSize bytes
	StateSize int64
	// Blob opens a blob that the manifest lists. It is also used to open volume data.
	Blob func(Blob) (io.ReadCloser, error)
}

// Write writes a backup. After an error the output is unusable, and Read rejects it.
func Write(w io.Writer, to []age.Recipient, c Content) error {
	sealed, err := age.Encrypt(w, to...)
	if err != nil {
		return fmt.Errorf("failed to encrypt the backup: %w", err)
	}
	t := &writer{tar: tar.NewWriter(sealed), at: c.CreatedAt.Std()}
	switch {
	case c.Level.Has(feature.ChunkedBlobs):
		c.Format = Format
	case len(c.Data) > 0:
		c.Format = formatVolumes
	default:
		c.Format = formatPlain
	}
	t.json(nameManifest, c.Manifest)
	finish := sealed.Close
	if c.Format == Format {
		z, err := zstd.NewWriter(sealed, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(maxWindow))
		if err != nil {
			return fmt.Errorf("failed to compress the backup: %w", err)
		}
		t.err = cmp.Or(t.err, t.tar.Flush())
		t.tar, finish = tar.NewWriter(z), func() error { return errors.Join(z.Close(), sealed.Close()) }
	}
	t.json(nameKeys, c.Keys)
	t.part(nameState, c.StateSize, c.State.WriteTo)
	for _, b := range c.Blobs {
		t.blob(blobsDir, b, c.Blob)
	}
	for _, d := range c.Data {
		t.blob(volumesDir, Blob{d.Digest, d.Size}, c.Blob)
	}
	if t.err != nil {
		return t.err
	}
	return errors.Join(t.tar.Close(), finish()) // the trailers mark the backup as complete
}

type writer struct {
	tar *tar.Writer
	at  time.Time
	err error
}

func (t *writer) blob(dir string, b Blob, open func(Blob) (io.ReadCloser, error)) {
	if t.err != nil {
		return
	}
	r, err := open(b)
	if err != nil {
		t.err = err
		return
	}
	sum := sha256.New()
	t.copy(dir+b.Digest, b.Size, io.TeeReader(r, sum))
	if got := digestOf(sum); t.err == nil && got != b.Digest {
		t.err = errs.New(errs.Digest, "blob %s is corrupt: its content has digest %s", b.Digest, got).WithHint("the node repairs corrupt blobs automatically: check kontiki repairs, then retry the backup")
	}
	t.err = errors.Join(t.err, r.Close())
}

func (t *writer) json(name string, v any) {
	b, err := json.Marshal(v)
	t.err = cmp.Or(t.err, err)
	t.copy(name, int64(len(b)), strings.NewReader(string(b)))
}

func (t *writer) copy(name string, size int64, r io.Reader) {
	t.part(name, size, func(w io.Writer) (int64, error) { return io.Copy(w, r) })
}

func (t *writer) part(name string, size int64, write func(io.Writer) (int64, error)) {
	if t.err != nil {
		return
	}
	if t.err = t.tar.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600, ModTime: t.at, Format: tar.FormatPAX}); t.err != nil {
		return
	}
	n, err := write(t.tar)
	if err == nil && n != size {
		err = errors.New("unexpected end of data")
	}
	if err != nil {
		t.err = fmt.Errorf("failed to write %s: after %d of %d bytes: %w", name, n, size, err)
	}
}

// Visitor receives the parts of a backup in order. A nil function skips its part.
type Visitor struct {
	Manifest func(Manifest) error // called first
	Keys     func(Keys) error
	State    func(r io.Reader) error
	Blob     func(b Blob, r io.Reader) error
	Data     func(d VolumeData, r io.Reader) error
}

// Read reads and verifies a whole backup. The data passed to the visitor is valid only if Read succeeds. The error is
// StateCorrupt for a corrupt or truncated file, and Invalid if the file is not a backup or the passphrase or key is
// wrong.
func Read(r io.Reader, with []age.Identity, v Visitor) (Manifest, error) {
	var m Manifest
	plain, err := age.Decrypt(r, with...)
	if err != nil {
		return m, opened(err)
	}
	head := &reader{r: plain}
	in := tar.NewReader(head)
	if err := readJSON(in, nameManifest, &m); err != nil {
		return m, err
	}
	if m.Format < formatPlain || m.Format > Format {
		return m, errs.New(errs.Invalid, "the backup has format %d, but this version supports up to format %d", m.Format, Format).WithHint("restore the backup with the version of Kontiki that created it (%s)", m.Version)
	}
	if v.Manifest != nil {
		if err := v.Manifest(m); err != nil {
			return m, err
		}
	}
	if m.Format == Format {
		if _, err := io.CopyN(io.Discard, plain, (tarBlock-head.n%tarBlock)%tarBlock); err != nil { // skip the tar padding after the manifest
			return m, damaged(err)
		}
		z, err := zstd.NewReader(plain, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return m, fmt.Errorf("failed to decompress the backup: %w", err)
		}
		defer z.Close()
		return m, readParts(tar.NewReader(z), io.MultiReader(z, plain), m, v)
	}
	return m, readParts(in, plain, m, v)
}

// readParts reads the parts after the manifest from in, and then the rest of the file.
func readParts(in *tar.Reader, rest io.Reader, m Manifest, v Visitor) error {
	var keys Keys
	if err := readJSON(in, nameKeys, &keys); err != nil {
		return err
	}
	if v.Keys != nil {
		if err := v.Keys(keys); err != nil {
			return err
		}
	}
	if err := part(in, nameState, -1, func(r io.Reader) error {
		if v.State == nil {
			return nil
		}
		return v.State(r)
	}); err != nil {
		return err
	}
	for _, b := range m.Blobs {
		if err := part(in, blobsDir+b.Digest, b.Size, func(r io.Reader) error {
			return verified(b.Digest, r, func(r io.Reader) error { return visit(v.Blob, b, r) })
		}); err != nil {
			return err
		}
	}
	for _, d := range m.Data {
		if err := part(in, volumesDir+d.Digest, d.Size, func(r io.Reader) error {
			return verified(d.Digest, r, func(r io.Reader) error { return visit(v.Data, d, r) })
		}); err != nil {
			return err
		}
	}
	if _, err := in.Next(); !errors.Is(err, io.EOF) {
		return damaged(errors.New("unexpected data at the end of the backup"))
	}
	if _, err := io.Copy(io.Discard, rest); err != nil {
		return damaged(err)
	}
	return nil
}

// visit calls the visitor function f, unless f is nil.
func visit[T any](f func(T, io.Reader) error, of T, r io.Reader) error {
	if f == nil {
		return nil
	}
	return f(of, r)
}

// verified passes a part of the backup to visit, and then verifies the part's digest.
func verified(digest string, r io.Reader, visit func(io.Reader) error) error {
	sum := sha256.New()
	r = io.TeeReader(r, sum)
	if err := visit(r); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, r); err != nil {
		return damaged(err)
	}
	if got := digestOf(sum); got != digest {
		return damaged(fmt.Errorf("checksum mismatch: expected %s, got %s", digest, got))
	}
	return nil
}

func digestOf(sum hash.Hash) string { return "sha256:" + hex.EncodeToString(sum.Sum(nil)) }

// part passes the next archive entry to read. The entry must have the given name and, unless size is -1, the given
// size.
func part(in *tar.Reader, name string, size int64, read func(io.Reader) error) error {
	h, err := in.Next()
	switch {
	case err != nil:
		return damaged(fmt.Errorf("the entry %s is missing: %w", name, err))
	case h.Name != name || size >= 0 && h.Size != size:
		return damaged(fmt.Errorf("found %s (%d bytes) instead of %s", errs.Clip(h.Name), h.Size, name))
	}
	failing := &reader{r: in}
	if err := read(failing); err != nil {
		if failing.err != nil {
			return damaged(failing.err)
		}
		return err
	}
	if _, err := io.Copy(io.Discard, in); err != nil {
		return damaged(err)
	}
	return nil
}

// reader records errors from reading the backup, so that they can be told apart from a visitor's own errors.
type reader struct {
	r   io.Reader
	n   int64 // bytes read
	err error
}

func (r *reader) Read(b []byte) (int, error) {
	n, err := r.r.Read(b)
	r.n += int64(n)
	if err != nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}

func readJSON(in *tar.Reader, name string, into any) error {
	return part(in, name, -1, func(r io.Reader) error {
		b, err := io.ReadAll(io.LimitReader(r, maxJSONSize))
		if err != nil {
			return err
		}
		if err := json.Unmarshal(b, into); err != nil {
			return damaged(fmt.Errorf("%s: %w", name, err))
		}
		return nil
	})
}

func damaged(err error) error {
	return errs.New(errs.StateCorrupt, "the backup is corrupt or truncated: %w", err).WithHint("use another backup; nothing was changed")
}

// opened returns an error that explains why a file cannot be decrypted.
func opened(err error) error {
	var none *age.NoIdentityMatchError
	switch {
	case errors.As(err, &none), strings.Contains(err.Error(), "passphrase"):
		return errs.New(errs.Invalid, "the backup is encrypted with a different passphrase or key").WithField("passphrase").WithHint("use the passphrase or key that was used to create the backup")
	case strings.Contains(err.Error(), "header"):
		return errs.New(errs.Invalid, "the file is not a Kontiki backup: %w", err).WithHint("create a backup with kontiki backup")
	}
	return damaged(err)
}
