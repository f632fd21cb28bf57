package remote

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"io"
	"maps"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/blob"
	"kontiki/internal/secret"
	"kontiki/internal/volume/snapshot"
)

const (
	// sampleDays is the number of days over which all files are downloaded and verified once.
	sampleDays = 30
	maxRoot    = 64 << 20 // bytes
)

// pass synchronizes the snapshots of one project with S3 once.
type pass struct {
	*Uploader
	*progress
	project *fsm.Project
	dirs    map[string]*inventory // by URL
	failed  map[string]error      // the directories that cannot be listed, by URL
	source  string                // the node that supplied the last file
	stored  int                   // files that the pass has uploaded

	catalogOnly   bool // see updateCatalog
	keepsCatalogs bool // with catalogOnly: a check has used the request that would delete an old catalog
}

// inventory is the content of a project's directory.
type inventory struct {
	directory
	sizes map[string]int64      // by digest
	good  map[string]bool       // files that were just verified, or that a recorded snapshot uses
	roots map[string][]blob.Ref // shared with progress
	// archived has the files that a lifecycle rule has moved to a storage class that cannot be read.
	archived map[string]bool
}

// sync verifies a project's copies, uploads the snapshots that have none, and deletes what no snapshot uses.
func (u *Uploader) sync(ctx context.Context, project string, w *progress) error {
	s := u.Replica.State()
	p := &pass{Uploader: u, progress: w, project: s.Project(project), dirs: map[string]*inventory{}, failed: map[string]error{}}
	if w.contents != nil && len(w.contents.catalogs) > 0 {
		w.catalog = "" // the newest catalog has not been read back, and the one that has is about to be deleted
	}
	w.contents = nil
	if p.project == nil || p.project.SnapshotKey == nil {
		return nil
	}
	if time.Since(w.verified) >= verifyInterval { // also write the catalog again, in case it was damaged or deleted
		w.verified, w.sampling, w.catalog, w.roots, w.good = time.Now(), true, "", nil, nil
	}
	if w.good == nil {
		w.good = map[string]map[string]bool{}
	}
	var failed error // an unreadable copy, such as one at a former destination, must not hold up uploads
	known := w.roots
	w.roots = map[string][]blob.Ref{}
	for _, v := range s.VolumeSnapshots(project) {
		w.roots[v.Root] = known[v.Root]
		failed = cmp.Or(failed, p.verify(ctx, v))
	}
	w.sampling = w.sampling && failed != nil
	generation, err := u.checkGeneration(ctx, false)
	if err != nil {
		return err
	}
	if generation != "" {
		own, err := p.inventory(ctx, generation+"/"+projectDir(p.project))
		if err != nil {
			return err
		}
		if _, err := p.checkCatalogs(ctx, own); err != nil { // a new catalog would supersede a foreign one
			return err
		}
		if err := cmp.Or(p.uploadAll(ctx, own), p.collect(ctx, own)); err != nil {
			return err
		}
	}
	if failed == nil {
		w.synced, w.good = fingerprint(s, p.project), nil
	}
	return failed
}

// current returns the state and the project's snapshots. It fails if the project has been deleted.
func (p *pass) current() (*fsm.State, []*fsm.VolumeSnapshot, error) {
	s := p.Replica.State()
	if now := s.Project(p.project.Name); now == nil || now.CreateIndex != p.project.CreateIndex {
		return nil, nil, fsm.NotFound("project", p.project.Name)
	}
	return s, s.VolumeSnapshots(p.project.Name), nil
}

func (p *pass) inventory(ctx context.Context, url string) (*inventory, error) {
	if p.dirs[url] == nil && p.failed[url] == nil {
		p.dirs[url], p.failed[url] = p.listFiles(ctx, url)
	}
	return p.dirs[url], p.failed[url]
}

func (p *pass) listFiles(ctx context.Context, url string) (*inventory, error) {
	dir, err := p.open(ctx, url)
	if err != nil {
		return nil, err
	}
	files, err := dir.sub(filesDir).list(ctx)
	if err != nil {
		return nil, err
	}
	if p.good[url] == nil {
		p.good[url] = map[string]bool{}
	}
	in := &inventory{dir, map[string]int64{}, p.good[url], p.roots, map[string]bool{}}
	for _, f := range files {
		if digest := "sha256:" + f.Name; fsm.ValidDigest(digest) && !f.Dir {
			in.sizes[digest], in.archived[digest] = f.Size, f.Archived
		}
	}
	return in, nil
}

// lost reports whether err proves that a file is missing or damaged. Any other error says nothing about the file.
func lost(err error) bool {
	return errs.CodeOf(err) == errs.NotFound || errs.CodeOf(err) == errs.Digest
}

// copyVerified copies r to w, and returns errs.Digest if it does not have the digest.
func copyVerified(w io.Writer, r io.Reader, digest string) error {
	sum := sha256.New()
	if _, err := io.Copy(io.MultiWriter(w, sum), r); err != nil {
		return err
	}
	if fmt.Sprintf("sha256:%x", sum.Sum(nil)) != digest {
		return errs.New(errs.Digest, "the snapshot file %s is damaged", digest)
	}
	return nil
}

// readRoot returns the files of a snapshot, ending with its root.
func readRoot(r io.Reader, digest string) ([]blob.Ref, error) {
	var root bytes.Buffer
	if err := copyVerified(&root, io.LimitReader(r, maxRoot), digest); err != nil {
		return nil, err
	}
	files, err := snapshot.Files(root.Bytes())
	return append(files, blob.Ref{Digest: digest, Size: int64(root.Len())}), err
}

// files returns the files of a snapshot, according to its root in the directory.
func (in *inventory) files(ctx context.Context, root string) (files []blob.Ref, err error) {
	if files = in.roots[root]; files == nil {
		err = in.read(ctx, fileName(root), func(r io.Reader) (err error) {
			files, err = readRoot(r, root)
			return err
		})
	}
	if err == nil {
		in.roots[root] = files
	}
	return files, err
}

// check returns an error unless the directory has a file with the right size and, if deep is set, the right content.
func (in *inventory) check(ctx context.Context, f blob.Ref, deep bool) (err error) {
	if size, ok := in.sizes[f.Digest]; !ok || size != f.Size {
		return errs.New(errs.NotFound, "the snapshot file %s is missing or incomplete", f.Digest)
	}
	if in.archived[f.Digest] {
		return errs.New(errs.Conflict, "%s/%s has been archived and cannot be read", in.url, fileName(f.Digest)).
			WithHint("exclude the snapshots from the bucket's lifecycle rules, and move the archived objects back to a standard storage class")
	}
	if deep && !in.good[f.Digest] {
		if err = in.read(ctx, fileName(f.Digest), func(r io.Reader) error { return copyVerified(io.Discard, r, f.Digest) }); lost(err) {
			in.sizes[f.Digest] = -1 // do not download it again for each snapshot that uses it
		}
	}
	in.good[f.Digest] = err == nil
	return err
}

// check is inventory.check. After a download it lets other projects have a turn.
func (p *pass) check(ctx context.Context, in *inventory, f blob.Ref, deep bool) error {
	known := in.good[f.Digest]
	err := in.check(ctx, f, deep)
	if err == nil && deep && !known && p.yield != nil {
		p.yield()
	}
	return err
}

// sampled reports whether the file's content is verified on the given day.
func sampled(digest string, day time.Time) bool {
	h := fnv.New32a()
	h.Write([]byte(digest))
	return int64(h.Sum32()%sampleDays) == day.Unix()/(24*60*60)%sampleDays
}

// verify withdraws the S3 copy of a snapshot if it is incomplete or damaged.
func (p *pass) verify(ctx context.Context, v *fsm.VolumeSnapshot) error {
	if v.S3 == "" {
		return nil
	}
	in, err := p.inventory(ctx, v.S3)
	if err != nil {
		return err
	}
	files, err := in.files(ctx, v.Root)
	for i := 0; err == nil && i < len(files); i++ {
		f := files[i]
		size, listed := in.sizes[f.Digest]
		suspect := !listed || size >= 0 && size != f.Size
		if suspect { // a listing may be incomplete or outdated, so only reading the file proves that it is lost
			in.sizes[f.Digest], in.good[f.Digest] = f.Size, false
		}
		err = p.check(ctx, in, f, suspect || p.sampling && sampled(f.Digest, time.Now()))
		if suspect && err != nil && !lost(err) { // it is still unconfirmed for the next snapshot
			in.sizes[f.Digest] = size
		}
	}
	if !lost(err) {
		return err
	}
	p.Logger.Warn("the copy of a snapshot in S3 is lost", "project", v.Project, "snapshot", v.Number, "error", err)
	return p.commit(ctx, fsm.SnapshotS3Copy{Ref: v.Ref()})
}

// uploadAll uploads the snapshots that the directory lacks, the newest first, apart from progress.resume. One that fails without progress does not hold up the others.
// It returns early if a newer snapshot has appeared, which the next pass uploads first. Otherwise, garbage collection and
// verification would never run while snapshots are created faster than they are uploaded.
func (p *pass) uploadAll(ctx context.Context, own *inventory) (failed error) {
	var first uint64
	for tried := map[uint64]bool{}; ctx.Err() == nil; {
		s, all, err := p.current()
		slices.Reverse(all)
		due := slices.DeleteFunc(all, func(v *fsm.VolumeSnapshot) bool {
			_, started := own.sizes[v.Root]
			return v.Status != fsm.SnapshotComplete || v.S3 == own.url || tried[v.Number] || s.InTransit(v) || len(v.Copies) == 0 && !started
		})
		i := max(0, slices.IndexFunc(due, func(v *fsm.VolumeSnapshot) bool { return v.Number == p.resume }))
		if p.resume = 0; len(due) == 0 || first != 0 && due[i].Number > first || s.S3Project() == p.project.Name {
			return cmp.Or(failed, err)
		}
		v := due[i]
		tried[v.Number], first = true, cmp.Or(first, v.Number)
		err = p.upload(ctx, own, v)
		now := p.Replica.State().VolumeSnapshot(v.Project, v.Number)
		if err != nil && now != nil && (len(now.Copies) > 0 || !lost(err)) { // a snapshot that is gone or lost everywhere is not a failure
			failed = cmp.Or(failed, fmt.Errorf("failed to upload snapshot %d: %w", v.Number, err))
			if v.Number == first && p.stored > 0 && !lost(err) {
				p.resume = v.Number
				return failed
			}
			for _, newer := range p.Replica.State().VolumeSnapshots(v.Project) { // or slow failures would never end the pass
				tried[newer.Number] = tried[newer.Number] || newer.Number > v.Number
			}
		}
	}
	return ctx.Err()
}

// upload stores the files of a snapshot, and records it.
func (p *pass) upload(ctx context.Context, own *inventory, v *fsm.VolumeSnapshot) error {
	files, err := p.filesOf(ctx, own, v)
	if err != nil {
		return err
	}
	for _, f := range files {
		if err = p.check(ctx, own, f, true); lost(err) || own.archived[f.Digest] {
			err = p.uploadFile(ctx, own, v, f)
		}
		if err != nil {
			return err
		}
	}
	return p.record(ctx, own, v)
}

// record adds a snapshot whose files are stored to the catalog, and then records the copy in the state.
func (p *pass) record(ctx context.Context, own *inventory, v *fsm.VolumeSnapshot) error {
	if err := p.publish(ctx, own, v); err != nil {
		return err
	}
	if err := fault.Point("snapshot.s3.report.before"); err != nil {
		return err
	}
	return p.commit(ctx, fsm.SnapshotS3Copy{Ref: v.Ref(), S3: own.url})
}

func (p *pass) uploadFile(ctx context.Context, own *inventory, v *fsm.VolumeSnapshot, f blob.Ref) error {
	err := p.fromNodes(v, func(node string) error {
		return own.put(ctx, fileName(f.Digest), f.Size, func(ctx context.Context, w io.Writer) error {
			return p.readFile(ctx, node, f.Digest, func(r io.Reader) error { return copyVerified(w, io.LimitReader(r, f.Size), f.Digest) })
		})
	})
	if err != nil {
		return err
	}
	own.sizes[f.Digest], own.good[f.Digest], own.archived[f.Digest] = f.Size, true, false
	p.stored++
	if p.yield != nil {
		p.yield()
	}
	return fault.Point("snapshot.s3.upload.after")
}

// filesOf returns the files of a snapshot, according to its root in the directory or on a node.
func (p *pass) filesOf(ctx context.Context, own *inventory, v *fsm.VolumeSnapshot) ([]blob.Ref, error) {
	files, err := own.files(ctx, v.Root)
	if lost(err) || err != nil && own.archived[v.Root] {
		err = p.fromNodes(v, func(node string) error {
			ctx, cancel := context.WithTimeout(ctx, requestTimeout)
			defer cancel()
			return p.readFile(ctx, node, v.Root, func(r io.Reader) (err error) {
				files, err = readRoot(r, v.Root)
				return err
			})
		})
	}
	return files, err
}

// fromNodes calls f for each node that has a copy of a snapshot, until it succeeds. It begins with the last one that succeeded, or
// this node, so that a stalled node does not delay every file. It then tries the other ready nodes, because a copy that was withdrawn
// may have the file that S3 lacks.
func (p *pass) fromNodes(v *fsm.VolumeSnapshot, f func(node string) error) (err error) {
	s, nodes := p.Replica.State(), slices.Clone(v.Copies)
	if i := slices.Index(nodes, cmp.Or(p.source, p.Node)); i > 0 {
		nodes[0], nodes[i] = nodes[i], nodes[0]
	}
	err = errs.New(errs.NotFound, "no reachable node has a copy")
	for _, id := range nodes {
		if n := s.Node(id); n != nil && n.State != fsm.NodeLost {
			if err = f(id); err == nil {
				p.source = id
				return nil
			}
		}
	}
	for n := range s.Nodes() {
		if n.State == fsm.NodeAway && slices.Contains(v.Damaged, n.ID) && lost(err) {
			err = errs.New(errs.Unavailable, "node %s has part of the snapshot, and is away", n.ID)
		}
		if n.State != fsm.NodeReady || slices.Contains(nodes, n.ID) {
			continue
		}
		if other := f(n.ID); other == nil {
			return nil
		} else if lost(err) && !lost(other) { // the file is not certain to be lost, so the pass must be repeated
			err = other
		}
	}
	return err
}

func (p *pass) readFile(ctx context.Context, node, digest string, read func(io.Reader) error) error {
	r, err := p.OpenFile(ctx, node, digest)
	if err != nil {
		return err
	}
	defer r.Close()
	return read(r)
}

// publish writes the catalog if it has changed. uploaded, if not nil, is a snapshot whose copy is not recorded yet.
func (p *pass) publish(ctx context.Context, own *inventory, uploaded *fsm.VolumeSnapshot) (err error) {
	s, all, err := p.current()
	if err != nil {
		return err
	}
	project := s.Project(p.project.Name)
	c := catalog{Project: project.Name, Last: project.LastSnapshot}
	if c.Key, err = p.Secrets.OpenSecret(ctx, secret.ScopeSnapshots(c.Project), *project.SnapshotKey); err != nil {
		return err
	}
	generated := maps.Clone(project.Env)
	maps.DeleteFunc(generated, func(name string, _ fsm.Sealed) bool { kind, _ := fsm.GeneratedVariable(name); return kind == "" })
	if c.Generated, err = p.Secrets.Env(ctx, generated); err != nil {
		return err
	}
	for _, r := range project.Volumes {
		c.Volumes = append(c.Volumes, fsm.VolumeRecord{Name: r.Name, Node: r.Node, Path: r.Path})
	}
	for _, v := range all {
		entry := *v
		if v.S3 == own.url || uploaded != nil && v.Number == uploaded.Number {
			entry.S3 = "" // the catalog's own directory
		} else if v.S3 == "" {
			continue
		}
		entry.Copies, entry.Indexes = nil, fsm.Indexes{}
		c.Snapshots = append(c.Snapshots, entry)
	}
	plain, err := json.Marshal(c)
	written := fmt.Sprint(s.S3Endpoint(), own.url, sha256.Sum256(plain))
	if err != nil || written == p.catalog {
		return err
	}
	key, err := p.Key.Project(c.Project)
	if err != nil {
		return err
	}
	if err := fault.Point("snapshot.s3.catalog.before"); err != nil {
		return err
	}
	name, sealed, err := sealCatalog(key, plain, s.Index, p.Replica.LogID())
	if err != nil {
		return err
	}
	p.catalog = "" // a write that fails may still take effect
	if p.catalogOnly {
		err = p.contents.rotate(ctx, own.directory, name, sealed, p.keepsCatalogs)
	} else {
		err = own.putBytes(ctx, name, sealed)
	}
	if err == nil {
		p.catalog = written
	}
	return err
}
