// Package backup is the form of a backup: one file with the state of a cluster at one log index, what its deployments are made of, and the
// keys without which neither is of any use. It is encrypted with age, for a passphrase or for public keys.
//
// Inside it is a tar archive. It begins with manifest.json, which says what else is in it; then come the state as the state machine writes
// a snapshot, the keys, and the blobs by their digests. A file that is cut off, damaged or has less in it than it says is never taken for a
// whole one.
//
// Nothing here keeps state: everything may be called at the same time.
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

	"kontiki/errs"
	"kontiki/fsm"
)

// Format is the number of this form. A backup without the data of volumes has the number 1, as those of versions that knew no other.
const (
	Format      = 2
	formatPlain = 1
)

// Manifest says what a backup has.
type Manifest struct {
	Format    int       `json:"format"`
	Cluster   string    `json:"cluster"` // ID
	CreatedAt fsm.Time  `json:"created_at"`
	Version   string    `json:"version"` // of the node that made it
	Level     fsm.Level `json:"level"`
	Index     uint64    `json:"index"` // of the log, up to which everything is in it
	Term      uint64    `json:"term"`
	Nodes     []string  `json:"nodes"`
	Projects  int       `json:"projects"`
	// StateOnly says that there are no blobs in it: what is deployed has to be deployed again.
	StateOnly bool   `json:"state_only,omitempty"`
	Blobs     []Blob `json:"blobs,omitempty"`
	// Missing are digests of blobs that no node could give: those deployments have to be made again.
	Missing []string `json:"missing,omitempty"`
	// Volumes are those that the cluster has. Their data are in it if Data has them.
	Volumes []Volume     `json:"volumes,omitempty"`
	Data    []VolumeData `json:"volume_data,omitempty"`
	// DataMissing says of which volumes the data could not be had, and why.
	DataMissing []string `json:"volume_data_missing,omitempty"`
}

// Blob is content that deployments are made of.
type Blob struct {
	Digest string `json:"digest"`
	Size   int64  `json:"size"` // bytes
}

// Volume is data of a project on a node.
type Volume struct {
	Project string   `json:"project"`
	Path    string   `json:"path"`
	Nodes   []string `json:"nodes"`
}

// VolumeData are the data that a project has in its volumes on one node, as the package volume packs them.
type VolumeData struct {
	Project string   `json:"project"`
	Node    string   `json:"node"`
	Names   []string `json:"names"`
	Digest  string   `json:"digest"`
	Size    int64    `json:"size"` // bytes
}

// Has reports whether the data of a volume are in the backup, of all nodes that had them.
func (m Manifest) Has(v Volume) bool {
	for _, node := range v.Nodes {
		if !slices.ContainsFunc(m.Data, func(d VolumeData) bool { return d.Project == v.Project && d.Node == node }) {
			return false
		}
	}
	return len(v.Nodes) > 0 && len(m.Data) > 0
}

// Incomplete reports whether requested content could not be read. Content left out on purpose does not count.
func (m Manifest) Incomplete() bool { return len(m.Missing)+len(m.DataMissing) > 0 }

// Keys are what the cluster's trust and its sealed values hang on.
type Keys struct {
	CACert  []byte            `json:"ca_cert"` // PEM
	CAKey   []byte            `json:"ca_key"`  // PEM
	Secrets map[string][]byte `json:"secrets"` // by ID
}

// The names within the archive.
const (
	nameManifest = "manifest.json"
	nameState    = "state"
	nameKeys     = "keys.json"
	blobsDir     = "blobs/"
	volumesDir   = "volumes/"
)

const mostJSON = 64 << 20

// Content is what goes into a backup.
type Content struct {
	Manifest
	Keys      Keys
	State     io.WriterTo // a snapshot of the state machine, of StateSize bytes
	StateSize int64
	// Blob opens a blob of the manifest, and the data of volumes as one.
	Blob func(Blob) (io.ReadCloser, error)
}

// Write writes a backup. After an error what was written is of no use, and Read refuses it.
func Write(w io.Writer, to []age.Recipient, c Content) error {
	sealed, err := age.Encrypt(w, to...)
	if err != nil {
		return fmt.Errorf("encrypt the backup: %w", err)
	}
	t := &writer{tar: tar.NewWriter(sealed), at: c.CreatedAt.Std()}
	if c.Format = formatPlain; len(c.Data) > 0 {
		c.Format = Format
	}
	t.json(nameManifest, c.Manifest)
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
	return errors.Join(t.tar.Close(), sealed.Close()) // the end by which a whole one is known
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
		t.err = errs.New(errs.Digest, "blob %s has the content of %s", b.Digest, got).WithHint("its node replaces it by itself: kontiki repairs; then make the backup again")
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
		err = errors.New("nothing more comes")
	}
	if err != nil {
		t.err = fmt.Errorf("write %s: after %d of %d bytes: %w", name, n, size, err)
	}
}

// Visitor gets the parts of a backup, in their order. Nil functions pass over their part.
type Visitor struct {
	Manifest func(Manifest) error // comes first
	Keys     func(Keys) error
	State    func(r io.Reader) error
	Blob     func(b Blob, r io.Reader) error
	Data     func(d VolumeData, r io.Reader) error
}

// Read reads a backup to its end and verifies it. What a visitor got counts only when Read returns without an error: of code StateCorrupt
// for a file that is damaged or cut off, Invalid for what is no backup, or is one for another passphrase or key.
func Read(r io.Reader, with []age.Identity, v Visitor) (Manifest, error) {
	var m Manifest
	plain, err := age.Decrypt(r, with...)
	if err != nil {
		return m, opened(err)
	}
	in := tar.NewReader(plain)
	if err := readJSON(in, nameManifest, &m); err != nil {
		return m, err
	}
	if m.Format != Format && m.Format != formatPlain {
		return m, errs.New(errs.Invalid, "the backup has format %d, this version reads up to format %d", m.Format, Format).WithHint("restore it with the version that made it: %s", m.Version)
	}
	if v.Manifest != nil {
		if err := v.Manifest(m); err != nil {
			return m, err
		}
	}
	var keys Keys
	if err := readJSON(in, nameKeys, &keys); err != nil {
		return m, err
	}
	if v.Keys != nil {
		if err := v.Keys(keys); err != nil {
			return m, err
		}
	}
	if err := part(in, nameState, -1, func(r io.Reader) error {
		if v.State == nil {
			return nil
		}
		return v.State(r)
	}); err != nil {
		return m, err
	}
	for _, b := range m.Blobs {
		if err := part(in, blobsDir+b.Digest, b.Size, func(r io.Reader) error {
			return verified(b.Digest, r, func(r io.Reader) error { return visit(v.Blob, b, r) })
		}); err != nil {
			return m, err
		}
	}
	for _, d := range m.Data {
		if err := part(in, volumesDir+d.Digest, d.Size, func(r io.Reader) error {
			return verified(d.Digest, r, func(r io.Reader) error { return visit(v.Data, d, r) })
		}); err != nil {
			return m, err
		}
	}
	if _, err := in.Next(); !errors.Is(err, io.EOF) {
		return m, damaged(errors.New("more follows than it says"))
	}
	if _, err := io.Copy(io.Discard, plain); err != nil {
		return m, damaged(err)
	}
	return m, nil
}

// visit calls a visitor's function, if there is one.
func visit[T any](f func(T, io.Reader) error, of T, r io.Reader) error {
	if f == nil {
		return nil
	}
	return f(of, r)
}

// verified has a part visited, and compares its digest.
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
		return damaged(fmt.Errorf("%s has the content of %s", digest, got))
	}
	return nil
}

func digestOf(sum hash.Hash) string { return "sha256:" + hex.EncodeToString(sum.Sum(nil)) }

// part reads the next part, which has to have the name and, unless it is -1, the size.
func part(in *tar.Reader, name string, size int64, read func(io.Reader) error) error {
	h, err := in.Next()
	switch {
	case err != nil:
		return damaged(fmt.Errorf("it ends before %s: %w", name, err))
	case h.Name != name || size >= 0 && h.Size != size:
		return damaged(fmt.Errorf("%s of %d bytes is in the place of %s", errs.Clip(h.Name), h.Size, name))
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

// reader remembers an error of the backup itself: whoever reads it wraps that in errors of his own.
type reader struct {
	r   io.Reader
	err error
}

func (r *reader) Read(b []byte) (int, error) {
	n, err := r.r.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}

func readJSON(in *tar.Reader, name string, into any) error {
	return part(in, name, -1, func(r io.Reader) error {
		b, err := io.ReadAll(io.LimitReader(r, mostJSON))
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
	return errs.New(errs.StateCorrupt, "the backup is damaged or cut off: %w", err).WithHint("take another one; nothing was changed")
}

// opened says why a file cannot be decrypted.
func opened(err error) error {
	var none *age.NoIdentityMatchError
	switch {
	case errors.As(err, &none), strings.Contains(err.Error(), "passphrase"):
		return errs.New(errs.Invalid, "the backup is encrypted for another passphrase or key").WithField("passphrase").WithHint("give the passphrase or the key that it was made for")
	case strings.Contains(err.Error(), "header"):
		return errs.New(errs.Invalid, "the file is no backup of Kontiki: %w", err).WithHint("kontiki backup makes one")
	}
	return damaged(err)
}
