package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
)

// releaseFiles removes copies of mounted source files that no workload needs any more: that of d or, if d is nil or collected,
// all of the project's. A copy that cannot be saved, for example for lack of space, thus does not keep other services from
// stopping. Folders that a service has changed are moved to the trash first.
func (a *Agent) releaseFiles(ctx context.Context, project string, d *fsm.Deployment) error {
	copies, err := a.cfg.Apps.Containers.UnusedFilesCopies(ctx, project)
	if err != nil {
		return fmt.Errorf("failed to list the mounted files of project %s: %w", project, err)
	}
	for _, c := range copies {
		if d == nil || d.Collected || d.FilesOwner() == c.Owner {
			err = errors.Join(err, a.releaseCopy(ctx, c))
		}
	}
	return err
}

func (a *Agent) releaseCopy(ctx context.Context, c engine.FilesCopy) error {
	release, err := a.starts.Exclusive(ctx, "files "+c.Owner, nil)
	if err != nil {
		return err
	}
	defer release()
	s := a.cfg.Replica.State()
	if s.FilesInUse(c.Project, c.Owner, a.cfg.Node) {
		return nil
	}
	for w := range s.WorkloadsOf(c.Project) {
		if c.Folders == nil && w.FilesOwner() == c.Owner { // an earlier version created the copy
			c.Folders, c.Index = w.SavedFolders(), w.CreateIndex
		}
	}
	if s.Level() >= fsm.Level9 {
		if err := a.trashFolders(ctx, c); err != nil {
			return fmt.Errorf("failed to move the changed source folders of deployment %s to the trash: %w", c.Owner, err)
		}
	}
	if err := a.cfg.Apps.Containers.RemoveFilesCopy(ctx, c); err != nil {
		return fmt.Errorf("failed to remove the mounted files of deployment %s: %w", c.Owner, err)
	}
	return nil
}

// trashFolders adds each folder of c that was changed to the trash, as a volume of its own.
func (a *Agent) trashFolders(ctx context.Context, c engine.FilesCopy) error {
	for _, folder := range slices.Sorted(maps.Keys(c.Folders)) {
		add := fsm.TrashAdd{Project: c.Project, Name: c.Folders[folder], Node: a.cfg.Node, Index: c.Index, Reason: "changes to a folder mounted from the source"}
		add.Generation = a.cfg.Replica.State().Project(c.Project).VolumeGeneration(add.Name, a.cfg.Node)
		if err := fault.Point("agent.folder.before"); err != nil {
			return err
		}
		saved, err := a.cfg.Apps.Containers.SaveFolder(ctx, c, folder)
		if err == nil && saved {
			err = a.propose(ctx, add)
		}
		if err != nil {
			return err
		}
		if err := fault.Point("agent.folder.after"); err != nil {
			return err
		}
	}
	return nil
}
