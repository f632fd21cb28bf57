package agent

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/feature"
	"kontiki/internal/engine"
)

// sweepFiles releases the copies of source files that workloads have left on this node. Retiring a container does not always do
// that: a service that is stopped for a volume move keeps its copy, because the move may fail, and is not retired here again.
func (a *Agent) sweepFiles(ctx context.Context, s *fsm.State) {
	if !s.Has(feature.SourceFolders) || !a.hasEngine() {
		return
	}
	for d := range s.DeploymentsIn(fsm.StatusActive) {
		for _, owner := range keptCopies(d) {
			if d.Serves(a.cfg.Node) || a.filesInUse(s, d.Project, owner) {
				continue
			}
			a.start(ctx, jobKey{kind: jobFiles, id: d.Project + "/" + owner}, func(needed context.Context) {
				a.releaseLeftFiles(ctx, needed, d)
				<-needed.Done() // keeps the job from running again until the copy has been in use
			})
		}
	}
	for d := range s.DeploymentsSince(a.filesSeen) {
		// A deployment that fails may have been the last to need a copy on a node where it never ran.
		if a.filesSeen = d.ModifyIndex; (d.Status == fsm.StatusSuperseded || d.Status.InVain()) && len(keptCopies(d)) > 0 {
			a.start(ctx, jobKey{kind: jobOldFiles, id: d.ID}, func(ctx context.Context) { a.releaseLeftFiles(ctx, ctx, d) })
		}
	}
}

// keptCopies returns the owners of the copies of source files that outlive d's container.
func keptCopies(d *fsm.Deployment) []string {
	owners := d.Spec.SharedFiles()
	if len(d.Spec.WritableFolders()) > 0 {
		owners = append(owners, d.FilesOwner())
	}
	return owners
}

// releaseLeftFiles retries releaseFiles until needed is done. That does not interrupt an attempt.
func (a *Agent) releaseLeftFiles(ctx, needed context.Context, d *fsm.Deployment) {
	a.persist(needed, "release the mounted files of project "+d.Project, func() error {
		unlock, err := a.locks.Shared(ctx, d.Project, a.drains)
		if err != nil {
			return err
		}
		defer unlock()
		return a.releaseFiles(ctx, d.Project, d)
	})
}

// filesInUse is like fsm.State.FilesInUse, but also counts the workloads that are moving to this node.
func (a *Agent) filesInUse(s *fsm.State, project, owner string) bool {
	for r := range s.PendingRepairs(a.cfg.Node) {
		if d := s.Deployment(r.Deployment); r.Kind == fsm.RepairPlace && r.Project == project && d != nil && d.Live() && d.UsesFiles(owner) {
			return true
		}
	}
	return s.FilesInUse(project, owner, a.cfg.Node)
}

// releaseFiles removes copies of mounted source files that no workload needs any more: that of d or, if d is nil or collected,
// all of the project's. A copy that cannot be saved, for example for lack of space, thus does not keep other services from
// stopping. Folders that a service has changed are moved to the trash first.
func (a *Agent) releaseFiles(ctx context.Context, project string, d *fsm.Deployment) error {
	copies, err := a.cfg.Apps.Containers.UnusedFilesCopies(ctx, project)
	if err != nil {
		return fmt.Errorf("failed to list the mounted files of project %s: %w", project, err)
	}
	for _, c := range copies {
		if d == nil || d.Collected || d.UsesFiles(c.Owner) {
			err = errors.Join(err, a.releaseCopy(ctx, c))
		}
	}
	return err
}

func filesLock(owner string) string { return "files " + owner }

// withCopies calls start, which starts a container of d, while none of its kept copies is being released. The container could
// otherwise write to a copy between its saving and its removal.
func (a *Agent) withCopies(ctx context.Context, d *fsm.Deployment, start func() error) error {
	for _, owner := range keptCopies(d) {
		release, err := a.starts.Shared(ctx, filesLock(owner), nil)
		if err != nil {
			return err
		}
		defer release()
	}
	return start()
}

func (a *Agent) releaseCopy(ctx context.Context, c engine.FilesCopy) error {
	release, err := a.starts.Exclusive(ctx, filesLock(c.Owner), nil)
	if err != nil {
		return err
	}
	defer release()
	s := a.cfg.Replica.State()
	if a.filesInUse(s, c.Project, c.Owner) {
		return nil
	}
	// An outdated start may have held the lock. Retiring its container releases the copy.
	unused, err := a.cfg.Apps.Containers.UnusedFilesCopies(ctx, c.Project)
	if err != nil || !slices.ContainsFunc(unused, func(o engine.FilesCopy) bool { return o.ID == c.ID }) {
		return err
	}
	for w := range s.WorkloadsOf(c.Project) {
		if c.Folders == nil && w.FilesOwner() == c.Owner { // an earlier version created the copy
			c.Folders, c.Index = w.SavedFolders(), w.CreateIndex
		}
	}
	if s.Has(feature.SourceFolders) {
		if err := a.trashFolders(ctx, c); err != nil {
			return fmt.Errorf("failed to move the changed source folders of deployment %s to the trash: %w", c.Owner, err)
		}
	}
	if err := a.cfg.Apps.Containers.RemoveFilesCopy(ctx, c); err != nil {
		return fmt.Errorf("failed to remove the mounted files of deployment %s: %w", c.Owner, err)
	}
	return nil
}

// trashFolders adds each folder or file of c that was changed to the trash, as a volume of its own.
func (a *Agent) trashFolders(ctx context.Context, c engine.FilesCopy) error {
	for _, n := range slices.Sorted(maps.Keys(c.Folders)) {
		if _, err := a.trashFolder(ctx, c, n, c.Folders[n]); err != nil {
			return err
		}
	}
	// Nothing records the writable paths of a copy that an earlier version created for a deleted project, so save all of them.
	for n := 0; c.Folders == nil && !fsm.IsPreviewName(c.Project); n++ {
		sum := sha256.Sum256([]byte(c.Owner + c.ID)) // a deployment may have left several copies
		if exists, err := a.trashFolder(ctx, c, n, fsm.SavedFolder{Volume: fmt.Sprintf("source-%x-%d", sum[:4], n), File: "file"}); err != nil || !exists {
			return err
		}
	}
	return nil
}

// trashFolder adds the nth folder or file of c to the trash if it was changed, and reports whether c has it.
func (a *Agent) trashFolder(ctx context.Context, c engine.FilesCopy, n int, to fsm.SavedFolder) (bool, error) {
	// An earlier copy with this name may have been restored from the trash.
	for s := a.cfg.Replica.State(); slices.ContainsFunc(s.Volumes(s.Project(c.Project)), func(r fsm.VolumeRecord) bool { return r.Name == to.Volume }); {
		sum := sha256.Sum256([]byte(to.Volume))
		to.Volume = fmt.Sprintf("%s%x", to.Volume[:len(to.Volume)-8], sum[:4])
	}
	add := fsm.TrashAdd{Project: c.Project, Name: to.Volume, Node: a.cfg.Node, Index: c.Index, Reason: "changes to a file or folder mounted from the source"}
	add.Generation = a.cfg.Replica.State().Project(c.Project).VolumeGeneration(add.Name, a.cfg.Node)
	if err := fault.Point("agent.folder.before"); err != nil {
		return false, err
	}
	saved, exists, err := a.cfg.Apps.Containers.SaveFolder(ctx, c, n, to)
	if err == nil && saved {
		err = a.propose(ctx, add)
	}
	if err != nil {
		return false, err
	}
	return exists, fault.Point("agent.folder.after")
}
