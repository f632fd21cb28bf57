// Package store keeps backups in a folder or in an S3-compatible store. A file is there whole or not at all: what is half written has
// another name, or none, and is removed. Of many calls at the same time none may be for the same file.
package store

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"net/http"
	"os"
	"strings"

	"kontiki/errs"
)

// Place says where backups are kept.
type Place struct {
	To string // a folder, or s3://<bucket>/<prefix>
	// Known are names of files that were written to this folder from here. When there are some and the folder has none of them, it is
	// not the folder that it was: a share is not mounted, maybe.
	Known []string
	// Others are names of files that other nodes wrote to this folder. A node without Known files must find one of them, unless
	// the folder is marked as local: otherwise it cannot tell a new folder from an unmounted share.
	Others []string
	// Alive is called while a file is read back; it may be nil.
	Alive func()
	// Of an S3 service.
	Endpoint          string // URL
	AccessKey, Secret string
}

// File is what was written.
type File struct {
	Size   int64
	Digest string // sha256:…
}

// Store keeps files by name. Errors say what to do about them.
type Store interface {
	// Put writes a file of about the expected size, reads it back and gives it its name; there is no such file after an error. write is
	// called once.
	Put(ctx context.Context, name string, expected int64, write func(io.Writer) error) (File, error)
	// Remove removes a file, and what is left of one that was never whole. It is no error when there is none.
	Remove(ctx context.Context, name string) error
}

// Open gives the store at a place. It does not ask whether that is there.
func Open(p Place) (Store, error) {
	if rest, is := strings.CutPrefix(p.To, "s3://"); is {
		bucket, prefix, _ := strings.Cut(strings.TrimSuffix(rest, "/"), "/")
		if prefix != "" {
			prefix += "/"
		}
		return openBucket(p, bucket, prefix)
	}
	return &folder{dir: p.To, known: p.Known, others: p.Others, alive: p.Alive, sync: (*os.File).Sync}, nil
}

// counted counts and sums up what goes through it.
type counted struct {
	w   io.Writer
	sum hash.Hash
	n   int64
}

func counting(w io.Writer) *counted { return &counted{w: w, sum: sha256.New()} }

func (c *counted) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.sum.Write(b[:n])
	c.n += int64(n)
	return n, err
}

func (c *counted) file() File {
	return File{Size: c.n, Digest: "sha256:" + hex.EncodeToString(c.sum.Sum(nil))}
}

// same reads a file back and compares it with what was written.
func same(ctx context.Context, r io.Reader, alive func(), written File, where string) error {
	back := counting(io.Discard)
	if _, err := io.Copy(back, &reading{ctx, r, alive}); err != nil {
		return fmt.Errorf("read %s back: %w", where, err)
	}
	if got := back.file(); got != written {
		return errs.New(errs.Digest, "%s has %d bytes with the digest %s, and %d bytes with %s were written", where, got.Size, got.Digest, written.Size, written.Digest).
			WithHint("the disk or the network there changes data: look at it, or have backups go elsewhere: kontiki settings set backup_to=…")
	}
	return nil
}

// reading reads until its context ends.
type reading struct {
	ctx   context.Context
	r     io.Reader
	alive func()
}

func (c *reading) Read(b []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	if c.alive != nil {
		c.alive()
	}
	return c.r.Read(b)
}

// transport is what talks to S3 services: as http.DefaultTransport, and with none of its connections.
func transport() *http.Transport { return http.DefaultTransport.(*http.Transport).Clone() }
