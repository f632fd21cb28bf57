package trash

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

const (
	// lossMemory is how long a node reports data that it could not save.
	lossMemory = 24 * time.Hour
	// retryWindow is how long a loss of the same paths by the same deployment counts as a retry of the operation that found it.
	retryWindow = time.Hour
)

// Losses holds each service's latest data that this node could not copy to the trash. It is kept in memory, because a full disk is
// the usual cause. It is safe for concurrent use.
type Losses struct {
	Changed func() // called after each loss

	mu  sync.Mutex
	all map[service]inventory.LostData
}

type service struct{ project, name string }

// Lost implements engine.ContainerTrash.
func (l *Losses) Lost(d *fsm.Deployment, paths []string, cause error) {
	defer l.Changed()
	l.mu.Lock()
	defer l.mu.Unlock()
	key := service{d.Project, d.Service}
	lost := inventory.LostData{Project: d.Project, Deployment: d.ID, Paths: DescribePaths(paths), Error: errs.ClipTo(errs.Line(cause.Error()), 300), At: fsm.Now()}
	if old := l.all[key]; old.Deployment == d.ID && old.Paths == lost.Paths && time.Since(old.At.Std()) < retryWindow {
		return
	}
	if l.all == nil {
		l.all = map[service]inventory.LostData{}
	}
	l.all[key] = lost
}

// LostMemory records that a database was killed after it had failed to save the changes in its memory.
func (l *Losses) LostMemory(d *fsm.Deployment, cause error) {
	l.Lost(d, []string{inventory.LostMemory}, fmt.Errorf("%s was killed at the end of its grace period: %w", d.DisplayName(), cause))
}

// Recent returns the losses of the last day, the oldest first.
func (l *Losses) Recent() []inventory.LostData {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.all, func(_ service, old inventory.LostData) bool { return time.Since(old.At.Std()) >= lossMemory })
	return slices.SortedFunc(maps.Values(l.all), func(a, b inventory.LostData) int {
		return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.Deployment, b.Deployment))
	})
}
