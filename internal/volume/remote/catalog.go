package remote

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup/store"
)

// catalog has everything that is needed to restore a project's snapshots without the state that lists them.
type catalog struct {
	Project   string               `json:"project"`
	Key       string               `json:"key"`           // the key of the snapshots, in hex
	Last      uint64               `json:"last_snapshot"` // the highest number that has been used
	Volumes   []fsm.VolumeRecord   `json:"volumes"`
	Snapshots []fsm.VolumeSnapshot `json:"snapshots"`
	// Generated has the passwords and keys that were generated for a template. The data requires them, and users rarely have a copy.
	Generated map[string]string `json:"generated,omitempty"`
}

const maxCatalog = 256 << 20 // bytes, enough for about 400,000 snapshots of one project

func catalogCipher(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("invalid encryption key for the snapshot catalog: %w", err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// sealCatalog returns the name and content of a new catalog. Catalogs are never overwritten, so neither a failed write nor
// a deposed leader can destroy the newest one. index is the log index of the state that it describes, and logID identifies
// that log; see fsm.FSM.LogID.
func sealCatalog(key, plain []byte, index uint64, logID string) (name string, sealed []byte, err error) {
	gcm, err := catalogCipher(key)
	if err != nil {
		return "", nil, err
	}
	return fmt.Sprintf("%s/%020d-%s-%s", catalogDir, index, fsm.NewID(), logID), gcm.Seal(nil, nil, plain, nil), nil
}

func decodeCatalog(key, sealed []byte) (c catalog, err error) {
	gcm, err := catalogCipher(key)
	if err != nil {
		return c, err
	}
	plain, err := gcm.Open(nil, nil, sealed, nil)
	if err != nil {
		return c, err
	}
	err = json.Unmarshal(plain, &c)
	return c, err
}

// listCatalogs returns the catalogs of a project's directory, oldest first. It ignores other objects.
func listCatalogs(ctx context.Context, dir directory) ([]store.Entry, error) {
	all, err := dir.sub(catalogDir).list(ctx)
	return slices.DeleteFunc(all, func(e store.Entry) bool { return e.Dir || catalogIndex(e) == 0 }), err
}

// catalogIndex returns the log index in a catalog's name, or 0 if e is not a catalog.
func catalogIndex(e store.Entry) uint64 {
	digits, _, _ := strings.Cut(e.Name, "-")
	index, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || len(digits) != 20 {
		return 0
	}
	return index
}

// catalogLogID returns the log ID in a catalog's name, or "" for the catalog of an earlier version.
func catalogLogID(e store.Entry) string {
	_, rest, _ := strings.Cut(e.Name, "-")
	_, id, _ := strings.Cut(rest, "-")
	return id
}

// allCatalogs returns the catalogs of all projects in a generation.
func allCatalogs(ctx context.Context, generation directory) (all []store.Entry, err error) {
	projects, err := generation.list(ctx)
	for _, p := range projects {
		catalogs, err := listCatalogs(ctx, generation.sub(p.Name))
		if err != nil {
			return nil, err
		}
		all = append(all, catalogs...)
	}
	return all, err
}

// writeTimes says when a generation was last written to. Neither time is reliable by itself.
type writeTimes struct {
	stored  time.Time // by the service's clock; copying the bucket resets it
	created time.Time // by a node's clock, which may have been wrong; never after stored
}

// lastWrite returns the latest times of a generation's catalogs.
func lastWrite(ctx context.Context, generation directory) (last writeTimes, err error) {
	catalogs, err := allCatalogs(ctx, generation)
	for _, c := range catalogs {
		created := c.Modified
		_, rest, _ := strings.Cut(c.Name, "-")
		id, _, _ := strings.Cut(rest, "-")
		if at := fsm.IDTime(id); at != 0 && at.Std().Before(created) {
			created = at.Std()
		}
		if c.Modified.After(last.stored) {
			last.stored = c.Modified
		}
		if created.After(last.created) {
			last.created = created
		}
	}
	return last, err
}

// readCatalog returns the newest catalog of a project's directory, or nil if there is none.
func readCatalog(ctx context.Context, dir directory, key []byte) (*catalog, error) {
	all, err := listCatalogs(ctx, dir)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	dir, name := dir.sub(catalogDir), all[len(all)-1].Name
	var sealed []byte
	err = dir.read(ctx, name, func(r io.Reader) (err error) {
		sealed, err = io.ReadAll(io.LimitReader(r, maxCatalog))
		return err
	})
	if err != nil {
		return nil, err
	}
	c, err := decodeCatalog(key, sealed)
	if err != nil {
		return nil, errs.New(errs.Digest, "the snapshot catalog %s/%s is damaged: %w", dir.url, name, err).
			WithHint("delete the damaged catalog file from the bucket; the previous catalog will then be used")
	}
	if catalogLogID(all[len(all)-1]) == "" {
		c.markRenumbered()
	}
	return &c, nil
}

// markRenumbered adds the marks that the catalog of an earlier version lacks.
func (c *catalog) markRenumbered() {
	var snapshots []*fsm.VolumeSnapshot
	for i := range c.Snapshots {
		snapshots = append(snapshots, &c.Snapshots[i])
	}
	for _, v := range fsm.OutOfOrder(snapshots, fsm.Now()) {
		v.Renumbered = true
	}
}

// deletion returns the marker of a deleted project's directory, or nil.
func deletion(ctx context.Context, dir directory) (*store.Entry, error) {
	entries, err := dir.list(ctx)
	if i := slices.IndexFunc(entries, func(e store.Entry) bool { return e.Name == deletedMarker }); i >= 0 {
		return &entries[i], nil
	}
	return nil, err
}
