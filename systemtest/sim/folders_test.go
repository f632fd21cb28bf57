package sim

import (
	"context"
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
)

// filesCopy is a node's copy of a shared source folder. Containers do not change it, so nothing goes to the trash.
type filesCopy struct {
	engine.FilesCopy
	node    string
	checked bool // SaveFolder was called since a container last mounted it
}

// mountFiles creates the copies that a new container mounts.
func (e nodeEngine) mountFiles(d *fsm.Deployment) {
	for _, owner := range d.Spec.SharedFiles() {
		if c := e.filesCopy(owner); c != nil {
			c.checked = false
			continue
		}
		e.copies = append(e.copies, &filesCopy{node: e.n.id,
			ID: owner, Project: d.Project, Owner: owner, Index: d.CreateIndex, Folders: d.SavedFoldersOf(owner)})
	}
}

func (e nodeEngine) filesCopy(owner string) *filesCopy {
	for _, c := range e.copies {
		if c.node == e.n.id && c.Owner == owner {
			return c
		}
	}
	return nil
}

func (e *engines) isMounted(f *filesCopy) bool {
	return slices.ContainsFunc(e.containers, func(c *container) bool { return c.node == f.node && c.d.UsesFiles(f.Owner) })
}

func (e nodeEngine) UnusedFilesCopies(ctx context.Context, _ string) (out []engine.FilesCopy, err error) {
	err = e.do(ctx, func() error {
		for _, c := range e.copies {
			if c.node == e.n.id && !e.isMounted(c) {
				out = append(out, c.FilesCopy)
			}
		}
		return nil
	})
	return out, err
}

func (e nodeEngine) SaveFolder(ctx context.Context, f engine.FilesCopy, _ int, _ fsm.SavedFolder) (saved, exists bool, err error) {
	err = e.do(ctx, func() error {
		if c := e.filesCopy(f.Owner); c != nil {
			c.checked, exists = true, true
		}
		return nil
	})
	return false, exists, err
}

func (e nodeEngine) RemoveFilesCopy(ctx context.Context, f engine.FilesCopy) error {
	return e.do(ctx, func() error {
		c := e.filesCopy(f.Owner)
		switch {
		case c == nil:
			return nil
		case e.isMounted(c):
			return errs.New(errs.Unavailable, "the volume is in use")
		case len(c.Folders) > 0 && !c.checked:
			e.w.fatalf("%s removes the shared folder %s without saving its changes", c.node, c.Owner)
		}
		e.w.book.logEvent("%s removes its copy of the shared folder %s", c.node, c.Owner)
		e.w.tally.count("shared folders released")
		e.copies = slices.DeleteFunc(e.copies, func(o *filesCopy) bool { return o == c })
		return nil
	})
}

// foldersAsCommitted describes a shared folder that is left behind, or is split outside a preview, or returns "".
func (w *world) foldersAsCommitted() string {
	e, s := w.engines, w.nodes[0].fsm.State()
	e.mu.Lock()
	defer e.mu.Unlock()
	for i, c := range e.copies {
		if !s.FilesInUse(c.Project, c.Owner, c.node) {
			return fmt.Sprintf("the shared folder %s is left on %s", c.Owner, c.node)
		}
		if j := slices.IndexFunc(e.copies, func(o *filesCopy) bool { return o.Owner == c.Owner }); j != i && len(c.Folders) > 0 {
			return fmt.Sprintf("the shared folder %s is on both %s and %s", c.Owner, e.copies[j].node, c.node)
		}
	}
	return ""
}
