package trash

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/engine"
	"kontiki/internal/propose"
)

// addTimeout is how long the removal of a container waits for a leader to record its data.
const addTimeout = 15 * time.Second

// Containers implements engine.ContainerTrash.
type Containers struct {
	Node    string
	Replica Replica
	Propose propose.Func
	*Losses
}

// Accepts implements engine.ContainerTrash. It accepts the deployments that have been live, or may have served other services.
func (c Containers) Accepts(project, deployment string) (*fsm.Deployment, bool) {
	s := c.Replica.State()
	d := s.Deployment(deployment)
	if d == nil {
		d = &fsm.Deployment{ID: deployment, Project: project}
		d.Status = fsm.StatusSuperseded
	}
	used := d.Status == fsm.StatusActive || d.Status == fsm.StatusSuperseded || d.MayHaveServed(c.Node)
	return d, s.Has(feature.Trash) && used && !d.DataIsDisposable()
}

// Add implements engine.ContainerTrash.
func (c Containers) Add(ctx context.Context, d *fsm.Deployment, saved engine.SavedData) error {
	add := fsm.TrashAdd{Project: d.Project, Name: saved.Volume, Node: c.Node, Index: d.CreateIndex, Reason: fsm.TrashedWithContainer + DescribePaths(saved.Paths)}
	if saved.Incomplete {
		add.Reason += " (incomplete: the copy reached its size or time limit)"
	}
	add.Generation = c.Replica.State().Project(d.Project).VolumeGeneration(add.Name, c.Node)
	if err := propose.Retry(ctx, c.Propose, fsm.NewCommand(add, fsm.NodeActor(c.Node)), addTimeout); err != nil {
		return fmt.Errorf("failed to add the data of a container of project %s to the trash: %w", d.Project, err)
	}
	return nil
}

var errFilesRemoved = errors.New("the Docker volume with the changes was removed, for example by docker volume prune; the service starts with the files from its source")

// FilesAbsent implements engine.ContainerTrash.
func (c Containers) FilesAbsent(d *fsm.Deployment, owner string) {
	if len(d.SavedFoldersOf(owner)) == 0 || !c.keepsFiles(d.Project, owner) {
		return
	}
	var paths []string
	for _, m := range d.Spec.Container.Compose.Mounts {
		if m.Shared == owner || m.Shared == "" && owner == d.FilesOwner() && slices.Contains(d.Spec.WritableFolders(), m.Target) {
			paths = append(paths, m.Target)
		}
	}
	c.Lost(d, paths, errFilesRemoved)
}

// keepsFiles reports whether the state shows that a service has used a copy of source files on this node, and still needs it there.
// A service that was deployed while it was stopped has no copy yet.
func (c Containers) keepsFiles(project, owner string) bool {
	s := c.Replica.State()
	moved := slices.ContainsFunc(s.Volumes(s.Project(project)), func(r fsm.VolumeRecord) bool { return r.Epoch > 0 })
	replaced := map[string]bool{} // the services that have had other files since
	var used, needed bool
	for w := range s.WorkloadsOf(project) {
		active := w.Status == fsm.StatusActive
		if !active && w.Status != fsm.StatusSuperseded || w.IsJob() || w.OneShot {
			continue
		}
		if !w.UsesFiles(owner) {
			replaced[w.Service] = true
			continue
		}
		// An earlier start left a copy, unless the node removed it: after a move or a change of the files, and before level 9 at each stop.
		start := w.Step(fsm.PhaseCopyingFiles, c.Node)
		kept := start != nil && start.State == fsm.StepDone && w.Spec.Container.Options().ExactFiles && !moved && !replaced[w.Service]
		used = used || w.Serves(c.Node) || kept
		needed = needed || active && (w.Serves(c.Node) || w.Stopped && slices.Contains(w.Targets, c.Node))
	}
	return used && needed && s.Has(feature.SourceFolders)
}

// DescribePaths lists the first paths as short, printable text. The application chooses their names.
func DescribePaths(paths []string) string {
	var names []string
	for _, name := range paths[:min(len(paths), 3)] {
		names = append(names, errs.ClipTo(strings.Trim(strconv.Quote(name), `"`), 120))
	}
	return strings.Join(names, ", ")
}
