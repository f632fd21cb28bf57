package sim

import (
	"bytes"
	"context"
	"io"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// backup is the shop's part of a cluster backup. The nodes read, stage and restore its data with their real code; only the
// encrypted file is left out.
type backup struct {
	definition []byte
	blobs      []string
	data       []backupData
	contents   map[string]contents // what each volume must have after a restore
}

type backupData struct {
	node    string
	names   []string
	archive []byte
}

// backUp reads the volumes through a random node. It discards the result if the volumes were replaced or reassigned meanwhile.
func (u *user) backUp(s *fsm.State, p *fsm.Project) bool {
	n, began := pick(u.rng, u.w.nodes...), fsm.Now()
	definition, err := s.ExportProject("shop")
	if err != nil || !n.running() || len(missingVolumes(p)) > 0 {
		return false
	}
	u.w.book.logStep("user: backup through %s", n.id)
	b := &backup{definition: definition.Encode(), contents: map[string]contents{}}
	for _, digest := range definition.Digests() { // a service that was carried over may use the files of an earlier source
		content, found := u.w.blob(digest)
		if !found {
			return false
		}
		b.blobs = append(b.blobs, content)
	}
	for _, r := range p.Volumes {
		if !slices.ContainsFunc(b.data, func(d backupData) bool { return d.node == r.Node }) {
			data, err := n.readVolumes(r.Node)
			if err != nil || !slices.Contains(data.names, r.Name) {
				return false
			}
			b.data = append(b.data, data)
		}
	}
	l := u.w.engines.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := l.state.Project("shop"); now == nil || !slices.Equal(now.Volumes, p.Volumes) || now.Restore.Active() || l.forkedAt >= began {
		return false
	}
	for _, r := range p.Volumes {
		b.contents[r.Name] = l.until(r.Name, began)
	}
	u.backup = b
	return true
}

// blob returns the content of a blob that is on any node's disk.
func (w *world) blob(digest string) (string, bool) {
	for _, n := range w.nodes {
		n.disk.mu.Lock()
		content, found := n.disk.blobs[digest]
		n.disk.mu.Unlock()
		if found {
			return string(content), true
		}
	}
	return "", false
}

// readVolumes reads the shop's volumes on another node or on this one.
func (n *node) readVolumes(from string) (data backupData, err error) {
	ctx, cancel := context.WithTimeout(n.ctx, 30*time.Second)
	defer cancel()
	r, names, err := n.volumes.Open(ctx, from, "shop", func() {})
	if err != nil {
		return data, err
	}
	defer r.Close()
	if data.archive, err = io.ReadAll(r); err == nil {
		data.node, data.names = from, names()
	}
	return data, err
}

// restoreBackup deletes the shop and restores it from the newest backup, as kontiki projects restore does.
func (u *user) restoreBackup(s *fsm.State, _ *fsm.Project) bool {
	b := u.backup
	if b == nil || !s.Has(feature.Recovery) || !u.submit(fsm.ProjectDelete{Name: "shop"}) {
		return false
	}
	for wait := 30; wait > 0 && u.w.latest().RemovingProject("shop") != ""; wait-- {
		time.Sleep(time.Second)
	}
	l := u.w.engines.ledger
	l.mu.Lock()
	l.backup = b.contents
	l.mu.Unlock()
	return u.write("import", func(n *node) (fsm.Body, error) { return n.stageBackup(b) }).Err == nil
}

// stageBackup stores a backup's data and sources, and returns the command that restores it.
func (n *node) stageBackup(b *backup) (fsm.Body, error) {
	body, err := fsm.DecodeProjectImport(b.definition)
	if err != nil {
		return nil, err
	}
	body.ID = fsm.NewID()
	for _, content := range b.blobs {
		held, err := n.upload(content)
		if err != nil {
			return nil, err
		}
		body.Blobs = append(body.Blobs, held)
	}
	for _, d := range b.data {
		kept, release, err := n.volumes.Staging.Stage(n.ctx, bytes.NewReader(d.archive), d.names)
		if err != nil {
			return nil, err
		}
		defer release() // the simulation does not prune the staged data
		kept.From = d.node
		body.Data = append(body.Data, kept)
	}
	return body, nil
}
