package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/inventory"
)

// orphanAge is how long an object must exist without a matching record in the state before the node reports it as an
// orphan. This excludes objects that are being created, moved or removed.
const orphanAge = 30 * time.Second

// zombies measures, on this node's monotonic clock, how long objects have existed without a matching record in the
// state. The zero value is ready to use.
type zombies struct {
	mu    sync.Mutex
	first map[[3]string]time.Time // keyed by object, project and deployment
}

// oldOrphans returns the orphans that are older than orphanAge, and whether there are younger orphans. The age of an
// object that disappears and returns starts from zero.
func (s *zombies) oldOrphans(found []inventory.Zombie) (out []inventory.Zombie, young bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, first := time.Now(), map[[3]string]time.Time{}
	for _, x := range found {
		key := [3]string{objectOf(x), x.Project, x.Deployment}
		at, ok := s.first[key]
		if !ok {
			at = now
		}
		first[key] = at
		if now.Sub(at) >= orphanAge {
			out = append(out, x)
		} else {
			young = true
		}
	}
	s.first = first
	return out, young
}

// findOrphans returns the objects that have had no matching record in the state for at least orphanAge. If there are
// younger orphans, it asks the leader to poll again when they are old enough.
func (a *Agent) findOrphans(s *fsm.State, seen *snapshot) []inventory.Zombie {
	found := slices.DeleteFunc(a.unaccounted(s, seen), func(x inventory.Zombie) bool { return a.accounted(s, x, "") != "" })
	out, young := a.zombies.oldOrphans(found)
	if young && a.cfg.Hint != nil {
		time.AfterFunc(orphanAge+time.Second, func() { a.cfg.Hint("", "the node has orphaned containers, images or releases") })
	}
	return out
}

// unaccounted lists the objects in seen, except the containers of deployments that should run on this node.
func (a *Agent) unaccounted(s *fsm.State, seen *snapshot) (out []inventory.Zombie) {
	for _, x := range seen.remains {
		if x.Kind == inventory.ZombieContainer && a.runs(s, x.Deployment) && !a.isDuplicate(s, seen.apps, x) ||
			x.Kind == inventory.ZombieServer && a.usesServer(s, &fsm.Repair{Project: x.Project}) && !a.isDuplicate(s, seen.servers, x) {
			continue
		}
		out = append(out, x)
	}
	for project, deployments := range seen.releases {
		for _, id := range deployments {
			out = append(out, inventory.Zombie{Kind: inventory.ZombieRelease, ID: id, Project: project, Deployment: id})
		}
	}
	slices.SortFunc(out, func(x, y inventory.Zombie) int { return strings.Compare(string(x.Kind)+x.ID, string(y.Kind)+y.ID) })
	return out
}

// runs reports whether the deployment should have a container on this node.
func (a *Agent) runs(s *fsm.State, deployment string) bool {
	d := s.Deployment(deployment)
	return d != nil && d.Live() && d.Serves(a.cfg.Node)
}

// isDuplicate reports whether x is a redundant container: the function best prefers another container for the same
// deployment or site server. Among running ones, that is the container in the state, which the leader would not remove.
func (a *Agent) isDuplicate(s *fsm.State, all []inventory.ContainerState, x inventory.Zombie) bool {
	var name string
	if d := s.Deployment(x.Deployment); d != nil {
		for _, c := range all {
			if c.Deployment == d.ID && slices.ContainsFunc(d.Instances, func(i fsm.Instance) bool { return i.Container == c.Container }) {
				name = c.Name
			}
		}
	}
	c := best(all, x.Project, x.Deployment, name)
	return c != nil && c.Container != x.ID && isOf(all, x.ID)
}

// accounted returns why the state still needs, or may soon need, an object. It returns "" if the object is an orphan.
// Any pending repair of the project protects the object, except the repair with the ID but, which is the caller's own.
func (a *Agent) accounted(s *fsm.State, x inventory.Zombie, but string) string {
	if !hasDeployments(s) {
		return "the cluster state contains no deployments"
	}
	if a.settled.resumes(x.Project) {
		return "the node has just started"
	}
	for d := range s.DeploymentsIn(fsm.StatusRunning) {
		if d.Project == x.Project {
			return "deployment " + d.ID + " is in progress"
		}
	}
	for r := range s.PendingRepairs(a.cfg.Node) {
		if r.Project == x.Project && r.ID != but && !(r.Kind == fsm.RepairRemove && r.Object != objectOf(x)) {
			return "repair " + r.ID + " is still pending for the project"
		}
	}
	d := s.Deployment(x.Deployment)
	switch x.Kind {
	case inventory.ZombieRelease:
		if d != nil && d.Project == x.Project && d.Serves(a.cfg.Node) {
			return "deployment " + d.ID + " is in use on this node"
		}
	case inventory.ZombieImage:
		if a.needsImage(append([]string{x.ID}, x.Also...), "") {
			return "still needed by a deployment"
		}
	}
	return ""
}

func hasDeployments(s *fsm.State) bool {
	for range s.Deployments("") {
		return true
	}
	return false
}

// objectOf returns the name by which a repair refers to an orphan.
func objectOf(x inventory.Zombie) string { return string(x.Kind) + ":" + x.ID }

// removeOrphan removes the orphan that a repair names, unless the state now accounts for it.
func (a *Agent) removeOrphan(ctx context.Context, r *fsm.Repair, report *fsm.RepairReport) error {
	kind, id, found := strings.Cut(r.Object, ":")
	if !found || id == "" || fsm.CheckProjectName(r.Project) != nil {
		return errs.New(errs.BadCommand, "cannot remove %q of project %q: unsupported object kind", r.Object, r.Project)
	}
	x := inventory.Zombie{Kind: inventory.ZombieKind(kind), ID: id, Project: r.Project, Deployment: r.Deployment}
	unlock, err := a.locks.Exclusive(ctx, r.Project, a.repairSlots)
	if err != nil {
		return err
	}
	defer unlock()
	why, err := a.needed(ctx, x, r.ID)
	if err != nil {
		return err
	}
	if why != "" {
		report.Message = "not removed: " + why
		return nil
	}
	if err := fault.Point("agent.stray.before"); err != nil {
		return err
	}
	switch x.Kind {
	case inventory.ZombieRelease:
		err = a.removeRelease(ctx, r, x)
	case inventory.ZombieImage:
		err = a.cfg.Apps.Containers.RemoveImages(ctx, &fsm.Deployment{Project: x.Project}, func(names []string) bool {
			return !slices.Contains(names, x.ID) || a.needsImage(names, "")
		})
	default:
		d := a.cfg.Replica.State().Deployment(x.Deployment)
		if err = a.keepData(ctx, d); err == nil {
			err = a.cfg.Apps.Containers.RemoveZombie(ctx, x, a.graceOf(d))
		}
	}
	if err != nil {
		return fmt.Errorf("failed to remove %s: %w", r.Object, err)
	}
	return fault.Point("agent.stray.after")
}

// needed returns why an object must be kept, or "" if it can be removed. It is kept if the state accounts for it, or if
// it is the only container of a deployment or site server that should be running.
func (a *Agent) needed(ctx context.Context, x inventory.Zombie, repair string) (string, error) {
	s := a.cfg.Replica.State()
	if why := a.accounted(s, x, repair); why != "" {
		return why, nil
	}
	var all []inventory.ContainerState
	var err error
	switch {
	case x.Kind == inventory.ZombieContainer && a.runs(s, x.Deployment):
		all, err = a.cfg.Apps.Containers.Containers(ctx, x.Project)
	case x.Kind == inventory.ZombieServer && a.usesServer(s, &fsm.Repair{Project: x.Project, ID: repair}):
		all, _, err = a.cfg.SiteServers.Servers(ctx, x.Project)
	default:
		return "", nil
	}
	if err != nil || a.isDuplicate(s, all, x) || !isOf(all, x.ID) {
		return "", err
	}
	return "no replacement container is available", nil
}

// removeRelease removes a release that this node does not serve. The project's directory is removed with its last
// release.
func (a *Agent) removeRelease(ctx context.Context, r *fsm.Repair, x inventory.Zombie) error {
	s := a.cfg.Replica.State()
	if err := a.leave(ctx, s, &fsm.Repair{ID: r.ID, Project: x.Project, Deployment: x.ID}); err != nil {
		return err
	}
	return a.cfg.Sites.Prune(ctx, x.Project, func(d string) bool { return d != x.ID })
}
