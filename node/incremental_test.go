package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/blob/chunk"
	"kontiki/internal/upload"
)

// largeSiteSize is the size in bytes of the files that deployLargeSite does not change.
const largeSiteSize = 2 << 20

// deployLargeSite deploys a fresh copy of a folder as the CLI does, and returns the size of each upload. The
// files' times depend on the page.
func deployLargeSite(t *testing.T, c *client.Client, project, page string) (d fsm.Deployment, uploads []int64) {
	t.Helper()
	dir, random, file := t.TempDir(), rand.NewChaCha8([32]byte{}), make([]byte, largeSiteSize/64)
	err := os.WriteFile(filepath.Join(dir, "index.html"), []byte("index.html "+page), 0o644)
	modified := time.Now().Add(-time.Duration(len(page)) * time.Hour)
	for i := range 64 {
		_, _ = random.Read(file) // never fails
		name := filepath.Join(dir, fmt.Sprintf("%d.bin", i))
		err = errors.Join(err, os.WriteFile(name, file, 0o644), os.Chtimes(name, modified, modified))
	}
	content := upload.Content{Path: dir}
	if err := errors.Join(err, content.Scan(nil)); err != nil {
		t.Fatal(err)
	}
	sizes := make(chan int64, 8)
	d, err = content.Send(t.Context(), c, project, api.Deploy{Create: true}, func(p upload.Progress) {
		if !p.Packing && p.Done == p.Total {
			sizes <- p.Total
		}
	})
	if err == nil {
		err = c.Follow(t.Context(), d.ID, 0, func(api.Event) error { return nil })
	}
	if err != nil {
		t.Fatal(err)
	}
	for len(sizes) > 0 {
		if size := <-sizes; len(uploads) == 0 || size != uploads[len(uploads)-1] {
			uploads = append(uploads, size)
		}
	}
	return d, uploads
}

func TestIncrementalUploadLimit(t *testing.T) {
	t.Parallel()
	cfg, created := initNode(t, "n1")
	cfg.MaxUpload = largeSiteSize
	n := start(t, cfg)
	admin := dial(t, created.Token, n)
	deploy(t, admin, "shop", "one")

	// A small delta can describe a large archive by repeating a chunk.
	var delta bytes.Buffer
	w, sent := chunk.NewWriter(&delta), chunk.Set{}
	split := chunk.NewSplitter(func(c chunk.Chunk) error {
		if sent[c.Sum] {
			c.Data = nil
		}
		sent[c.Sum] = true
		return w.Write(c)
	})
	text := bytes.Repeat([]byte("a"), 2*largeSiteSize)
	_, err := split.Write(text)
	if err := errors.Join(err, split.Close(), w.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.DeployDelta(t.Context(), client.Upload{Project: "shop", Archive: bytes.NewReader(delta.Bytes())}, 0); errs.CodeOf(err) != errs.TooLarge {
		t.Errorf("a delta of %d bytes for %d bytes: %v", delta.Len(), len(text), err)
	}

	// A folder that is within the limit only when compressed is still accepted.
	for _, size := range []int{len(text), largeSiteSize} {
		content := upload.Content{Path: t.TempDir()}
		if err := errors.Join(os.WriteFile(filepath.Join(content.Path, "index.html"), text[:size], 0o644), content.Scan(nil)); err != nil {
			t.Fatal(err)
		}
		if _, err := content.Send(t.Context(), admin, "shop", api.Deploy{}, func(upload.Progress) {}); err != nil {
			t.Errorf("a folder of %d bytes: %v", size, err)
		}
	}
}

func TestIncrementalUpload(t *testing.T) {
	t.Parallel()
	cfg, created := initNode(t, "n1")
	first := start(t, cfg)
	admin := dial(t, created.Token, first)
	second := join(t, admin, first, "n2")
	limitedTo := func(project string) *client.Client {
		token, err := admin.CreateToken(t.Context(), api.TokenCreate{Name: project, Role: "deployer", Projects: []string{project}, Actions: []string{api.ActionDeploy}})
		if err != nil {
			t.Fatal(err)
		}
		return dial(t, token.Secret, second)
	}
	deploy(t, admin, "blog", "blog")
	// A node can serve a release by relaying before it has the files, so wait for the files themselves.
	unchangedFile := func(n *started, d fsm.Deployment) (info os.FileInfo) {
		await(t, "the release on "+n.ID(), func() (err error) {
			info, err = os.Stat(filepath.Join(n.cfg.DataDir, "static/shop/releases", d.ID, "1.bin"))
			return err
		})
		return info
	}
	one, _ := deployLargeSite(t, admin, "shop", "one")
	before := map[*started]os.FileInfo{first: unchangedFile(first, one), second: unchangedFile(second, one)}
	shop, blog := limitedTo("shop"), limitedTo("blog")
	two, uploads := deployLargeSite(t, shop, "shop", "second")
	if len(uploads) != 1 || uploads[0] > chunk.MaxSize {
		t.Errorf("a small change took uploads of %v bytes", uploads)
	}
	for _, n := range []*started{first, second} {
		await(t, "the change to be served", func() error { return wantPage(n, "shop", "second") })
		if !os.SameFile(before[n], unchangedFile(n, two)) {
			t.Errorf("node %s does not share an unchanged file between releases", n.ID())
		}
	}

	// Another project can neither list nor use these chunks.
	if _, err := blog.Chunks(t.Context(), "shop"); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("listing another project's chunks: %v", err)
	}
	var known chunk.Chunk
	archive, err := second.blobs.Open(two.Source.Digest)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	var delta bytes.Buffer
	w := chunk.NewWriter(&delta)
	split := chunk.NewSplitter(func(c chunk.Chunk) error {
		known, c.Data = c, nil
		return w.Write(c)
	})
	_, err = io.Copy(split, archive)
	if err := errors.Join(err, split.Close(), w.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := blog.DeployDelta(t.Context(), client.Upload{Project: "blog", Archive: bytes.NewReader(delta.Bytes())}, 0); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("using another project's chunks: %v", err)
	}

	// After damage to a chunk, the CLI sends everything, which repairs the earlier archive too.
	if err := os.Truncate(filepath.Join(second.cfg.DataDir, "blobs", "chunks", known.Sum.String()), 1); err != nil {
		t.Fatal(err)
	}
	if _, uploads = deployLargeSite(t, shop, "shop", "second"); len(uploads) != 2 || uploads[1] < largeSiteSize {
		t.Errorf("uploads of %v bytes after damage", uploads)
	}
	if err := second.blobs.Verify(t.Context(), two.Source.Digest, nil); err != nil {
		t.Error(err)
	}

	var file bytes.Buffer
	if _, _, err := admin.Backup(t.Context(), api.Backup{Passphrase: passphrase}, &file); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(first.stop(), second.stop()); err != nil {
		t.Fatal(err)
	}
	next := config(filepath.Join(t.TempDir(), "n3"))
	if m, err := restoreInto(t, saved(file.Bytes()), next, "n3"); err != nil || m.Incomplete() {
		t.Fatalf("restored %+v: %v", m, err)
	}
	third := start(t, next)
	await(t, "the restored site", func() error { return wantPage(third, "shop", "second") })
	if _, uploads = deployLargeSite(t, dial(t, created.Token, third), "shop", "restored"); len(uploads) != 1 || uploads[0] > chunk.MaxSize {
		t.Errorf("a small change after the restore took uploads of %v bytes", uploads)
	}
}
